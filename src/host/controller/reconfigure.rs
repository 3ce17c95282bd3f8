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

use flurm_base::knob::Knob;
use flurm_model::{Command, NodeBase, NodeName};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::Message;

use crate::auth::current::AuthCell;
use crate::controller::members::{self, Occasion};
use crate::controller::orders;
use crate::controller::state::{ConfigLock, Controller, ProposeFailure};
use crate::net::rpc::Rpc;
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
    configure(controller, Occasion::Order).await?;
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
        let told = orders::ask_by(&rpc, &controller, &node, &Message::RequestReconfigure).await;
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

/// Reads the configuration and makes it the cluster's, unless it is already.
pub(crate) async fn configure<E: Env>(
    controller: &Controller<E>,
    occasion: Occasion,
) -> Result<(), String> {
    // Otherwise a new leader's could take back who is a member by an order of the same moment.
    let _turn = ConfigLock::take(controller).await;
    let setup = controller.setup();
    let read = setup.read_again().await?;
    let mut config = Box::new(setup.cluster_config(&read).await?);
    config.settings.controllers = members::wanted(controller, read.members(), occasion)?;
    config.by_order = occasion == Occasion::Order;
    setup.adopt(read).await?;
    if let Some(rules) = &mut config.settings.burst {
        rules.pools = crate::controller::leader::burst_buffer::pools(controller).await;
    }
    let at = controller.env().clock().wall();
    match controller.propose(&Command::Configure { at, config }).await {
        Ok(flurm_model::Reply::Refused(refusal)) => Err(refusal.text),
        Ok(_) => Ok(()),
        Err(ProposeFailure::NotLeader | ProposeFailure::Unknown) => {
            Err("leadership was lost".into())
        }
        Err(ProposeFailure::Busy) => Err("too many commands are waiting".into()),
        Err(ProposeFailure::TooLarge) => {
            Err("the configuration is larger than the log takes".into())
        }
    }
}
