//! The host that a job is submitted from, for the `AllocNodes` of partitions.
//!
//! A client can claim any host name. Like slurmctld, the controller therefore replaces the claim:
//! with the listed name that resolves to the address which the request came from.

use std::net::IpAddr;

use flurm_model::{Cluster, Errno, NodeName, PartitionConf, Refusal};
use flurm_wire::Message;
use flurm_wire::records::JobDesc;

use crate::plugins::job_submit::{job_descs, runs_submit_plugins};

/// Maximum host names resolved for one request.
const LOOKUPS_MAX: usize = 64;

/// An entry of `AllocNodes` that may be the sender of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The entry.
    pub name: String,
    /// A host name or address to compare with the sender's: the entry, or the `NodeAddr` of the
    /// node that it names.
    pub host: String,
    /// Whether the client claims this name.
    is_claimed: bool,
}

impl Candidate {
    /// Whether a request from `peer` is from this host, which resolves to `addr`. A machine's own
    /// name often resolves to another loopback address than its connections come from.
    pub fn is_at(&self, addr: IpAddr, peer: IpAddr) -> bool {
        let (addr, peer) = (addr.to_canonical(), peer.to_canonical());
        addr == peer || self.is_claimed && addr.is_loopback() && peer.is_loopback()
    }
}

/// Whether the request's submit host must be verified.
pub fn is_needed(message: &Message, cluster: &Cluster) -> bool {
    runs_submit_plugins(message) && cluster.partitions().any(|one| !one.conf.alloc_nodes.is_empty())
}

/// Whether the request names no submit host, as from salloc, srun and slurmrestd.
pub fn is_missing(message: &Message) -> bool {
    let first = match message {
        Message::RequestResourceAllocation(desc) => Some(&**desc),
        Message::RequestSubmitBatchJob(desc) => Some(&**desc),
        Message::RequestHetJobAllocation(list) => list.components.first(),
        _ => None,
    };
    first.is_some_and(|desc| claim(desc).is_none())
}

/// Returns the entries that may be `peer`, the preferred first: those of the requested partitions,
/// and among them the claimed host. Of the nodes, only the first few and the claimed one are
/// resolved.
pub fn candidates(message: &mut Message, peer: IpAddr, cluster: &Cluster) -> Vec<Candidate> {
    let descs = job_descs(message);
    let claim = descs.first().and_then(|desc| claim(desc)).unwrap_or_default();
    let is_requested = |conf: &PartitionConf| {
        descs.iter().any(|desc| match desc.partition.as_deref() {
            None | Some("") => conf.is_default,
            Some(list) => list.split(',').any(|name| name == conf.name.as_str()),
        })
    };
    let mut ranked = Vec::new();
    for conf in cluster.partitions().map(|partition| &partition.conf) {
        let is_requested = is_requested(conf);
        for name in &conf.alloc_nodes {
            let node = cluster.node(name).map(|node| &node.conf);
            let is_claimed =
                same_host(name, claim) || node.is_some_and(|node| same_host(&node.hostname, claim));
            let address = node.map(|node| node.address.as_str()).filter(|it| *it != name.as_str());
            for host in std::iter::once(name.as_str()).chain(address) {
                let literal = host.parse::<IpAddr>().ok();
                if is_claimed || literal.is_none_or(|addr| addr == peer.to_canonical()) {
                    let is_far = !is_claimed && literal.is_none() && node.is_some();
                    ranked.push(((is_far, !is_requested, !is_claimed), name, host));
                }
            }
        }
    }
    ranked.sort_by_key(|(rank, ..)| *rank);
    let candidate = |((_, _, is_other), name, host): ((bool, bool, bool), &NodeName, &str)| {
        Candidate { name: name.to_string(), host: host.to_owned(), is_claimed: !is_other }
    };
    ranked.into_iter().take(LOOKUPS_MAX).map(candidate).collect()
}

/// Sets the submit host of the request's jobs to the `verified` entry. Without one, a claim that no
/// partition lists stays for display, and any other becomes the address `peer`.
pub fn set(message: &mut Message, verified: Option<&str>, peer: &str, cluster: &Cluster) {
    let is_listed = |host: &str| cluster.partitions().any(|one| lists(&one.conf, host));
    for desc in job_descs(message) {
        let harmless = claim(desc).filter(|claim| !is_listed(claim));
        let host = verified.or(harmless).unwrap_or(if peer.is_empty() { "?" } else { peer });
        desc.alloc_node = Some(host.to_owned().into());
    }
}

/// Refuses a job unless the partition admits its submit host, as [`set`] has left it.
pub(crate) fn check(conf: &PartitionConf, host: Option<&str>) -> Result<(), Refusal> {
    if conf.alloc_nodes.is_empty() || host.is_some_and(|host| lists(conf, host)) {
        return Ok(());
    }
    let host = host.unwrap_or("an unknown host");
    let text = format!("partition {} takes no jobs from {host} (AllocNodes)", conf.name);
    Err(Refusal::new(Errno::ESLURM_ACCESS_DENIED, text))
}

fn lists(conf: &PartitionConf, host: &str) -> bool {
    conf.alloc_nodes.iter().any(|name| name.as_str() == host)
}

/// The host that the client says it runs on. Older sbatch only sets the variable.
fn claim(desc: &JobDesc) -> Option<&str> {
    let exported = || desc.environment.iter().find_map(|it| it.strip_prefix("SLURM_SUBMIT_HOST="));
    let named = desc.alloc_node.as_deref().filter(|host| !host.is_empty());
    named.or_else(exported).filter(|host| !host.is_empty())
}

/// Compares host names without their domains.
fn same_host(name: &str, claim: &str) -> bool {
    name.parse::<IpAddr>().is_err() && name.split('.').next() == claim.split('.').next()
}
