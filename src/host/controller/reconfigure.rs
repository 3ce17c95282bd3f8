//! Reading configuration and keys again while a daemon runs.
//!
//! `scontrol reconfigure`, or SIGHUP to any controller, makes the leading controller read its files
//! and put what they say into the log; the others read theirs when they apply that; then every node
//! daemon is asked to, and tells its step daemons. Slurm's daemons since 23.11 start themselves anew
//! instead, with the same effect (`reconfigure_slurm` in `slurmctld/controller.c`).
//!
//! The request to the nodes is signed with the keys that were in force before, because nodes do not
//! know the new ones yet. A file that is wrong is told in the log and to whoever asked, and the old
//! keys stay in force.

use std::time::Duration;

use flurm_base::RequestKey;
use flurm_base::knob::Knob;
use flurm_model::{NodeBase, NodeName};
use flurm_rt::{AsyncRuntime, Env};
use flurm_wire::messages::ReturnCode;
use flurm_wire::{Errno, Message, Release};

use crate::auth::current::AuthCell;
use crate::controller::Controller;
use crate::controller::leader;
use crate::controller::leader::agent;
use crate::controller::members::Occasion;
use crate::controller::peers::{Forwarded, ForwardedAnswer};
use crate::controller::rpc::session;
use crate::net::rpc::Rpc;
use crate::notify::Notify;
use crate::task::detach;

/// Nodes told at the same time.
static TOLD_MAX: Knob<usize> = Knob::new("host.reconfigure.told_max", 64, 1, 256);
/// Tries for each node; one that cannot be reached reads its files when it starts.
static TRIES_MAX: Knob<u32> = Knob::new("host.reconfigure.tries_max", 3, 1, 10);
/// Pause between two tries.
static TRY_PAUSE: Knob<Duration> = Knob::new(
    "host.reconfigure.try_pause",
    Duration::from_secs(2),
    Duration::from_millis(100),
    Duration::from_secs(10),
);

/// Reads the leader's files, makes the log and the nodes follow.
///
/// # Errors
/// What is wrong with which file, or why the log did not take it; then nothing has changed for
/// others.
pub(crate) async fn reconfigure<E: Env>(controller: &Controller<E>) -> Result<(), String> {
    let before = controller.setup().auth_cell().frozen();
    leader::configure(controller, Occasion::Order).await?;
    let nodes: Vec<NodeName> = {
        let replica = controller.replica();
        let nodes = replica.cluster().nodes().filter(|node| node.base != NodeBase::Future);
        nodes.map(|node| node.conf.name.clone()).collect()
    };
    let controller = controller.clone();
    detach::<E>(async move {
        for group in nodes.chunks(TOLD_MAX.get()) {
            let told: Vec<_> = group
                .iter()
                .map(|node| E::Rt::spawn(tell(controller.clone(), before.clone(), node.clone())))
                .collect();
            for task in told {
                let _ = task.await;
            }
        }
    });
    Ok(())
}

async fn tell<E: Env>(controller: Controller<E>, before: AuthCell<E>, node: NodeName) {
    let rpc = Rpc::new(controller.env().clone(), before);
    for _ in 0..TRIES_MAX.get() {
        let told = agent::ask_by(&rpc, &controller, &node, &Message::RequestReconfigure).await;
        match told {
            Ok(_) => return,
            Err(text) => tracing::debug!("{node} was not told to read its files again: {text}"),
        }
        E::Rt::sleep(TRY_PAUSE.get()).await;
    }
    tracing::warn!("{node} could not be told to read its files again");
}

/// A controller that does not lead follows what a leader read: it reads its own files.
pub(crate) async fn follow<E: Env>(controller: &Controller<E>, seen: &mut u64) {
    let configured = controller.replica().configured();
    if *seen == configured {
        return;
    }
    *seen = configured;
    controller.setup().reload_or_log().await;
}

/// Serves a controller's bell for ever.
pub(crate) async fn run<E: Env>(controller: Controller<E>, bell: Notify) {
    loop {
        bell.heard().await;
        if let Err(text) = ask_leader(&controller).await {
            tracing::error!("could not reconfigure: {text}");
        }
        // Whether or not there was a leader: a controller with old keys may be the reason.
        controller.setup().reload_or_log().await;
    }
}

async fn ask_leader<E: Env>(controller: &Controller<E>) -> Result<(), String> {
    let mut key = [0; 16];
    controller.env().random(&mut key);
    let (release, message) = (Release::NEWEST, Message::RequestReconfigure);
    let request = Forwarded {
        uid: controller.setup().slurm_uid(),
        gid: 0,
        key: Some(RequestKey(key).0),
        user: None,
        peer: String::new(),
        release: release.version(),
        msg_type: message.msg_type(),
        body: message.to_bytes(release),
    };
    let wait = controller.hold_max();
    let (msg_type, body) = match session::ask_leader(controller, &request, wait).await {
        Some(ForwardedAnswer::Reply { msg_type, body }) => (msg_type, body),
        Some(ForwardedAnswer::NotLeader) | None => return Err("no controller leads".into()),
    };
    match Message::decode(msg_type, release, &body) {
        Ok(Message::ResponseSlurmRc(ReturnCode { return_code: 0 })) => Ok(()),
        Ok(Message::ResponseSlurmRc(answer)) => Err(Errno(answer.return_code).to_string()),
        Ok(Message::ResponseSlurmRcMsg(answer)) => Err(answer.err_msg.unwrap_or_default()),
        Ok(other) => Err(format!("unexpected reply {}", other.name())),
        Err(error) => Err(error.to_string()),
    }
}
