//! Job counters that follow the replicated state, so that a scrape reads no job.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::{CowMap, JobId};
use flurm_model::{
    Cluster, Job, JobBase, JobFlags, JobSpec, NodeAllocation, NodeName, PartitionName, Reason,
};

use super::groups::{Group, Groups};
use super::tally::{Change, Figure, Multiset, Tally};

/// The figures that count a job state flag. The numbers are flags that FLURM never sets (slurm.h).
const FLAGS: [(Figure, u32); 10] = [
    (Figure::Completing, JobFlags::COMPLETING),
    (Figure::Configuring, JobFlags::CONFIGURING),
    (Figure::Requeued, JobFlags::REQUEUE),
    (Figure::Signaling, JobFlags::SIGNALING),
    (Figure::StageOut, JobFlags::STAGE_OUT),
    (Figure::Resizing, 1 << 13),
    (Figure::PowerUpNode, 1 << 18),
    (Figure::Revoked, 1 << 19),
    (Figure::FederationRequeued, 1 << 20),
    (Figure::Expediting, JobFlags::EXPEDITING),
];

/// Job figures of the cluster, and by user, account and partition. Not replicated.
///
/// They start empty. [`Self::count_more`] adds the existing jobs in slices, and [`Self::applied`]
/// must follow every command, also between slices.
#[derive(Debug, PartialEq)]
pub struct JobCounters {
    jobs: CowMap<JobId, Counted>,
    total: Group,
    users: Groups,
    accounts: Groups,
    partitions: BTreeMap<PartitionName, PartitionJobs>,
    /// Where the initial count continues; `None` once it is complete.
    next: Option<JobId>,
}

/// The figures of a partition's jobs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionJobs {
    pub(super) tally: Tally,
    /// Node counts that pending jobs request.
    pub(super) pending: NodeRequests,
    /// Likewise, without the held jobs.
    pub(super) not_held: NodeRequests,
}

/// The minimum and maximum node counts of a set of jobs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct NodeRequests {
    pub(super) min: Multiset<u32>,
    pub(super) max: Multiset<u32>,
}

impl NodeRequests {
    fn update(&mut self, change: Change, spec: &JobSpec) {
        let size = &spec.size;
        self.min.update(change, size.nodes_min);
        // Slurm 26.05 takes the task count as the default maximum.
        self.max.update(change, size.nodes_max.or(size.tasks).unwrap_or(0).max(size.nodes_min));
    }
}

/// A job as it was counted, kept to subtract it after a change.
#[derive(Clone, Debug, PartialEq)]
struct Counted {
    spec: Arc<JobSpec>,
    partition: PartitionName,
    base: JobBase,
    flags: JobFlags,
    is_held: bool,
    exceeds_node_limit: bool,
    tasks: u32,
    /// Set while the job is running or suspended.
    resources: Option<Box<Resources>>,
}

#[derive(Clone, Debug, PartialEq)]
struct Resources {
    cpus: u64,
    gpus: u64,
    memory_mb: u64,
    nodes: Vec<NodeName>,
}

impl Resources {
    fn of(shares: &[NodeAllocation]) -> Self {
        let gres = shares.iter().flat_map(|share| &share.gres);
        let gpus = gres.filter(|held| is_gpu(&held.name)).map(|held| held.count);
        Self {
            cpus: shares.iter().map(|share| u64::from(share.cpus)).sum(),
            gpus: gpus.fold(0, u64::saturating_add),
            memory_mb: shares.iter().map(|share| share.memory_mb).fold(0, u64::saturating_add),
            nodes: shares.iter().map(|share| share.node.clone()).collect(),
        }
    }
}

/// Whether a GRES name denotes GPUs.
pub(super) fn is_gpu(name: &str) -> bool {
    name.eq_ignore_ascii_case("gpu")
}

impl Counted {
    fn of(job: &Job) -> Self {
        let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
        let allocation = job.allocation.as_ref().filter(|_| runs);
        let is_pending = job.base == JobBase::Pending;
        Self {
            spec: job.spec.clone(),
            partition: job.partition.clone(),
            base: job.base,
            flags: JobFlags(job.state_number() & !job.base.number()),
            is_held: is_pending && matches!(job.reason, Reason::HeldAdmin | Reason::HeldUser),
            exceeds_node_limit: is_pending && job.reason == Reason::PartitionNodeLimit,
            tasks: job.array.as_ref().map_or(1, |array| array.undivided.count().max(1)),
            resources: allocation.map(|allocation| Box::new(Resources::of(&allocation.shares))),
        }
    }

