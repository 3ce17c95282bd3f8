//! Which other controllers do not answer the leader: event triggers wait for that.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_rt::{Clock, Env};

use crate::controller::state::Controller;

/// How long a controller may be out of reach before it counts as failed: a new leader has to find the
/// others first, and a restart is no failure.
static SILENT_AFTER: Knob<Span> =
    Knob::new("host.silence.silent_after", Span::secs(5), Span::secs(1), Span::secs(60));

/// Since when a leader has not reached other controllers, by monotonic time.
#[derive(Default)]
pub(crate) struct Silence {
    since: BTreeMap<u64, Span>,
}

impl Silence {
    /// Looks around, and names those that have been out of reach for long.
    pub(crate) fn look<E: Env>(&mut self, controller: &Controller<E>) -> BTreeSet<u64> {
        let (own, now) = (controller.raft().status().id, controller.env().clock().monotonic());
        let others: Vec<u64> = {
            let replica = controller.replica();
            let all = &replica.cluster().settings().controllers;
            all.iter().filter(|one| !one.left && one.id != own).map(|one| one.id).collect()
        };
        let lost = others.into_iter().filter(|id| !controller.raft().reaches(*id));
        self.since = lost.map(|id| (id, self.since.get(&id).copied().unwrap_or(now))).collect();
        let long = |since: &Span| *since + SILENT_AFTER.get() <= now;
        self.since.iter().filter(|(_, since)| long(since)).map(|(id, _)| *id).collect()
    }
}
