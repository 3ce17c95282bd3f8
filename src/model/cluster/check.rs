//! Invariants that hold after every command.

use std::collections::BTreeSet;

use flurm_base::BitSet;

use crate::cluster::index::Index;
use crate::{
    Allocation, Cluster, Hold, Job, JobBase, JobFlags, Launch, NodeAllocation, NodeAllocationState,
    NodeName,
};

impl Cluster {
    /// Checks all invariants and describes the first violation.
    pub fn check(&self) -> Result<(), String> {
        for job in self.jobs.values() {
            self.check_job(job).map_err(|what| format!("job {}: {what}", job.id))?;
        }
        for (id, steps) in self.steps.iter() {
            self.check_steps(*id, steps).map_err(|what| format!("job {id}: {what}"))?;
        }
        for (name, node) in self.nodes.iter() {
            ensure(node.conf.name == *name, || {
                format!("node {name} is stored under the wrong key")
            })?;
            self.check_node_capacity(name)?;
        }
        for name in self.index.node_use.keys() {
            ensure(self.nodes.contains_key(name), || format!("jobs on unknown node {name}"))?;
        }
        for order in self.outstanding() {
            ensure(self.is_outstanding(&order), || format!("{order:?} would never be sent"))?;
        }
        let specs = self.jobs.values().map(|job| &job.spec);
        ensure(self.jobs.pool().matches(specs), || String::from("the pool differs from the jobs"))?;
        ensure(self.index == Index::of(self), || String::from("an index differs from the state"))
    }

    /// Checks that a node is not overallocated and that exclusive jobs are alone. Jobs that were
    /// ever suspended are exempt: on resume they reclaim CPUs that other jobs may hold.
    fn check_node_capacity(&self, name: &NodeName) -> Result<(), String> {
        let (node, used) = (&self.nodes[name], self.node_use(name));
        let for_job = |job: &Job| node.conf.cpus_beside(node.conf.kept_cores(&job.spec.size));
        let capacity = self.jobs_on(name).map(for_job).max().unwrap_or_default();
        let capacity = capacity.max(node.conf.usable_cpus()).max(node.overhang.0);
        let undisturbed = self.jobs_on(name).filter(|job| job.suspension.is_none());
        let shares = undisturbed.filter_map(|job| job.allocation.as_ref()?.share(name));
        let shares: Vec<&NodeAllocation> = shares.filter(|share| share.is_open()).collect();
        let alone = shares.iter().filter(|share| !share.is_shared());
        let cpus: u32 = alone.map(|share| share.cpus).sum();
        ensure(cpus <= capacity, || format!("node {name}: {cpus} of {capacity} CPUs"))?;
        let memory = node.conf.usable_memory_mb().max(node.overhang.1);
        let fits = !self.settings.select.memory || used.memory_mb <= memory;
        ensure(fits, || format!("node {name}: {} of {memory} MB", used.memory_mb))?;
        let alone = shares.len() == 1 || !shares.iter().any(|share| share.whole_node);
        ensure(alone, || format!("node {name}: a whole-node job is not alone"))?;
        let (mut taken, mut shared) = (BitSet::new(), BitSet::new());
        for share in &shares {
            let alone = share.is_shared() || !shared.intersects(&share.cores);
            ensure(alone && !taken.intersects(&share.cores), || {
                format!("node {name}: a core has two jobs")
            })?;
            let with = if share.is_shared() { &mut shared } else { &mut taken };
            with.union_with(&share.cores);
        }
        let jobs = self.jobs_on(name).filter(|job| job.suspension.is_none());
        let users: BTreeSet<u64> = jobs.map(|job| job.spec.tenant()).collect();
        let kept = users.len() < 2 || !shares.iter().any(|share| share.user_only);
        ensure(kept, || format!("node {name}: a user-exclusive job shares it with another user"))
    }

