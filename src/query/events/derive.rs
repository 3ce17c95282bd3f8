//! Derives the events of one log entry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::{JobId, hostlist};
use flurm_model::{
    Cluster, Command, EndCause, Event as Change, Hold, INTERACTIVE_STEP, IdleGpuChange, Job,
    JobFlags, Node, NodeBase, NodeFlags, NodeName, Operation, PartitionName, PartitionState,
    TaskAct,
};

use super::record::{Detail, EventType, JobRecord, Labels, Subject, clipped};

/// Turns changes into events. It keeps those parts of the previous state that tell what changed.
///
/// They must equal what [`Self::of`] reads from the state. Otherwise a replica that restored a
/// snapshot would derive other events than one that applied the whole log.
#[derive(Debug, Default)]
pub(super) struct Deriver {
    held: BTreeSet<JobId>,
    nodes: BTreeMap<NodeName, NodeStatus>,
    partitions: BTreeMap<PartitionName, PartitionState>,
    job_id_next: u32,
    /// The labels of the last job event, for sharing.
    labels: Option<Arc<Labels>>,
    /// The events of the current entry.
    derived: Vec<(EventType, Subject)>,
}

/// The part of a node's state that does not follow from its jobs.
#[derive(Debug)]
struct NodeStatus {
    base: NodeBase,
    flags: NodeFlags,
    reason: String,
}

impl NodeStatus {
    fn of(node: &Node) -> Self {
        Self { base: node.base, flags: node.flags, reason: node.reason.clone() }
    }

    fn fits(&self, node: &Node) -> bool {
        self.base == node.base && self.flags == node.flags && self.reason == node.reason
    }
}

impl Deriver {
    pub(super) fn of(cluster: &Cluster) -> Self {
        let nodes = cluster.nodes().filter(|node| !node.removed);
        let partitions = cluster.partitions().map(|partition| &partition.conf);
        Self {
            held: cluster.jobs().filter(|job| job.hold != Hold::None).map(|job| job.id).collect(),
            nodes: nodes.map(|node| (node.conf.name.clone(), NodeStatus::of(node))).collect(),
            partitions: partitions.map(|conf| (conf.name.clone(), conf.state)).collect(),
            job_id_next: cluster.job_id_next(),
            ..Self::default()
        }
    }

    /// Returns the events of `command`, which caused `changes` and left `cluster`.
    pub(super) fn derive(
        &mut self,
        command: &Command,
        changes: &[Change],
        cluster: &Cluster,
    ) -> Vec<(EventType, Subject)> {
        if matches!(&command.operation, Operation::Configure { .. }) {
            self.configured(changes, cluster);
        }
        // Nodes first: a node's failure precedes the end of its jobs.
        for change in changes {
            self.resource_changed(change, cluster);
        }
        for change in changes {
            self.job_moved(command, change, cluster);
        }
        let first_hold = self.derived.len();
        self.compare_holds(cluster);
        if is_update(command) {
            self.jobs_updated(command, changes, first_hold, cluster);
        }
        self.job_id_next = cluster.job_id_next();
        std::mem::take(&mut self.derived)
    }

    /// A configuration changes nodes and partitions without announcing each.
    fn configured(&mut self, changes: &[Change], cluster: &Cluster) {
        if changes.contains(&Change::Configured) {
            self.derived.push((EventType::ConfigChanged, Subject::Cluster));
        }
        let configured = cluster.nodes().map(|node| &node.conf.name);
        let names: Vec<NodeName> = configured.chain(self.nodes.keys()).cloned().collect();
        for name in &names {
            self.compare_node(name, cluster);
        }
        for conf in cluster.partitions().map(|partition| &partition.conf) {
            if self.partitions.get(&conf.name) != Some(&conf.state) {
                self.partition_changed(&conf.name, cluster);
            }
        }
    }

