//! The multifactor priority in [`Job::priority`], since cluster version 22.
//!
//! It is set when a job is submitted, changed or started. Accounting records it, and a started job
//! keeps it. Computing the [`Inputs`] for each submission would be too slow, so `apply` keeps them
//! for one `PriorityCalcPeriod`, or until the configuration changes.

use std::cmp::Reverse;

use flurm_base::{JobId, Time};

use super::inputs::Inputs;
use super::priority_flags;
use crate::cluster::apply::Context;
use crate::job::details::{FairShare, Float};
use crate::{
    CLUSTER_VERSION_LIMITS, Cluster, Command, Event, Hold, Job, JobBase, Operation, PartitionName,
    PriorityCalculator,
};

impl Job {
    /// Whether the priority follows from the job's factors: it is neither held nor set.
    pub(super) fn has_computed_priority(&self) -> bool {
        self.hold == Hold::None && !self.priority_fixed
    }
}

impl Cluster {
    /// Whether [`Job::priority`] is a multifactor priority instead of a place in the queue.
    pub(crate) fn stores_priorities(&self) -> bool {
        self.settings.priority.is_some() && self.version() >= CLUSTER_VERSION_LIMITS
    }

    /// Whether `PriorityFlags=INCR_ONLY` is in force. The stored priorities then order the queue.
    pub fn priorities_only_rise(&self) -> bool {
        let rules = self.settings.priority.as_ref().filter(|_| self.stores_priorities());
        rules.is_some_and(|rules| rules.has(priority_flags::INCR_ONLY))
    }

    /// Whether [`Job::priority`] is the current priority of every pending job.
    pub fn stored_priorities_are_current(&self) -> bool {
        let Some(rules) = &self.settings.priority else { return true };
        self.stores_priorities() && !rules.has_weights() || self.priorities_only_rise()
    }

    /// The jobs for [`crate::ClusterAct::RaisePriorities`].
    pub fn priorities_to_raise(&self, now: Time) -> Vec<JobId> {
        let calculator = PriorityCalculator::new(self, now);
        let rises = |job: &&Job| {
            calculator.follows_factors(job) && calculator.sum(job, &job.partition) > job.priority
        };
        self.pending().chain(self.holding()).filter(rises).map(|job| job.id).collect()
    }

    pub(crate) fn raise_priorities(&mut self, cx: &mut Context<'_>, jobs: &[JobId]) {
        if !self.priorities_only_rise() {
            return;
        }
        self.refresh_priority_inputs(cx.at);
        for &id in jobs {
            let calculator = PriorityCalculator::cached(self, cx.at);
            let job = self.jobs.get(&id).filter(|job| calculator.follows_factors(job));
            let Some(job) = job else { continue };
            let priority = calculator.sum(job, &job.partition);
            if priority > job.priority {
                self.change_job(cx.at, id, |job, _| job.priority = priority);
                cx.events.push(Event::JobChanged(id));
            }
        }
    }

    pub(crate) fn refresh_priority_inputs(&mut self, at: Time) {
        let Some(rules) = &self.settings.priority else { return };
        if !rules.has_weights() {
            return;
        }
        if self.priority_inputs.as_ref().is_none_or(|inputs| inputs.at + rules.period <= at) {
            self.priority_inputs = Some(Inputs::of(self, at).into());
        }
    }

    /// Sets the priority of a job that is about to be added.
    pub(crate) fn set_first_priority(&mut self, at: Time, job: &mut Job) {
        if self.stores_priorities() && job.has_computed_priority() {
            self.refresh_priority_inputs(at);
            job.priority = PriorityCalculator::cached(self, at).sum(job, &job.partition);
        }
    }

    /// Stores the priority that a pending job has in the partition in which it starts.
    pub(crate) fn store_start_priority(&mut self, at: Time, id: JobId, partition: &PartitionName) {
        self.store_priority(at, id, |calculator, job| calculator.priority_in(job, partition));
    }

    /// Recomputes the priority of a running job, as any update does, even one that is refused.
    pub(crate) fn recompute_priority(&mut self, at: Time, id: JobId) {
        if self.job(id).is_some_and(|job| job.base == JobBase::Running) {
            self.store_priority(at, id, |calculator, job| calculator.sum(job, &job.partition));
        }
    }

    /// With `CALCULATE_RUNNING`, keeps the priority and fair-share factor of a job that is about to end.
    /// Only Fair Tree goes on computing them.
    pub(crate) fn store_final_priority(&mut self, at: Time, id: JobId) {
        let rules = self.settings.priority.as_ref().filter(|_| self.stores_priorities());
        if !rules.is_some_and(|rules| {
            rules.has(priority_flags::CALCULATE_RUNNING) && !rules.has(priority_flags::FAIR_TREE)
        }) {
            return;
        }
        self.store_priority(at, id, |calculator, job| calculator.priority(job));
        let job = &self.jobs[&id];
        if let Some(factor) = PriorityCalculator::cached(self, at).fairshare(job, &job.partition) {
            self.change_details(at, id, |it| {
                it.set_final_fair_share(Some(FairShare(Float(factor))))
            });
        }
    }