    pub(super) fn check_job(&self, job: &Job) -> Result<(), String> {
        let open = job.allocation.as_deref().is_some_and(Allocation::is_open);
        let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
        let completing = job.flags.has(JobFlags::COMPLETING);
        ensure(job.id.0 > 0, || String::from("job ID is 0"))?;
        ensure(job.attempt.0 <= self.attempt_last, || String::from("attempt ID was never issued"))?;
        ensure(!job.partitions.is_empty(), || String::from("no partition"))?;
        ensure(!runs || open, || String::from("running without an allocation"))?;
        let cleans = open || job.programs.epilog.is_some();
        ensure(!open || runs || completing, || String::from("holds resources while inactive"))?;
        ensure(completing == (cleans && !runs), || String::from("COMPLETING is wrong"))?;
        let prepares = job.programs.prolog.is_some();
        ensure(!prepares || runs && job.flags.has(JobFlags::CONFIGURING), || {
            String::from("PrologSlurmctld pending outside CONFIGURING")
        })?;
        // As in Slurm, a job that ends while suspended keeps priority 0 without a hold.
        let ended_suspended = !runs && job.suspension.is_some() && job.priority == 0;
        ensure(ended_suspended || (job.priority == 0) == (job.hold != Hold::None), || {
            String::from("held and priority disagree")
        })?;
        let waits = job.base == JobBase::Pending && !completing;
        ensure(!waits || job.allocation.is_none(), || String::from("pending with an allocation"))?;
        let tasks = job.tasks_waiting();
        ensure(tasks == 0 || !runs && !completing, || {
            String::from("array meta record is running")
        })?;
        let launches = job.launch != Launch::None;
        ensure(!launches || (runs && job.is_batch()), || {
            String::from("launch without running batch job")
        })?;
        let untold = job.suspension.as_ref().is_some_and(|last| !last.untold.is_empty());
        ensure(!untold || runs, || String::from("suspend orders for a job that is not running"))?;
        let stopped = job.suspension.is_some() && job.suspend.is_some();
        ensure(stopped || job.base != JobBase::Suspended, || String::from("no suspension record"))?;
        if runs && !job.flags.has(JobFlags::CONFIGURING) {
            let held = job.allocation.iter().flat_map(|all| &all.shares);
            let held = held.filter(|share| share.state == NodeAllocationState::Held);
            let mut nodes = held.filter_map(|share| self.nodes.get(&share.node));
            let planted = flurm_base::planted::is("model_powers_down_busy_nodes");
            ensure(planted || !nodes.any(crate::Node::is_away), || {
                String::from("runs on a node that is off or boots")
            })?;
        }
        ensure(job.signals.is_empty() || runs, || {
            String::from("signals queued while not running")
        })?;
        let room = job.making_room.is_some();
        ensure(!room || runs, || String::from("in preemption grace time while not running"))?;
        let ended = job.end.is_some();
        ensure(!job.base.is_terminal() || ended, || String::from("ended without an end time"))?;
        if let (Some(start), Some(end)) = (job.start, job.end) {
            ensure(start <= end, || String::from("ended before it started"))?;
        }
        if let Some(het) = &job.het {
            let others = het.members.iter().filter_map(|id| self.jobs.get(id));
            let waits = |other: &Job| other.base == JobBase::Pending;
            let alike = others.into_iter().all(|other| waits(other) == waits(job));
            let apart = flurm_base::planted::is("model_starts_components_apart");
            ensure(alike || apart, || String::from("only some hetjob components are pending"))?;
        }
        check_shares(job, runs)
    }
}

fn check_shares(job: &Job, runs: bool) -> Result<(), String> {
    let Some(allocation) = &job.allocation else { return Ok(()) };
    ensure(!allocation.shares.is_empty(), || String::from("empty allocation"))?;
    let mut names: Vec<&NodeName> = allocation.all().map(|share| &share.node).collect();
    names.sort();
    names.dedup();
    ensure(names.len() == allocation.all().count(), || String::from("node allocated twice"))?;
    let keeps = allocation.left.iter().any(|share| share.state == NodeAllocationState::Held);
    ensure(!keeps, || String::from("a released node is still held"))?;
    let held =
        allocation.shares.iter().filter(|share| share.state == NodeAllocationState::Held).count();
    ensure(runs == (held > 0), || String::from("job state and held nodes disagree"))
}

fn ensure(holds: bool, what: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(what()) }
}
