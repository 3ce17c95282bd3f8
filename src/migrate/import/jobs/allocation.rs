//! The nodes, cores, memory and GRES of a job that has started.

use std::ops::Range;

use flurm_base::BitSet;
use flurm_model::{
    Allocation, Cluster, GresHeld, GresPart, Job, NodeAllocation, NodeAllocationState, NodeName,
    Sharing,
};
use flurm_wire::Bits;
use flurm_wire::launch_fields::gres_plugin_id;
use flurm_wire::records::JobResources;

use super::state::{is_completing, is_finished, is_running};
use super::{Context, Saved, expand};
use crate::import::findings::Loss;

/// Returns the allocation; `None` for a finished job whose nodes are no longer known.
pub(super) fn of(
    cluster: &Cluster,
    context: &Context<'_>,
    Saved { job: record, .. }: Saved<'_>,
    job: &Job,
) -> Result<Option<Allocation>, Loss> {
    let resources = record.job_resrcs.as_ref();
    let mut names = expand(resources.and_then(|resources| resources.nodes.as_deref()))?;
    names.sort_by_key(|name| context.node_ranks.get(name.as_str()).copied());
    let unknown = names.iter().find(|name| cluster.node(name).is_none());
    let resources = match (resources.filter(|_| !names.is_empty()), unknown) {
        (Some(resources), None) => resources,
        _ if is_finished(record) => return Ok(None),
        (_, Some(name)) => return Err(Loss::UnknownNode(name.to_string())),
        (None, None) => return Err(Loss::Damaged("slurmctld saved no allocation")),
    };
    let current = expand(record.nodes.as_deref())?;
    let completing = expand(record.nodes_completing.as_deref())?;
    let since = crate::import::site::time(record.end_time).unwrap_or(job.submit);
    let partition = cluster.partition(&job.partition).map(|partition| &partition.conf);
    let rows = partition.map_or(1, |conf| conf.rows(&job.spec));
    let sharing = job.spec.sharing;
    let share = |(at, node): (usize, NodeName)| NodeAllocation {
        cpus: resources.cpus.get(at).copied().map_or(1, u32::from),
        memory_mb: resources.memory_allocated.get(at).copied().unwrap_or(0),
        tasks: 0,
        whole_node: sharing == Some(Sharing::Exclusive) && rows < 2,
        state: match (is_running(record), is_completing(record)) {
            (true, _) if current.contains(&node) => NodeAllocationState::Held,
            (_, true) if completing.contains(&node) => NodeAllocationState::Ending { since },
            _ => NodeAllocationState::Freed,
        },
        user_only: sharing.is_some_and(Sharing::is_tenant_exclusive),
        gres: record.gres_list_alloc.iter().fold(Vec::new(), |mut held, gres| {
            let count = gres.nodes.gres_cnt_node_alloc.as_ref().and_then(|counts| counts.get(at));
            let bits = gres.nodes.gres_bit_alloc.as_ref().and_then(|bits| bits.get(at)?.as_ref());
            let kind = (gres.plugin_id, gres.type_name.as_deref());
            add_gres(&mut held, cluster.gres_of(&node), kind, count.copied().unwrap_or(0), bits);
            held
        }),
        cores: cores(resources.core_bitmap.as_ref(), core_range(resources, at)),
        rows: if rows > 1 { rows } else { 0 },
        unfenced: false,
        node,
    };
    // A job with `--no-kill` keeps the resources of its failed nodes in these arrays.
    let is_used = |share: &NodeAllocation| !is_running(record) || share.is_open();
    let (mut shares, left): (Vec<_>, Vec<_>) =
        names.into_iter().enumerate().map(share).partition(is_used);
    spread_tasks(&mut shares, job);
    let batch_on = record.batch_host.as_deref().map(NodeName::from);
    let batch_on = batch_on.filter(|host| shares.iter().skip(1).any(|it| it.node == *host));
    Ok(Some(Allocation { shares, left, batch_on }))
}

/// The bits of the node at position `at` in a job's core bitmap.
pub(super) fn core_range(resources: &JobResources, at: usize) -> Range<u32> {
    let shapes = resources.sockets_per_node.iter().zip(resources.cores_per_socket.iter());
    let (mut first, mut before) = (0_u32, u32::try_from(at).unwrap_or(u32::MAX));
    for ((sockets, cores), nodes) in shapes.zip(resources.sock_core_rep_count.iter()) {
        let each = u32::from(*sockets) * u32::from(*cores);
        first = first.saturating_add(each.saturating_mul(before.min(*nodes)));
        if before < *nodes {
            return first..first.saturating_add(each.min(u32::from(u16::MAX)));
        }
        before -= nodes;
    }
    0..0
}

/// The cores of one node, numbered from 0.
pub(super) fn cores(bitmap: Option<&Bits>, range: Range<u32>) -> BitSet {
    let set = range.clone().filter(|bit| bitmap.is_some_and(|bitmap| bitmap.get(*bit)));
    set.map(|bit| (bit - range.start) as usize).collect()
}

/// Adds `count` units of a GRES, under the name and type that the node's configuration has.
pub(super) fn add_gres(
    held: &mut Vec<GresHeld>,
    parts: &[GresPart],
    (plugin_id, kind): (u32, Option<&str>),
    count: u64,
    devices: Option<&Bits>,
) {
    let named = || parts.iter().filter(|part| gres_plugin_id(&part.name) == plugin_id);
    let part = named().find(|part| part.kind.as_deref() == kind).or_else(|| named().next());
    // A count of `NO_CONSUME_VAL64` takes nothing.
    let Some(part) = part.filter(|part| (1..=part.count).contains(&count)) else { return };
    let devices: Vec<u32> = devices.iter().flat_map(|bits| bits.iter()).collect();
    match held.iter_mut().find(|held| held.name == part.name && held.kind == part.kind) {
        Some(held) => {
            held.count += count;
            held.devices.extend(devices);
        }
        None => {
            held.push(GresHeld { name: part.name.clone(), kind: part.kind.clone(), count, devices })
        }
    }
}

/// slurmctld saves no task counts. Each node gets one task, then as many as its CPUs allow.
fn spread_tasks(shares: &mut [NodeAllocation], job: &Job) {
    let size = &job.spec.size;
    let nodes = u32::try_from(shares.len()).unwrap_or(u32::MAX);
    let mut left = size.tasks_on(nodes).saturating_sub(nodes);
    let most = size.tasks_per_node.map_or(u32::MAX, u32::from);
    for share in shares.iter_mut() {
        let room = (share.cpus / size.cpus_per_task_or_default()).min(most).saturating_sub(1);
        share.tasks = 1 + room.min(left);
        left -= room.min(left);
    }
    // With `--overcommit` some are left.
    for (at, share) in (0..).zip(shares) {
        share.tasks += left / nodes + u32::from(at < left % nodes);
    }
}
