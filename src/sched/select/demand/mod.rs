//! A job's requirements in one partition: its needs, and the nodes that it may use.

mod capacity;
mod scarcity;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_model::shape::allocation::{MemoryNeed, Needs, Rules};
use flurm_model::shape::request::flags::{SPREAD_JOB, USE_MIN_NODES};
use flurm_model::{
    AvailabilityMap, Constraint, JobSpec, Layout, Limit, NodeName, OverSubscribe, PartitionConf,
    Select, SelectUnit, Sharing,
};

use crate::NodeView;
use crate::pass::quota::Taken;
use crate::select::switches::Near;

/// The size of a demand, separate from its shape.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Amount {
    units: u32,
    memory_mb: u64,
}

impl Amount {
    /// Whether no component exceeds that of `other`.
    pub(crate) fn is_within(self, other: Self) -> bool {
        self.units <= other.units && self.memory_mb <= other.memory_mb
    }
}

/// A job's requirements in one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Demand {
    /// The job's CPUs, in tasks.
    pub(crate) units: u32,
    /// What it needs on its nodes.
    pub(crate) needs: Needs,
    /// Minimum node count.
    pub(crate) nodes_min: u32,
    /// Maximum node count.
    pub(crate) nodes_max: u32,
    /// The node count that the site allows a spread job, which can exceed its own maximum.
    pub(crate) spread_limit: u32,
    /// Preferred node count if immediately available: the top of a requested range, as in Slurm.
    pub(crate) nodes_wanted: u32,
    /// The counts of a `--nodes` list, ascending; empty if any count will do.
    pub(crate) node_counts: Vec<u32>,
    /// Required nodes (`--nodelist`).
    pub(crate) required: BTreeSet<NodeName>,
    /// The tasks of each node (`--distribution=arbitrary`).
    pub(crate) tasks_on: BTreeMap<NodeName, u16>,
    /// Nodes must be contiguous in configuration order.
    pub(crate) contiguous: bool,
    excluded: BTreeSet<NodeName>,
    /// The nodes to choose from; empty for all.
    pub(crate) candidates: BTreeSet<NodeName>,
    /// Feature constraint.
    pub(crate) constraint: Constraint,
    pub(super) filter: Option<Arc<super::filter::Filter>>,
    cpus_per_node_max: Limit,
    tmp_disk_mb: u32,
    /// Maximum jobs per CPU, including this one.
    pub(crate) rows: u16,
    /// The jobs of other partitions that share CPUs, if there are any.
    pub(crate) overlapping: Option<super::overlap::OverlappingJobs>,
    /// Excludes other users' jobs from its nodes.
    pub(crate) user_only: bool,
    /// The job's user, if placement depends on it.
    user: Option<u64>,
    /// `--spread-job`: over as many nodes as it has tasks, and evenly.
    pub(crate) spreads: bool,
    /// The topology, if it decides the placement.
    pub(crate) near: Option<Near>,
    /// Maximum leaf switches while the `--switches` wait lasts.
    pub(crate) switches_max: Option<u32>,
    /// Among equal weights, prefer the nodes with the most idle CPUs (`LLN`).
    pub(crate) least_loaded: bool,
    /// Among equal weights, prefer the last node (`pack_serial_at_end`).
    pub(crate) from_end: bool,
    /// Whether fitting depends on specific cores and devices rather than counts.
    pub(crate) is_particular: bool,
    /// Only selects nodes, as admission does; the placements have no resources.
    pub(crate) is_test: bool,
    /// Specialized cores per node (`--core-spec`).
    cores_kept: Option<u16>,
    threads_kept: u32,
    /// Availability of partially reserved nodes.
    fences: Arc<AvailabilityMap>,
    /// The partition's usage per node, for `MaxCPUsPerNode`.
    taken: Arc<Taken>,
}

/// Whether the job is allocated whole nodes.
fn has_all(spec: &JobSpec, conf: &PartitionConf, select: Select) -> bool {
    // `OverSubscribe=FORCE` overrides `--exclusive` (slurm.conf(5)).
    let wants_all = spec.sharing == Some(Sharing::Exclusive) && conf.rows(spec) < 2;
    let gives_all = conf.over_subscribe == OverSubscribe::Exclusive;
    let specialized = spec.size.core_spec.is_some();
    wants_all || gives_all || specialized || select.unit == SelectUnit::Node
}

/// Returns the nodes of `--nodelist` if `applies`, and otherwise none.
fn named_if(spec: &JobSpec, applies: bool) -> BTreeSet<NodeName> {
    spec.nodes_required.iter().filter(|_| applies).cloned().collect()
}

