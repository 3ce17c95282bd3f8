//! Adapts a request that was rebuilt from accounting to the nodes of a configuration.

use flurm_model::{Cluster, JobSpec, Node, NodeName, OverSubscribe, SelectUnit, Sharing};

use super::workload::Record;

/// The priority of the first job under `priority/basic`. The range above is left for `--nice`.
const PRIORITY_FIRST: i64 = 1 << 31;

pub(super) fn prepare(cluster: &Cluster, record: &Record, spec: &mut JobSpec) {
    // A job that waited for another keeps the place that it got at its submission.
    if cluster.settings().priority.is_none() {
        let priority = PRIORITY_FIRST - i64::from(record.rank) - i64::from(spec.nice);
        spec.priority = Some(priority.clamp(1, 3 << 30) as u32);
    }
    if !record.is_rebuilt {
        return;
    }
    let name = spec.partitions.first();
    let mut partitions = cluster.partitions().map(|partition| &partition.conf);
    let Some(conf) = partitions.find(|it| name.map_or(it.is_default, |name| it.name == *name))
    else {
        return;
    };
    let nodes = || conf.nodes.iter().filter_map(|name| cluster.node(name));
    let is_member = |name: &NodeName| conf.nodes.contains(name);
    spec.nodes_required.retain(is_member);
    spec.nodes_excluded.retain(is_member);
    if spec.nodes_required.len() > spec.size.nodes_min as usize {
        let listed = std::mem::take(&mut spec.nodes_required);
        spec.nodes_excluded
            .extend(conf.nodes.iter().filter(|name| !listed.contains(name)).cloned());
    }
    let unit = cluster.settings().select.unit;
    if spec.sharing == Some(Sharing::Exclusive)
        || conf.over_subscribe == OverSubscribe::Exclusive
        || unit == SelectUnit::Node
    {
        let (alike, others): (Vec<&Node>, Vec<&Node>) =
            nodes().partition(|node| is_alike(cluster, node, record));
        let is_mixed =
            others.iter().any(|it| it.conf.cpus != others[0].conf.cpus) || !alike.is_empty();
        if alike.len() >= spec.size.nodes_min as usize {
            let others = others.iter().map(|node| &node.conf.name);
            spec.nodes_excluded
                .extend(others.filter(|name| !spec.nodes_required.contains(name)).cloned());
        } else if is_mixed && record.allocated.cpus.is_some() {
            // Its nodes were of several sizes.
            (spec.sharing, spec.size.cpus_per_task, spec.size.cpus_per_node_min) =
                (None, Some(1), Some(1));
            spec.size.tasks = Some(spec.size.cpus_min);
        }
    }
    // A node allocates whole cores or sockets, so tasks of one CPU could add up to more.
    let grain = |node: &Node| {
        let per_core = (node.conf.cpus
            / (u32::from(node.conf.sockets) * u32::from(node.conf.cores_per_socket)).max(1))
        .max(1);
        match unit {
            SelectUnit::Cpu | SelectUnit::Node => 1,
            SelectUnit::Core => per_core,
            SelectUnit::Socket => per_core * u32::from(node.conf.cores_per_socket),
        }
    };
    let size = &mut spec.size;
    if size.tasks > Some(size.nodes_min) {
        let fits = |grain: &u32| {
            size.cpus_min.is_multiple_of(*grain) && size.cpus_min / grain >= size.nodes_min
        };
        let each = nodes()
            .map(grain)
            .filter(|grain| *grain > 0)
            .filter(fits)
            .max()
            .and_then(|it| u16::try_from(it).ok());
        if let Some(each) =
            each.filter(|it| !size.cpus_per_task_or_default().is_multiple_of((*it).into()))
        {
            (size.cpus_per_task, size.cpus_per_node_min) = (Some(each), Some(each));
            size.tasks = Some(size.cpus_min / u32::from(each));
        }
    }
}

/// Whether a node has as many CPUs and tracked GRES as each of those that the job had for itself.
fn is_alike(cluster: &Cluster, node: &Node, record: &Record) -> bool {
    let (allocated, parts) = (&record.allocated, cluster.gres_of(&node.conf.name));
    let nodes = allocated.nodes.unwrap_or(1);
    let has_gres = |name: &String| {
        let (base, kind) =
            name.split_once(':').map_or((name.as_str(), None), |it| (it.0, Some(it.1)));
        let own = parts.iter().filter(|it| base.strip_prefix("gres/") == Some(&it.name));
        let count: u64 =
            own.filter(|it| kind.is_none() || it.kind.as_deref() == kind).map(|it| it.count).sum();
        allocated
            .gres
            .as_ref()
            .is_none_or(|all| all.get(name).copied().unwrap_or(0) == count.saturating_mul(nodes))
    };
    allocated.cpus == Some(u64::from(node.conf.usable_cpus()) * nodes)
        && cluster
            .settings()
            .accounting
            .tres
            .iter()
            .filter(|it| it.starts_with("gres/gpu"))
            .all(has_gres)
}
