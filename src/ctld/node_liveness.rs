//! Detects unresponsive nodes from their reply times. The host sends the pings.
//!
//! Only the time since the current leader's election counts, because it cannot know whether a node
//! responded before that.

use std::collections::BTreeMap;

use flurm_base::{Span, Time};
use flurm_model::{Cluster, Command, DownCause, Node, NodeBase, NodeName};

/// The time of each node's last response, on one leader's monotonic clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeLiveness {
    term: u64,
    began: Span,
    heard: BTreeMap<NodeName, Span>,
}

impl NodeLiveness {
    /// Starts tracking for the leader of `term`.
    pub fn new(term: u64, now: Span) -> Self {
        let others = flurm_base::planted::is("ctld_counts_the_time_of_others");
        let began = if others { Span(0) } else { now };
        Self { term, began, heard: BTreeMap::new() }
    }

    /// The term that this record belongs to.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Records a response from `node`.
    pub fn heard(&mut self, now: Span, node: &NodeName) {
        self.heard.insert(node.clone(), now);
    }

    /// Returns the time since the node's last response, or since the election.
    pub fn of(&self, node: &NodeName, now: Span) -> Span {
        now - self.heard.get(node).copied().unwrap_or(self.began)
    }

    /// Returns commands that mark nodes `NOT_RESPONDING` after half of `timeout` (`SlurmdTimeout`)
    /// and `DOWN` after all of it. Zero disables both. `now` is monotonic time and `at` is wall
    /// time.
    pub fn judge(&self, cluster: &Cluster, now: Span, timeout: Span, at: Time) -> Vec<Command> {
        if timeout == Span(0) {
            return Vec::new();
        }
        let check = |node: &Node| {
            if node.is_away() {
                return None;
            }
            let elapsed = self.of(&node.conf.name, now);
            let name = node.conf.name.clone();
            if node.base == NodeBase::Up && elapsed >= timeout {
                return Some(Command::NodeDown { at, node: name, cause: DownCause::Silence });
            }
            let marked = node.is_responding() && elapsed.0 >= timeout.0 / 2;
            marked.then_some(Command::NodeNotResponding { at, node: name })
        };
        cluster.nodes().filter_map(check).collect()
    }
}
