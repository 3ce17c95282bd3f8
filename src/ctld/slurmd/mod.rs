//! Nodes that run Slurm's slurmd instead of flurmd.
//!
//! The version that a node reported in its last registration is replicated, and gives the kind of
//! its daemon and the protocol release. The other modules assume flurmd; this one translates.

mod orders;
mod reports;
#[cfg(test)]
mod tests;

use flurm_model::{Cluster, Job, Node, NodeName, Refusal};
use flurm_wire::{Errno, Release};

pub use orders::{LaunchGate, adapt_reply, adapt_request, is_one_way, may_be_starting};
pub use reports::{CONFIRMATION_MAX, awaits_confirmation, with_attempts};
pub(crate) use reports::{drain_instead, is_launch_failure, launch_failed};

/// Returns the release of a node's slurmd; `None` for flurmd and for a node that never registered.
pub fn release_of(node: &Node) -> Option<Release> {
    release_in(node.facts.as_ref()?.version.as_deref()?)
}

/// Like [`release_of`], by node name.
pub fn release_on(cluster: &Cluster, node: &str) -> Option<Release> {
    release_of(cluster.node(node)?)
}

/// Parses a slurmd's version, such as `24.11.5`.
fn release_in(version: &str) -> Option<Release> {
    let (name, rest) = version.split_at_checked("YY.MM".len())?;
    Release::from_name(name).filter(|_| rest.starts_with('.') && !rest.contains("flurm"))
}

/// Whether any of the nodes runs slurmd.
pub(crate) fn is_among<'n>(
    cluster: &Cluster,
    mut nodes: impl Iterator<Item = &'n NodeName>,
) -> bool {
    nodes.any(|node| release_on(cluster, node).is_some())
}

/// Whether a slurmd reads a client's protocol: its own or that of the two preceding releases, and
/// three since 24.11 (`SLURM_MIN_PROTOCOL_VERSION`).
fn accepts(slurmd: Release, client: Release) -> bool {
    let window = if slurmd >= Release::V24_11 { 3 } else { 2 };
    (slurmd as u16).checked_sub(client as u16).is_some_and(|behind| behind <= window)
}

/// Refuses a step whose srun could not talk to a slurmd of the job. slurmd would close the
/// connection without a reason.
pub(crate) fn check_client(cluster: &Cluster, job: &Job, version: u16) -> Result<(), Refusal> {
    let client = Release::from_version(version).unwrap_or(Release::NEWEST);
    for share in job.allocation.iter().flat_map(|all| &all.shares) {
        let node = &share.node;
        if let Some(own) = release_on(cluster, node).filter(|own| !accepts(*own, client)) {
            let text = format!(
                "srun {client} cannot launch tasks on {node}, which runs slurmd {own}; use srun {own}"
            );
            return Err(Refusal::new(Errno::SLURM_PROTOCOL_VERSION_ERROR, text));
        }
    }
    Ok(())
}
