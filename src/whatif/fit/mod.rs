//! Adapts a request that was rebuilt from accounting to the nodes of a configuration, so that the job
//! gets its recorded allocation on whichever of them it starts.

mod shares;

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::hostlist::Hostlist;
use flurm_model::{
    Cluster, JobSpec, Memory, NodeName, OverSubscribe, PartitionConf, PartitionName, SelectUnit,
    Sharing,
};

use self::shares::{Class, Share, divide};
use super::workload::Record;

/// The priority of the first job under `priority/basic`. The range above is left for `--nice`.
const PRIORITY_FIRST: i64 = 1 << 31;
/// `--distribution=block:block` in Slurm's encoding.
const DIST_BLOCK_BLOCK: u32 = 0x22;

/// The nodes of a configuration.
pub(super) struct Hardware<'h> {
    classes: Vec<Class>,
    /// The index of each node's class.
    nodes: BTreeMap<NodeName, usize>,
    /// The nodes of each partition, by their class.
    partitions: BTreeMap<PartitionName, BTreeMap<usize, BTreeSet<NodeName>>>,
    /// The nodes of the current configuration. No job is kept from others.
    current: &'h BTreeSet<NodeName>,
}

impl<'h> Hardware<'h> {
    pub(super) fn of(cluster: &Cluster, current: &'h BTreeSet<NodeName>) -> Self {
        let all = Vec::from_iter(
            cluster.nodes().map(|node| (node.conf.name.clone(), Class::of(cluster, node))),
        );
        let classes =
            Vec::from_iter(BTreeSet::from_iter(all.iter().map(|(_, class)| class.clone())));
        let index =
            |(name, class): (NodeName, Class)| Some((name, classes.binary_search(&class).ok()?));
        let nodes: BTreeMap<_, _> = all.into_iter().filter_map(index).collect();
        let mut partitions = BTreeMap::<_, BTreeMap<_, BTreeSet<_>>>::new();
        for conf in cluster.partitions().map(|partition| &partition.conf) {
            let own = partitions.entry(conf.name.clone()).or_default();
            let members = conf.nodes.iter().filter_map(|name| nodes.get_key_value(name));
            members
                .for_each(|(name, class)| _ = own.entry(*class).or_default().insert(name.clone()));
        }
        Self { classes, nodes, partitions, current }
    }

    /// Returns one request, or the parts of an allocation whose nodes need different ones.
    pub(super) fn fit(
        &self,
        cluster: &Cluster,
        record: &Record,
        mut spec: JobSpec,
    ) -> Vec<JobSpec> {
        // A job that waited for another keeps the place that it got at its submission.
        if cluster.settings().priority.is_none() {
            let priority = PRIORITY_FIRST - i64::from(record.rank) - i64::from(spec.nice);
            spec.priority = Some(priority.clamp(1, 3 << 30) as u32);
        }
        let mut all =
            cluster.partitions().map(|partition| &*partition.conf).filter(|_| record.is_rebuilt);
        let is_own = |it: &&PartitionConf| {
            spec.partitions.first().map_or(it.is_default, |name| it.name == *name)
        };
        let Some(conf) = all.find(is_own) else { return vec![spec] };
        let members = &self.partitions[&conf.name];
        restrict_node_lists(&mut spec, conf, members);
        let is_whole = spec.sharing == Some(Sharing::Exclusive)
            || conf.over_subscribe == OverSubscribe::Exclusive
            || cluster.settings().select.unit == SelectUnit::Node;
        let Some(parts) = self.parts(cluster, record, members, is_whole) else { return vec![spec] };
        // Memory that is not consumable is only a condition, which the recorded nodes have met.
        if !cluster.settings().select.memory {
            let least = parts.iter().map(|part| part.class.memory_mb).min().unwrap_or(1);
            spec.size.memory = spec.size.memory.map(|it| match it {
                Memory::PerNode(mb) | Memory::PerCpu(mb) => Memory::PerNode(mb.min(least)),
            });
        }
        // Components are placed in turn, so none may take the only nodes that suit a later one.
        let is_allowed = |class: &Class| {
            record.component.is_none() || parts.iter().any(|part| part.class == class)
        };
        let confined = |spec, suits: &dyn Fn(&Class) -> bool| {
            self.confine(spec, members, |class| is_allowed(class) && suits(class))
        };
        let (share, nodes, cpus) = (&parts[0].share, spec.size.nodes_min, spec.size.cpus_min);
        let is_equal = parts.iter().all(|part| part.share == *share);
        let is_fixed = is_whole || is_equal && spec.size.tasks == Some(nodes);
        // This limit is on the request, which is then rounded up to cores, sockets or nodes.
        let most = u64::from(conf.cpus_per_node_max.or(u32::MAX));
        if let Some((each, memory)) =
            free_tasks(&parts, &spec).filter(|it| !is_fixed && it.0 <= most)
        {
            let mut spec = with_share(spec, (share, nodes, each), cluster);
            let tasks = cpus / spec.size.cpus_per_task_or_default();
            (spec.size.cpus_min, spec.size.tasks) = (cpus, Some(tasks));
            spec.size.memory = memory.or(spec.size.memory);
            vec![confined(spec, &|class| each.is_multiple_of(class.grain))]
        } else if is_equal {
            let spec = with_share(spec, (share, nodes, share.cpus.min(most)), cluster);
            let is_reached = |class: &Class| is_whole || share.cpus < most + class.grain;
            vec![confined(spec, &|class| class.gives(share, is_whole) && is_reached(class))]
        } else {
            let component = |(nth, part): (usize, &Part<'_>)| {
                let count = u32::try_from(part.nodes.len()).unwrap_or(u32::MAX);
                let each = part.share.cpus.min(most);
                let mut own = with_share(spec.clone(), (&part.share, count, each), cluster);
                own.nodes_required.retain(|name| part.nodes.contains(&name));
                own.requests.licenses.take_if(|_| nth > 0);
                // Such constraints are about all of the job's nodes.
                own.features.take_if(|it| it.contains(['[', '*']));
                confined(own, &|class| class == part.class)
            };
            parts.iter().enumerate().map(component).collect()
        }
    }

