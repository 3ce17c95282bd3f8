//! The state machine's `apply`, and the primitives that mutate the state.
//!
//! `apply` is total: an invalid command gets a refusal and changes nothing but timestamps, except
//! for the record of a [rejected job](crate::JobSpec::reject). Late or
//! duplicate node reports get [`Reply::Stale`].
//!
//! # Design
//! Every replica applies the same commands in the same order, and must reach the same bytes. So
//! `apply` reads no clock, file or random source: a command carries its time and all that the
//! leader looked up. It does no I/O either. Work for the nodes is derived from the resulting state
//! by [`Cluster::outstanding`], so a new leader continues it without knowing what the old one sent.
//!
//! ```text
//! Command -> receipt of a retry? -> handler -> dependents -> federation -> accounting outbox
//!                  |                   |                                          |
//!             stored reply   change_job, change_node                    Applied { reply, events }
//! ```
//!
//! A handler checks its preconditions before it changes anything, because there is no rollback. It
//! changes jobs and nodes through the primitives below, which keep the indexes in step. Slow work
//! stalls every replica, so a handler's cost must be bounded. A changed rule must wait for a new
//! cluster version, or replicas of two releases would diverge.
//!
//! ```
//! use flurm_base::{JobId, Time};
//! use flurm_model::{Actor, Cluster, Command, Operation, Reply};
//!
//! let (at, by) = (Time::from_secs(1_000), Actor { uid: 0, privileged: true });
//! let entry = Operation::Kill { job: JobId(7), by, signal: 9, flags: 0 }.at(at).encode();
//!
//! let mut leader = Cluster::default();
//! let mut follower = Cluster::restore(&leader.snapshot()).unwrap();
//! for replica in [&mut leader, &mut follower] {
//!     // The job may have been purged since the proposal. That is a reply, not a failure.
//!     let applied = replica.apply(&Command::decode(&entry).unwrap());
//!     assert!(matches!(applied.reply, Reply::Refused(_)) && applied.events.is_empty());
//! }
//! assert_eq!(leader.snapshot(), follower.snapshot());
//! ```

use std::collections::BTreeSet;

use flurm_base::{ArcMap, AttemptId, JobId, Time};

use crate::cluster::index::over_time_limit_of;
use crate::cluster::job_keys::JobKeys;
use crate::cluster::occupancy::Holder;
use crate::{
    Allocation, Applied, CLUSTER_VERSION_LIMITS, Cluster, Command, Errno, Event, Job, JobBase,
    JobFlags, Node, NodeAllocation, NodeAllocationState, NodeName, Refusal, Reply, legacy,
};

/// The result of a command handler; `apply` turns an error into [`Reply::Refused`].
pub(crate) type Outcome = Result<Reply, Refusal>;
/// Events emitted by the current command.
pub(crate) type Events = Vec<Event>;
/// The table of nodes.
pub(crate) type Nodes = ArcMap<NodeName, Node>;

/// The time of the command being applied, and the events that it has emitted so far.
pub(crate) struct Context<'a> {
    pub(crate) at: Time,
    pub(crate) events: &'a mut Events,
    /// Whether the command cancels one pending component of a hetjob.
    pub(crate) is_for_component: bool,
}

impl<'a> Context<'a> {
    pub(crate) const fn new(at: Time, events: &'a mut Events) -> Self {
        Self { at, events, is_for_component: false }
    }
}

impl Cluster {
    /// Applies a committed command. Never fails: an invalid command gets a refusal and changes
    /// nothing.
    pub fn apply(&mut self, command: &Command) -> Applied {
        // Sizes and fingerprints of encoded values are part of the state.
        flurm_base::codec::in_version(self.version(), || {
            self.touched.0.clear();
            self.with_texts(&command.texts, |cluster| match &command.receipt {
                Some(receipt) => cluster.apply_once(receipt, command),
                None => cluster.apply_command(command),
            })
        })
    }

