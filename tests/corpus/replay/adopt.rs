//! Gives a job the allocation that Slurm chose, so that a difference in selection does not show
//! again in every later stage.

use flurm_base::BitSet;
use flurm_base::hostlist::Hostlist;
use flurm_model::{Cluster, GresHeld, GresPart, Job, NodeAllocation, NodeName};
use flurm_node::machine::cpu_list;
use flurm_wire::records::JobInfo;

use super::fields;

/// Returns the running `job` with the resources of `record`. The record has no task counts, so
/// FLURM's stay.
pub(crate) fn with_resources(cluster: &Cluster, job: &Job, record: &JobInfo) -> Option<Job> {
    let resources = record.job_resrcs.as_ref()?;
    let hosts = Hostlist::parse(resources.nodes.as_deref()?).ok()?;
    let mut job = job.clone();
    let allocation = job.allocation.as_mut()?;
    let mut shares = Vec::new();
    for (index, (host, selected)) in hosts.iter().zip(fields::cores(resources)).enumerate() {
        let node = NodeName::from(host.to_string());
        let detail = record.gres_detail_str.get(index).and_then(Option::as_deref).unwrap_or("");
        let mut cores = BitSet::new();
        selected.iter().for_each(|core| _ = cores.insert(*core as usize));
        shares.push(NodeAllocation {
            cpus: u32::from(*resources.cpus.get(index)?),
            memory_mb: resources.memory_allocated.get(index).copied().unwrap_or(0),
            gres: cluster.gres_of(&node).iter().filter_map(|part| held(part, detail)).collect(),
            cores,
            node,
            ..allocation.shares.get(index).or(allocation.shares.last())?.clone()
        });
    }
    allocation.shares = shares;
    Some(job)
}

/// Finds a node's GRES in a text like `gpu:a:2(IDX:0,3),shard:3(0/4,3/4),nic(CNT:1)`.
fn held(part: &GresPart, detail: &str) -> Option<GresHeld> {
    let (name, kind) = part.key();
    let mut held = GresHeld { name, kind, count: 0, devices: Vec::new() };
    for (label, list) in detail.split(')').filter_map(|entry| entry.split_once('(')) {
        let mut words = label.trim_start_matches(',').split(':');
        if words.next() != Some(&part.name) {
            continue;
        }
        if let Some(count) = list.strip_prefix("CNT:") {
            if words.next() == part.kind.as_deref() {
                held.count += count.parse::<u64>().ok()?;
            }
            continue;
        }
        for device in &part.devices {
            let index = device.number as usize;
            let count = match list.strip_prefix("IDX:") {
                Some(list) => u64::from(cpu_list(list).contains(index)),
                None => list.split(',').nth(index)?.split('/').next()?.parse().ok()?,
            };
            held.count += count;
            held.devices.extend((count > 0).then_some(device.number));
        }
    }
    (held.count > 0).then_some(held)
}

/// Formats the GRES that a job holds on each node.
pub(crate) fn gres_text(job: &Job) -> String {
    let shares = job.allocation.iter().flat_map(|allocation| &allocation.shares);
    let mut all = Vec::new();
    for share in shares {
        all.extend(share.gres.iter().filter(|held| held.count > 0).map(|held| {
            let mut devices = held.devices.clone();
            devices.sort_unstable();
            let (kind, devices) = (held.kind.as_deref().unwrap_or(""), fields::ranges(devices));
            format!("{} {}:{kind}:{}({devices})", share.node, held.name, held.count)
        }));
    }
    all.sort();
    all.join(" | ")
}
