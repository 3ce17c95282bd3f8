//! An operator who puts controllers into the configuration and takes others out, the leader too, while
//! everything goes on.

use serde::Deserialize;

use super::{ClientContext, Heard, Workload, one_client};
use crate::cluster::current;
use crate::scenario::{CountRange, SpanRange};
use crate::system;
use crate::world::history::{Answer, Order};
use crate::world::{MILLI, Nanos, TaskFuture};

/// Pause before an order that got no answer is given again.
const AGAIN_AFTER: Nanos = 300 * MILLI;
/// Fewer controllers are never left.
const MEMBERS_MIN: usize = 2;

fn pause() -> SpanRange {
    SpanRange::secs(1, 8)
}

/// Changes which controllers there are.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ChangeControllers {
    /// How many operators: two would undo each other's work.
    #[serde(default = "one_client")]
    clients: u8,
    /// How many times.
    changes: CountRange,
    /// Wait between two changes.
    #[serde(default = "pause")]
    pause: SpanRange,
}

/// The controllers in the configuration, all there are, and the one that seems to lead.
fn present() -> Option<(Vec<u64>, Vec<u64>, Option<u64>)> {
    let cluster = current()?;
    let all: Vec<u64> = (1..=cluster.controllers.len() as u64).collect();
    let leader = cluster.leader();
    let leader = cluster.controllers.iter().position(|id| Some(*id) == leader);
    Some((cluster.members(), all, leader.map(|at| at as u64 + 1)))
}

/// Another configuration: one more, one less, or one in the place of another.
fn other(seat: &mut ClientContext) -> Option<(Vec<u64>, Vec<u64>)> {
    let (members, all, leader) = present()?;
    let mut next = members.clone();
    let spare: Vec<u64> = all.into_iter().filter(|id| !members.contains(id)).collect();
    let shrinks = MEMBERS_MIN < members.len() && seat.rng.chance(0.6);
    if shrinks {
        let leader = leader.filter(|id| members.contains(id) && seat.rng.chance(0.5));
        let goes = leader.or_else(|| seat.rng.pick(&members).copied())?;
        next.retain(|id| *id != goes);
    }
    if !shrinks || seat.rng.chance(0.5) {
        next.extend(seat.rng.pick(&spare));
    }
    next.sort_unstable();
    (next != members).then_some((members, next))
}

impl ChangeControllers {
    async fn change(seat: &mut ClientContext) {
        // Controllers that are new join a cluster that lives; they do not found one.
        let Heard::Answer(_) = seat.api.list().await else { return };
        let Some((before, next)) = other(seat) else { return };
        system::configure_controllers(&next);
        loop {
            match seat.order(Order::Controllers(next.clone())).await {
                Answer::None => seat.api.nap(AGAIN_AFTER).await,
                Answer::Refused(_) => {
                    flurm_base::sometimes!("a change of controllers was refused");
                    return system::configure_controllers(&before);
                }
                Answer::Done | Answer::Accepted(_) => return,
            }
        }
    }
}

impl Workload for ChangeControllers {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut seat: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for _ in 0..seat.share(what.changes) {
                seat.pause(what.pause).await;
                Self::change(&mut seat).await;
            }
        })
    }
}
