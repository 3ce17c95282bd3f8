//! Suspension by the scheduler: preemption and gang time slicing (`PreemptMode=SUSPEND,GANG`).
//!
//! Such a job keeps its memory, its GRES and a claim on its CPUs, which only its preemptors may
//! use. The scheduler decides what to suspend and resume. The state machine guarantees that no two
//! of these jobs run on the same core: a job resumes only after the nodes have confirmed that all
//! other users of its cores are suspended.

use std::collections::BTreeSet;

use flurm_base::{AttemptId, BitSet, JobId, Span, Time};

use crate::cluster::apply::Context;
use crate::{
    Cluster, Event, Job, JobBase, Launch, NodeAllocation, NodeAllocationState, NodeName, NodeUse,
    PartitionName, PreemptMode, Reply, StopCause, Suspension, Tenants,
};

/// Suspended jobs on one node whose CPUs a preemptor may use, with their allocations.
pub(crate) type Preempted<'c> = Vec<(&'c Job, &'c NodeAllocation)>;

impl Job {
    /// Whether preemption or gang scheduling suspended the job, so it will resume automatically.
    pub fn stands_aside(&self) -> bool {
        let automatic = |last: &Suspension| last.cause != StopCause::Asked;
        self.base == JobBase::Suspended && self.suspension.as_deref().is_some_and(automatic)
    }

    /// Whether the job was suspended manually, which releases its CPUs.
    pub fn gives_cpus_away(&self) -> bool {
        self.base == JobBase::Suspended && !self.stands_aside()
    }

    /// Whether the attempt has ended without being resumed. Its end is then the time of its suspension.
    pub fn has_ended_suspended(&self) -> bool {
        self.end.is_some() && self.end == self.suspend
    }

    /// Whether all its nodes have confirmed the latest suspend or resume order.
    pub fn is_told(&self) -> bool {
        self.suspension.as_ref().is_none_or(|last| last.untold.is_empty())
    }

    /// Whether the job was allocated in the suspended state and has had no suspend or resume order.
    pub(crate) fn waits_to_begin(&self) -> bool {
        self.suspension.as_deref().is_some_and(|last| last.sequence == 0)
    }

    /// Time since the job was last started, suspended or resumed.
    pub fn since_turn(&self, now: Time) -> Span {
        now.since(self.suspend.or(self.start).unwrap_or(now))
    }

    /// Whether the job may be executing on a node, counting unconfirmed suspension and termination.
    fn may_run_on(&self, share: &NodeAllocation) -> bool {
        let untold = |last: &Suspension| last.untold.contains(&share.node);
        match (self.base, share.state) {
            (_, NodeAllocationState::Freed) => false,
            (JobBase::Suspended, NodeAllocationState::Held) => {
                self.suspension.as_deref().is_some_and(untold)
            }
            (_, NodeAllocationState::Held | NodeAllocationState::Ending { .. }) => true,
        }
    }
}

impl Cluster {
    /// Whether a job is gang scheduled. As in Slurm, hetjob components are not.
    pub fn is_gang_scheduled(&self, job: &Job) -> bool {
        let shares = job.allocation.iter().flat_map(|all| &all.shares);
        self.settings.preemption.gang
            && job.het.is_none()
            && shares.into_iter().any(NodeAllocation::is_shared)
    }

    /// Jobs that may be executing on this job's cores, including those with unconfirmed suspension
    /// or termination. Excludes jobs that may oversubscribe the cores concurrently.
    pub fn in_the_way(&self, job: &Job) -> Vec<&Job> {
        self.overlapping_jobs(job, |other, theirs| other.may_run_on(theirs))
    }

