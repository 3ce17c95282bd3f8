//! Derived indexes: updated with every change, rebuilt on restore, never serialized.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::{AttemptId, BitSet, CowSet, JobId, RequestKey, Shared, Span, Time};
use imbl::OrdMap;

use crate::assoc::accrual_index::AccrualIndex;
use crate::assoc::association::Directory;
use crate::assoc::limits::submitted::SubmittedJobs;
use crate::cluster::data;
use crate::cluster::job_keys::{JobKeys, KeyLists};
use crate::cluster::occupancy::{Holder, Occupancy};
use crate::job::dependency::dependents::Dependents;
use crate::job::dependency::singleton::NameKey;
use crate::resources::license::hierarchical::Hierarchy;
use crate::{
    Allocation, ArrayIndex, Cluster, GresPart, GresUses, Job, JobBase, JobSteps, Limit, Node,
    NodeAllocation, NodeAllocationState, NodeName, Partition, PartitionName, Settings,
};

/// Pending and running job counts of one user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct UserCounts {
    pub(crate) pending: u32,
    pub(crate) running: u32,
    /// Pending and running jobs, counting every task of an array meta record.
    pub(crate) tasks: u64,
}

/// Secondary indexes that avoid scanning all jobs or nodes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Index {
    pub(crate) pending: CowSet<(Reverse<u32>, Time, JobId)>,
    /// Every job record by its current attempt.
    pub(crate) attempts: CowSet<(AttemptId, JobId)>,
    /// Every job record by its owner's UID.
    pub(crate) owners: CowSet<(u32, JobId)>,
    pub(crate) begins: CowSet<(Time, JobId)>,
    pub(crate) deadlines: CowSet<(Time, JobId)>,
    pub(crate) warnings: CowSet<(Time, JobId)>,
    pub(crate) launching: CowSet<JobId>,
    pub(crate) ending: CowSet<JobId>,
    pub(crate) signalling: CowSet<JobId>,
    pub(crate) suspending: CowSet<JobId>,
    /// Jobs with mail to send.
    pub(crate) mailing: CowSet<JobId>,
    /// Each job's next time limit threshold that triggers mail (`--mail-type=TIME_LIMIT*`).
    pub(crate) marks: CowSet<(Time, JobId)>,
    /// Licenses in use.
    pub(crate) licenses: Shared<BTreeMap<String, u32>>,
    pub(crate) holding: CowSet<JobId>,
    pub(crate) finished: CowSet<(Time, JobId)>,
    pub(crate) users: OrdMap<u32, UserCounts>,
    /// The nodes that have an open allocation.
    pub(crate) occupied: OrdMap<NodeName, Arc<Occupancy>>,
    /// Allocated GRES, for nodes that have any allocated.
    pub(crate) gres_use: OrdMap<NodeName, GresUses>,
    /// Total GRES, for nodes that have any.
    pub(crate) gres_parts: OrdMap<NodeName, Arc<[GresPart]>>,
    /// Jobs with outstanding orders for their steps or client.
    pub(crate) step_orders: CowSet<JobId>,
    /// Nodes with orphaned attempts.
    pub(crate) orphaned: CowSet<NodeName>,
    /// Nodes with `ResumeAfter`, and when it expires.
    pub(crate) resuming: OrdMap<NodeName, Time>,
    /// Nodes that are off, have a power transition requested or in progress, or await a power
    /// program.
    pub(crate) powered: CowSet<NodeName>,
    /// Earliest end of a step's time limit, by job.
    pub(crate) step_limits: CowSet<(Time, JobId)>,
    pub(crate) requests_by_age: CowSet<(Time, RequestKey)>,
    pub(crate) node_order: Shared<Vec<NodeName>>,
    /// For each entry of `node_order`, its position in the order of names.
    pub(crate) node_ranks: Shared<Vec<usize>>,
    /// CPUs of each partition's largest node.
    pub(crate) cpus_max: Shared<BTreeMap<PartitionName, u32>>,
    pub(crate) partition_order: Shared<Vec<PartitionName>>,
    pub(crate) members: Shared<BTreeMap<PartitionName, BTreeSet<NodeName>>>,
    /// `members` as sorted node indexes.
    pub(crate) places: Shared<BTreeMap<PartitionName, Vec<u32>>>,
    pub(crate) fabrics: Arc<crate::Fabrics>,
    pub(crate) hierarchies: Arc<[Hierarchy]>,
    /// `RestrictedCoresPerGPU`, for the nodes that have it.
    pub(crate) cores_per_gpu: Shared<BTreeMap<NodeName, u16>>,
    pub(crate) arrays: OrdMap<JobId, ArrayIndex>,
    pub(crate) dependents: Dependents,
    pub(crate) names: CowSet<NameKey>,
    pub(crate) directory: Shared<Directory>,
    /// Maintained only while a limit on pending and running jobs exists.
    pub(crate) submitted: Option<SubmittedJobs>,
    /// Maintained only while a limit on accrual exists.
    pub(crate) accrual: Option<AccrualIndex>,
    /// Jobs whose burst buffer is not yet torn down.
    pub(crate) bursting: CowSet<JobId>,
    /// Jobs that await `PrologSlurmctld` or `EpilogSlurmctld`.
    pub(crate) programs: CowSet<JobId>,
    /// Jobs that await node prologs.
    pub(crate) unready: CowSet<JobId>,
    /// Pending jobs that have kept nodes for their restart.
    pub(crate) keeping: CowSet<JobId>,
    /// Number of unfinished jobs by requested reservation.
    pub(crate) reserved_jobs: Shared<BTreeMap<String, u32>>,
    /// Node states as trigger event bits; maintained only while triggers exist.
    pub(crate) node_marks: OrdMap<NodeName, u32>,
    /// Number of jobs, counting every task of an array meta record.
    pub(crate) jobs_with_tasks: u64,
    /// Those of them that are pending, eligible or not.
    pub(crate) pending_with_tasks: u64,
    /// Size of the job data outside of specs.
    pub(crate) data: data::Totals,
}

