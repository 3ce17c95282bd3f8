//! The node metrics.

use flurm_base::slurm::node_state;
use flurm_base::slurm::node_state::PLANNED;
use flurm_ctld::ViewContext;
use flurm_model::{Node, NodeFlags, NodeName};

use super::counters::is_gpu;
use super::exposition::Exposition;

/// The state and resources of one node, as sinfo shows them. Memory is in MiB.
pub(super) struct NodeSample {
    pub(super) name: NodeName,
    state: u32,
    pub(super) cpus: u64,
    pub(super) cpus_allocated: u64,
    pub(super) cpus_effective: u64,
    pub(super) gpus: u64,
    gpus_allocated: u64,
    pub(super) memory: u64,
    pub(super) memory_allocated: u64,
    pub(super) memory_effective: u64,
    pub(super) memory_free: u64,
}

/// A condition on the state of a node.
#[derive(Clone, Copy)]
pub(super) enum Condition {
    Base(u32),
    Flag(u32),
    /// The DRAIN flag, with jobs.
    Draining,
    /// The DRAIN flag, without jobs.
    Drained,
}

impl NodeSample {
    fn of(view: &ViewContext<'_>, node: &Node) -> Self {
        let (conf, used) = (&node.conf, view.shown_use(node));
        let gpus = view.cluster.gres_of(&conf.name).iter().filter(|part| is_gpu(&part.name));
        let gres_used = view.cluster.held_gres(&conf.name);
        let gpus_used =
            gres_used.as_deref().into_iter().flatten().filter(|((name, _), _)| is_gpu(name));
        Self {
            name: conf.name.clone(),
            state: view.state(node),
            cpus: conf.cpus.into(),
            cpus_allocated: used.cpus.min(conf.cpus).into(),
            cpus_effective: conf.usable_cpus().into(),
            gpus: gpus.map(|part| part.count).fold(0, u64::saturating_add),
            gpus_allocated: gpus_used.map(|(_, used)| used.count).fold(0, u64::saturating_add),
            memory: conf.real_memory_mb,
            memory_allocated: used.memory_mb,
            memory_effective: conf.real_memory_mb.saturating_sub(conf.spec_memory_mb),
            memory_free: node.facts.as_ref().and_then(|facts| facts.free_memory_mb).unwrap_or(0),
        }
    }

    pub(super) fn cpus_idle(&self) -> u64 {
        self.cpus_effective.saturating_sub(self.cpus_allocated)
    }

    pub(super) fn meets(&self, condition: Condition) -> bool {
        let base = self.state & node_state::BASE;
        let drains = self.state & NodeFlags::DRAIN != 0;
        match condition {
            Condition::Base(wanted) => base == wanted,
            Condition::Flag(flag) => self.state & flag != 0,
            Condition::Draining => {
                drains && matches!(base, node_state::ALLOCATED | node_state::MIXED)
            }
            Condition::Drained => {
                drains && !matches!(base, node_state::ALLOCATED | node_state::MIXED)
            }
        }
    }
}

/// A count of nodes. Slurm names some of them differently for partitions, and has others only there.
pub(super) struct StateMetric {
    in_cluster: Option<&'static str>,
    pub(super) in_partition: &'static str,
    pub(super) condition: Condition,
    pub(super) help: &'static str,
}

const fn state(name: &'static str, condition: Condition, help: &'static str) -> StateMetric {
    StateMetric { in_cluster: Some(name), in_partition: name, condition, help }
}

const fn flag(name: &'static str, flag: u32, help: &'static str) -> StateMetric {
    state(name, Condition::Flag(flag), help)
}

impl StateMetric {
    const fn in_cluster(mut self, name: Option<&'static str>) -> Self {
        self.in_cluster = name;
        self
    }
}

