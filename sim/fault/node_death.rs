//! Nodes that lose power and never return.

use serde::Deserialize;

use super::Act;
use super::plan::Planner;
use super::{Fault, once_to_thrice};
use crate::spec::{CountRange, SpanRange};

/// A node in the second half of the cluster dies for good; healing does not revive it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeDies {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
}

impl Fault for NodeDies {
    fn plan(&self, planner: &mut Planner<'_>) {
        let nodes = &planner.cluster().nodes;
        let mortal = &nodes[nodes.len().div_ceil(2)..];
        planner.repeat(self.times, SpanRange::secs(0, 0), |p| {
            Some(Act::NodeDies(*p.rng().pick(mortal)?))
        });
    }
}
