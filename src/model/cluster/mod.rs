//! The replicated [`Cluster`] state and its queries.

pub(crate) mod access;
pub(crate) mod apply;
pub(crate) mod check;
pub(crate) mod data;
mod dispatch;
pub(crate) mod epoch;
pub(crate) mod import;
pub(crate) mod index;
mod job_keys;
pub(crate) mod jobs;
pub(crate) mod occupancy;
pub(crate) mod orders;
pub(crate) mod pool;
pub(crate) mod receipts;
pub(crate) mod snapshot;
pub(crate) mod submit_keys;
#[cfg(test)]
mod tests;
pub(crate) mod version;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::{ArcMap, AttemptId, CowSet, JobId, RequestKey, Shared, Time};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::cluster::index::Index;
use crate::{
    EndCause, Job, JobSteps, Launch, Node, NodeAllocationState, NodeBase, NodeFlags, NodeName,
    NodeUse, Order, Partition, PartitionName, Settings, Tenants,
};

/// Number of nodes that [`Cluster::nodes`] looks up by name.
const NODE_LOOKUPS_MAX: usize = 32;

/// When each table last changed, for answering clients with "no change".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Updated {
    /// Jobs.
    pub jobs: Time,
    /// Nodes.
    pub nodes: Time,
    /// Partitions.
    pub partitions: Time,
    /// Configuration.
    pub config: Time,
}

/// The result of a submission that created a job record, kept to deduplicate retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Accepted {
    pub(crate) job: JobId,
    pub(crate) attempt: AttemptId,
    pub(crate) at: Time,
    /// The error of a [rejected job](crate::JobSpec::reject). It outlasts the job's record.
    #[serde(deserialize_with = "crate::codec::since::<22, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<22, _>")]
    pub(crate) rejection: Option<crate::Errno>,
}

