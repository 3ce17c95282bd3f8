//! Jobs that the cluster itself stops for a while: some gave way to a job that comes before them, some
//! share their CPUs with others and wait for their turn (`PreemptMode=SUSPEND,GANG`).
//!
//! They keep their memory, their generic resources and their claim to their CPUs: only jobs that come
//! before them may have those meanwhile. The planner says who stops and who goes on; the cluster sees to
//! it that no two of them run on the same core, not even while a node is still to be told: a job goes on
//! when all that had its cores were confirmed to stand still.

use std::collections::BTreeSet;

use flurm_base::{AttemptId, BitSet, JobId, Span, Time};

use crate::cluster::apply::Events;
use crate::{
    Cluster, Event, Job, JobBase, Launch, NodeAllocation, NodeAllocationState, NodeName, NodeUse,
    PartitionName, PreemptMode, Reply, StopCause, Suspension, Tenants,
};

/// Jobs that stand aside for another on one node, with their shares of it.
pub(crate) type Aside<'c> = Vec<(&'c Job, &'c NodeAllocation)>;

impl Job {
    /// Whether the cluster stopped it, and lets it go on by itself.
    pub fn stands_aside(&self) -> bool {
        let aside = |last: &Suspension| last.cause != StopCause::Asked;
        self.base == JobBase::Suspended && self.suspension.as_deref().is_some_and(aside)
    }

    /// Whether somebody suspended it: it has no CPUs until it goes on.
    pub fn gives_cpus_away(&self) -> bool {
        self.base == JobBase::Suspended && !self.stands_aside()
    }

    /// Whether all its nodes have confirmed what they were last told.
    pub fn is_told(&self) -> bool {
        self.suspension.as_ref().is_none_or(|last| last.untold.is_empty())
    }

    /// Whether it has waited for its turn since it got its nodes.
    pub(crate) fn waits_to_begin(&self) -> bool {
        self.suspension.as_deref().is_some_and(|last| last.sequence == 0)
    }

    /// How long it has had its turn, or stood aside.
    pub fn since_turn(&self, now: Time) -> Span {
        now.since(self.suspend.or(self.start).unwrap_or(now))
    }

    /// Whether it runs on a node, or may do so until the node has confirmed that it does not.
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
    /// Whether a job takes turns with others that share its CPUs. Components of heterogeneous jobs do not,
    /// as in Slurm.
    pub fn takes_turns(&self, job: &Job) -> bool {
        let shares = job.allocation.iter().flat_map(|all| &all.shares);
        self.settings.preemption.gang
            && job.het.is_none()
            && shares.into_iter().any(NodeAllocation::is_shared)
    }

    /// Jobs that run on cores of this one, or may do so until their nodes have confirmed their end or
    /// that they stand still. None of those that share CPUs with it at the same time.
    pub fn in_the_way(&self, job: &Job) -> Vec<&Job> {
        self.meeting(job, |other, theirs| other.may_run_on(theirs))
    }

    fn meeting(&self, job: &Job, counts: impl Fn(&Job, &NodeAllocation) -> bool) -> Vec<&Job> {
        let held = job.allocation.iter().flat_map(|all| &all.shares).filter(|own| own.is_open());
        let mut found: BTreeSet<JobId> = BTreeSet::new();
        let turns = self.takes_turns(job);
        for own in held {
            for other in self.jobs_on(&own.node).filter(|other| other.id != job.id) {
                let theirs = other.allocation.as_ref().and_then(|all| all.share(&own.node));
                let Some(theirs) = theirs.filter(|theirs| theirs.is_open()) else { continue };
                let together = own.is_shared() && theirs.is_shared();
                let together = together && !(turns && self.takes_turns(other));
                if !together && theirs.cores.intersects(&own.cores) && counts(other, theirs) {
                    found.insert(other.id);
                }
            }
        }
        found.iter().map(|id| &self.jobs[id]).collect()
    }

    /// Whether a job that has its nodes has to wait for its turn there: others run on its cores, or have
    /// waited for them longer.
    pub(crate) fn meets_others(&self, job: &Job) -> bool {
        if !self.takes_turns(job) || flurm_base::planted::is("model_runs_all_at_once") {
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
        !self.meeting(job, counts).is_empty()
    }

    /// Whether somebody runs on a job's cores for whom it would stand aside.
    pub(crate) fn is_below(&self, job: &Job) -> bool {
        if self.preempt_mode(job) != Some(PreemptMode::Suspend) {
            return false;
        }
        let ranks = self.ranks();
        let rank = self.rank(&ranks, job, &job.partition);
        let above = |other: &&Job| ranks.yields(&rank, &self.rank(&ranks, other, &other.partition));
        self.in_the_way(job).iter().any(above)
    }

    /// Who stands aside on a node for a job that would start there.
    pub(crate) fn aside_for(
        &self,
        node: &NodeName,
        job: &Job,
        partition: &PartitionName,
    ) -> Aside<'_> {
        let standing = self.jobs_on(node).filter(|other| other.stands_aside() && other.is_told());
        let mut standing = standing.peekable();
        if standing.peek().is_none() {
            return Vec::new();
        }
        let ranks = self.ranks();
        let rank = self.rank(&ranks, job, partition);
        let yields = |other: &&Job| {
            ranks.yields(&self.rank(&ranks, other, &other.partition), &rank)
                && self.preempt_mode(other) == Some(PreemptMode::Suspend)
        };
        let standing = standing.filter(yields);
        let shares = standing.filter_map(|other| {
            Some((other, other.allocation.as_ref()?.share(node).filter(|share| share.is_open())?))
        });
        shares.collect()
    }

