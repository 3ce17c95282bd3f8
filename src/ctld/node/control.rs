//! `flurm node drain`, `resume`, `fence` and `delete`: idempotent changes for automation, with
//! conditions that protect what an administrator has set.

use flurm_base::Time;
use flurm_model::{
    Actor, Cluster, Command, DownCause, NOT_RESPONDING, Node, NodeBase, NodeChanges, NodeFlags,
    NodeStateChange, Operation,
};
use serde::{Deserialize, Serialize};

/// Why a node cannot be changed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("it has registered with fewer resources than are configured")]
    InvalidRegistration,
    #[error("it has jobs; wait for them, or fence it if it has stopped")]
    Jobs,
    #[error("it is in a reservation")]
    Reservation,
    #[error("no such node")]
    NoSuchNode,
    #[error("the reason must have 1 to {REASON_BYTES_MAX} bytes")]
    ReasonLength,
    #[error("the reason contains a control character")]
    ControlCharacter,
}

/// Size limit of a reason, in bytes.
const REASON_BYTES_MAX: usize = 1024;

/// A change of nodes. `prefix` is the start of the reasons that the caller owns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeAction {
    /// Sets the DRAIN flag.
    Drain {
        /// The new reason.
        reason: String,
        /// If given, somebody else's reason is kept.
        prefix: Option<String>,
    },
    /// Returns the node to service.
    Resume {
        /// If given, only a node with such a reason is resumed.
        prefix: Option<String>,
    },
    /// Records that the node runs nothing.
    Fence,
    /// Deletes a dynamic node.
    Delete {
        /// If given, a node with somebody else's reason is kept.
        prefix: Option<String>,
    },
}

impl NodeAction {
    /// Validates the texts.
    pub fn validate(&self) -> Result<(), Obstacle> {
        let Self::Drain { reason, .. } = self else { return Ok(()) };
        if reason.trim().is_empty() || reason.len() > REASON_BYTES_MAX {
            return Err(Obstacle::ReasonLength);
        }
        match reason.contains(char::is_control) {
            true => Err(Obstacle::ControlCharacter),
            false => Ok(()),
        }
    }

    /// Returns the commands, to be committed in order, that remain to be done for node `name`.
    ///
    /// # Errors
    /// The node cannot be changed in this way.
    pub fn commands(
        &self,
        cluster: &Cluster,
        name: &str,
        uid: u32,
        at: Time,
    ) -> Result<Vec<Command>, Obstacle> {
        let Some(node) = cluster.node(name) else {
            return match self {
                Self::Fence | Self::Delete { .. } => Ok(Vec::new()),
                Self::Drain { .. } | Self::Resume { .. } => Err(Obstacle::NoSuchNode),
            };
        };
        let changes = match self {
            Self::Drain { reason, prefix } => drain(node, reason, prefix.as_deref(), at),
            Self::Resume { prefix } => resume(node, prefix.as_deref())?,
            Self::Fence => return Ok(fence(cluster, node, uid, at)),
            Self::Delete { prefix } => {
                return delete(cluster, node, prefix.as_deref(), at);
            }
        };
        Ok(changes.map(|changes| update(node, changes, uid, at)).into_iter().collect())
    }
}

pub(super) fn update(node: &Node, changes: NodeChanges, uid: u32, at: Time) -> Command {
    let (node, by) = (node.conf.name.clone(), Actor { uid, privileged: true });
    Operation::UpdateNode { node, by, changes: Box::new(changes) }.at(at)
}

fn to_state(state: NodeStateChange) -> NodeChanges {
    NodeChanges { state: Some(state), ..NodeChanges::default() }
}

/// Whether somebody other than the owner of `prefix` has taken the node out of service.
fn is_barred_by_other(node: &Node, prefix: Option<&str>) -> bool {
    let is_other = prefix.is_some_and(|prefix| !node.reason.starts_with(prefix));
    node.is_barred() && !node.has_automatic_reason() && is_other
}

fn drain(node: &Node, reason: &str, prefix: Option<&str>, at: Time) -> Option<NodeChanges> {
    let keeps = is_barred_by_other(node, prefix);
    if node.flags.has(NodeFlags::DRAIN) && (keeps || node.reason == reason) {
        return None;
    }
    Some(NodeChanges {
        reason: (!keeps).then(|| reason.to_owned()),
        // A change of state would cancel the other's `ResumeAfter`.
        resume_after: node.resume_at.filter(|_| keeps).map(|due| Some(due.since(at))),
        ..to_state(NodeStateChange::Drain)
    })
}

fn resume(node: &Node, prefix: Option<&str>) -> Result<Option<NodeChanges>, Obstacle> {
    if !node.is_barred() || prefix.is_some_and(|prefix| !node.reason.starts_with(prefix)) {
        return Ok(None);
    }
    if node.flags.has(NodeFlags::INVALID_REG) {
        return Err(Obstacle::InvalidRegistration);
    }
    // Only the drain is the caller's; the outage ends with a registration.
    if prefix.is_some() && node.is_down() && !node.is_responding() {
        let reason = Some(NOT_RESPONDING.to_owned());
        return Ok(Some(NodeChanges { reason, ..to_state(NodeStateChange::Undrain) }));
    }
    Ok(Some(to_state(NodeStateChange::Resume)))
}

/// Declares the node silent, which makes an operator's DOWN a fence, and then lost, so that it can
/// be deleted with its orphans. None of these replaces a reason or clears a flag.
pub(super) fn fence(cluster: &Cluster, node: &Node, uid: u32, at: Time) -> Vec<Command> {
    let name = || node.conf.name.clone();
    let is_vacant = cluster.jobs_on(&node.conf.name).next().is_none();
    let is_settled = node.is_fenced() || node.orphans.is_empty();
    let is_off = node.base == NodeBase::Future || node.is_down() && node.is_answered_for();
    if is_vacant && is_settled && is_off {
        return Vec::new();
    }
    let down = match node.reason.is_empty() {
        true => Operation::NodeDown { node: name(), cause: DownCause::Silence }.at(at),
        false => Operation::NodeNotResponding { node: name() }.at(at),
    };
    let confirmed = update(node, to_state(NodeStateChange::Down), uid, at);
    let lost = Operation::NodeLost { node: name() }.at(at);
    // A node that has left slurm.conf accepts a state only once it is lost.
    if node.removed { vec![down, lost, confirmed] } else { vec![down, confirmed, lost] }
}

fn delete(
    cluster: &Cluster,
    node: &Node,
    prefix: Option<&str>,
    at: Time,
) -> Result<Vec<Command>, Obstacle> {
    if is_barred_by_other(node, prefix) {
        return Ok(Vec::new());
    }
    if cluster.jobs_on(&node.conf.name).next().is_some() {
        return Err(Obstacle::Jobs);
    }
    if is_reserved(cluster, node) {
        return Err(Obstacle::Reservation);
    }
    Ok(vec![Operation::DeleteNode { node: node.conf.name.clone() }.at(at)])
}

pub(super) fn is_reserved(cluster: &Cluster, node: &Node) -> bool {
    cluster.reservations().any(|reservation| reservation.nodes.contains(&node.conf.name))
}
