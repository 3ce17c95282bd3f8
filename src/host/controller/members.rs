//! Controllers come and go while the cluster lives.
//!
//! `scontrol reconfigure` puts the controllers that the leader's files name into the replicated state;
//! whoever leads then brings Raft's members there, step by step. A new leader goes on with what was
//! asked for, and does not take its own files for an order: they may be older.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_model::ControllerConf;
use flurm_raft::{Member, Steered};
use flurm_rt::{AsyncRuntime, Env};

use crate::controller::state::Controller;
use crate::task::detach;

/// Pause before a step that could not be taken is tried again.
static STEP_PAUSE: Knob<Duration> = Knob::new(
    "host.members.step_pause",
    Duration::from_millis(250),
    Duration::from_millis(10),
    Duration::from_secs(2),
);
/// Controllers that left and whose numbers are remembered.
const GONE_MAX: usize = 100;

/// Why a leader reads its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// It was elected.
    Election,
    /// Somebody asked for it.
    Order,
}

/// The controllers that the cluster is to have from now on.
///
/// # Errors
/// Why it cannot have those that the files name.
pub(crate) fn wanted<E: Env>(
    controller: &Controller<E>,
    named: &[Member],
    occasion: Occasion,
) -> Result<Vec<ControllerConf>, String> {
    let (known, is_configured) = {
        let replica = controller.replica();
        let cluster = replica.cluster();
        (cluster.settings().controllers.clone(), cluster.is_configured())
    };
    if occasion == Occasion::Election && is_configured {
        return Ok(known);
    }
    let next = after(&known, named)?;
    if occasion == Occasion::Order {
        controller.raft().may_become(named)?;
    }
    Ok(next)
}

/// The known controllers with those that are named: who is not named any more has left.
fn after(known: &[ControllerConf], named: &[Member]) -> Result<Vec<ControllerConf>, String> {
    let is_named = |id: u64| named.iter().any(|member| member.id == id);
    for member in named {
        let Some(other) = known.iter().find(|one| one.id == member.id) else { continue };
        if other.name != member.name {
            return Err(format!(
                "Id {} belonged to {}: give {} its own Id in flurm.conf",
                member.id, other.name, member.name
            ));
        }
    }
    let left = known.iter().filter(|one| !is_named(one.id));
    let mut left: Vec<_> = left.map(|one| ControllerConf { left: true, ..one.clone() }).collect();
    // Who was there last stands first.
    left.truncate(GONE_MAX);
    let stays = named.iter().map(|member| ControllerConf {
        id: member.id,
        name: member.name.clone(),
        addr: member.addr.to_string(),
        left: false,
    });
    Ok(stays.chain(left).collect())
}

/// Sees to it that the members become those that are wanted.
#[derive(Default)]
pub(crate) struct Steward {
    /// The configuration that was looked at last.
    seen: Option<u64>,
    busy: Arc<AtomicBool>,
}

impl Steward {
    /// Begins to work when there is something new.
    pub(crate) fn look<E: Env>(&mut self, controller: &Controller<E>, term: u64) {
        let configured = controller.replica().configured();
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

/// Takes steps until the members are those that are wanted, or another replica leads.
async fn steer<E: Env>(controller: &Controller<E>, term: u64) {
    let mut told = String::new();
    while controller.leading() == Some(term) {
        let members = present(&controller.replica().cluster().settings().controllers);
        // A log of an older release does not say.
        if members.is_empty() {
            return;
        }
        match controller.raft().steer(members).await {
            Steered::Settled => return,
            Steered::Moved(step) => tracing::info!("controllers change: {step}"),
            Steered::Waits(reason) => {
                if reason != told {
                    tracing::warn!("controllers cannot change yet: {reason}");
                    told = reason;
                }
                E::Rt::sleep(STEP_PAUSE.get()).await;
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

    fn told(controllers: &[ControllerConf]) -> Vec<(u64, &str, bool)> {
        controllers.iter().map(|one| (one.id, one.name.as_str(), one.left)).collect()
    }

    #[test]
    fn who_left_keeps_its_number_and_may_return() {
        let all = after(&[], &[member(1, "a"), member(2, "b"), member(3, "c")]).unwrap();
        let two = after(&all, &[member(1, "a"), member(2, "b")]).unwrap();
        assert_eq!(told(&two), [(1, "a", false), (2, "b", false), (3, "c", true)]);
        assert_eq!(present(&two).len(), 2);
        let refused = after(&two, &[member(1, "a"), member(2, "b"), member(3, "d")]).unwrap_err();
        assert_eq!(refused, "Id 3 belonged to c: give d its own Id in flurm.conf");
        assert_eq!(after(&two, &[member(1, "a"), member(2, "b"), member(3, "c")]).unwrap(), all);
    }

    #[test]
    fn only_the_latest_that_left_are_remembered() {
        let mut known = Vec::new();
        for id in 1..200 {
            known = after(&known, &[member(id, &format!("c{id}"))]).unwrap();
        }
        assert_eq!(known.len(), GONE_MAX + 1);
        assert_eq!((known[0].id, known[0].left), (199, false));
        let least = known.iter().map(|one| one.id).min();
        assert_eq!(least, Some(99));
    }
}