    fn store_priority(
        &mut self,
        at: Time,
        id: JobId,
        compute: impl FnOnce(&PriorityCalculator<'_>, &Job) -> u32,
    ) {
        if !self.stores_priorities() || !self.jobs.get(&id).is_some_and(Job::has_computed_priority)
        {
            return;
        }
        self.refresh_priority_inputs(at);
        let job = &self.jobs[&id];
        let priority = compute(&PriorityCalculator::cached(self, at), job);
        let has_left_queue = job.base != JobBase::Pending;
        if priority != job.priority {
            self.change_job(at, id, |job, _| job.priority = priority);
        }
        if has_left_queue {
            self.store_choice_priorities(at, id);
        }
    }

    /// Keeps the priorities by partition of a job that is leaving the queue.
    pub(crate) fn store_choice_priorities(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        if job.partitions.len() < 2 || !self.stores_priorities() || !job.has_computed_priority() {
            return;
        }
        let calculator = &PriorityCalculator::cached(self, at);
        let qos = std::iter::once(job.spec.qos_choices().next())
            .chain(job.spec.qos_choices().skip(1).map(Some));
        let under_each =
            &Vec::from_iter(qos.take(job.partitions.len()).map(|qos| job.under_qos(qos)));
        let each = self
            .by_tier(&job.partitions)
            .into_iter()
            .flat_map(|conf| under_each.iter().map(|job| calculator.sum(job, &conf.name)));
        let priorities = each.take(job.partitions.len()).collect();
        self.change_details(at, id, |it| it.set_choice_priorities(Some(priorities)));
    }

    /// Recomputes the priorities of the jobs that a successful command changed. `stored` is
    /// [`Self::stores_priorities`] before it.
    pub(crate) fn settle_priorities(&mut self, command: &Command, stored: bool) {
        let at = command.at;
        if changes_inputs(command) {
            self.priority_inputs = None;
        }
        if stored != self.stores_priorities() {
            return self.convert_priorities(at);
        }
        let is_settled = matches!(
            &command.operation,
            Operation::Submit { clusters: None, .. }
                | Operation::Schedule { .. }
                | Operation::SignalDelivered { .. }
                | Operation::StepSignalDelivered { .. }
        );
        if is_settled {
            return;
        }
        let is_update = command.operation.job_changes().is_some();
        let only_rises = self.priorities_only_rise() && !is_update;
        for nth in 0..self.touched.0.len() {
            let id = self.touched.0[nth];
            let is_due = |job: &Job| match job.base.is_terminal() {
                // It has just left the queue without running.
                true => job.allocation.is_none() && job.end == Some(at),
                false => job.base == JobBase::Pending || is_update,
            };
            if self.jobs.get(&id).is_some_and(is_due) {
                self.leave_qos(at, id);
                self.store_priority(at, id, |calculator, job| {
                    let floor = if only_rises { job.priority } else { 0 };
                    calculator.sum(job, &job.partition).max(floor)
                });
            }
        }
    }

    /// Replaces all priorities after a change of `PriorityType` or of the cluster version.
    fn convert_priorities(&mut self, at: Time) {
        let jobs = self.jobs.values().filter(|job| job.has_computed_priority());
        let mut jobs: Vec<_> =
            jobs.map(|job| (Reverse(job.priority), job.submit, job.id, job.base)).collect();
        jobs.sort_unstable_by_key(|&(priority, submit, id, _)| (priority, submit, id));
        // Only the number changes, which accounting and observers need not hear of.
        let touched = self.touched.0.len();
        for (_, _, id, base) in jobs {
            if self.stores_priorities() {
                self.store_priority(at, id, |calculator, job| calculator.sum(job, &job.partition));
            } else if base == JobBase::Pending {
                let priority = self.next_priority(self.jobs[&id].spec.nice);
                self.change_job(at, id, |job, _| job.priority = priority);
            }
        }
        self.touched.0.truncate(touched);
    }
}

fn changes_inputs(command: &Command) -> bool {
    matches!(
        &command.operation,
        Operation::Configure { .. }
            | Operation::OfAssociations { .. }
            | Operation::UsersFound { .. }
            | Operation::UpdatePartition { .. }
            | Operation::DeletePartition { .. }
            | Operation::CreateNodes { .. }
            | Operation::DeleteNode { .. }
            | Operation::Tune { .. }
    )
}
