//! Invariants that hold after every command.

use std::collections::BTreeSet;

use flurm_base::BitSet;

use crate::cluster::index::Index;
use crate::{
    Allocation, Cluster, Hold, Job, JobBase, JobFlags, Launch, Node, NodeAllocation,
    NodeAllocationState, NodeName,
};

/// A state that no command should lead to.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Violation {
    #[error("{0}")]
    Broken(&'static str),
    #[error("{0} of {1} {2}")]
    Exceeded(u64, u64, &'static str),
    #[error("step {0} {1}")]
    Step(u32, &'static str),
    #[error("steps use {0} CPUs, {1} MB of {2}")]
    StepsExceed(u32, u64, NodeName),
}

impl Cluster {
    /// Checks all invariants and describes the first violation.
    pub fn check(&self) -> Result<(), String> {
        for job in self.jobs.values() {
            self.check_job(job).map_err(|what| format!("job {}: {what}", job.id))?;
        }
        for (id, steps) in self.steps.iter() {
            self.check_steps(*id, steps).map_err(|what| format!("job {id}: {what}"))?;
        }
        self.check_pending_steps().map_err(|what| what.to_string())?;
        self.check_async_steps().map_err(|what| what.to_string())?;
        for (name, node) in self.nodes.iter() {
            let key = ensure(node.conf.name == *name, "stored under the wrong key");
            let checked = key.and_then(|()| self.check_node_capacity(name));
            checked.map_err(|what| format!("node {name}: {what}"))?;
        }
        if let Some(name) = self.index.occupied.keys().find(|name| !self.nodes.contains_key(*name))
        {
            return Err(format!("jobs on unknown node {name}"));
        }
        if let Some(order) =
            self.outstanding().into_iter().find(|order| !self.is_outstanding(order))
        {
            return Err(format!("{order:?} would never be sent"));
        }
        let specs = self.jobs.values().map(|job| &job.spec);
        ensure(self.jobs.pool().matches(specs), "the pool differs from the jobs")
            .and_then(|()| ensure(self.index == Index::of(self), "an index differs from the state"))
            .map_err(|error| error.to_string())
    }

    /// Checks that a node is not overallocated and that exclusive jobs are alone. Jobs that were
    /// ever suspended are exempt: on resume they reclaim CPUs that other jobs may hold.
    fn check_node_capacity(&self, name: &NodeName) -> Result<(), Violation> {
        let (node, used) = (&self.nodes[name], self.node_use(name));
        let for_job = |job: &Job| node.conf.cpus_beside(node.conf.kept_cores(&job.spec.size));
        let capacity = self.jobs_on(name).map(for_job).max().unwrap_or_default();
        let capacity = capacity.max(node.conf.usable_cpus()).max(node.overhang.0);
        let undisturbed = self.jobs_on(name).filter(|job| job.suspension.is_none());
        let shares = undisturbed.filter_map(|job| job.allocation.as_ref()?.share(name));
        let shares: Vec<&NodeAllocation> = shares.filter(|share| share.is_open()).collect();
        let alone = shares.iter().filter(|share| !share.is_shared());
        let cpus: u32 = alone.map(|share| share.cpus).sum();
        if capacity < cpus {
            return Err(Violation::Exceeded(cpus.into(), capacity.into(), "CPUs"));
        }
        let memory = node.conf.usable_memory_mb().max(node.overhang.1);
        if self.settings.select.memory && memory < used.memory_mb {
            return Err(Violation::Exceeded(used.memory_mb, memory, "MB"));
        }
        let alone = shares.len() == 1 || !shares.iter().any(|share| share.whole_node);
        ensure(alone, "a whole-node job is not alone")?;
        let (mut taken, mut shared) = (BitSet::new(), BitSet::new());
        for share in &shares {
            let alone = share.is_shared() || !shared.intersects(&share.cores);
            ensure(alone && !taken.intersects(&share.cores), "a core has two jobs")?;
            let with = if share.is_shared() { &mut shared } else { &mut taken };
            with.union_with(&share.cores);
        }
        let jobs = self.jobs_on(name).filter(|job| job.suspension.is_none());
        let users: BTreeSet<u64> = jobs.map(|job| job.spec.tenant()).collect();
        let kept = users.len() < 2 || !shares.iter().any(|share| share.user_only);
        ensure(kept, "a user-exclusive job shares it with another user")
    }

    pub(super) fn check_job(&self, job: &Job) -> Result<(), Violation> {
        let open = job.allocation.as_deref().is_some_and(Allocation::is_open);
        let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
        let completing = job.flags.has(JobFlags::COMPLETING);
        ensure(job.id.0 > 0, "job ID is 0")?;
        ensure(job.attempt.0 <= self.attempt_last, "attempt ID was never issued")?;
        ensure(!job.partitions.is_empty(), "no partition")?;
        ensure(!runs || open, "running without an allocation")?;
        let cleans = open || job.programs.epilog.is_some();
        ensure(!open || runs || completing, "holds resources while inactive")?;
        ensure(completing == (cleans && !runs), "COMPLETING is wrong")?;
        let prepares = job.programs.prolog.is_some();
        ensure(
            !prepares || runs && job.flags.has(JobFlags::CONFIGURING),
            "PrologSlurmctld pending outside CONFIGURING",
        )?;
        // As in Slurm, a job that ends while suspended keeps priority 0 without a hold.
        let ended_suspended = !runs && job.suspension.is_some() && job.priority == 0;
        ensure(
            ended_suspended || (job.priority == 0) == (job.hold != Hold::None),
            "held and priority disagree",
        )?;
        let waits = job.base == JobBase::Pending && !completing;
        ensure(!waits || job.allocation.is_none(), "pending with an allocation")?;
        let tasks = job.tasks_waiting();
        ensure(tasks == 0 || !runs && !completing, "array meta record is running")?;
        let launches = job.launch != Launch::None;
        ensure(!launches || (runs && job.is_batch()), "launch without running batch job")?;
        let untold = job.suspension.as_ref().is_some_and(|last| !last.untold.is_empty());
        ensure(!untold || runs, "suspend orders for a job that is not running")?;
        let stopped = job.suspension.is_some() && job.suspend.is_some();
        ensure(stopped || job.base != JobBase::Suspended, "no suspension record")?;
        if runs && !job.flags.has(JobFlags::CONFIGURING) {
            let held = job.allocation.iter().flat_map(|all| &all.shares);
            let held = held.filter(|share| share.state == NodeAllocationState::Held);
            let mut nodes = held.filter_map(|share| self.nodes.get(&share.node));
            let planted = flurm_base::planted::is("model_powers_down_busy_nodes");
            ensure(planted || !nodes.any(Node::is_away), "runs on a node that is off or boots")?;
        }
        ensure(job.signals.is_empty() || runs, "signals queued while not running")?;
        let room = job.preempt_grace.is_some();
        ensure(!room || runs, "in preemption grace time while not running")?;
        let ended = job.end.is_some();
        ensure(!job.base.is_terminal() || ended, "ended without an end time")?;
        if let (Some(start), Some(end)) = (job.start, job.end) {
            ensure(start <= end, "ended before it started")?;
        }
        if let Some(het) = &job.het {
            let others = het.members.iter().filter_map(|id| self.jobs.get(id));
            let waits = |other: &Job| other.base == JobBase::Pending;
            let alike = others.into_iter().all(|other| waits(other) == waits(job));
            let apart = flurm_base::planted::is("model_starts_components_apart");
            ensure(alike || apart, "only some hetjob components are pending")?;
        }
        check_shares(job, runs)
    }
}

fn check_shares(job: &Job, runs: bool) -> Result<(), Violation> {
    let Some(allocation) = &job.allocation else { return Ok(()) };
    ensure(!allocation.shares.is_empty(), "empty allocation")?;
    let mut names: Vec<&NodeName> = allocation.all().map(|share| &share.node).collect();
    names.sort();
    names.dedup();
    ensure(names.len() == allocation.all().count(), "node allocated twice")?;
    let keeps = allocation.left.iter().any(|share| share.state == NodeAllocationState::Held);
    ensure(!keeps, "a released node is still held")?;
    let held =
        allocation.shares.iter().filter(|share| share.state == NodeAllocationState::Held).count();
    ensure(runs == (held > 0), "job state and held nodes disagree")
}

fn ensure(holds: bool, invariant: &'static str) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation::Broken(invariant)) }
}
