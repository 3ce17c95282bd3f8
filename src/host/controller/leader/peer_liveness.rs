//! Tracks which controllers the leader cannot reach, for event triggers.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_rt::{Clock, Env};

use crate::controller::state::Controller;

/// Time after which an unreachable controller counts as failed. Allows for a new leader to connect,
/// and for a restart.
static FAILED_AFTER: Knob<Span> =
    Knob::new("host.silence.silent_after", Span::secs(5), Span::secs(1), Span::secs(60));

/// The monotonic time since which each peer has been unreachable.
#[derive(Default)]
pub(crate) struct PeerLiveness {
    since: BTreeMap<u64, Span>,
}

impl PeerLiveness {
    /// Updates the record and returns the IDs of the peers that count as failed.
    pub(crate) fn unreachable<E: Env>(&mut self, controller: &Controller<E>) -> BTreeSet<u64> {
        let (own, now) = (controller.raft().status().id, controller.env().clock().monotonic());
        let others: Vec<u64> = {
            let replica = controller.locked();
            let all = &replica.cluster().settings().controllers;
            all.iter().filter(|one| !one.left && one.id != own).map(|one| one.id).collect()
        };
        let lost = others.into_iter().filter(|id| !controller.raft().reaches(*id));
        self.since = lost.map(|id| (id, self.since.get(&id).copied().unwrap_or(now))).collect();
        let long = |since: &Span| *since + FAILED_AFTER.get() <= now;
        self.since.iter().filter(|(_, since)| long(since)).map(|(id, _)| *id).collect()
    }
}