/// The whole replicated state. Changed by `apply` only.
///
/// A clone takes constant time and shares all structure, so readers work on a version of their own
/// while commands are applied. Every field that can be large must be persistent or [`Shared`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    pub(crate) settings: Shared<Settings>,
    pub(crate) cluster_id: u16,
    pub(crate) jobs: crate::cluster::jobs::Jobs,
    pub(crate) nodes: ArcMap<NodeName, Node>,
    pub(crate) partitions: Shared<BTreeMap<PartitionName, Partition>>,
    pub(crate) requests: OrdMap<RequestKey, Accepted>,
    pub(crate) job_id_next: u32,
    pub(crate) attempt_last: u64,
    pub(crate) priority_next: u32,
    pub(crate) updated: Updated,
    pub(crate) starts_refused: u64,
    #[serde(deserialize_with = "crate::codec::since::<4, _, _>")]
    pub(crate) steps: ArcMap<JobId, JobSteps>,
    #[serde(deserialize_with = "crate::codec::since::<9, _, _>")]
    pub(crate) reservations: Shared<BTreeMap<String, crate::Reservation>>,
    /// Association usage by account, user and partition.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub(crate) usage: OrdMap<crate::assoc::association::Key, crate::Usage>,
    /// Crontabs by UID.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub(crate) crontabs: ArcMap<u32, crate::Crontab>,
    /// Event triggers (strigger(1)).
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub(crate) triggers: Shared<crate::services::trigger::Triggers>,
    /// QOS usage by name.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub(crate) qos_usage: Shared<BTreeMap<String, crate::Usage>>,
    /// Runtime overrides set with scontrol.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub(crate) tuning: crate::Tuning,
    #[serde(deserialize_with = "crate::codec::since::<13, _, _>")]
    pub(crate) deferred: crate::job::dependency::deferred::Deferred,
    #[serde(deserialize_with = "crate::codec::since::<14, _, _>")]
    pub(crate) tracker: crate::outbox::tracker::Tracker,
    /// The last finalized cluster version; see [`Self::version`].
    #[serde(deserialize_with = "crate::codec::since::<17, _, _>")]
    pub(crate) version: u8,
    #[serde(deserialize_with = "crate::codec::since::<17, _, _>")]
    pub(crate) epoch: Shared<epoch::Epoch>,
    #[serde(deserialize_with = "crate::codec::since::<18, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<18, _>")]
    pub(crate) config_history: Shared<Vec<crate::ConfigRecord>>,
    #[serde(deserialize_with = "crate::codec::since::<18, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<18, _>")]
    pub(crate) site_factor_script: Option<Arc<str>>,
    #[serde(deserialize_with = "crate::codec::since::<19, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<19, _>")]
    pub(crate) federation: crate::federation::State,
    /// The submitted requests of started jobs, if partition defaults or limits changed them.
    #[serde(deserialize_with = "crate::codec::since::<20, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<20, _>")]
    pub(crate) submitted_requests: OrdMap<JobId, crate::shape::request::SubmittedRequest>,
    #[serde(deserialize_with = "crate::codec::since::<20, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<20, _>")]
    pub(crate) step_details: crate::step::details::DetailsTable,
    #[serde(deserialize_with = "crate::codec::since::<21, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<21, _>")]
    pub(crate) receipts: receipts::Receipts,
    #[serde(deserialize_with = "crate::codec::since::<22, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<22, _>")]
    pub(crate) priority_inputs: Option<Shared<crate::priority::multifactor::inputs::Inputs>>,
    #[serde(deserialize_with = "crate::codec::since::<22, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<22, _>")]
    pub(crate) reservation_order: Shared<crate::reservation::order::Order>,
    #[serde(deserialize_with = "crate::codec::since::<24, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<24, _>")]
    pub(crate) overrides: crate::config::overrides::Overrides,
    #[serde(deserialize_with = "crate::codec::since::<26, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<26, _>")]
    pub(crate) run_times: crate::run_times::RunTimes,
    /// The version that a configured cluster had when it was first finalized to 27 or later.
    #[serde(deserialize_with = "crate::codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<27, _>")]
    pub(crate) upgraded_from: Option<u8>,
    #[serde(deserialize_with = "crate::codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<27, _>")]
    pub(crate) job_histories: OrdMap<JobId, crate::job::history::History>,
    #[serde(deserialize_with = "crate::codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<27, _>")]
    pub(crate) setting_details: Shared<crate::SettingDetails>,
    #[serde(deserialize_with = "crate::codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<27, _>")]
    pub(crate) submit_keys: submit_keys::SubmitKeys,
    #[serde(deserialize_with = "crate::codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<27, _>")]
    pub(crate) node_details: OrdMap<NodeName, crate::node::details::NodeDetails>,
    /// What each job holds of hierarchical resources.
    #[serde(deserialize_with = "crate::codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<27, _>")]
    pub(crate) layer_charges: OrdMap<JobId, Vec<crate::resources::license::hierarchical::Charge>>,
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub(crate) access: access::Access,
    #[serde(skip)]
    pub(crate) index: Index,
    #[serde(skip)]
    pub(crate) touched: crate::cluster::jobs::Touched,
}

impl Cluster {
    /// Settings of the last configuration.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether any configuration was ever applied.
    pub fn is_configured(&self) -> bool {
        self.cluster_id != 0
    }

    /// The cluster ID embedded in attempt IDs.
    pub fn cluster_id(&self) -> u16 {
        self.cluster_id
    }

    /// When each table last changed.
    pub fn updated(&self) -> Updated {
        self.updated
    }

    /// Total number of scheduler starts that `apply` has refused.
    pub fn starts_refused(&self) -> u64 {
        self.starts_refused
    }