fn tasks_on(spec: &JobSpec) -> BTreeMap<NodeName, u16> {
    let mut counts = BTreeMap::<NodeName, u16>::new();
    for host in spec.task_hosts().into_iter().flatten() {
        let count = counts.entry(host).or_default();
        *count = count.saturating_add(1);
    }
    counts
}

/// Preferred node count: the top of a range.
fn nodes_wanted(spec: &JobSpec, min: u32, max: u32) -> u32 {
    let flags = spec.requests.bitflags;
    let ranges = spec.size.nodes_max.is_some() && flags & USE_MIN_NODES == 0;
    let spreads =
        flags & SPREAD_JOB != 0 && spec.size.nodes_max.is_none() && spec.size.tasks.is_some();
    if ranges || spreads { max.max(min) } else { min }
}

impl Demand {
    /// Returns the demands to try in order: with `--prefer`, then with `--constraint`. Unparsable
    /// expressions are omitted.
    pub(crate) fn of(
        spec: &JobSpec,
        conf: &PartitionConf,
        select: Select,
        rules: Rules,
    ) -> Vec<Self> {
        let preferred = spec.requests.prefer.as_ref().map(Some).into_iter();
        let read = |request: Option<&String>| match request {
            Some(text) => Constraint::parse(text),
            None => Some(Constraint::default()),
        };
        let read = preferred.chain([spec.features.as_ref()]).filter_map(read);
        read.map(|constraint| Self::with(spec, conf, select, rules, constraint)).collect()
    }

    fn with(
        spec: &JobSpec,
        conf: &PartitionConf,
        mut select: Select,
        rules: Rules,
        mut constraint: Constraint,
    ) -> Self {
        let size = &spec.size;
        if flurm_base::planted::is("model_ignores_constraints") {
            constraint = Constraint::default();
        }
        let listed = spec.node_counts();
        let spreads = spec.requests.bitflags & SPREAD_JOB != 0;
        let user_only = spec.is_tenant_exclusive() || conf.exclusive_user;
        if conf.rows(spec) > 1 && select.unit == SelectUnit::Cpu {
            // Oversubscription counts jobs per core.
            select.unit = SelectUnit::Core;
        }
        let needs = Needs::of(spec, select, rules, has_all(spec, conf, select));
        let nodes_min = size.nodes_min.max(conf.nodes_min).max(constraint.nodes_counted()).max(1);
        let units = u32::try_from(needs.cpus.div_ceil(needs.cpus_per_task)).unwrap_or(u32::MAX);
        let named = u32::try_from(spec.nodes_required.len()).unwrap_or(u32::MAX);
        let implied = u32::try_from(needs.nodes_max).ok().filter(|most| *most > 0);
        let implied = implied.map(|most| most.max(nodes_min).max(named));
        let nodes_max =
            size.nodes_max.or(implied).unwrap_or(u32::MAX).min(conf.nodes_max.or(u32::MAX));
        Self {
            units: units.max(nodes_min),
            nodes_min,
            nodes_max,
            spread_limit: if spreads { conf.nodes_max.or(u32::MAX) } else { 0 },
            nodes_wanted: nodes_wanted(spec, nodes_min, nodes_max),
            node_counts: listed.iter().flat_map(|all| all.iter().flat_map(u32::try_from)).collect(),
            required: named_if(spec, !spec.chooses_among_nodes()),
            candidates: named_if(spec, spec.chooses_among_nodes()),
            tasks_on: tasks_on(spec),
            contiguous: spec.contiguous,
            excluded: spec.nodes_excluded.iter().cloned().collect(),
            constraint,
            filter: None,
            cpus_per_node_max: conf.cpus_per_node_max,
            tmp_disk_mb: size.tmp_disk_mb,
            rows: conf.rows(spec),
            overlapping: None,
            user_only,
            user: user_only.then(|| spec.tenant()),
            spreads,
            near: None,
            switches_max: None,
            least_loaded: conf.least_loaded,
            is_particular: needs.depends_on_sockets() || Layout::of(spec).is_strict(&needs.gres),
            from_end: false,
            is_test: false,
            needs,
            cores_kept: size.cores_kept(),
            threads_kept: size.threads_kept(),
            fences: Arc::default(),
            taken: Arc::default(),
        }
    }

