//! `ResumeAfter` and `Gres` in `scontrol update NodeName=` (scontrol(1)).

use flurm_base::{Span, Time};

use crate::{
    Cluster, Errno, GresPart, Node, NodeBase, NodeFlags, NodeName, NodeStateChange, Refusal,
};

/// A node's automatic resume time after a state change (`update_node`). Setting the same state
/// again keeps the timer; any other change without `ResumeAfter` cancels it.
pub(crate) fn resume_at(
    at: Time,
    node: &Node,
    state: NodeStateChange,
    after: Option<Option<Span>>,
) -> Option<Time> {
    match (state, after) {
        (NodeStateChange::Down | NodeStateChange::Drain, Some(after)) => Some(at + after?),
        (NodeStateChange::Down, None) if node.base == NodeBase::Down => node.resume_at,
        (NodeStateChange::Drain, None) if node.flags.has(NodeFlags::DRAIN) => node.resume_at,
        _ => None,
    }
}

impl Cluster {
    /// Nodes whose `ResumeAfter` has expired, for [`NodeStateChange::ResumeDue`].
    pub fn nodes_to_resume(&self, now: Time) -> Vec<NodeName> {
        let due = self.index.resuming.iter().filter(|(_, due)| **due <= now);
        due.map(|(name, _)| name.clone()).collect()
    }

    /// The earliest `ResumeAfter` expiry.
    pub fn node_resume_next(&self) -> Option<Time> {
        self.index.resuming.values().min().copied()
    }

    /// Validates a `Gres` update. The count of a GRES with device files must stay the same or
    /// become zero (`_node_reconfig_test`).
    pub(crate) fn check_gres_change(&self, node: &Node, text: &str) -> Result<(), Refusal> {
        let refuse = |text: String| Err(Refusal::new(Errno::ESLURM_INVALID_GRES, text));
        let wanted = match GresPart::read(text) {
            Ok(parts) => parts,
            Err(fault) => return refuse(fault.0),
        };
        let known = |part: &&GresPart| self.settings.gres_types.contains(&part.name);
        if let Some(part) = wanted.iter().find(|part| !known(part)) {
            return refuse(format!("{} is not among GresTypes", part.name));
        }
        let count = |parts: &[GresPart], name: &str| {
            parts.iter().filter(|part| part.name == name).map(|part| part.count).sum::<u64>()
        };
        let has = self.gres_of(&node.conf.name);
        for part in has.iter().filter(|part| !part.devices.is_empty()) {
            let (before, after) = (count(has, &part.name), count(&wanted, &part.name));
            if after != 0 && after != before {
                let name = &part.name;
                return refuse(format!("{name}: count {after} does not match {before} devices"));
            }
        }
        Ok(())
    }
}
