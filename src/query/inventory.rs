//! `flurm node list`: the nodes, and the pending work that more nodes could start.

use std::collections::BTreeMap;

use flurm_base::{JobId, Time};
use flurm_model::{
    Cluster, Hold, Job, Limit, LimitUsage, Node, NodeFlags, PartitionConf, PartitionState, Reason,
};
use serde::{Deserialize, Serialize};

use crate::inspect::node_state;

/// The nodes and the demand for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    /// All nodes, in configuration order.
    pub nodes: Vec<NodeSummary>,
    /// All partitions, in configuration order.
    pub partitions: Vec<PartitionDemand>,
}

/// One node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeSummary {
    /// `NodeName`.
    pub name: String,
    /// The state as sinfo names it, without a suffix.
    pub state: String,
    /// Whether slurm.conf does not list it.
    pub dynamic: bool,
    /// `NodeAddr`.
    pub address: String,
    /// Whether it has registered and is not known to be silent.
    pub responding: bool,
    /// Whether it is DOWN or FUTURE.
    pub down: bool,
    /// Whether it has the DRAIN flag.
    pub drain: bool,
    /// Why it is out of service.
    pub reason: Option<String>,
    /// The number of jobs that hold it, including suspended and completing ones.
    pub jobs: usize,
    /// Whether a job waits for its fence, or has ended there without confirmation.
    pub unfenced: bool,
}

/// The pending work of a partition that only a lack of nodes keeps from starting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionDemand {
    /// `PartitionName`.
    pub name: String,
    /// Jobs and array tasks.
    pub pending_jobs: u64,
    /// The sum of their minimum CPU counts.
    pub pending_cpus: u64,
    /// The sum of their minimum node counts.
    pub pending_nodes: u64,
}

impl Inventory {
    /// Reads each node and each pending job once.
    pub fn of(cluster: &Cluster, now: Time) -> Self {
        let mut demand = Demand {
            cluster,
            now,
            usage: LimitUsage::apart(cluster, now),
            array_tasks: BTreeMap::new(),
            partitions: BTreeMap::new(),
        };
        cluster.pending().for_each(|job| demand.add(job));
        let names = cluster.partitions().map(|partition| partition.conf.name.as_str());
        let of_partition = |name: &str| PartitionDemand {
            name: name.to_owned(),
            ..demand.partitions.get(name).cloned().unwrap_or_default()
        };
        Self {
            nodes: cluster.nodes().map(|node| summary(cluster, node)).collect(),
            partitions: names.map(of_partition).collect(),
        }
    }
}

fn summary(cluster: &Cluster, node: &Node) -> NodeSummary {
    let name = &node.conf.name;
    let waits = |job: &Job| cluster.fences_awaited(job).any(|awaited| awaited == name);
    let mut ended = node.orphans.iter().filter_map(|(id, _)| cluster.job(*id));
    NodeSummary {
        name: name.to_string(),
        state: node_state(cluster.node_state_number(node)).0.to_owned(),
        dynamic: node.flags.has(NodeFlags::DYNAMIC_NORM),
        address: node.conf.address.clone(),
        responding: node.is_responding() || node.is_external(),
        down: node.is_down(),
        drain: node.flags.has(NodeFlags::DRAIN),
        reason: Some(node.reason.clone()).filter(|reason| !reason.is_empty()),
        jobs: cluster.jobs_on(name).count(),
        unfenced: node.loss.is_some() && cluster.jobs_on(name).any(waits)
            || ended.any(|job| job.unfenced_nodes().any(|unfenced| unfenced == name)),
    }
}

/// Adds up jobs in queue order, as if each of them started.
struct Demand<'c> {
    cluster: &'c Cluster,
    now: Time,
    /// The usage of associations and QOS, including that of the jobs counted so far.
    usage: Option<LimitUsage<'static>>,
    /// The tasks counted so far, by array.
    array_tasks: BTreeMap<JobId, u32>,
    partitions: BTreeMap<&'c str, PartitionDemand>,
}

impl<'c> Demand<'c> {
    /// Counts a job in the first of its partitions that would take it.
    fn add(&mut self, job: &'c Job) {
        if !self.is_eligible(job) {
            return;
        }
        let (cluster, room) = (self.cluster, self.startable_tasks(job));
        for partition in job.partitions.iter().filter_map(|name| cluster.partition(name)) {
            let conf = &*partition.conf;
            let tasks =
                if self.accepts(conf, job) { self.within_limits(job, conf, room) } else { 0 };
            if tasks == 0 {
                continue;
            }
            if let Some(array) = &job.array {
                *self.array_tasks.entry(array.job).or_default() += tasks;
            }
            let (size, tasks) = (&job.spec.size, u64::from(tasks));
            let sum = self.partitions.entry(conf.name.as_str()).or_default();
            let add = |sum: u64, each: u32| sum.saturating_add(tasks * u64::from(each));
            sum.pending_jobs += tasks;
            sum.pending_cpus = add(sum.pending_cpus, size.cpus_asked());
            sum.pending_nodes = add(sum.pending_nodes, size.nodes_min);
            return;
        }
    }

    fn is_eligible(&self, job: &Job) -> bool {
        let requests = &job.spec.requests;
        let is_reserved = requests.reservation_text().is_some() && !requests.is_attracted();
        job.is_startable()
            && !job.is_quarantined()
            && job.hold == Hold::None
            && job.reason != Reason::Licenses
            && !is_reserved
            && job.spec.begin.is_none_or(|begin| begin <= self.now)
            && job.dependency_reason(self.now).is_none()
            && self.cluster.burst_reason(job).is_none()
    }

    /// The records of one array share its throttle.
    fn startable_tasks(&self, job: &Job) -> u32 {
        let waiting = job.tasks_waiting().max(1);
        let Some((array, most)) = job.array.as_ref().and_then(|it| Some((it.job, it.running_max?)))
        else {
            return waiting;
        };
        let running = self.cluster.array_index(array).map_or(0, |index| index.running);
        let counted = self.array_tasks.get(&array).copied().unwrap_or(0);
        waiting.min(most.saturating_sub(running).saturating_sub(counted))
    }

    fn accepts(&self, conf: &PartitionConf, job: &Job) -> bool {
        let (spec, exemptions) = (&job.spec, self.cluster.exemptions(&job.spec));
        let shortest = spec.time_min.map_or(job.time_limit, Limit::Max);
        matches!(conf.state, PartitionState::Up | PartitionState::Drain)
            && (job.time_limit_fixed || exemptions.time_max(conf).allows(shortest))
            && exemptions.nodes_max(conf).allows(Limit::Max(spec.size.nodes_min))
            && spec.size.nodes_max.is_none_or(|most| exemptions.nodes_min(conf) <= most)
            && self.cluster.association_reason(spec, &conf.name).is_none()
            && self.cluster.access_reason(spec, conf).is_none()
    }

    /// Charges as many of `tasks` as the association and QOS limits allow, and returns their number.
    fn within_limits(&mut self, job: &Job, conf: &PartitionConf, tasks: u32) -> u32 {
        let Some(usage) = &mut self.usage else { return tasks };
        let (spec, amounts) = (&job.spec, self.cluster.minimum_tres(&job.spec));
        for task in 0..tasks {
            if usage.refuses(spec, &conf.name, amounts.clone(), job.time_limit).is_some() {
                return task;
            }
            usage.start(spec, &conf.name, amounts.clone(), job.time_limit);
        }
        tasks
    }
}