    /// Keeps a request from the members of its partition on which it would get other amounts.
    fn confine(
        &self,
        mut spec: JobSpec,
        members: &BTreeMap<usize, BTreeSet<NodeName>>,
        suits: impl Fn(&Class) -> bool,
    ) -> JobSpec {
        let others = members.iter().filter(|(class, _)| !suits(&self.classes[**class]));
        let others = others
            .flat_map(|it| it.1)
            .filter(|name| self.current.contains(*name) && !spec.nodes_required.contains(name));
        let excluded = BTreeSet::from_iter(others.chain(&spec.nodes_excluded).cloned());
        spec.nodes_excluded = excluded.into_iter().collect();
        spec
    }

    /// Divides the allocation among its recorded nodes, or else among those of the first class that can hold it.
    fn parts<'s>(
        &'s self,
        cluster: &Cluster,
        record: &Record,
        members: &'s BTreeMap<usize, BTreeSet<NodeName>>,
        is_whole: bool,
    ) -> Option<Vec<Part<'s>>> {
        let count = usize::try_from(record.allocated.nodes?).ok()?;
        let list = Hostlist::parse(&record.nodes).unwrap_or_default();
        let member = |name: String| members.values().find_map(|nodes| nodes.get(name.as_str()));
        let recorded = Vec::from_iter(list.iter().filter_map(member));
        let alike = members.values().map(|nodes| Vec::from_iter(nodes.iter().take(count)));
        let (settings, mut allocated) = (cluster.settings(), record.allocated.clone());
        allocated.memory_mb.take_if(|_| !settings.select.memory);
        [recorded].into_iter().chain(alike).filter(|nodes| nodes.len() == count).find_map(|nodes| {
            let classes = Vec::from_iter(nodes.iter().map(|name| &self.classes[self.nodes[*name]]));
            let is_right =
                !is_whole || allocated.cpus == Some(classes.iter().map(|it| it.cpus).sum());
            let shares =
                divide(&allocated, &classes, &settings.accounting.tres).filter(|_| is_right)?;
            let mut parts = BTreeMap::<_, Vec<_>>::new();
            shares
                .into_iter()
                .zip(classes)
                .zip(nodes)
                .for_each(|(key, name)| parts.entry(key).or_default().push(name));
            // The largest parts are placed first.
            Some(
                parts
                    .into_iter()
                    .rev()
                    .map(|((share, class), nodes)| Part { share, class, nodes })
                    .collect(),
            )
        })
    }
}

/// The nodes of a job that have equal shares and sizes.
struct Part<'h> {
    share: Share,
    class: &'h Class,
    nodes: Vec<&'h NodeName>,
}

