//! Reloads the configuration and keys across the cluster.
//!
//! On `scontrol reconfigure`, the leader reads its files and commits the result. Followers reload
//! their own files when they apply that entry. The leader then sends a request to every node
//! daemon, which notifies its step daemons. Slurm 23.11 and later restart their daemons instead,
//! with the same effect (`reconfigure_slurm` in `slurmctld/controller.c`).
//!
//! Requests to nodes are signed with the previous keys, because nodes have not loaded the new ones.
//! An invalid file is logged and reported to the caller, and the previous keys stay in effect.

use std::sync::atomic::Ordering;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_model::{Config, McsLabels, NodeName, Operation};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::Message;
use futures_util::future::join_all;

use super::error::ReconfigureError;
use crate::auth::current::AuthCell;
use crate::controller::fan_out::fan_out;
use crate::controller::leader::uids;
use crate::controller::members::{self, ReloadCause};
use crate::controller::once::{Attempt, Plan};
use crate::controller::orders;
use crate::controller::state::{ConfigLock, Controller, ProposeFailure};
use crate::net::rpc::Rpc;
use crate::setup::Files;
use crate::task::detach;

/// Width of the sliding window.
static FANOUT_MAX: Knob<usize> = Knob::new("host.reconfigure.told_max", 64, 1, 256);
/// Tries per node. A node that is down reads its files when it starts.
static TRIES_MAX: Knob<u32> = Knob::new("host.reconfigure.tries_max", 3, 1, 10);
/// Pause between two tries.
static TRY_PAUSE: Knob<Duration> = Knob::new(
    "host.reconfigure.try_pause",
    Duration::from_secs(2),
    Duration::from_millis(100),
    Duration::from_secs(10),
);

/// Commits the leader's configuration, then reconfigures the nodes in the background.
///
/// # Errors
/// A file is invalid or the proposal failed. No node is notified then.
pub(crate) async fn reconfigure<E: Env>(attempt: &Attempt<'_, E>) -> Result<(), ReconfigureError> {
    let controller = attempt.controller();
    let before = controller.setup().auth_cell().frozen();
    match attempt.earlier_reply(0) {
        Some(flurm_model::Reply::Refused(refusal)) => {
            return Err(ReconfigureError::Refused(refusal.text.clone()));
        }
        // The earlier leader may not have reached the nodes.
        Some(_) => {}
        None => configure(attempt, ReloadCause::Order).await?,
    }
    let nodes = orders::broadcast_nodes(controller);
    let controller = controller.clone();
    detach::<E>(async move {
        let tell = |node| reconfigure_node(controller.clone(), before.clone(), node);
        fan_out::<E, _, _>(FANOUT_MAX.get(), nodes, tell).await;
    });
    Ok(())
}

async fn reconfigure_node<E: Env>(controller: Controller<E>, before: AuthCell<E>, node: NodeName) {
    let rpc = Rpc::new(controller.env().clone(), before);
    for _ in 0..TRIES_MAX.get() {
        let sent =
            orders::call_node_with(&rpc, &controller, &node, &Message::RequestReconfigure).await;
        match sent {
            Ok(_) => return,
            Err(text) => tracing::debug!("reconfigure request to {node} failed: {text}"),
        }
        E::Rt::sleep(TRY_PAUSE.get()).await;
    }
    tracing::warn!("could not reconfigure {node}: no response");
}

/// Reloads a follower's files if it has applied a configuration since version `seen`.
pub(crate) async fn follow<E: Env>(controller: &Controller<E>, seen: &mut u64) {
    let configured = controller.locked().configured();
    if std::mem::replace(seen, configured) != configured {
        controller.setup().reload_or_log().await;
    }
    controller.local().reloaded.fetch_max(configured, Ordering::AcqRel);
}

