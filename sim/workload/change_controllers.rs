//! An operator who adds and removes controllers, including the leader, under load.

use serde::Deserialize;

use super::{ClientContext, Response, Workload, one_client};
use crate::cluster::current;
use crate::spec::{CountRange, SpanRange};
use crate::system;
use crate::world::crash_point::Point;
use crate::world::history::{Answer, Order};
use crate::world::{self, MILLI, Nanos, TaskFuture};

/// Delay before retrying an unanswered order.
const AGAIN_AFTER: Nanos = 300 * MILLI;
/// Minimum number of controllers.
const MEMBERS_MIN: usize = 2;

fn pause() -> SpanRange {
    SpanRange::secs(1, 8)
}

/// Changes the Raft membership.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ChangeControllers {
    /// Number of operators; more than one would undo each other's changes.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of changes.
    changes: CountRange,
    /// Pause between changes.
    #[serde(default = "pause")]
    pause: SpanRange,
}

/// Returns the configured controllers, all controllers and the apparent leader.
fn present() -> Option<(Vec<u64>, Vec<u64>, Option<u64>)> {
    let cluster = current()?;
    let all: Vec<u64> = (1..=cluster.controllers.len() as u64).collect();
    let leader = cluster.leader();
    let leader = cluster.controllers.iter().position(|id| Some(*id) == leader);
    Some((cluster.members(), all, leader.map(|at| at as u64 + 1)))
}

/// Returns the current membership and a new one with a controller added, removed or replaced.
fn other(ctx: &mut ClientContext) -> Option<(Vec<u64>, Vec<u64>)> {
    let (members, all, leader) = present()?;
    let mut next = members.clone();
    let spare: Vec<u64> = all.into_iter().filter(|id| !members.contains(id)).collect();
    let shrinks = MEMBERS_MIN < members.len() && ctx.rng.chance(0.6);
    if shrinks {
        let leader = leader.filter(|id| members.contains(id) && ctx.rng.chance(0.5));
        let goes = leader.or_else(|| ctx.rng.pick(&members).copied())?;
        next.retain(|id| *id != goes);
    }
    if !shrinks || ctx.rng.chance(0.5) {
        next.extend(ctx.rng.pick(&spare));
    }
    next.sort_unstable();
    (next != members).then_some((members, next))
}

impl ChangeControllers {
    async fn change(ctx: &mut ClientContext) {
        // Wait for a working cluster, so that new controllers join it instead of bootstrapping.
        let Response::Answer(_) = ctx.api.list().await else { return };
        let Some((before, next)) = other(ctx) else { return };
        system::configure_controllers(&next);
        if let Some(leader) = current().and_then(|cluster| cluster.leader()) {
            world::with(|w| w.reach(Point::Membership, leader));
        }
        loop {
            match ctx.order(Order::Controllers(next.clone())).await {
                Answer::None => ctx.api.nap(AGAIN_AFTER).await,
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

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for _ in 0..ctx.share(what.changes) {
                ctx.pause(what.pause).await;
                Self::change(&mut ctx).await;
            }
        })
    }
}
