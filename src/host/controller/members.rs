//! Online changes of the Raft membership.
//!
//! `scontrol reconfigure` stores the controllers listed in the leader's files in the replicated
//! state. The leader then moves the membership towards that list, one step at a time. A new leader
//! continues with the stored list, because its own files may be out of date.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_model::ControllerConf;
use flurm_raft::{Member, Steered};
use flurm_rt::{AsyncRuntime, Env};

use super::error::ReconfigureError;
use crate::controller::state::Controller;
use crate::lookup::is_literal;
use crate::task::detach;

/// Delay before a blocked membership step is retried.
static STEP_PAUSE: Knob<Duration> = Knob::new(
    "host.members.step_pause",
    Duration::from_millis(250),
    Duration::from_millis(10),
    Duration::from_secs(2),
);
/// Interval between lookups of the name of a controller that is not connected.
const ADDRESS_PAUSE: Duration = Duration::from_secs(2);
/// Number of removed controllers whose IDs stay reserved.
const REMOVED_MAX: usize = 100;

/// The reason a leader reads its configuration files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReloadCause {
    /// The cluster has no configuration yet.
    FirstStart,
    /// The controllers restarted with the files `digest` under configuration number `replaces`.
    Restart { replaces: u64, digest: u64 },
    /// `scontrol reconfigure` or SIGHUP.
    Order,
}

/// Returns the controller list to store in the replicated state.
///
/// # Errors
/// `named` reuses an ID, or Raft cannot change to that membership.
pub(crate) fn wanted<E: Env>(
    controller: &Controller<E>,
    named: &[Member],
    occasion: ReloadCause,
) -> Result<Vec<ControllerConf>, ReconfigureError> {
    let (known, is_configured) = {
        let replica = controller.locked();
        let cluster = replica.cluster();
        (cluster.settings().controllers.clone(), cluster.is_configured())
    };
    if occasion != ReloadCause::Order && is_configured {
        return Ok(known);
    }
    let next = merge(&known, named)?;
    if occasion == ReloadCause::Order {
        controller.raft().may_become(named).map_err(ReconfigureError::Membership)?;
    }
    Ok(next)
}

/// Merges the configured controllers into the known ones, and marks the unlisted as removed.
pub(super) fn merge(
    known: &[ControllerConf],
    named: &[Member],
) -> Result<Vec<ControllerConf>, ReconfigureError> {
    let is_named = |id: u64| named.iter().any(|member| member.id == id);
    for member in named {
        let Some(other) = known.iter().find(|one| one.id == member.id) else { continue };
        if other.name != member.name {
            return Err(ReconfigureError::IdReused {
                id: member.id,
                former: other.name.clone(),
                name: member.name.clone(),
            });
        }
    }
    let left = known.iter().filter(|one| !is_named(one.id));
    let mut left: Vec<_> = left.map(|one| ControllerConf { left: true, ..one.clone() }).collect();
    // The most recently removed come first.
    left.truncate(REMOVED_MAX);
    let addr = |member: &Member| match known.iter().find(|one| one.id == member.id) {
        Some(one) if !member.is_resolved() => one.addr.clone(),
        _ => member.addr.to_string(),
    };
    let stays = named.iter().map(|member| ControllerConf {
        id: member.id,
        name: member.name.clone(),
        addr: addr(member),
        left: false,
    });
    Ok(stays.chain(left).collect())
}

/// Reconciles the Raft membership with the replicated controller list.
#[derive(Default)]
pub(crate) struct MembershipReconciler {
    /// The last configuration version handled.
    seen: Option<u64>,
    busy: Arc<AtomicBool>,
}

impl MembershipReconciler {
    /// Starts reconciling if the configuration has changed.
    pub(crate) fn poll<E: Env>(&mut self, controller: &Controller<E>, term: u64) {
        let configured = controller.locked().configured();
        if self.seen == Some(configured) || self.busy.load(Ordering::Acquire) {
            return;
        }
        self.seen = Some(configured);
        self.busy.store(true, Ordering::Release);
        let (controller, busy) = (controller.clone(), Arc::clone(&self.busy));
        detach::<E>(async move {
            steer(&controller, term).await;
            busy.store(false, Ordering::Release);
        });
    }
}