impl Index {
    /// Builds all indexes from the state.
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let mut index = Self::default();
        let mut keys = KeyLists::default();
        for job in cluster.jobs.values() {
            let over = over_time_limit_of(&cluster.partitions, &cluster.settings, job);
            keys.push(JobKeys::of(job, over));
            index.update_record(job, true);
            index.count_shares(job, true);
        }
        keys.insert_into(&mut index);
        for (id, steps) in cluster.steps.iter() {
            index.update_steps(*id, cluster.owner_of(*id), steps, true);
        }
        for (id, bytes) in cluster.step_details.asynchronous.sizes() {
            index.data.count(cluster.owner_of(id), bytes, true);
        }
        for (key, accepted) in &cluster.requests {
            index.requests_by_age.insert((accepted.at, *key));
        }
        index.rebuild_tables(cluster);
        index
    }

    /// Rebuilds the indexes of nodes, partitions and associations. Those of jobs must be current.
    fn rebuild_tables(&mut self, cluster: &Cluster) {
        self.order_tables(cluster);
        self.rebuild_associations(cluster);
        (self.orphaned, self.powered, self.resuming, self.gres_parts) = Default::default();
        cluster.nodes.values().for_each(|node| self.update_node(node));
        let watched = cluster.nodes.iter().filter(|_| cluster.triggers.is_watching());
        let marks = watched.map(|(name, node)| {
            let vacant = !self.occupied.contains_key(name);
            (name.clone(), crate::services::trigger::node_marks(node, vacant))
        });
        self.node_marks = marks.filter(|(_, marks)| *marks != 0).collect();
    }

    /// Follows a change of the associations and QOS. Visits every job only for the first limit of a
    /// kind that needs an index.
    pub(crate) fn rebuild_associations(&mut self, cluster: &Cluster) {
        self.directory = Directory::of(&cluster.settings.accounting).into();
        let (submitted, accrual) = (self.submitted.take(), self.accrual.take());
        if self.directory.limits_submissions {
            self.submitted = submitted.or_else(|| Some(SubmittedJobs::of(cluster)));
        }
        if self.directory.limits_accrual {
            self.accrual = accrual.or_else(|| Some(AccrualIndex::of(cluster)));
        }
    }

    /// Follows a change of the settings, nodes or partitions without reindexing every job.
    pub(crate) fn reconfigure(&mut self, cluster: &Cluster) {
        self.rebuild_tables(cluster);
        // `OverTimeLimit` moves the ends of running jobs, and adds or removes some.
        let ids = self.deadlines.iter().map(|(_, id)| id).chain(self.holding.iter());
        let deadlines = ids.filter_map(|id| Some((cluster.ends_by(&cluster.jobs[id])?, *id)));
        self.deadlines = deadlines.collect();
    }

    /// Rebuilds node order, partition order and partition membership.
    pub(crate) fn order_tables(&mut self, cluster: &Cluster) {
        self.fabrics = Arc::new(crate::Fabrics::of(cluster));
        self.hierarchies = Hierarchy::all_of(cluster);
        self.cores_per_gpu = cluster.settings.fabric.cores_per_gpu().into();
        let ranked = cluster.nodes.values().enumerate();
        let mut nodes: Vec<_> = ranked.map(|(rank, n)| (n.index, rank, &n.conf.name)).collect();
        nodes.sort();
        self.node_order = Vec::from_iter(nodes.iter().map(|(.., name)| (*name).clone())).into();
        self.node_ranks = Vec::from_iter(nodes.iter().map(|(_, rank, _)| *rank)).into();
        let cpus_max = |partition: &Partition| {
            let nodes = partition.conf.nodes.iter().filter_map(|name| cluster.nodes.get(name));
            (partition.conf.name.clone(), nodes.map(|node| node.conf.cpus).max().unwrap_or(0))
        };
        self.cpus_max = BTreeMap::from_iter(cluster.partitions.values().map(cpus_max)).into();
        let mut partitions: Vec<_> =
            cluster.partitions.values().map(|p| (p.index, &p.conf.name)).collect();
        partitions.sort();
        self.partition_order =
            Shared::from(partitions.into_iter().map(|(_, name)| name.clone()).collect::<Vec<_>>());
        let members = |partition: &Partition| {
            (partition.conf.name.clone(), partition.conf.nodes.iter().cloned().collect())
        };
        self.members =
            Shared::from(cluster.partitions.values().map(members).collect::<BTreeMap<_, _>>());
        let places = |partition: &Partition| {
            let nodes = partition.conf.nodes.iter().filter_map(|name| cluster.nodes.get(name));
            let mut places: Vec<u32> = nodes.map(|node| node.index).collect();
            places.sort_unstable();
            (partition.conf.name.clone(), places)
        };
        self.places =
            Shared::from(cluster.partitions.values().map(places).collect::<BTreeMap<_, _>>());
    }

    /// Refreshes the entries of a node after it changed.
    pub(crate) fn update_node(&mut self, node: &Node) {
        let name = &node.conf.name;
        match node.orphans.is_empty() {
            true => _ = self.orphaned.remove(name),
            false => _ = self.orphaned.insert(name.clone()),
        }
        match node.has_power_due() {
            false => _ = self.powered.remove(name),
            true => _ = self.powered.insert(name.clone()),
        }
        match node.resume_at.filter(|_| !node.removed) {
            None => _ = self.resuming.remove(name),
            Some(due) => _ = self.resuming.insert(name.clone(), due),
        }
        let found = node.facts.as_ref().and_then(|facts| facts.gres.as_deref());
        match node.conf.gres.as_deref() {
            None => _ = self.gres_parts.remove(name),
            Some(conf) => {
                let parts = GresPart::of_node(Some(conf), found);
                self.gres_parts.insert(name.clone(), parts.into());
            }
        }
    }

    /// Adds or subtracts the GRES of a node allocation.
    fn count_gres(&mut self, share: &NodeAllocation, add: bool) {
        if share.gres.is_empty() {
            return;
        }
        let node = self.gres_use.entry(share.node.clone()).or_default();
        for held in &share.gres {
            let key = (held.name.clone(), held.kind.clone());
            node.entry(key).or_default().change(held, add);
        }
        node.retain(|_, used| used.count > 0);
        if node.is_empty() {
            self.gres_use.remove(&share.node);
        }
    }

    /// Indexes a job.
    pub(crate) fn insert(&mut self, job: &Job, over_time: Limit) {
        self.replace_keys(JobKeys::default(), JobKeys::of(job, over_time));
        self.update_record(job, true);
        self.count_shares(job, true);
    }

    /// Removes a job; `job` and `over_time` must be unchanged since it was inserted.
    pub(crate) fn remove(&mut self, job: &Job, over_time: Limit) {
        self.replace_keys(JobKeys::of(job, over_time), JobKeys::default());
        self.update_record(job, false);
        self.count_shares(job, false);
    }

    /// Adds or removes a job's entries, except its [`JobKeys`] and those of its nodes.
    pub(crate) fn update_record(&mut self, job: &Job, add: bool) {
        self.count_records(job, add);
        self.count(job, add);
        if let Some(submitted) = &mut self.submitted {
            submitted.count(job, add);
        }
        if let Some(accrual) = &mut self.accrual {
            accrual.count(job, add);
        }
    }

    /// Adds or removes the entries for a job's steps.
    pub(crate) fn update_steps(&mut self, id: JobId, uid: u32, steps: &JobSteps, add: bool) {
        self.data.count(uid, data::steps_bytes(steps), add);
        if steps.has_orders() {
            put(&mut self.step_orders, id, add);
        }
        if let Some(end) = steps.time_limit_next() {
            put(&mut self.step_limits, (end, id), add);
        }
    }

    fn count_records(&mut self, job: &Job, add: bool) {
        crate::job::array::count(&mut self.arrays, job, add);
        self.dependents.count(job, add);
        let records = u64::from(job.tasks_waiting().max(1));
        let counted = |sum: u64| if add { sum + records } else { sum - records };
        self.jobs_with_tasks = counted(self.jobs_with_tasks);
        if job.base == crate::JobBase::Pending {
            self.pending_with_tasks = counted(self.pending_with_tasks);
        }
        for name in job.reservations().filter(|_| !job.is_finished()) {
            let count = self.reserved_jobs.entry(name.clone()).or_default();
            step(count, 1, add);
            if *count == 0 {
                self.reserved_jobs.remove(name);
            }
        }
    }

    fn count(&mut self, job: &Job, add: bool) {
        self.data.count(job.spec.uid, data::record_bytes(job), add);
        let user = self.users.entry(job.spec.uid).or_default();
        match job.base {
            JobBase::Pending => step(&mut user.pending, 1, add),
            JobBase::Running | JobBase::Suspended => step(&mut user.running, 1, add),
            _ => {}
        }
        if !job.base.is_terminal() {
            let tasks = u64::from(job.tasks_waiting().max(1));
            user.tasks = if add { user.tasks + tasks } else { user.tasks - tasks };
        }
        if *user == UserCounts::default() {
            self.users.remove(&job.spec.uid);
        }
        let Some(allocation) = &job.allocation else { return };
        for (name, count) in job.licenses.iter().filter(|_| allocation.is_open()) {
            let used = self.licenses.entry(name.clone()).or_default();
            step(used, *count, add);
            if *used == 0 {
                self.licenses.remove(name);
            }
        }
    }

    fn count_shares(&mut self, job: &Job, add: bool) {
        let (holder, shares) = (Holder::of(job), job.allocation.iter().flat_map(|all| all.all()));
        shares.filter(|share| share.is_open()).for_each(|it| self.count_share(holder, it, add));
    }

    /// Follows a change of a job's allocation. Most changes leave it alone or only begin its end,
    /// and then cost no index update or one for each node.
    pub(crate) fn update_shares(
        &mut self,
        (old_holder, old): (Holder, Option<&Allocation>),
        job: &Job,
    ) {
        let (holder, new) = (Holder::of(job), job.allocation.as_deref());
        let mut new = new.into_iter().flat_map(Allocation::all);
        let mut added = Vec::new();
        for before in old.into_iter().flat_map(Allocation::all) {
            let after = new.next();
            let alike = after.filter(|_| holder == old_holder);
            if alike == Some(before) {
                continue;
            }
            if alike.is_some_and(|after| !holder.gives_cpus_away && only_ends(before, after)) {
                self.occupancy_mut(&before.node).used.ending += 1;
                continue;
            }
            if before.is_open() {
                self.count_share(old_holder, before, false);
            }
            added.extend(after);
        }
        let added = added.into_iter().chain(new).filter(|share| share.is_open());
        added.for_each(|share| self.count_share(holder, share, true));
    }

    /// Adds or removes the entries for a job's open allocation on one node.
    pub(crate) fn count_share(&mut self, job: Holder, share: &NodeAllocation, add: bool) {
        let occupancy = self.occupancy_mut(&share.node);
        occupancy.count(job, share, add);
        if occupancy.jobs.is_empty() {
            self.occupied.remove(&share.node);
        }
        self.count_gres(share, add);
    }

    fn occupancy_mut(&mut self, node: &NodeName) -> &mut Occupancy {
        Arc::make_mut(self.occupied.entry(node.clone()).or_default())
    }

    /// A node's allocated cores, excluding those of manually suspended jobs.
    pub(crate) fn cores_taken(&self, node: &str) -> Option<&BitSet> {
        self.occupied.get(node).map(|occupancy| &occupancy.cores.taken)
    }
}

