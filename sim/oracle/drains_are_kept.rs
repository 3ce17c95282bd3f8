//! Checks that drained nodes get no new jobs.

use std::collections::{BTreeMap, BTreeSet};

use super::Oracle;
use crate::world::Nanos;
use crate::world::history::{Answer, Effect, History, Order};

/// No job submitted after a drain is acknowledged starts on that node until a resume is requested.
/// Source: `State=DRAIN` in scontrol(1).
pub(super) struct DrainsAreKept;

#[derive(Default)]
struct Drains<'a> {
    /// Time at which each node's drain was acknowledged.
    since: BTreeMap<&'a str, Nanos>,
    /// Resume requests in flight.
    returning: BTreeMap<&'a str, u32>,
    /// Drain requests in flight, and whether a resume succeeded meanwhile, which may have come last.
    draining: BTreeMap<&'a str, (u32, bool)>,
    /// Nodes with an unanswered resume or a removal, which may still take effect.
    unsure: BTreeSet<&'a str>,
}

impl<'a> Drains<'a> {
    fn note(&mut self, at: Nanos, effect: &'a Effect) {
        match effect {
            Effect::Ordering(Order::Resume(node)) => {
                self.since.remove(node.as_str());
                *self.returning.entry(node).or_default() += 1;
            }
            Effect::Ordered(Order::Resume(node), answer) => {
                let under_way = self.returning.entry(node).or_default();
                *under_way = under_way.saturating_sub(1);
                let (drains, is_overtaken) = self.draining.entry(node).or_default();
                *is_overtaken |= *drains > 0 && *answer == Answer::Done;
                if *answer == Answer::None {
                    self.unsure.insert(node);
                }
            }
            // A node that is removed and added again has lost its state.
            Effect::Observed { who, what, .. } if what == crate::workload::NODE_REMOVED => {
                self.since.remove(who.as_str());
                self.unsure.insert(who);
            }
            Effect::Ordering(Order::Drain(node)) => self.draining.entry(node).or_default().0 += 1,
            Effect::Ordered(Order::Drain(node), answer) => {
                let (drains, is_overtaken) =
                    self.draining.remove(node.as_str()).unwrap_or_default();
                if drains > 1 {
                    self.draining.insert(node, (drains - 1, is_overtaken));
                }
                if *answer != Answer::Done || is_overtaken {
                    return;
                }
                let returns = self.returning.get(node.as_str()).is_some_and(|count| *count > 0);
                if !returns && !self.unsure.contains(node.as_str()) {
                    self.since.entry(node).or_insert(at);
                }
            }
            _ => {}
        }
    }
}

impl Oracle for DrainsAreKept {
    const NAME: &'static str = "drains_are_kept";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut drains = Drains::default();
        let mut submitted: BTreeMap<&str, Nanos> = BTreeMap::new();
        for (at, effect) in history.effects() {
            drains.note(*at, effect);
            match effect {
                Effect::Submitting { key, .. } => {
                    submitted.entry(key).or_insert(*at);
                }
                Effect::Started(process) if !process.left_behind => {
                    let node = history.machine_name(process.machine);
                    let Some(since) = drains.since.get(node) else { continue };
                    let key = process.key.as_deref().unwrap_or("");
                    if submitted.get(key).is_some_and(|submitted| submitted > since) {
                        return Err((*at, format!("{key} starts on {node}, which is drained")));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, on};
    use super::*;

    fn drained() -> HistoryBuilder {
        HistoryBuilder::new().then(Effect::Ordered(Order::Drain("n1".into()), Answer::Done))
    }

    #[test]
    fn what_is_submitted_later_does_not_start_on_a_drained_node() {
        let late = || drained().submitted("k7", Answer::Accepted(7));
        let ill = late().starts(&on(1, 7, "a"));
        assert_eq!(ill.verdict::<DrainsAreKept>(), "k7 starts on n1, which is drained");
        assert_eq!(late().starts(&on(2, 7, "a")).verdict::<DrainsAreKept>(), "fine");
        let back = late().then(Effect::Ordering(Order::Resume("n1".into())));
        assert_eq!(back.starts(&on(1, 7, "a")).verdict::<DrainsAreKept>(), "fine");
    }

    #[test]
    fn what_was_submitted_earlier_may_be_on_its_way() {
        let history = HistoryBuilder::new().submitted("k7", Answer::Accepted(7));
        let history = history.then(Effect::Ordered(Order::Drain("n1".into()), Answer::Done));
        assert_eq!(history.starts(&on(1, 7, "a")).verdict::<DrainsAreKept>(), "fine");
    }

    #[test]
    fn resume_during_a_drain_may_apply_after_it() {
        let (drain, resume) = (|| Order::Drain("n1".into()), || Order::Resume("n1".into()));
        let overlapping = |answer| {
            HistoryBuilder::new()
                .then(Effect::Ordering(drain()))
                .then(Effect::Ordering(resume()))
                .then(Effect::Ordered(resume(), answer))
                .then(Effect::Ordered(drain(), Answer::Done))
        };
        let verdict = |history: HistoryBuilder| {
            history
                .submitted("k7", Answer::Accepted(7))
                .starts(&on(1, 7, "a"))
                .verdict::<DrainsAreKept>()
        };
        assert_eq!(verdict(overlapping(Answer::Done)), "fine");
        assert_ne!(verdict(overlapping(Answer::Refused(2028))), "fine");
        let again = overlapping(Answer::Done).then(Effect::Ordering(drain()));
        assert_ne!(verdict(again.then(Effect::Ordered(drain(), Answer::Done))), "fine");
    }

    #[test]
    fn unanswered_resume_may_apply_at_any_time() {
        let resume = || Order::Resume("n1".into());
        let history = HistoryBuilder::new().then(Effect::Ordering(resume()));
        let history = history.then(Effect::Ordered(resume(), Answer::None));
        let history = history.then(Effect::Ordered(Order::Drain("n1".into()), Answer::Done));
        let history = history.submitted("k7", Answer::Accepted(7)).starts(&on(1, 7, "a"));
        assert_eq!(history.verdict::<DrainsAreKept>(), "fine");
    }
}