    /// What jobs take of a node, but for some that stand aside: these keep their memory.
    pub(crate) fn node_use_but(&self, node: &NodeName, aside: &Aside<'_>) -> NodeUse {
        let mut used = self.node_use(node);
        for (_, share) in aside {
            used.jobs = used.jobs.saturating_sub(1);
            used.whole_node_jobs = used.whole_node_jobs.saturating_sub(u32::from(share.whole_node));
            if share.is_shared() {
                used.cpus = used.cpus.saturating_sub(share.cpus);
                used.shared = used.shared.saturating_sub(share.cpus);
            }
        }
        if !aside.is_empty() {
            let cores = self.cores_taken_but(node, aside).len();
            used.cores = u32::try_from(cores).unwrap_or(u32::MAX);
            let mut alone = BitSet::new();
            let shares = self.shares_but(node, aside).filter(|(_, share)| !share.is_shared());
            shares.for_each(|(_, share)| alone.union_with(&share.cores));
            used.alone = u32::try_from(alone.len()).unwrap_or(u32::MAX);
        }
        used
    }

    /// The cores of a node that jobs have, but for some that stand aside.
    pub(crate) fn cores_taken_but(&self, node: &NodeName, aside: &Aside<'_>) -> BitSet {
        if aside.is_empty() {
            let used = self.index.core_use.get(node);
            return used.map_or_else(BitSet::new, |used| used.taken.clone());
        }
        let mut taken = BitSet::new();
        for (_, share) in self.shares_but(node, aside) {
            taken.union_with(&share.cores);
        }
        taken
    }

    /// Shares of a node that take CPUs, but for those of jobs that stand aside.
    pub(crate) fn shares_but<'c>(
        &'c self,
        node: &'c NodeName,
        aside: &Aside<'c>,
    ) -> impl Iterator<Item = (&'c Job, &'c NodeAllocation)> {
        let ids: BTreeSet<JobId> = aside.iter().map(|(job, _)| job.id).collect();
        let share = |job: &'c Job| {
            let share = job.allocation.as_ref()?.share(node).filter(|share| share.is_open())?;
            let has = !job.gives_cpus_away() || share.state != NodeAllocationState::Held;
            has.then_some((job, share))
        };
        self.jobs_on(node).filter(move |job| !ids.contains(&job.id)).filter_map(share)
    }

    /// Whose jobs a node has, but for some that stand aside.
    pub(crate) fn tenants_but(&self, node: &NodeName, aside: &Aside<'_>) -> Tenants {
        if aside.is_empty() {
            return self.tenants(node);
        }
        let others = self.shares_but(node, aside);
        others
            .fold(Tenants::Nobody, |all, (job, share)| all.with(job.spec.tenant(), share.user_only))
    }

    /// A job that has just got its nodes waits for its turn there.
    pub(crate) fn begin_aside(&mut self, at: Time, id: JobId, events: &mut Events) {
        flurm_base::sometimes!("a job got its nodes and waits for its turn");
        self.change_job(at, id, |job, _| {
            let cause = StopCause::Turn;
            let (ran, untold) = (Span(0), Vec::new());
            job.suspension = Some(Box::new(Suspension { sequence: 0, ran, untold, cause }));
            job.suspend = Some(at);
            job.base = JobBase::Suspended;
        });
        self.pause_steps(at, id, false);
        events.push(Event::JobSuspended(id, self.jobs[&id].attempt));
    }

    /// Some jobs stop, and some that were stopped go on. Those for whom that no longer holds do not.
    pub(crate) fn take_turns(
        &mut self,
        at: Time,
        stop: &[(JobId, AttemptId)],
        go: &[(JobId, AttemptId)],
        events: &mut Events,
    ) -> Reply {
        let mut reply = Reply::Stale;
        for (id, attempt) in stop {
            let job = self.jobs.get(id).filter(|job| job.attempt == *attempt);
            if job.is_some_and(|job| job.base == JobBase::Running && self.takes_turns(job)) {
                flurm_base::sometimes!("a job had its turn");
                self.stop(at, *id, StopCause::Turn, events);
                reply = Reply::Done;
            }
        }
        for (id, attempt) in go {
            let job = self.jobs.get(id).filter(|job| job.attempt == *attempt);
            let stands = |job: &&Job| job.stands_aside() && job.is_told();
            if job.filter(stands).is_some_and(|job| self.in_the_way(job).is_empty()) {
                flurm_base::sometimes!("a job that stood aside goes on");
                self.go_on(at, *id, events);
                reply = Reply::Done;
            }
        }
        reply
    }

    /// Whether a launch waits for the job's first turn.
    pub(crate) fn launches_later(job: &Job) -> bool {
        let needed = matches!(job.launch, Launch::Needed { .. });
        needed && job.base == JobBase::Suspended && job.waits_to_begin()
    }
}