/// Whether an allocation has begun to end, and is otherwise the same.
fn only_ends(before: &NodeAllocation, after: &NodeAllocation) -> bool {
    before.state == NodeAllocationState::Held
        && matches!(after.state, NodeAllocationState::Ending { .. })
        && *after == NodeAllocation { state: after.state, ..before.clone() }
}

/// The earliest of a job's time limit (plus `over_time`), deadline, end of preemption grace time
/// and end of reservation.
pub(crate) fn end_due(job: &Job, over_time: Limit) -> Option<Time> {
    // The time limit does not apply while the job is CONFIGURING.
    let begun = !job.flags.has(crate::JobFlags::CONFIGURING);
    let limit = match (job.time_limit_end().filter(|_| begun), over_time) {
        (Some(end), Limit::Max(minutes)) => Some(end + Span::secs(u64::from(minutes) * 60)),
        (Some(_), Limit::Unlimited) | (None, _) => None,
    };
    let is_late = flurm_base::planted::is("model_ends_jobs_late");
    let limit = limit.map(|end| if is_late { end + Span::secs(60) } else { end });
    let room = job.preempt_grace.map(|room| room.until);
    let is_spared = || job.base == JobBase::Suspended && job.details().is_spared_while_suspended;
    let reserved = job.leaves_by.filter(|_| !is_spared());
    [limit, job.deadline_due(), room, reserved].into_iter().flatten().min()
}

/// A job's effective `OverTimeLimit` in minutes.
pub(crate) fn over_time_limit_of(
    partitions: &BTreeMap<PartitionName, Partition>,
    settings: &Settings,
    job: &Job,
) -> Limit {
    let partition = partitions.get(&job.partition);
    let own = partition.and_then(|partition| partition.conf.over_time_limit);
    own.unwrap_or(settings.over_time_limit)
}

pub(super) fn put<T: Ord + Clone>(set: &mut CowSet<T>, value: T, add: bool) {
    let changed = if add { set.insert(value) } else { set.remove(&value) };
    assert!(changed, "an index and the state disagree");
}

pub(super) fn step(count: &mut u32, by: u32, add: bool) {
    *count = if add { count.saturating_add(by) } else { count.saturating_sub(by) };
}