    /// Lets `near` decide the placement. A tree overrides no other order of nodes, and the other topologies every one.
    pub(crate) fn follow(&mut self, near: Near) {
        if near.is_strict() {
            (self.spreads, self.least_loaded, self.contiguous) = (false, false, false);
            self.nodes_wanted = self.nodes_min;
        }
        if !(self.spreads || self.least_loaded || self.contiguous)
            && (near.is_strict() || self.tasks_on.is_empty())
        {
            self.near = Some(near);
        }
    }

    /// Returns a copy further restricted by `fences`.
    pub(crate) fn fenced(&self, fences: &Arc<AvailabilityMap>) -> Self {
        if self.fences.is_empty() {
            return Self { fences: Arc::clone(fences), ..self.clone() };
        }
        let mut all = (**fences).clone();
        flurm_model::merge_exclusions(&mut all, &self.fences);
        Self { fences: Arc::new(all), ..self.clone() }
    }

    /// Returns a copy that accounts for the partition's current usage.
    pub(crate) fn beside(&self, taken: &Arc<Taken>) -> Self {
        Self { taken: Arc::clone(taken), ..self.clone() }
    }

    /// Returns a copy for the test of admission.
    pub(crate) fn as_test(&self) -> Self {
        Self { is_test: true, switches_max: None, ..self.clone() }
    }

    /// Splits the demand into shape and size. The size stays in the shape if fitting is not
    /// monotonic, that is, if a smaller demand can fail where a larger one fits.
    pub(crate) fn measured(&self) -> (Self, Amount) {
        let picks = self.contiguous
            || !self.node_counts.is_empty()
            || self.spreads
            || self.needs.overcommit
            || self.switches_max.is_some()
            || self.near.as_ref().is_some_and(Near::is_strict);
        let together = !self.constraint.same.is_empty() || !self.constraint.counts.is_empty();
        let particular = !self.needs.gres.is_empty()
            || self.is_particular
            || !self.required.is_empty()
            || self.filter.is_some();
        if picks || together || particular || self.nodes_wanted != self.nodes_min {
            return (self.clone(), Amount { units: 0, memory_mb: 0 });
        }
        let mut needs = self.needs.without_size();
        let memory_mb = match &mut needs.memory {
            MemoryNeed::PerCpu(each) | MemoryNeed::PerNode(each) => std::mem::take(each),
            _ => 0,
        };
        // A node for each task is no restriction.
        let nodes_max = if self.nodes_max >= self.units { u32::MAX } else { self.nodes_max };
        let amount = Amount { units: self.units, memory_mb };
        (Self { units: 0, needs, nodes_max, ..self.clone() }, amount)
    }

    /// Applies `pack_serial_at_end`, unless another rule orders the nodes.
    pub(crate) fn pack_serial_at_end(&mut self) {
        let is_ordered =
            self.spreads || self.least_loaded || self.near.as_ref().is_some_and(Near::is_strict);
        self.from_end = self.needs.cpus == 1 && self.nodes_wanted == 1 && !is_ordered;
    }

    /// Sets the user, for clusters with user-exclusive nodes.
    pub(crate) fn of_user(mut self, who: u64) -> Self {
        self.user = Some(who);
        self
    }

    /// Whether [`Self::suits`] can reject a node.
    pub(crate) fn filters_nodes(&self) -> bool {
        let shape = [self.needs.sockets, self.needs.cores_per_socket, self.needs.threads_per_core];
        self.constraint.each.is_some()
            || self.filter.is_some()
            || shape.iter().any(|least| *least > 0)
            || self.tmp_disk_mb > 0
            || !self.excluded.is_empty()
            || !self.candidates.is_empty()
    }

    /// Whether the job would change the node's features.
    #[inline]
    fn changes(&self, node: &NodeView) -> bool {
        self.filter.as_ref().is_some_and(|filter| filter.changes(node))
    }

    /// Whether the node meets the static requirements, regardless of usage.
    pub(crate) fn suits(&self, node: &NodeView) -> bool {
        let each = self.constraint.each.as_ref();
        let features = each.is_none_or(|each| each.met_by(&node.features)) || self.changes(node);
        let shape = node.sockets >= self.needs.sockets.into()
            && node.cores_per_socket >= self.needs.cores_per_socket.into()
            && node.threads_per_core >= self.needs.threads_per_core.into();
        features
            && self.filter.as_ref().is_none_or(|filter| filter.allows(node))
            && shape
            && node.tmp_disk_mb >= self.tmp_disk_mb
            && !self.excluded.contains(&node.name)
            && (self.candidates.is_empty() || self.candidates.contains(&node.name))
    }
}