/// Resolves the gids of the MCS groups, and drops those that have never been found.
///
/// # Errors
/// The lookup of a new group failed. Jobs would lose their label without it.
async fn resolve_groups<E: Env>(
    controller: &Controller<E>,
    groups: &mut Vec<(String, u32)>,
) -> Result<(), ReconfigureError> {
    let before = match &controller.locked().cluster().settings().mcs.labels {
        McsLabels::Group(groups) => groups.clone(),
        _ => Vec::new(),
    };
    let users = controller.setup().users();
    let lookups: Vec<_> = groups.iter().map(|(name, _)| users.group_id(name)).collect();
    let found = join_all(lookups).await;
    for ((name, _), gid) in std::mem::take(groups).into_iter().zip(found) {
        match (gid, before.iter().find(|(known, _)| *known == name)) {
            (Ok(Some(gid)), _) | (Ok(None) | Err(_), Some(&(_, gid))) => groups.push((name, gid)),
            (Ok(None), None) => tracing::warn!("MCSParameters: unknown group {name}"),
            (Err(source), None) => return Err(ReconfigureError::GroupLookup { name, source }),
        }
    }
    Ok(())
}

/// Reads the configuration files, adopts them and proposes them to the cluster.
pub(crate) async fn configure<E: Env>(
    attempt: &Attempt<'_, E>,
    occasion: ReloadCause,
) -> Result<(), ReconfigureError> {
    let controller = attempt.controller();
    // Without the lock, a proposal after a restart could undo the membership change of a
    // concurrent `scontrol reconfigure`.
    let _lock = ConfigLock::take(controller).await;
    let (read, mut config) = prepare(controller, occasion).await?;
    controller.setup().adopt(read).await?;
    if let Some(rules) = &mut config.settings.burst {
        rules.pools = crate::controller::leader::burst_buffer::pools(controller).await;
    }
    propose(attempt, &Plan::Reconfigure, config).await
}

/// Reads the files and builds their configuration, except its burst buffer pools. Adopts nothing.
pub(crate) async fn prepare<E: Env>(
    controller: &Controller<E>,
    occasion: ReloadCause,
) -> Result<(Files, Box<Config>), ReconfigureError> {
    let setup = controller.setup();
    setup.expire_lookups();
    let read = setup.read_again().await?;
    let mut config = Box::new(setup.cluster_config(&read).await?);
    let settings = &mut config.settings;
    settings.zone = setup.zone().await;
    uids::resolve(controller, &mut settings.accounting).await;
    if let McsLabels::Group(groups) = &mut settings.mcs.labels {
        resolve_groups(controller, groups).await?;
    }
    let serial = controller.locked().cluster().settings().files.serial;
    if let ReloadCause::Restart { replaces, digest } = occasion
        && (replaces, digest) != (serial, settings.files.digest)
    {
        return Err(ReconfigureError::Superseded);
    }
    if flurm_ctld::legacy::keep_basic_priority(&controller.cluster(), &read.conf, settings) {
        tracing::info!(
            "keeping priority/basic from release 0.2.0; to change that, write \
             PriorityType=priority/multifactor in slurm.conf"
        );
    }
    settings.files.serial = serial + 1;
    settings.controllers = members::wanted(controller, read.members(), occasion)?;
    config.by_order = occasion == ReloadCause::Order;
    Ok((read, config))
}

/// Commits a configuration. The caller holds the [`ConfigLock`].
pub(crate) async fn propose<E: Env>(
    attempt: &Attempt<'_, E>,
    plan: &Plan<'_>,
    config: Box<Config>,
) -> Result<(), ReconfigureError> {
    let at = attempt.controller().env().clock().wall();
    let details = match plan {
        Plan::Reconfigure => {
            let files = attempt.controller().setup().files();
            attempt.controller().locked().cluster().new_setting_details(&files.setting_details)
        }
        _ => None,
    };
    let command = Operation::Configure { config, details }.at(at);
    match attempt.open(plan, Some(&command)).await {
        Ok(flurm_model::Reply::Refused(refusal)) => Err(ReconfigureError::Refused(refusal.text)),
        Ok(_) => Ok(()),
        Err(ProposeFailure::NotLeader | ProposeFailure::Unknown) => {
            Err(ReconfigureError::LeadershipLost)
        }
        Err(ProposeFailure::Busy) => Err(ReconfigureError::Busy),
        Err(ProposeFailure::TooLarge) => Err(ReconfigureError::TooLarge),
    }
}
