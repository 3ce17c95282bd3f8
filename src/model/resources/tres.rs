//! Trackable resources (TRES): the units of limits, weights and usage. All allocatable resources
//! are tracked, whether or not `AccountingStorageTRES` lists them (slurm.conf(5)).

use std::collections::BTreeMap;

use flurm_base::license::LicenseList;

use crate::{
    Cluster, GresRequest, Job, JobSpec, Memory, Node, NodeName, PartitionName, Placement,
    priority_flags,
};

/// The TRES that every cluster has, in the order of their IDs, which start at 1.
pub const BUILT_IN_TRES: [&str; 8] =
    ["cpu", "mem", "energy", "node", "billing", "fs/disk", "vmem", "pages"];

/// The keys and GRES names of `gres/gpumem` and `gres/gpuutil` in the usage of a step. Nodes and the
/// replicated state use these keys, because the IDs depend on the accounting storage.
pub const GPU_USAGE_TRES: [(u32, &str); 2] = [(1_000_001, "gpumem"), (1_000_002, "gpuutil")];

/// An amount of each TRES.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Amounts {
    /// CPUs.
    pub cpus: u64,
    /// Memory, MB.
    pub memory_mb: u64,
    /// Nodes. In a sum over jobs, a shared node counts once per job.
    pub nodes: u64,
    /// Billing in thousandths; 0 until computed.
    pub billing: u64,
    /// GRES and licenses by lowercase TRES name: `gres/gpu`, `gres/gpu:a100`, `license/matlab`.
    pub others: BTreeMap<String, u64>,
    /// The node names, if known.
    pub places: Vec<NodeName>,
}

impl Amounts {
    /// The minimum TRES that a job requests, by the rules before cluster version 20. See
    /// [`Cluster::minimum_tres`].
    pub fn asked(spec: &JobSpec) -> Self {
        let mut all = Self::requested_without_gres(spec);
        let tasks = u64::from(spec.size.tasks.unwrap_or(1));
        for request in GresRequest::of(&spec.requests, &spec.size).unwrap_or_default() {
            let on_nodes = request.per_node.max(request.per_socket).saturating_mul(all.nodes);
            let count = request.per_job.max(on_nodes).max(request.per_task.saturating_mul(tasks));
            all.add_gres(&request.name, request.kind.as_deref(), count);
        }
        all
    }

    pub(crate) fn requested_without_gres(spec: &JobSpec) -> Self {
        let cpus = u64::from(spec.size.cpus_min);
        let nodes = u64::from(spec.size.nodes_min.max(1));
        let memory_mb = match spec.size.memory {
            None => 0,
            Some(Memory::PerNode(mb)) => mb.saturating_mul(nodes),
            Some(Memory::PerCpu(mb)) => mb.saturating_mul(cpus),
        };
        Self { cpus, memory_mb, nodes, ..Self::default() }.with_licenses(spec)
    }

