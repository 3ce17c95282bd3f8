//! Checks that new jobs avoid reserved nodes and cores.

use std::collections::{BTreeMap, BTreeSet};

use super::Oracle;
use crate::world::Nanos;
use crate::world::history::{Answer, Effect, History, JobProcess, Order};

/// No job submitted after a reservation for others is acknowledged uses the reserved node or cores
/// until its deletion is requested. Source: reservations in scontrol(1). Only for scenarios with
/// one operator.
pub(super) struct ReservationsAreKept;

/// Current reservations, submissions and running processes.
#[derive(Default)]
struct Reserved<'h> {
    /// Start time and number of cores; 0 means the whole node.
    nodes: BTreeMap<&'h str, (Nanos, u32)>,
    /// Nodes with an unanswered deletion, which may still take effect.
    unsure: BTreeSet<&'h str>,
    submitted: BTreeMap<&'h str, Nanos>,
    live: BTreeMap<&'h str, Vec<&'h JobProcess>>,
}

impl<'h> Reserved<'h> {
    fn order(&mut self, at: Nanos, order: &'h Order, answer: Option<&Answer>) {
        match (order, answer) {
            (Order::Reserve(node, cores), Some(Answer::Done))
                if !self.unsure.contains(node.as_str()) =>
            {
                self.nodes.insert(node, (at, *cores));
            }
            (Order::Unreserve(node), None) => _ = self.nodes.remove(node.as_str()),
            (Order::Unreserve(node), Some(Answer::None)) => _ = self.unsure.insert(node),
            _ => {}
        }
    }

    fn start(&mut self, history: &'h History, process: &'h JobProcess) -> Result<(), String> {
        let node = history.machine_name(process.machine);
        let here = self.live.entry(node).or_default();
        here.push(process);
        let Some((since, cores)) = self.nodes.get(node) else { return Ok(()) };
        let key = |process: &'h JobProcess| process.key.as_deref().unwrap_or("");
        let is_late = |process: &&&'h JobProcess| {
            self.submitted.get(key(process)).is_some_and(|submitted| submitted > since)
        };
        if *cores == 0 {
            return match is_late(&&process) {
                true => Err(format!("{} starts on {node}, which is reserved", key(process))),
                false => Ok(()),
            };
        }
        let all = history.machines.get(&process.machine).map_or(u32::MAX, |(_, cpus, _)| *cpus);
        let sizes = here.iter().filter(is_late).map(|process| process.cpus);
        let taken: u32 = if history.evidence.site.shares_cpus() {
            sizes.max().unwrap_or(0)
        } else {
            sizes.sum()
        };
        match taken > all.saturating_sub(*cores) {
            true => Err(format!("{taken} of {all} CPUs of {node} are taken, and {cores} reserved")),
            false => Ok(()),
        }
    }
}

impl Oracle for ReservationsAreKept {
    const NAME: &'static str = "reservations_are_kept";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut reserved = Reserved::default();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Ordering(order) => reserved.order(*at, order, None),
                Effect::Ordered(order, answer) => reserved.order(*at, order, Some(answer)),
                Effect::Submitting { key, .. } => {
                    reserved.submitted.entry(key).or_insert(*at);
                }
                Effect::Started(process) if !process.left_behind => {
                    reserved.start(history, process).map_err(|text| (*at, text))?;
                }
                Effect::Gone(process, _) => {
                    let node = history.machine_name(process.machine);
                    let here = reserved.live.entry(node).or_default();
                    here.retain(|other| *other != process);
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

    #[test]
    fn what_is_submitted_later_keeps_off_a_reserved_node() {
        let reserved = |cores| {
            HistoryBuilder::new()
                .then(Effect::Ordered(Order::Reserve("n1".into(), cores), Answer::Done))
        };
        let late = || reserved(0).submitted("k7", Answer::Accepted(7));
        let ill = late().starts(&on(1, 7, "a"));
        assert_eq!(ill.verdict::<ReservationsAreKept>(), "k7 starts on n1, which is reserved");
        assert_eq!(late().starts(&on(2, 7, "a")).verdict::<ReservationsAreKept>(), "fine");
        let over = late().then(Effect::Ordering(Order::Unreserve("n1".into())));
        assert_eq!(over.starts(&on(1, 7, "a")).verdict::<ReservationsAreKept>(), "fine");
        let early = HistoryBuilder::new().submitted("k7", Answer::Accepted(7));
        let early = early.then(Effect::Ordered(Order::Reserve("n1".into(), 0), Answer::Done));
        assert_eq!(early.starts(&on(1, 7, "a")).verdict::<ReservationsAreKept>(), "fine");
        let beside = |cores| {
            let late = reserved(cores).submitted("k7", Answer::Accepted(7));
            late.starts(&on(1, 7, "a")).verdict::<ReservationsAreKept>()
        };
        assert_eq!(beside(2), "fine");
        assert_eq!(beside(3), "2 of 4 CPUs of n1 are taken, and 3 reserved");
    }
}