    fn resource_changed(&mut self, change: &Change, cluster: &Cluster) {
        match change {
            Change::NodeChanged(name) | Change::NodeRemoved(name) => {
                self.compare_node(name, cluster);
            }
            Change::PartitionChanged(name) | Change::PartitionRemoved(name) => {
                self.partition_changed(name, cluster);
            }
            _ => {}
        }
    }

    fn compare_node(&mut self, name: &NodeName, cluster: &Cluster) {
        let node = cluster.node(name).filter(|node| !node.removed);
        let kind = match (self.nodes.get(name), node) {
            (None, None) => return,
            (Some(known), Some(node)) if known.fits(node) => return,
            (_, Some(node)) => {
                self.nodes.insert(name.clone(), NodeStatus::of(node));
                EventType::NodeChanged
            }
            (Some(_), None) => {
                self.nodes.remove(name);
                EventType::NodeRemoved
            }
        };
        let state = node.map(|node| cluster.node_state_number(node));
        let reason = node.map_or("", |node| clipped(&node.reason)).into();
        self.derived.push((kind, Subject::Node { name: name.clone(), state, reason }));
    }

    fn partition_changed(&mut self, name: &PartitionName, cluster: &Cluster) {
        let state = cluster.partition(name).map(|partition| partition.conf.state);
        let kind = if let Some(state) = state {
            self.partitions.insert(name.clone(), state);
            EventType::PartitionChanged
        } else {
            self.partitions.remove(name);
            EventType::PartitionRemoved
        };
        self.derived.push((kind, Subject::Partition { name: name.clone(), state }));
    }

    /// Reports a transition of a job or step.
    fn job_moved(&mut self, command: &Command, change: &Change, cluster: &Cluster) {
        let (kind, id, step) = match *change {
            Change::JobSubmitted(id) => (EventType::JobSubmitted, id, None),
            Change::JobStarted(id, _) => (EventType::JobStarted, id, None),
            Change::JobEnding(id, _) => (EventType::JobCompleting, id, None),
            Change::JobEnded(id, _) => (EventType::JobFinished, id, None),
            Change::JobRequeued(id, _) => (EventType::JobRequeued, id, None),
            Change::JobSuspended(id, _) => (EventType::JobSuspended, id, None),
            Change::JobResumed(id, _) => (EventType::JobResumed, id, None),
            Change::StepEnded(id, step) => (EventType::StepFinished, id, Some(step)),
            Change::StepChanged(id, step)
                if matches!(&command.operation, Operation::PlaceStep { .. })
                    || cluster.step(id, step).is_some_and(|step| has_left_queue(step, command)) =>
            {
                (EventType::StepStarted, id, Some(step))
            }
            _ => return,
        };
        let Some(job) = cluster.job(id).filter(|_| step != Some(INTERACTIVE_STEP)) else { return };
        let is_killed =
            job.flags.has(JobFlags::COMPLETING) && job.end_cause != Some(EndCause::Finished);
        let detail = match kind {
            EventType::JobCompleting if !is_killed => return,
            EventType::JobFinished => Detail::WaitStatus(job.exit_status),
            _ => step.map_or(Detail::None, Detail::Step),
        };
        if kind == EventType::JobSubmitted && job.hold != Hold::None {
            self.held.insert(id);
        }
        self.push_job(kind, job, detail, cluster);
    }

    /// Reports holds and releases, whatever caused them.
    fn compare_holds(&mut self, cluster: &Cluster) {
        let mut touched = cluster.touched().to_vec();
        touched.sort_unstable();
        touched.dedup();
        // A task that this entry split off had the hold of its meta record.
        let split = touched.iter().filter(|id| self.is_new(**id, cluster));
        let inherits = |id: &&JobId| {
            let array = cluster.job(**id).and_then(|job| job.array.as_ref());
            array.is_some_and(|array| self.held.contains(&array.job))
        };
        let inherited: Vec<JobId> = split.filter(inherits).copied().collect();
        self.held.extend(inherited);
        for id in touched {
            let job = cluster.job(id);
            let is_held = job.is_some_and(|job| job.hold != Hold::None);
            let has_changed = if is_held { self.held.insert(id) } else { self.held.remove(&id) };
            if let Some(job) = job.filter(|_| has_changed) {
                let kind = if is_held { EventType::JobHeld } else { EventType::JobReleased };
                self.push_job(kind, job, Detail::None, cluster);
            }
        }
    }