    /// All jobs, ordered by ID.
    pub fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.jobs.values()
    }

    /// The jobs with ID `first` or higher, ordered by ID. Lets a reader resume a walk.
    pub fn jobs_from(&self, first: JobId) -> impl Iterator<Item = &Job> {
        self.jobs.values_from(first)
    }

    /// All job records, ordered by ID. A record is never modified while a reference to it is held,
    /// so [`Arc::ptr_eq`] tells that it is unchanged.
    pub fn job_records(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.jobs.records().shared().iter().map(|(_, job)| job)
    }

    /// One of [`Self::job_records`].
    pub fn job_record(&self, id: JobId) -> Option<&Arc<Job>> {
        self.jobs.records().shared().get(&id)
    }

    /// The jobs of one user, ordered by ID.
    pub fn jobs_of_user(&self, uid: u32) -> impl Iterator<Item = &Job> {
        let ids = self.index.owners.range((uid, JobId(0))..=(uid, JobId(u32::MAX)));
        ids.map(|(_, id)| &self.jobs[id])
    }

    /// The jobs that were added, changed or purged since an earlier version, ordered by ID. Takes
    /// time in proportion to the changes, unless a snapshot was restored in between.
    pub fn jobs_changed_since<'a>(&'a self, older: &'a Self) -> impl Iterator<Item = JobId> {
        self.jobs.records().changed_since(older.jobs.records()).map(|(id, ..)| *id)
    }

    /// Jobs that the last command added, changed or purged, unordered and possibly repeated. All
    /// other jobs are unchanged.
    pub fn touched(&self) -> &[JobId] {
        &self.touched.0
    }

    /// Number of job records, including finished jobs.
    pub fn jobs_count(&self) -> usize {
        self.jobs.len()
    }

    /// Number of jobs that count toward `MaxJobCount`: records, and the pending tasks of arrays.
    pub fn jobs_with_tasks(&self) -> u64 {
        self.index.jobs_with_tasks
    }

    /// Number of pending jobs and array tasks, including those that are not eligible.
    pub fn pending_with_tasks(&self) -> u64 {
        self.index.pending_with_tasks
    }

    /// Looks up a job by ID.
    pub fn job(&self, id: JobId) -> Option<&Job> {
        self.jobs.get(&id)
    }

    /// Looks up a job by its current attempt, which is Slurm's SLUID.
    pub fn job_of_attempt(&self, attempt: flurm_base::AttemptId) -> Option<&Job> {
        let mut found = self.index.attempts.range((attempt, JobId(0))..=(attempt, JobId(u32::MAX)));
        self.job(found.next()?.1)
    }

    /// The records of a job array: its split-off tasks and its meta record.
    pub fn array_index(&self, array: JobId) -> Option<&crate::ArrayIndex> {
        self.index.arrays.get(&array)
    }

    /// [`Self::array_index`] in standard collections, which the first call after a change builds.
    pub fn array(&self, array: JobId) -> Option<&crate::ArrayIndexCopy> {
        self.array_index(array).map(crate::ArrayIndex::as_use)
    }

    /// The first job ID to try for the next submission.
    pub fn job_id_next(&self) -> u32 {
        self.job_id_next
    }

    /// The job created by an earlier submission with this key, unless that was refused.
    pub fn submitted(&self, key: &RequestKey) -> Option<JobId> {
        self.requests.get(key).filter(|it| it.rejection.is_none()).map(|it| it.job)
    }

    /// All nodes, in the configuration's order.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        // Beyond the first few, one walk over the table is much faster than a lookup for each name.
        let (names, ranks) = (&self.index.node_order, &self.index.node_ranks);
        let is_indexed = self.nodes.len() == names.len();
        let first = if is_indexed { NODE_LOOKUPS_MAX.min(names.len()) } else { names.len() };
        let mut by_name = None;
        let ranked = move |rank: &usize| {
            by_name.get_or_insert_with(|| Vec::from_iter(self.nodes.values()))[*rank]
        };
        self.nodes_from(0).take(first).chain(ranks[first..].iter().map(ranked))
    }

    /// CPUs of a partition's largest node, or 0 if it has none; `None` if it does not exist.
    pub fn largest_node_cpus(&self, partition: &str) -> Option<u32> {
        self.index.cpus_max.get(partition).copied()
    }

    /// Like [`Self::nodes`], without the first `skipped`. Lets a reader resume a walk.
    pub fn nodes_from(&self, skipped: usize) -> impl Iterator<Item = &Node> {
        let node = |name| self.nodes.get(name).expect("indexed nodes exist");
        self.index.node_order.iter().skip(skipped).map(node)
    }

    /// Usable nodes with CPUs free for a job that does not oversubscribe, plus the nodes in
    /// `others`, in configuration order.
    pub fn nodes_with_room(&self, others: &BTreeSet<NodeName>) -> Vec<&Node> {
        let mut used = self.index.occupied.iter().map(|(name, it)| (name, &it.used)).peekable();
        // Most nodes are full, so the rest of their records is not read.
        let has_room = |(name, node): &(&NodeName, &Node)| {
            let is_own = |(other, _): &(&NodeName, &NodeUse)| other == name;
            while used.next_if(|entry| !is_own(entry) && entry.0 < *name).is_some() {}
            let taken = used.next_if(is_own).map_or_else(NodeUse::default, |(_, taken)| *taken);
            let has_room = taken.whole_node_jobs == 0
                && taken.cpus_of(&node.conf) < node.conf.usable_cpus()
                && node.is_usable();
            has_room || others.contains(*name)
        };
        let mut nodes = Vec::from_iter(self.nodes.iter().filter(has_room).map(|(_, node)| node));
        nodes.sort_by_cached_key(|node| node.index);
        nodes
    }

    /// Whether a partition has a node.
    pub fn has_member(&self, partition: &PartitionName, node: &Node) -> bool {
        let places = self.index.places.get(partition);
        places.is_some_and(|places| places.binary_search(&node.index).is_ok())
    }

    /// Number of nodes.
    pub fn nodes_count(&self) -> usize {
        self.nodes.len()
    }

    /// Looks up a node by name.
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.get(name)
    }

    /// The resources allocated on a node.
    pub fn node_use(&self, name: &str) -> NodeUse {
        self.index.occupied.get(name).map(|it| it.used).unwrap_or_default()
    }

    /// The users or MCS labels with jobs on a node.
    pub fn tenants(&self, name: &str) -> Tenants {
        let users = self.index.occupied.get(name).into_iter().flat_map(|it| &it.tenants);
        users.fold(Tenants::Nobody, |all, (uid, (_, closed))| all.with(*uid, *closed > 0))
    }

    /// The GRES of a node.
    pub fn gres_of(&self, name: &str) -> &[crate::GresPart] {
        self.index.gres_parts.get(name).map_or(&[], |parts| &parts[..])
    }

    /// Like [`Self::gres_of`], as a shared handle; `None` if the node has no GRES.
    pub fn gres_shared(&self, name: &str) -> Option<Arc<[crate::GresPart]>> {
        self.index.gres_parts.get(name).cloned()
    }

    /// The GRES allocated on a node, including those of suspended jobs.
    pub fn gres_use(&self, name: &str) -> Option<&crate::GresUses> {
        self.index.gres_use.get(name)
    }

    /// Whether selection on a node must consider individual cores and devices.
    pub fn has_places(&self, name: &str) -> bool {
        self.gres_of(name).iter().any(crate::GresPart::has_places)
    }

    /// The free cores and devices of any node; `parts` is its [`Self::gres_shared`].
    pub fn room_on(&self, node: &Node, parts: Arc<[crate::GresPart]>) -> crate::NodeRoom {
        let name = &node.conf.name;
        let uses = self.index.gres_use.get(name).cloned().unwrap_or_default();
        let mut room = self.vacant_room(&node.conf, parts, uses);
        room.cores_per_gpu = self.index.cores_per_gpu.get(name).copied().unwrap_or(0);
        room.explicit = crate::resources::gres_flags::explicit_parts(node, room.parts());
        self.index.cores_taken(name).into_iter().for_each(|taken| room.take_cores(taken));
        room
    }

    pub(crate) fn room_with(
        &self,
        name: &str,
        parts: Arc<[crate::GresPart]>,
        taken: Option<&flurm_base::BitSet>,
    ) -> crate::NodeRoom {
        let uses = self.index.gres_use.get(name).cloned().unwrap_or_default();
        let mut room = self.vacant_room(&self.nodes[name].conf, parts, uses);
        let taken = taken.map(|cores| crate::Chosen { cores: cores.clone(), gres: Vec::new() });
        taken.iter().for_each(|taken| room.take(taken));
        room
    }

    /// The free resources of a node with all cores free and the GRES in `uses` allocated.
    pub(crate) fn vacant_room(
        &self,
        conf: &crate::NodeConf,
        parts: Arc<[crate::GresPart]>,
        uses: crate::GresUses,
    ) -> crate::NodeRoom {
        let map = crate::CoreMap::of(conf);
        let usable = conf.cores_beside(conf.spec_cores);
        crate::NodeRoom::new(map, usable, parts, uses, self.core_rules())
    }

    pub(crate) fn core_rules(&self) -> crate::resources::gres_select::CoreRules {
        let unit = self.settings.select.unit;
        let selection = crate::shape::allocation::Rules {
            in_blocks: self.settings.cores_in_blocks,
            one_task_per_core: self.settings.one_task_per_core,
            restricts_cores: !self.index.cores_per_gpu.is_empty(),
        };
        crate::resources::gres_select::CoreRules { unit, selection }
    }

    /// Whether a node has no jobs, not even suspended ones.
    pub(crate) fn is_vacant(&self, name: &NodeName) -> bool {
        !self.index.occupied.contains_key(name)
    }

    /// Jobs whose allocation on a node has not been freed.
    pub fn jobs_on(&self, name: &str) -> impl Iterator<Item = &Job> {
        self.job_ids_on(name).map(|id| self.jobs.get(&id).expect("indexed jobs exist"))
    }

    /// The IDs of [`Self::jobs_on`].
    pub fn job_ids_on(&self, name: &str) -> impl Iterator<Item = JobId> {
        self.index.occupied.get(name).into_iter().flat_map(|it| &it.jobs).copied()
    }

    /// CPUs allocated on a node to the jobs of a partition.
    pub fn partition_cpus(&self, partition: &PartitionName, node: &str) -> u32 {
        let jobs = self.jobs_on(node);
        let jobs = jobs.filter(|job| job.partition == *partition && !job.gives_cpus_away());
        let held = jobs.filter_map(|job| job.allocation.as_ref()?.share(node));
        held.filter(|share| share.is_open()).map(|share| share.cpus).sum()
    }

    /// Slurm's state of a node: base and flags in one number.
    pub fn node_state_number(&self, node: &Node) -> u32 {
        let used = self.node_use(&node.conf.name);
        let base = match node.base {
            NodeBase::Unknown => 0,
            NodeBase::Down => 1,
            NodeBase::Future => 6,
            NodeBase::Up if used.jobs == used.ending => 2,
            NodeBase::Up if used.cpus_of(&node.conf) >= node.conf.usable_cpus() => 3,
            NodeBase::Up if used.whole_node_jobs > 0 => 3,
            NodeBase::Up => 5,
        };
        let ends = used.ending > 0 || node.is_responding() && !node.orphans.is_empty();
        let completing = if ends { NodeFlags::COMPLETING } else { 0 };
        base | node.flags.0 | completing
    }

    /// All partitions, in the configuration's order.
    pub fn partitions(&self) -> impl Iterator<Item = &Partition> {
        let partition = |name| self.partitions.get(name).expect("indexed partitions exist");
        self.index.partition_order.iter().map(partition)
    }

    /// Looks up a partition by name.
    pub fn partition(&self, name: &str) -> Option<&Partition> {
        self.partitions.get(name)
    }

    /// The default partition.
    pub fn partition_default(&self) -> Option<&Partition> {
        self.partitions().find(|partition| partition.conf.is_default)
    }

    /// Pending jobs, including held ones, by descending priority and then submit time. Excludes
    /// requeued jobs that are still completing.
    pub fn pending(&self) -> impl Iterator<Item = &Job> {
        let ids = self.index.pending.iter().map(|(_, _, id)| id);
        ids.map(|id| self.jobs.get(id).expect("indexed jobs exist"))
    }

    /// Number of jobs in [`Self::pending`].
    pub fn pending_count(&self) -> usize {
        self.index.pending.len()
    }

    /// Jobs that hold resources: running, suspended or completing.
    pub fn holding(&self) -> impl Iterator<Item = &Job> {
        let job = |id| self.jobs.get(id).expect("indexed jobs exist");
        self.index.holding.iter().map(job)
    }

    /// Jobs that can have steps: those that hold resources, then those that only wait for `EpilogSlurmctld`.
    pub fn jobs_with_steps(&self) -> impl Iterator<Item = &Job> {
        let waiting = self.index.programs.iter().filter(|id| !self.index.holding.contains(*id));
        self.holding().chain(waiting.map(|id| &self.jobs[id]))
    }

    /// The latest time at which a running job ends; `None` if unlimited.
    pub fn ends_by(&self, job: &Job) -> Option<Time> {
        let over = crate::cluster::index::over_time_limit_of(&self.partitions, &self.settings, job);
        crate::cluster::index::end_due(job, over)
    }

    /// The earliest time at which a job passes its limit or deadline.
    pub fn time_limit_next(&self) -> Option<Time> {
        self.index.deadlines.first().map(|(at, _)| *at)
    }

    /// Attempts past their time limit or deadline, for [`Operation::TimeLimitReached`].
    pub fn time_limits_reached(&self, now: Time) -> impl Iterator<Item = (JobId, AttemptId)> {
        let due = self.index.deadlines.iter().take_while(move |(at, _)| *at <= now);
        due.map(|(_, id)| (*id, self.jobs[id].attempt))
    }

    /// The earliest time at which a running attempt is to be warned of its end (`--signal`).
    pub fn warning_next(&self) -> Option<Time> {
        self.index.warnings.first().map(|(at, _)| *at)
    }

    /// Attempts whose `--signal` warning is due, for [`Operation::Warn`].
    pub fn warnings_due(&self, now: Time) -> impl Iterator<Item = (JobId, AttemptId)> {
        let due = self.index.warnings.iter().take_while(move |(at, _)| *at <= now);
        due.map(|(_, id)| (*id, self.jobs[id].attempt))
    }

    /// The earliest time at which [`Operation::Purge`] would remove a job.
    pub fn purge_next(&self) -> Option<Time> {
        let age = self.settings.job_age_min;
        let (ended, _) = self.index.finished.iter().find(|(_, id)| self.may_purge(*id))?;
        (age.0 > 0).then(|| *ended + age)
    }

    /// The next time after `now` at which scheduling again can make a difference: a begin time, a
    /// delayed `after` dependency or a reservation boundary.
    pub fn begin_next(&self, now: Time) -> Option<Time> {
        let later = (now, JobId(u32::MAX));
        let next = |times: &CowSet<(Time, JobId)>| {
            times.range(later..).map(|(at, _)| *at).find(|at| *at > now)
        };
        let begin = next(&self.index.begins);
        let others = [next(&self.index.dependents.due), self.reservation_next(now)];
        begin.into_iter().chain(others.into_iter().flatten()).min()
    }

    /// All unconfirmed orders, in a fixed sequence that starts with launches, terminations and
    /// signals.
    pub fn outstanding(&self) -> impl Iterator<Item = Order> {
        let launches = self.index.launching.iter().filter_map(|id| self.launch_order(*id));
        let ends = self.index.ending.iter().flat_map(|id| self.terminate_orders(*id));
        let signals = self.index.signalling.iter().flat_map(|id| self.signal_orders(*id));
        let steps = self.index.step_orders.iter().flat_map(|id| self.step_orders(*id));
        let stops = self.index.suspending.iter().flat_map(|id| self.suspend_orders(*id));
        let orphans = self.index.orphaned.iter().flat_map(|name| self.orphan_orders(name));
        let mail = self.index.mailing.iter().filter_map(|id| self.mail_order(*id));
        let nodes = launches.chain(ends).chain(signals).chain(steps).chain(stops).chain(orphans);
        let others = self.trigger_orders().chain(self.burst_orders()).chain(self.power_orders());
        let others = others.chain(self.program_orders()).chain(self.prepare_orders());
        nodes.chain(mail).chain(others)
    }

    /// Orders to terminate a node's orphans; deferred while the node is not responding.
    fn orphan_orders(&self, name: &NodeName) -> Vec<Order> {
        let node = self.nodes.get(name).filter(|node| node.is_responding());
        let orphans = node.into_iter().flat_map(|node| &node.orphans);
        let order = |(job, attempt): &(JobId, flurm_base::AttemptId)| Order::EndOrphan {
            job: *job,
            attempt: *attempt,
            node: name.clone(),
        };
        orphans.map(order).collect()
    }

    fn launch_order(&self, id: JobId) -> Option<Order> {
        let job = self.jobs.get(&id)?;
        let Launch::Needed { .. } = job.launch else { return None };
        if Self::launches_later(job) || job.defers_batch(self.settings.programs) {
            return None;
        }
        let staging = |burst: &crate::Burst| burst.stage == crate::BurstStage::Before;
        if self.is_configuring(job) || job.burst.as_deref().is_some_and(staging) {
            return None;
        }
        let node = job.allocation.as_ref()?.batch_host().clone();
        Some(Order::Launch { job: id, attempt: job.attempt, node })
    }

    fn terminate_orders(&self, id: JobId) -> Vec<Order> {
        let Some(job) = self.jobs.get(&id) else { return Vec::new() };
        let Some(allocation) = &job.allocation else { return Vec::new() };
        if job.launch_failures > 0 && flurm_base::planted::is("model_leaks_failed_launches") {
            return Vec::new();
        }
        // A job that continues without a failed node has no end cause yet.
        let cause = job.end_cause.unwrap_or(EndCause::Killed);
        let order = |share: &crate::NodeAllocation| match share.state {
            NodeAllocationState::Ending { since } => Some(Order::Terminate {
                job: id,
                attempt: job.attempt,
                node: share.node.clone(),
                cause,
                since,
            }),
            NodeAllocationState::Held | NodeAllocationState::Freed => None,
        };
        allocation.all().filter_map(order).collect()
    }

    /// Signals wait for the prologs that delay a job's processes (`_signal_defer`).
    fn signal_orders(&self, id: JobId) -> Vec<Order> {
        let job = self.jobs.get(&id).filter(|job| job.reason != crate::Reason::Prolog);
        let Some(job) = job else { return Vec::new() };
        let Some(allocation) = &job.allocation else { return Vec::new() };
        let held =
            allocation.shares.iter().filter(|share| share.state == NodeAllocationState::Held);
        let held = held.filter(|share| !self.is_external(&share.node));
        let nodes: Vec<NodeName> = held.map(|share| share.node.clone()).collect();
        let order = |request: &crate::SignalRequest| Order::Signal {
            job: id,
            attempt: job.attempt,
            nodes: nodes.clone(),
            signal: request.signal,
            flags: request.flags,
            sequence: request.sequence,
        };
        job.signals.iter().map(order).collect()
    }

    /// Applies the planted bugs that affect snapshot restore.
    fn apply_planted_bugs(&mut self) {
        if flurm_base::planted::is("model_reuses_job_numbers") {
            let last = self.jobs.last().map(|id| id.0);
            self.job_id_next = last.map_or(self.settings.job_id_first.max(1), |last| last + 1);
        }
        if flurm_base::planted::is("model_snapshot_forgets_holds") {
            self.jobs.update_all(|job| job.hold = crate::Hold::None);
        }
        if flurm_base::planted::is("model_snapshot_forgets_request_keys") {
            self.requests.clear();
        }
        if flurm_base::planted::is("model_recovery_needs_every_partition") {
            let known = |job: &Job| self.partitions.contains_key(&job.partition);
            assert!(self.jobs.values().all(known), "a job is in no partition");
        }
    }

    pub(crate) fn reindex(&mut self) {
        self.index = Index::of(self);
    }

    /// Updates the indexes after a change of the settings, nodes or partitions.
    pub(crate) fn reindex_tables(&mut self) {
        let mut index = std::mem::take(&mut self.index);
        index.reconfigure(self);
        self.index = index;
    }

    /// Number of running and suspended jobs.
    pub fn running_count(&self) -> usize {
        self.index.users.values().map(|counts| counts.running as usize).sum()
    }

    /// Number of jobs in [`Self::holding`].
    pub fn holding_count(&self) -> usize {
        self.index.holding.len()
    }

    /// An estimate of the records that are read to find the due power transitions, node resumes,
    /// reservation changes, burst buffer stages and triggers.
    pub fn timer_sources(&self) -> usize {
        let index = &self.index;
        let reads_nodes = self.settings.power.saves
            || self.triggers.is_watching()
            || !self.reservations.is_empty();
        let nodes = if reads_nodes { self.nodes.len() } else { 0 };
        nodes
            + self.reservations.len()
            + index.powered.len()
            + index.resuming.len()
            + index.bursting.len()
    }
}
