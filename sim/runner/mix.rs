//! How a sweep's time is divided among kinds of worlds.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::run::Outcome;
use crate::scenario::{ConsensusMode, Scenario};

/// The times are summed over seeds, each of which has a thread to itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mix {
    pub(super) total_us: u64,
    /// In swarms with drawn knobs.
    pub(super) swarm_us: u64,
    /// With openraft and at least three controllers.
    pub(super) raft_us: u64,
    /// Runs that were branched from rare seeds, in addition to the range of seeds.
    pub(super) branches: u64,
}

impl Mix {
    pub(super) fn of(scenario: &Scenario, outcome: &Outcome, took: Duration) -> Self {
        let (spec, total_us) = (&scenario.cluster, took.as_micros() as u64);
        let controllers = outcome.machines.iter().filter(|name| name.starts_with("ctl")).count();
        let is_raft =
            spec.consensus == ConsensusMode::Full && controllers >= 3 * usize::from(spec.clusters);
        let is_swarm = spec.swarm.base().is_some() && !outcome.knobs.is_empty();
        Self {
            total_us,
            swarm_us: total_us * u64::from(is_swarm),
            raft_us: total_us * u64::from(is_raft),
            branches: 0,
        }
    }

    /// The percentages of swarms with drawn knobs, and of replicated openraft.
    pub(super) fn shares(&self) -> [String; 2] {
        let share = |part: u64| part.saturating_mul(100).checked_div(self.total_us);
        [self.swarm_us, self.raft_us]
            .map(|part| share(part).map_or("-".into(), |it| format!("{it}%")))
    }
}

impl std::ops::AddAssign for Mix {
    fn add_assign(&mut self, other: Self) {
        self.total_us = self.total_us.saturating_add(other.total_us);
        self.swarm_us = self.swarm_us.saturating_add(other.swarm_us);
        self.raft_us = self.raft_us.saturating_add(other.raft_us);
        self.branches = self.branches.saturating_add(other.branches);
    }
}