/// Drops the nodes outside the partition. A list of more nodes than the job needs excludes the rest.
fn restrict_node_lists(
    spec: &mut JobSpec,
    conf: &PartitionConf,
    members: &BTreeMap<usize, BTreeSet<NodeName>>,
) {
    let is_member = |name: &NodeName| members.values().any(|nodes| nodes.contains(name));
    spec.nodes_required.retain(is_member);
    spec.nodes_excluded.retain(is_member);
    if spec.nodes_required.len() > spec.size.nodes_min as usize {
        let listed = BTreeSet::from_iter(std::mem::take(&mut spec.nodes_required));
        spec.nodes_excluded
            .extend(conf.nodes.iter().filter(|name| !listed.contains(*name)).cloned());
    }
}

/// The CPUs of a task and the memory with which the job can spread over its nodes in any way.
fn free_tasks(parts: &[Part<'_>], spec: &JobSpec) -> Option<(u64, Option<Memory>)> {
    let (first, size) = (&parts[0].share, &spec.size);
    let grain = parts.iter().map(|part| part.class.grain).max()?;
    let stated =
        (size.tasks > Some(size.nodes_min)).then_some(u64::from(size.cpus_per_task_or_default()));
    let each = stated.filter(|it| it.is_multiple_of(grain)).unwrap_or(grain);
    let is_divisible = |part: &Part<'_>| {
        part.share.cpus.is_multiple_of(grain) && grain.is_multiple_of(part.class.grain)
    };
    let total: u64 = parts.iter().map(|part| part.share.memory_mb * part.nodes.len() as u64).sum();
    let has_equal_memory = |mb: u64| {
        mb * u64::from(size.nodes_min) == total && parts.iter().all(|it| it.share.memory_mb > 0)
    };
    let memory = match size.memory {
        _ if total == 0 => None,
        Some(Memory::PerCpu(mb)) => Some(Memory::PerCpu(mb)),
        Some(Memory::PerNode(mb))
            if has_equal_memory(mb) && parts.iter().all(|it| it.class.memory_mb >= mb) =>
        {
            Some(Memory::PerNode(mb))
        }
        _ => return None,
    };
    parts
        .iter()
        .all(|part| is_divisible(part) && part.share.gres == first.gres)
        .then_some((each, memory))
}

/// Requests `share` on each of `count` nodes, with one task of `each` CPUs there.
fn with_share(
    mut spec: JobSpec,
    (share, count, each): (&Share, u32, u64),
    cluster: &Cluster,
) -> JobSpec {
    let (size, each) = (&mut spec.size, u16::try_from(each).unwrap_or(u16::MAX));
    (size.nodes_min, size.nodes_max, size.tasks) = (count, Some(count), Some(count));
    (size.cpus_per_task, size.cpus_per_node_min) = (Some(each), Some(each));
    size.cpus_min = count.saturating_mul(each.into());
    if share.memory_mb > 0 {
        size.memory = Some(Memory::PerNode(share.memory_mb));
        // GPUs that came with whole nodes were not subject to `DefMemPerGPU`.
        let has_gpus = share.gres.keys().any(|name| name.starts_with("gres/gpu"));
        spec.requests.mem_per_tres = has_gpus.then(|| "gpu:1".to_owned());
    }
    // By default a task takes cores of all sockets in turn, and would then get all of these.
    if cluster.settings().select.unit == SelectUnit::Socket {
        spec.requests.task_dist = Some(DIST_BLOCK_BLOCK);
    }
    // Of a GRES that accounting does not track, the command line may have told.
    let base = |name: &str| name.split(':').next().map(str::to_owned);
    let tracked = &cluster.settings().accounting.tres;
    let untracked = |list: &Option<String>| {
        let items = list.iter().flat_map(|list| list.split(','));
        Vec::from_iter(
            items
                .filter(|item| tracked.iter().all(|name| base(name) != base(item)))
                .map(str::to_owned),
        )
    };
    let own = share.gres.iter().map(|(name, count)| format!("{name}:{count}"));
    let per_node = Vec::from_iter(own.chain(untracked(&spec.requests.tres_per_node)));
    let lists = [per_node, untracked(&spec.requests.tres_per_job)];
    [spec.requests.tres_per_node, spec.requests.tres_per_job] =
        lists.map(|it| (!it.is_empty()).then(|| it.join(",")));
    spec
}