    /// Whether the current entry assigned this job ID. IDs wrap around at `MaxJobId`.
    fn is_new(&self, id: JobId, cluster: &Cluster) -> bool {
        let (before, after) = (self.job_id_next, cluster.job_id_next());
        if before <= after {
            (before..after).contains(&id.0)
        } else {
            id.0 < after || before <= id.0
        }
    }

    /// Reports the jobs that a user changed, except those with an event from `first_hold` on.
    fn jobs_updated(
        &mut self,
        command: &Command,
        changes: &[Change],
        first_hold: usize,
        cluster: &Cluster,
    ) {
        let reported = self.derived[first_hold..].iter().filter_map(|(_, subject)| match subject {
            Subject::Job(job) => Some(job.id),
            Subject::Node { .. } | Subject::Partition { .. } | Subject::Cluster => None,
        });
        let reported: BTreeSet<JobId> = reported.collect();
        let cancelled = match &command.operation {
            Operation::OfTasks { array, act: TaskAct::Kill { .. }, .. } => Some(*array),
            _ => None,
        };
        for change in changes {
            if let Change::JobChanged(id) = *change
                && !reported.contains(&id)
                && let Some(job) = cluster.job(id)
                // Cancelled pending tasks leave no record but the shorter meta record.
                && cancelled.is_none_or(|array| id == array && job.tasks_waiting() > 0)
            {
                self.push_job(EventType::JobChanged, job, Detail::None, cluster);
            }
        }
    }

    fn push_job(&mut self, kind: EventType, job: &Job, detail: Detail, cluster: &Cluster) {
        let shared = self.labels.take().filter(|labels| labels.fit(job));
        let labels = shared.unwrap_or_else(|| Arc::new(Labels::of(job)));
        self.labels = Some(Arc::clone(&labels));
        let shares = job.allocation.as_deref().map_or(&[][..], |allocation| &allocation.shares);
        let nodes = match shares {
            // A job may have many steps, which must not each cost time for all its nodes.
            _ if matches!(detail, Detail::Step(_)) => None,
            [] => None,
            [only] => Some(only.node.clone()),
            _ => Some(hostlist::compress(shares.iter().map(|share| share.node.as_str())).into()),
        };
        let task = job.array.as_ref().and_then(|array| array.task);
        let record = JobRecord {
            id: job.id,
            labels,
            member: task.or(job.het.as_ref().map(|het| het.offset)),
            state: job.base,
            reason: job.reason,
            has_idle_gpus: cluster.idle_gpus(job).is_some_and(|finding| {
                finding.attempt == job.attempt || kind == EventType::JobRequeued
            }),
            restarts: job.restarts,
            nodes,
            detail,
        };
        self.derived.push((kind, Subject::Job(record)));
    }
}

/// Whether a user asked for the changes of jobs that the command makes.
fn is_update(command: &Command) -> bool {
    matches!(
        &command.operation,
        Operation::Update { .. }
            | Operation::OfIdleGpus { change: IdleGpuChange::Idle(_) | IdleGpuChange::Busy(_), .. }
            | Operation::Top { .. }
            | Operation::OfHet { act: TaskAct::Update(_), .. }
            | Operation::OfTasks { act: TaskAct::Update(_), .. }
            | Operation::OfTasks { act: TaskAct::Kill { .. }, tasks: Some(_), .. }
    )
}

/// Whether `command` has started an asynchronous step, which the end of any other step can do.
fn has_left_queue(step: &flurm_model::Step, command: &Command) -> bool {
    step.spec.has(flurm_model::step_flags::ASYNC)
        && step.start == command.at
        && step.signal_next == 0
}