    fn tally(&self) -> Tally {
        let mut tally = Tally::default();
        let tasks = u64::from(self.tasks);
        let (is_pending, has_ended) = (self.base == JobBase::Pending, self.base.is_terminal());
        tally[Figure::Records] = 1;
        tally[Figure::Tasks] = tasks;
        tally[Figure::Active] = u64::from(!has_ended || self.flags.has(JobFlags::COMPLETING));
        tally[figure_of(self.base)] = if is_pending { tasks } else { 1 };
        tally[Figure::Held] = if self.is_held { tasks } else { 0 };
        tally[Figure::Started] = u64::from(!is_pending);
        tally[Figure::Finished] = u64::from(has_ended);
        tally[Figure::PartitionNodeLimit] = u64::from(self.exceeds_node_limit);
        for (figure, flag) in FLAGS {
            tally[figure] = u64::from(self.flags.has(flag));
        }
        if let Some(resources) = &self.resources {
            tally[Figure::Cpus] = resources.cpus;
            tally[Figure::Gpus] = resources.gpus;
            tally[Figure::MemoryMb] = resources.memory_mb;
        }
        tally
    }

    fn user(&self) -> Cow<'_, str> {
        self.spec.user_name.as_deref().map_or_else(|| self.spec.uid.to_string().into(), Cow::from)
    }
}

const fn figure_of(base: JobBase) -> Figure {
    match base {
        JobBase::Pending => Figure::Pending,
        JobBase::Running => Figure::Running,
        JobBase::Suspended => Figure::Suspended,
        JobBase::Completed => Figure::Completed,
        JobBase::Cancelled => Figure::Cancelled,
        JobBase::Failed => Figure::Failed,
        JobBase::Timeout => Figure::Timeout,
        JobBase::NodeFail => Figure::NodeFail,
        JobBase::Preempted => Figure::Preempted,
        JobBase::BootFail => Figure::BootFail,
        JobBase::Deadline => Figure::Deadline,
        JobBase::OutOfMemory => Figure::OutOfMemory,
    }
}

impl Default for JobCounters {
    fn default() -> Self {
        Self {
            jobs: CowMap::default(),
            total: Group::default(),
            users: Groups::default(),
            accounts: Groups::default(),
            partitions: BTreeMap::new(),
            next: Some(JobId(0)),
        }
    }
}

impl JobCounters {
    /// Counts all jobs at once.
    pub fn of(cluster: &Cluster) -> Self {
        let mut counters = Self::default();
        counters.count_more(cluster, usize::MAX);
        counters
    }

    /// Continues the initial count with at most `limit` jobs, and returns whether it is complete.
    pub fn count_more(&mut self, cluster: &Cluster, limit: usize) -> bool {
        if let Some(next) = self.next {
            let mut jobs = cluster.jobs_from(next);
            jobs.by_ref().take(limit).for_each(|job| self.recount(job.id, Some(job)));
            self.next = jobs.next().map(|job| job.id);
        }
        self.next.is_none()
    }

    /// Follows the command that `cluster` has just applied. This uses [`Cluster::touched`], because
    /// some changes of a job emit no event.
    pub fn applied(&mut self, cluster: &Cluster) {
        cluster.touched().iter().for_each(|id| self.recount(*id, cluster.job(*id)));
    }

    /// Replaces what was counted for a job. Repeating it changes nothing.
    fn recount(&mut self, id: JobId, job: Option<&Job>) {
        let new = job.map(Counted::of);
        // Equal specs are one `Arc`, so this does not compare their content.
        if self.jobs.get(&id) == new.as_ref() {
            return;
        }
        // Adding first keeps a group with a single job from being freed and allocated again.
        let old = match new {
            Some(new) => {
                self.update(Change::Add, &new);
                self.jobs.insert(id, new)
            }
            None => self.jobs.remove(&id),
        };
        if let Some(old) = old {
            self.update(Change::Remove, &old);
        }
    }

    fn update(&mut self, change: Change, job: &Counted) {
        let part = job.tally();
        let nodes = job.resources.as_ref().map_or(&[][..], |resources| &resources.nodes);
        self.total.update(change, &part, nodes);
        self.users.update(&job.user(), change, &part, nodes);
        let account = job.spec.account.as_deref().unwrap_or_default();
        self.accounts.update(account, change, &part, nodes);
        let partition = self.partitions.entry(job.partition.clone()).or_default();
        partition.tally.update(change, &part);
        if job.base == JobBase::Pending {
            partition.pending.update(change, &job.spec);
            if !job.is_held {
                partition.not_held.update(change, &job.spec);
            }
        }
        if partition.tally[Figure::Records] == 0 {
            self.partitions.remove(&job.partition);
        }
    }

    pub(super) fn total(&self) -> Tally {
        self.total.tally
    }

    pub(super) fn users(&self) -> &Groups {
        &self.users
    }

    pub(super) fn accounts(&self) -> &Groups {
        &self.accounts
    }

    pub(super) fn partition(&self, name: &str) -> Option<&PartitionJobs> {
        self.partitions.get(name)
    }
}