    fn overlapping_jobs(
        &self,
        job: &Job,
        counts: impl Fn(&Job, &NodeAllocation) -> bool,
    ) -> Vec<&Job> {
        let held = job.allocation.iter().flat_map(|all| &all.shares).filter(|own| own.is_open());
        let mut found: BTreeSet<JobId> = BTreeSet::new();
        let turns = self.is_gang_scheduled(job);
        for own in held {
            for other in self.jobs_on(&own.node).filter(|other| other.id != job.id) {
                let theirs = other.allocation.as_ref().and_then(|all| all.share(&own.node));
                let Some(theirs) = theirs.filter(|theirs| theirs.is_open()) else { continue };
                let together = own.is_shared() && theirs.is_shared();
                let together = together && !(turns && self.is_gang_scheduled(other));
                if !together && theirs.cores.intersects(&own.cores) && counts(other, theirs) {
                    found.insert(other.id);
                }
            }
        }
        found.iter().map(|id| &self.jobs[id]).collect()
    }

    /// Whether an allocated job must wait for a time slice, because other jobs run on its cores or
    /// have waited for them longer.
    pub(crate) fn needs_time_slice(&self, job: &Job) -> bool {
        if !self.is_gang_scheduled(job) || flurm_base::planted::is("model_runs_all_at_once") {
            return false;
        }
        let ranks = self.ranks();
        let rank = self.rank(&ranks, job, &job.partition);
        let counts = |other: &Job, theirs: &NodeAllocation| {
            let makes_way = other.stands_aside()
                && ranks.yields(&self.rank(&ranks, other, &other.partition), &rank)
                && self.preempt_mode(other) == Some(PreemptMode::Suspend);
            other.may_run_on(theirs) || other.stands_aside() && !makes_way
        };
        !self.overlapping_jobs(job, counts).is_empty()
    }

    /// Whether a job that can preempt this one by suspension runs on its cores.
    pub(crate) fn has_running_preemptor(&self, job: &Job) -> bool {
        if self.preempt_mode(job) != Some(PreemptMode::Suspend) {
            return false;
        }
        let ranks = self.ranks();
        let rank = self.rank(&ranks, job, &job.partition);
        let above = |other: &&Job| ranks.yields(&rank, &self.rank(&ranks, other, &other.partition));
        self.in_the_way(job).iter().any(above)
    }

