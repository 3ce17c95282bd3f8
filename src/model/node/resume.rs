//! Nodes that return to service by themselves, and changes of what they have (scontrol(1), `ResumeAfter`
//! and `Gres` of `update NodeName=`).

use flurm_base::{Span, Time};

use crate::{
    Cluster, Errno, GresPart, Node, NodeBase, NodeFlags, NodeName, NodeStateChange, Refusal,
};

/// When a node returns to service by itself after a change of its state (`update_node`): the change says
/// so, or it is the same state once more.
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
    /// Nodes that are to return to service: each deserves `NodeStateChange::ResumeDue`.
    pub fn nodes_to_resume(&self, now: Time) -> Vec<NodeName> {
        let due = self.index.resuming.iter().filter(|(_, due)| **due <= now);
        due.map(|(name, _)| name.clone()).collect()
    }

    /// When the next node returns to service by itself.
    pub fn node_resume_next(&self) -> Option<Time> {
        self.index.resuming.values().min().copied()
    }

    /// Refuses to change what a node has of generic resources: of devices that are files there are as many as
    /// before, or none (`_node_reconfig_test`).
    pub(crate) fn check_gres_change(&self, node: &Node, text: &str) -> Result<(), Refusal> {
        let refuse = |text: String| Err(Refusal::new(Errno::InvalidGres, text));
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
                return refuse(format!("{name}: there are devices for {before}, not {after}"));
            }
        }
        Ok(())
    }
}