    /// The TRES of a job with the given placements.
    pub fn placed<'p>(spec: &JobSpec, parts: impl IntoIterator<Item = &'p Placement>) -> Self {
        let mut all = Self::default();
        for part in parts {
            all.add_node(&part.node, part.cpus, part.memory_mb);
            for take in &part.gres {
                all.add_gres(&take.name, take.kind.as_deref(), take.count);
            }
        }
        all.with_licenses(spec)
    }

    /// The TRES allocated to a job.
    pub fn held(job: &Job) -> Self {
        let mut all = Self::default();
        for share in job.allocation.iter().flat_map(|allocation| &allocation.shares) {
            all.add_node(&share.node, share.cpus, share.memory_mb);
            for held in &share.gres {
                all.add_gres(&held.name, held.kind.as_deref(), held.count);
            }
        }
        all.cpus += job.unused_cpus();
        for (name, count) in &job.licenses {
            all.add(format!("license/{name}"), u64::from(*count));
        }
        all
    }

    /// The total TRES of `nodes`.
    pub(crate) fn of_nodes<'n>(
        cluster: &Cluster,
        nodes: impl Iterator<Item = &'n Node>,
        with_gres: bool,
    ) -> Self {
        let mut all = Self::default();
        for node in nodes {
            all.cpus += u64::from(node.conf.cpus);
            all.memory_mb += node.conf.real_memory_mb;
            all.nodes += 1;
            let parts = cluster.gres_shared(&node.conf.name).filter(|_| with_gres);
            for part in parts.iter().flat_map(|parts| parts.iter()) {
                all.add_gres(&part.name, part.kind.as_deref(), part.count);
            }
        }
        all
    }

    fn add_node(&mut self, node: &NodeName, cpus: u32, memory_mb: u64) {
        self.cpus += u64::from(cpus);
        self.memory_mb += memory_mb;
        self.nodes += 1;
        self.places.push(node.clone());
    }

    /// Adds a GRES. A typed one counts under both `gres/name:type` and `gres/name`.
    pub fn add_gres(&mut self, name: &str, kind: Option<&str>, count: u64) {
        self.add(format!("gres/{name}"), count);
        if let Some(kind) = kind {
            self.add(format!("gres/{name}:{kind}"), count);
        }
    }

    fn add(&mut self, mut name: String, count: u64) {
        name.make_ascii_lowercase();
        let sum = self.others.entry(name).or_default();
        *sum = sum.saturating_add(count);
    }

    /// Adds the requested licenses; of a `|` list, only the first.
    fn with_licenses(mut self, spec: &JobSpec) -> Self {
        let list = spec.requests.licenses.as_deref().and_then(LicenseList::parse);
        if let Some(list) = list {
            let taken = if list.any { 1 } else { list.items.len() };
            for (name, count) in list.items.iter().take(taken) {
                self.add(format!("license/{name}"), u64::from(*count));
            }
        }
        self
    }

    /// The amount of TRES `name`; zero if absent.
    pub fn of(&self, name: &str) -> u64 {
        match name {
            "cpu" => self.cpus,
            "mem" => self.memory_mb,
            "node" => self.nodes,
            "billing" => self.billing / 1_000,
            name => self.others.get(name).copied().unwrap_or(0),
        }
    }

    /// Adds the amounts of `other`, but not its node names.
    pub(crate) fn join(&mut self, other: &Self) {
        self.cpus += other.cpus;
        self.memory_mb += other.memory_mb;
        self.nodes += other.nodes;
        self.billing = self.billing.saturating_add(other.billing);
        for (name, count) in &other.others {
            match self.others.get_mut(name) {
                Some(sum) => *sum = sum.saturating_add(*count),
                None => drop(self.others.insert(name.clone(), *count)),
            }
        }
    }
}

impl Cluster {
    /// The TRES of a node. Its billing is the highest among its partitions.
    pub fn node_tres(&self, node: &Node) -> Amounts {
        let mut all = Amounts::of_nodes(self, std::iter::once(node), true);
        let own = self.partitions().filter(|one| self.has_member(&one.conf.name, node));
        let most = own.map(|one| self.billing(&one.conf.name, &all)).max();
        all.billing = most.unwrap_or(all.cpus.saturating_mul(1_000));
        all
    }

    /// Billing in thousandths (`calc_job_billable_tres`, `assoc_mgr_tres_weighted`): the sum of
    /// TRES weighted by the partition's `TRESBillingWeights`. `MAX_TRES` takes the highest node
    /// TRES plus the global ones. Without weights it is the CPU count.
    pub fn billing(&self, partition: &PartitionName, amounts: &Amounts) -> u64 {
        let weighted = self.weighted_billing(partition, amounts);
        weighted.map_or(amounts.cpus.saturating_mul(1_000), |sum| (sum * 1_000.0).round() as u64)
    }

    /// The billing without rounding; `None` if the partition has no weights.
    pub fn weighted_billing(&self, partition: &PartitionName, amounts: &Amounts) -> Option<f64> {
        let conf = self.partition(partition).map(|partition| &*partition.conf);
        let text = conf.and_then(|conf| conf.billing_weights.as_deref()).unwrap_or_default();
        if text.is_empty() {
            return None;
        }
        let flags = self.settings().priority.as_ref().map_or(0, |rules| rules.flags);
        let of_node = |name: &str| match flags {
            flags if flags & priority_flags::MAX_TRES_GRES != 0 => !name.contains('/'),
            flags if flags & priority_flags::MAX_TRES != 0 => !name.starts_with("license/"),
            _ => false,
        };
        let (mut of_nodes, mut of_all) = (0.0_f64, 0.0_f64);
        for (name, weight) in text.split(',').filter_map(|part| part.split_once('=')) {
            let name = name.trim().to_ascii_lowercase();
            let digits = weight.trim().trim_end_matches(|sign: char| sign.is_ascii_alphabetic());
            let unit = match weight.trim()[digits.len()..].to_ascii_lowercase().as_str() {
                "g" => 1_024.0,
                "t" => 1_024.0 * 1_024.0,
                _ => 1.0,
            };
            let part = amounts.of(&name) as f64 * digits.parse::<f64>().unwrap_or(0.0) / unit;
            match of_node(&name) {
                true => of_nodes = of_nodes.max(part),
                false => of_all += part,
            }
        }
        Some(of_nodes + of_all)
    }
}