    /// The suspended jobs on a node whose CPUs `job` may use as their preemptor.
    pub(crate) fn preempted_on(
        &self,
        node: &NodeName,
        job: &Job,
        partition: &PartitionName,
    ) -> Preempted<'_> {
        let suspended = self.jobs_on(node).filter(|other| other.stands_aside() && other.is_told());
        let mut suspended = suspended.peekable();
        if suspended.peek().is_none() {
            return Vec::new();
        }
        let ranks = self.ranks();
        let rank = self.rank(&ranks, job, partition);
        let yields = |other: &&Job| {
            ranks.yields(&self.rank(&ranks, other, &other.partition), &rank)
                && self.preempt_mode(other) == Some(PreemptMode::Suspend)
        };
        let suspended = suspended.filter(yields);
        let shares = suspended.filter_map(|other| {
            Some((other, other.allocation.as_ref()?.share(node).filter(|share| share.is_open())?))
        });
        shares.collect()
    }

    /// The resources allocated on a node, ignoring all but the memory of the `preempted` jobs.
    pub(crate) fn node_use_except(&self, node: &NodeName, preempted: &Preempted<'_>) -> NodeUse {
        let mut used = self.node_use(node);
        for (_, share) in preempted {
            used.jobs = used.jobs.saturating_sub(1);
            used.whole_node_jobs = used.whole_node_jobs.saturating_sub(u32::from(share.whole_node));
            if share.is_shared() {
                used.cpus = used.cpus.saturating_sub(share.cpus);
                used.shared = used.shared.saturating_sub(share.cpus);
            }
        }
        if !preempted.is_empty() {
            let cores = self.cores_taken_except(node, preempted).len();
            used.cores = u32::try_from(cores).unwrap_or(u32::MAX);
            let mut alone = BitSet::new();
            let shares =
                self.shares_except(node, preempted).filter(|(_, share)| !share.is_shared());
            shares.for_each(|(_, share)| alone.union_with(&share.cores));
            used.alone = u32::try_from(alone.len()).unwrap_or(u32::MAX);
        }
        used
    }

    /// The cores allocated on a node, ignoring the `preempted` jobs.
    pub(crate) fn cores_taken_except(&self, node: &NodeName, preempted: &Preempted<'_>) -> BitSet {
        if preempted.is_empty() {
            return self.index.cores_taken(node).cloned().unwrap_or_default();
        }
        let mut taken = BitSet::new();
        for (_, share) in self.shares_except(node, preempted) {
            taken.union_with(&share.cores);
        }
        taken
    }

    /// The allocations that hold CPUs on a node, ignoring the `preempted` jobs.
    pub(crate) fn shares_except<'c>(
        &'c self,
        node: &'c NodeName,
        preempted: &Preempted<'c>,
    ) -> impl Iterator<Item = (&'c Job, &'c NodeAllocation)> {
        let ids: BTreeSet<JobId> = preempted.iter().map(|(job, _)| job.id).collect();
        let share = |job: &'c Job| {
            let share = job.allocation.as_ref()?.share(node).filter(|share| share.is_open())?;
            let has = !job.gives_cpus_away() || share.state != NodeAllocationState::Held;
            has.then_some((job, share))
        };
        self.jobs_on(node).filter(move |job| !ids.contains(&job.id)).filter_map(share)
    }

    /// The tenants of a node, ignoring the `preempted` jobs.
    pub(crate) fn tenants_except(&self, node: &NodeName, preempted: &Preempted<'_>) -> Tenants {
        if preempted.is_empty() {
            return self.tenants(node);
        }
        let others = self.shares_except(node, preempted);
        others
            .fold(Tenants::Nobody, |all, (job, share)| all.with(job.spec.tenant(), share.user_only))
    }

    /// Suspends a newly allocated job until its first time slice.
    pub(crate) fn start_suspended(&mut self, cx: &mut Context<'_>, id: JobId) {
        flurm_base::sometimes!("a job got its nodes and waits for its turn");
        self.change_job(cx.at, id, |job, _| {
            let cause = StopCause::Turn;
            let (ran, untold) = (Span(0), Vec::new());
            job.suspension = Some(Box::new(Suspension { sequence: 0, ran, untold, cause }));
            job.suspend = Some(cx.at);
            job.base = JobBase::Suspended;
        });
        self.pause_steps(cx.at, id, false);
        cx.events.push(Event::JobSuspended(id, self.jobs[&id].attempt));
    }

    /// Suspends `stop` and resumes `go`, skipping entries that are no longer valid.
    pub(crate) fn rotate_time_slices(
        &mut self,
        cx: &mut Context<'_>,
        stop: &[(JobId, AttemptId)],
        go: &[(JobId, AttemptId)],
    ) -> Reply {
        let mut reply = Reply::Stale;
        for (id, attempt) in stop {
            let job = self.jobs.get(id).filter(|job| job.attempt == *attempt);
            if job.is_some_and(|job| job.base == JobBase::Running && self.is_gang_scheduled(job)) {
                flurm_base::sometimes!("a job had its turn");
                self.stop(cx, *id, StopCause::Turn);
                reply = Reply::Done;
            }
        }
        for (id, attempt) in go {
            let job = self.jobs.get(id).filter(|job| job.attempt == *attempt);
            let stands = |job: &&Job| job.stands_aside() && job.is_told();
            if job.filter(stands).is_some_and(|job| self.in_the_way(job).is_empty()) {
                flurm_base::sometimes!("a job that stood aside goes on");
                self.resume_attempt(cx, *id);
                reply = Reply::Done;
            }
        }
        reply
    }

    /// Whether the batch launch is deferred until the job's first time slice.
    pub(crate) fn launches_later(job: &Job) -> bool {
        let needed = matches!(job.launch, Launch::Needed { .. });
        needed && job.base == JobBase::Suspended && job.waits_to_begin()
    }
}