    pub(super) fn apply_command(&mut self, command: &Command) -> Applied {
        let mut events = Vec::new();
        self.record_report(command);
        let stored_priorities = self.stores_priorities();
        let cx = &mut Context::new(command.at, &mut events);
        let outcome = match self.version() < CLUSTER_VERSION_LIMITS {
            true => legacy::rules::dispatch(self, cx, command),
            false => self.dispatch_and_reprice(cx, &command.operation),
        };
        let reply = outcome.unwrap_or_else(Reply::Refused);
        // Re-evaluate the dependents of each job that started or ended. This can append events, so
        // the effect propagates along dependency chains.
        let mut next = 0;
        let mut settled = crate::job::dependency::dependents::Settled::default();
        while let Some(event) = events.get(next) {
            next += 1;
            if let Event::JobStarted(id, _)
            | Event::JobEnded(id, _)
            | Event::JobRequeued(id, _)
            | Event::BurstOver(id) = *event
            {
                self.evaluate_dependents(
                    &mut Context::new(self.updated.jobs, &mut events),
                    id,
                    &mut settled,
                );
            }
        }
        self.settle_federation(&mut events);
        if !matches!(reply, Reply::Refused(_) | Reply::Stale) {
            self.settle_priorities(command, stored_priorities);
        }
        self.note_nodes(&events);
        self.update_awaited(command, &events);
        let mut seen = BTreeSet::new();
        events.retain(|event| seen.insert(event.clone()));
        self.record_changes(command, &events);
        Applied { reply, events }
    }

    /// Mutates a job and updates the indexes. The job must exist.
    pub(crate) fn change_job<R>(
        &mut self,
        at: Time,
        id: JobId,
        change: impl FnOnce(&mut Job, &Nodes) -> R,
    ) -> R {
        let job = self.jobs.get_mut(&id).expect("the job to change exists");
        let over = over_time_limit_of(&self.partitions, &self.settings, job);
        let keys = JobKeys::of(job, over);
        self.index.update_record(job, false);
        let (holder, allocation) = (Holder::of(job), job.allocation.clone());
        let spec = std::sync::Arc::clone(&job.spec);
        let result = change(job, &self.nodes);
        update_completing(job);
        self.touched.0.push(id);
        let over = over_time_limit_of(&self.partitions, &self.settings, job);
        self.index.replace_keys(keys, JobKeys::of(job, over));
        self.index.update_record(job, true);
        self.index.update_shares((holder, allocation.as_deref()), job);
        self.jobs.reshare(&id, &spec);
        self.updated.jobs = self.updated.jobs.max(at);
        result
    }

    /// Marks a job's open allocation on `node` as freed, and returns whether it had one.
    ///
    /// Unlike [`Self::change_job`] it leaves the index entries of the job's other nodes alone, so
    /// the epilogs of a job do not each cost time for all of its nodes.
    pub(crate) fn release_share(&mut self, at: Time, id: JobId, node: &NodeName) -> bool {
        let job = self.jobs.get_mut(&id).expect("the job to change exists");
        let over = over_time_limit_of(&self.partitions, &self.settings, job);
        let is_own = |share: &NodeAllocation| share.node == *node && share.is_open();
        let keys = JobKeys::of(job, over);
        self.index.update_record(job, false);
        if let Some(share) = job.allocation.iter().flat_map(|all| all.all()).find(|it| is_own(it)) {
            self.index.count_share(Holder::of(job), share, false);
        }
        let share = job.allocation.iter_mut().flat_map(|all| all.all_mut()).find(|it| is_own(it));
        let freed = share.map(|share| share.state = NodeAllocationState::Freed).is_some();
        update_completing(job);
        self.touched.0.push(id);
        self.index.replace_keys(keys, JobKeys::of(job, over));
        self.index.update_record(job, true);
        self.updated.jobs = self.updated.jobs.max(at);
        freed
    }

    /// Adds a job. Its ID must be unused.
    pub(crate) fn add_job(&mut self, at: Time, job: Job) {
        let over = over_time_limit_of(&self.partitions, &self.settings, &job);
        self.index.insert(&job, over);
        self.touched.0.push(job.id);
        let earlier = self.jobs.insert(job);
        assert!(earlier.is_none(), "job ID assigned twice");
        self.updated.jobs = self.updated.jobs.max(at);
    }