pub(super) const STATES: [StateMetric; 28] = [
    state("alloc", Condition::Base(node_state::ALLOCATED), "Nodes in state ALLOCATED"),
    state("down", Condition::Base(node_state::DOWN), "Nodes in state DOWN"),
    state("future", Condition::Base(node_state::FUTURE), "Nodes in state FUTURE"),
    state("idle", Condition::Base(node_state::IDLE), "Nodes in state IDLE"),
    state("mixed", Condition::Base(node_state::MIXED), "Nodes in state MIXED"),
    state("unknown", Condition::Base(node_state::UNKNOWN), "Nodes in state UNKNOWN"),
    // Despite its name, Slurm leaves the draining nodes out of it.
    state("drain", Condition::Drained, "Nodes with the DRAIN flag and no jobs"),
    state("drained", Condition::Drained, "Nodes with the DRAIN flag and no jobs"),
    state("draining", Condition::Draining, "Nodes with the DRAIN flag and jobs"),
    flag("blocked", node_state::BLOCKED, "Nodes with the BLOCKED flag"),
    flag("cg", NodeFlags::COMPLETING, "Nodes with the COMPLETING flag")
        .in_cluster(Some("completing")),
    flag("cloud", NodeFlags::CLOUD, "Nodes with the CLOUD flag"),
    flag("dyn_future", node_state::DYNAMIC_FUTURE, "Nodes with the DYNAMIC_FUTURE flag"),
    flag("dyn_normal", NodeFlags::DYNAMIC_NORM, "Nodes with the DYNAMIC_NORM flag"),
    flag("external", node_state::EXTERNAL, "Nodes with the EXTERNAL flag"),
    flag("fail", NodeFlags::FAIL, "Nodes with the FAIL flag"),
    flag("invalid_reg", NodeFlags::INVALID_REG, "Nodes with the INVALID_REG flag"),
    flag("maint", NodeFlags::MAINT, "Nodes with the MAINTENANCE flag"),
    flag("no_resp", NodeFlags::NO_RESPOND, "Nodes with the NOT_RESPONDING flag")
        .in_cluster(Some("noresp")),
    flag("planned", PLANNED, "Nodes with the PLANNED flag"),
    flag("power_down", NodeFlags::POWER_DOWN, "Nodes with the POWER_DOWN flag"),
    flag("power_up", NodeFlags::POWER_UP, "Nodes with the POWER_UP flag"),
    flag("powered_down", NodeFlags::POWERED_DOWN, "Nodes with the POWERED_DOWN flag"),
    flag("powering_down", NodeFlags::POWERING_DOWN, "Nodes with the POWERING_DOWN flag")
        .in_cluster(None),
    flag("powering_up", NodeFlags::POWERING_UP, "Nodes with the POWERING_UP flag"),
    flag("reboot_issued", NodeFlags::REBOOT_ISSUED, "Nodes with the REBOOT_ISSUED flag"),
    flag("reboot_requested", NodeFlags::REBOOT_REQUESTED, "Nodes with the REBOOT_REQUESTED flag")
        .in_cluster(Some("reboot_req")),
    flag("resv", NodeFlags::RESERVED, "Nodes with the RESERVED flag"),
];

/// The name, value and help of a metric of a node's resources.
pub(super) type ResourceMetric = (&'static str, fn(&NodeSample) -> u64, &'static str);

/// Slurm reports MiB under the names that end in `_bytes`, and dashboards rely on that.
const RESOURCES: [ResourceMetric; 10] = [
    ("slurm_node_cpus", |node| node.cpus, "Configured CPUs"),
    ("slurm_node_cpus_alloc", |node| node.cpus_allocated, "Allocated CPUs"),
    ("slurm_node_cpus_effective", |node| node.cpus_effective, "CPUs without specialized cores"),
    ("slurm_node_cpus_idle", NodeSample::cpus_idle, "Effective CPUs that are not allocated"),
    ("slurm_node_gpus", |node| node.gpus, "Configured GPUs"),
    ("slurm_node_gpus_alloc", |node| node.gpus_allocated, "Allocated GPUs"),
    ("slurm_node_memory_alloc_bytes", |node| node.memory_allocated, "Allocated memory, in MiB"),
    (
        "slurm_node_memory_effective_bytes",
        |node| node.memory_effective,
        "RealMemory minus MemSpecLimit, in MiB",
    ),
    ("slurm_node_memory_free_bytes", |node| node.memory_free, "Last reported free memory, in MiB"),
    ("slurm_node_memory_bytes", |node| node.memory, "RealMemory, in MiB"),
];

/// Samples all nodes.
pub(super) fn sample(view: &ViewContext<'_>) -> Vec<NodeSample> {
    view.cluster.nodes().map(|node| NodeSample::of(view, node)).collect()
}

/// Writes `/metrics/nodes`.
pub(super) fn write(out: &mut Exposition, nodes: &[NodeSample]) {
    for (name, value, help) in RESOURCES {
        out.family(name, help, "node", nodes.iter().map(|node| (node.name.as_str(), value(node))));
    }
    out.gauge("slurm_nodes", "Nodes in any state", nodes.len() as u64);
    for metric in &STATES {
        let Some(suffix) = metric.in_cluster else { continue };
        let count = nodes.iter().filter(|node| node.meets(metric.condition)).count();
        out.gauge(&format!("slurm_nodes_{suffix}"), metric.help, count as u64);
    }
}