/// Changes the membership until it matches the list or `term` ends.
async fn steer<E: Env>(controller: &Controller<E>, term: u64) {
    let mut logged = String::new();
    while controller.leading() == Some(term) {
        let members = present(&controller.locked().cluster().settings().controllers);
        // State written by an older release has no controller list.
        if members.is_empty() {
            return;
        }
        match controller.raft().steer(members).await {
            Steered::Settled => return,
            Steered::Moved(step) => tracing::info!("membership change: {step}"),
            Steered::Waits(reason) => {
                if reason != logged {
                    tracing::warn!("membership change is blocked: {reason}");
                    logged = reason;
                }
                E::Rt::sleep(STEP_PAUSE.get()).await;
            }
        }
    }
}

/// Looks up the names of unreachable controllers again, and connects to a new address. Returns when
/// Raft stops.
pub(crate) async fn follow_addresses<E: Env>(controller: Controller<E>) {
    let (raft, resolver) = (controller.raft(), controller.setup().resolver());
    let own_id = raft.status().id;
    while raft.status().stopped.is_none() {
        E::Rt::sleep(ADDRESS_PAUSE).await;
        let flurm = controller.setup().flurm();
        for peer in &flurm.peers {
            if peer.id == own_id || is_literal(&peer.addr) || raft.reaches(peer.id) {
                continue;
            }
            resolver.expire(&peer.addr);
            if let Ok(addr) = resolver.resolve(&peer.addr, peer.port).await {
                raft.relocate(peer.id, addr);
            }
        }
    }
}

fn present(controllers: &[ControllerConf]) -> Vec<Member> {
    let member = |one: &ControllerConf| {
        let addr = one.addr.parse().ok()?;
        Some(Member { id: one.id, name: one.name.clone(), addr })
    };
    controllers.iter().filter(|one| !one.left).filter_map(member).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, name: &str) -> Member {
        Member { id, name: name.to_owned(), addr: ([127, 0, 0, 1], 6830).into() }
    }

    fn summary(controllers: &[ControllerConf]) -> Vec<(u64, &str, bool)> {
        controllers.iter().map(|one| (one.id, one.name.as_str(), one.left)).collect()
    }

    #[test]
    fn removed_controller_keeps_its_id_and_may_rejoin() {
        let all = merge(&[], &[member(1, "a"), member(2, "b"), member(3, "c")]).unwrap();
        let two = merge(&all, &[member(1, "a"), member(2, "b")]).unwrap();
        assert_eq!(summary(&two), [(1, "a", false), (2, "b", false), (3, "c", true)]);
        assert_eq!(present(&two).len(), 2);
        let refused = merge(&two, &[member(1, "a"), member(2, "b"), member(3, "d")]).unwrap_err();
        assert_eq!(refused.to_string(), "Id 3 belonged to c: give d its own Id in flurm.conf");
        assert_eq!(merge(&two, &[member(1, "a"), member(2, "b"), member(3, "c")]).unwrap(), all);
    }

    #[test]
    fn unresolved_controller_keeps_its_last_address() {
        let all = merge(&[], &[member(1, "a"), member(2, "b")]).unwrap();
        assert_eq!(merge(&all, &[member(1, "a"), Member::unresolved(2, "b".into())]).unwrap(), all);
    }

    #[test]
    fn list_of_removed_controllers_is_bounded() {
        let mut known = Vec::new();
        for id in 1..200 {
            known = merge(&known, &[member(id, &format!("c{id}"))]).unwrap();
        }
        assert_eq!(known.len(), REMOVED_MAX + 1);
        assert_eq!((known[0].id, known[0].left), (199, false));
        let least = known.iter().map(|one| one.id).min();
        assert_eq!(least, Some(99));
    }
}