    /// Removes a job and its steps. The job must exist.
    pub(crate) fn remove_job(&mut self, at: Time, id: JobId) {
        self.record_last(at, id, true);
        self.remember_failed_task(at, id);
        self.submitted_requests.remove(&id);
        self.job_histories.remove(&id);
        self.layer_charges.remove(&id);
        self.forget_run_time(id);
        let job = self.jobs.remove(&id).expect("the job to remove exists");
        self.touched.0.push(id);
        let over = over_time_limit_of(&self.partitions, &self.settings, &job);
        self.index.remove(&job, over);
        self.step_details.remove_job(id);
        if let Some(steps) = self.steps.remove(&id) {
            self.index.update_steps(id, job.spec.uid, &steps, false);
        }
        self.updated.jobs = self.updated.jobs.max(at);
    }

    /// Changes a node. It must exist.
    pub(crate) fn change_node<R>(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        change: impl FnOnce(&mut Node) -> R,
    ) -> R {
        let node = self.nodes.get_mut(name).expect("the node to change exists");
        let before = node.clone();
        let result = change(node);
        if *node != before {
            self.touch_node(cx, name);
        }
        result
    }

    /// Records that a node changed: updates its index entries and emits an event.
    pub(crate) fn touch_node(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        self.updated.nodes = self.updated.nodes.max(cx.at);
        if let Some(node) = self.nodes.get(name) {
            self.index.update_node(node);
        }
        cx.events.push(Event::NodeChanged(name.clone()));
    }

    /// Allocates a strictly increasing attempt ID. As in Slurm, it consists of the cluster ID, a
    /// millisecond timestamp and a counter.
    pub(crate) fn next_attempt(&mut self, at: Time) -> AttemptId {
        let millis =
            u64::try_from(at.micros() / 1_000).unwrap_or(0) & ((1 << ATTEMPT_MILLIS_BITS) - 1);
        let fresh = millis << ATTEMPT_COUNT_BITS;
        let cluster = u64::from(self.cluster_id) << (ATTEMPT_MILLIS_BITS + ATTEMPT_COUNT_BITS);
        self.attempt_last = (cluster | fresh).max(self.attempt_last.saturating_add(1));
        AttemptId(self.attempt_last)
    }

    /// The FIFO priority of a newly queued job: one less than the previous job's, minus `nice`.
    /// Under `priority/multifactor` it is the least one, until [`Self::settle_priorities`] runs.
    pub(crate) fn next_priority(&mut self, nice: i32) -> u32 {
        if self.stores_priorities() {
            return 1;
        }
        self.priority_next = self.priority_next.saturating_sub(1).max(1);
        let wanted = i64::from(self.priority_next) - i64::from(nice);
        let priority = wanted.clamp(1, i64::from(PRIORITY_MAX));
        u32::try_from(priority).expect("clamped to the u32 range")
    }

    /// Looks up a job, refusing with [`Errno::ESLURM_INVALID_JOB_ID`].
    pub(crate) fn find_job(&self, id: JobId) -> Result<&Job, Refusal> {
        self.jobs.get(&id).ok_or_else(|| Refusal::from(Errno::ESLURM_INVALID_JOB_ID))
    }

    /// Looks up a node, refusing with [`Errno::ESLURM_INVALID_NODE_NAME`].
    pub(crate) fn find_node(&self, name: &NodeName) -> Result<&Node, Refusal> {
        self.nodes.get(name).ok_or_else(|| Refusal::from(Errno::ESLURM_INVALID_NODE_NAME))
    }
}

/// Width of the millisecond timestamp in an attempt ID.
const ATTEMPT_MILLIS_BITS: u32 = 42;
/// Width of the per-millisecond counter in an attempt ID.
const ATTEMPT_COUNT_BITS: u32 = 10;
/// Initial value of the FIFO priority counter; the first job gets one less.
pub(crate) const PRIORITY_FIRST: u32 = 0xffff_0000;
/// The highest priority: above it lie Slurm's NO_VAL and INFINITE.
pub(crate) const PRIORITY_MAX: u32 = 0xffff_fffd;

/// Sets COMPLETING if and only if the job is neither running nor suspended but still holds
/// resources or awaits `EpilogSlurmctld`.
fn update_completing(job: &mut Job) {
    let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
    let holds = job.allocation.as_deref().is_some_and(Allocation::is_open);
    let cleans = holds || job.programs.epilog.is_some();
    job.flags.set(JobFlags::COMPLETING, cleans && !runs);
}
