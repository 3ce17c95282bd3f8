//! Detects unresponsive nodes from the outcome of pings, which the host sends.
//!
//! Silence counts from the first ping that was sent and went unanswered. Time in which the leader
//! did not or could not ask does not count, and neither does the time before its election or a stall
//! of the leader itself.

use std::collections::BTreeMap;

use flurm_base::{Span, Time};
use flurm_model::{Cluster, Command, DownCause, Node, NodeBase, NodeName, Operation};

/// Unanswered pings in a row that a verdict needs. A single one may have timed out because the
/// leader itself was stalled.
const PINGS_MIN: u32 = 2;
/// A longer gap between two calls of [`NodeLiveness::tick`] means that the leader was stalled.
const TICK_GAP_MAX: Span = Span::secs(3);

/// The unanswered pings since a node's last response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Unanswered {
    pings: u32,
    /// The time that they span.
    silence: Span,
    /// When the last one failed; `None` if a later one could not be sent.
    until: Option<Span>,
}

/// Each node's last response and unanswered pings, on one leader's monotonic clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeLiveness {
    term: u64,
    began: Span,
    /// The last call of [`Self::tick`].
    ticked: Option<Span>,
    /// The end of the leader's last stall.
    resumed: Span,
    heard: BTreeMap<NodeName, Span>,
    unanswered: BTreeMap<NodeName, Unanswered>,
}

impl NodeLiveness {
    /// Starts tracking for the leader of `term`.
    pub fn new(term: u64, now: Span) -> Self {
        let others = flurm_base::planted::is("ctld_counts_the_time_of_others");
        let began = if others { Span(0) } else { now };
        Self { term, began, ..Self::default() }
    }

    /// The term that this record belongs to.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Records that the leader's tasks are running. The host calls this every second, and before
    /// [`Self::unanswered`].
    pub fn tick(&mut self, now: Span) {
        if self.ticked.is_some_and(|ticked| ticked + TICK_GAP_MAX < now) {
            self.resumed = now;
        }
        self.ticked = self.ticked.max(Some(now));
    }

    /// Records a response from `node`.
    pub fn heard(&mut self, now: Span, node: &NodeName) {
        self.heard.insert(node.clone(), now);
        self.unanswered.remove(node);
    }

    /// Records that a ping sent at `sent` has failed at `now`.
    pub fn unanswered(&mut self, sent: Span, now: Span, node: &NodeName) {
        if self.heard.get(node).is_some_and(|received| sent < *received) {
            return;
        }
        if sent < self.resumed {
            return self.not_sent(node);
        }
        let record = self.unanswered.entry(node.clone()).or_default();
        record.pings = record.pings.saturating_add(1);
        let since = record.until.filter(|until| self.resumed <= *until).unwrap_or(sent);
        record.silence = record.silence + (now - since);
        record.until = Some(now);
    }

    /// Records that the leader could not send a ping. The node's silence does not grow until it can.
    pub fn not_sent(&mut self, node: &NodeName) {
        if let Some(record) = self.unanswered.get_mut(node) {
            record.until = None;
        }
    }

    /// Whether a ping has gone unanswered since the node's last response.
    pub fn is_silent(&self, node: &NodeName) -> bool {
        self.unanswered.contains_key(node)
    }

    /// Returns the time since the node's last response, or since the election.
    pub fn of(&self, node: &NodeName, now: Span) -> Span {
        now - self.heard.get(node).copied().unwrap_or(self.began)
    }

    /// Returns the command that marks `node` `NOT_RESPONDING` once its unanswered pings span half
    /// of `timeout` (`SlurmdTimeout`), or `DOWN` once they span all of it. Zero disables both. `now`
    /// is monotonic time and `at` is wall time.
    pub fn verdict(&self, node: &Node, now: Span, timeout: Span, at: Time) -> Option<Command> {
        verdict_after(node, self.silence(&node.conf.name, now)?, timeout, at)
    }

    /// Returns the time that a node's unanswered pings span; `None` if they are too few to count.
    pub fn silence(&self, node: &NodeName, now: Span) -> Option<Span> {
        let record = self.unanswered.get(node).filter(|record| PINGS_MIN <= record.pings)?;
        Some(record.silence.min(self.of(node, now)))
    }

    /// Returns the verdicts that would be due if every node had been pinged without pause since its
    /// last response. [`Self::verdict`] is never earlier.
    pub fn judge(&self, cluster: &Cluster, now: Span, timeout: Span, at: Time) -> Vec<Command> {
        let check = |node: &Node| verdict_after(node, self.of(&node.conf.name, now), timeout, at);
        cluster.nodes().filter_map(check).collect()
    }
}

fn verdict_after(node: &Node, silence: Span, timeout: Span, at: Time) -> Option<Command> {
    if timeout == Span(0) || node.is_away() {
        return None;
    }
    let name = node.conf.name.clone();
    if node.base == NodeBase::Up && silence >= timeout {
        return Some(Operation::NodeDown { node: name, cause: DownCause::Silence }.at(at));
    }
    let marked = node.is_responding() && silence.0 >= timeout.0 / 2;
    marked.then_some(Operation::NodeNotResponding { node: name }.at(at))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn silence_after(record: impl FnOnce(&mut NodeLiveness, &NodeName)) -> Option<(u32, Span)> {
        let (mut liveness, node) = (NodeLiveness::new(1, Span(0)), NodeName::from("n1"));
        record(&mut liveness, &node);
        liveness.unanswered.get(&node).map(|record| (record.pings, record.silence))
    }

    #[test]
    fn silence_counts_from_the_first_unanswered_ping() {
        let silence = silence_after(|liveness, node| {
            liveness.heard(Span(1), node);
            liveness.unanswered(Span(500), Span(510), node);
            liveness.unanswered(Span(520), Span(530), node);
        });
        assert_eq!(silence, Some((2, Span(30))));
    }

    #[test]
    fn time_in_which_nothing_could_be_sent_does_not_count() {
        let silence = silence_after(|liveness, node| {
            liveness.unanswered(Span(0), Span(10), node);
            liveness.not_sent(node);
            liveness.unanswered(Span(900), Span(910), node);
        });
        assert_eq!(silence, Some((2, Span(20))));
        assert_eq!(silence_after(NodeLiveness::not_sent), None);
    }

    #[test]
    fn a_stall_of_the_leader_does_not_count() {
        let silence = silence_after(|liveness, node| {
            for (sent, failed) in [(0, 1), (2, 400), (401, 402)] {
                liveness.tick(Span::secs(failed));
                liveness.unanswered(Span::secs(sent), Span::secs(failed), node);
            }
            // A stall between two pings.
            liveness.tick(Span::secs(900));
            liveness.unanswered(Span::secs(900), Span::secs(901), node);
        });
        assert_eq!(silence, Some((3, Span::secs(3))));
    }

    #[test]
    fn a_response_cancels_earlier_pings() {
        let silence = silence_after(|liveness, node| {
            liveness.unanswered(Span(0), Span(10), node);
            liveness.heard(Span(25), node);
            liveness.unanswered(Span(20), Span(30), node);
        });
        assert_eq!(silence, None);
    }
}
