//! Process faults: failing or slow forks, and kills by the kernel.

use serde::Deserialize;

use super::Act;
use super::plan::Planner;
use super::{Fault, once_to_thrice, seconds};
use crate::spec::{CountRange, SpanRange};
use crate::world::trouble::Trouble;

fn always() -> CountRange {
    CountRange::new(100, 100)
}

/// `fork` fails with `EAGAIN` on a node.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ForkFailure {
    /// Percent of starts that fail.
    #[serde(default = "always")]
    percent: CountRange,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for ForkFailure {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            let percent = self.percent.draw(p.rng()).min(100);
            let fork_percent = u8::try_from(percent).expect("at most a hundred");
            Some(Act::Trouble(p.node()?, Trouble { fork_percent, ..Trouble::default() }))
        });
    }
}

/// Kills a step daemon; its job keeps running.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct KillStepDaemon {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
}

impl Fault for KillStepDaemon {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, SpanRange::secs(0, 0), |p| {
            let draw = p.rng().next_u64() >> 1;
            Some(Act::KillProcess { machine: p.node()?, only: Some("flurmstepd".into()), draw })
        });
    }
}

/// The OOM killer kills a random process on a node.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OomKill {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
}

impl Fault for OomKill {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, SpanRange::secs(0, 0), |p| {
            let draw = p.rng().next_u64() >> 1;
            Some(Act::KillProcess { machine: p.node()?, only: None, draw })
        });
    }
}

/// An overloaded node delays each fork, and then the child's startup.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ForkSlow {
    /// Maximum of each delay.
    adds: SpanRange,
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for ForkSlow {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |p| {
            let fork_slower = self.adds.draw(p.rng());
            Some(Act::Trouble(p.node()?, Trouble { fork_slower, ..Trouble::default() }))
        });
    }
}
