//! Effects of an update on a job's hold, priority and times.

use flurm_base::{JobId, Time};

use crate::cluster::apply::{Context, Outcome};
use crate::{
    Actor, CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS, Cluster, Errno, Event, Hold, Job,
    JobBase, JobChanges, Limit, PriorityCalculator, PriorityChange, Reason, Reply, legacy,
};

impl Cluster {
    /// Validates and applies an update.
    pub(crate) fn update_job(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        by: Actor,
        changes: &JobChanges,
    ) -> Outcome {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::update_job(self, cx, id, by, changes);
        }
        let (at, job) = (cx.at, self.find_job(id)?);
        if let (Some(most), true) = (changes.array_running_max, job.base.is_terminal()) {
            return self.throttle_finished(cx, id, most);
        }
        self.check_update(at, by, job, changes)?;
        let is_current = self.version() >= CLUSTER_VERSION_DETAILS;
        let is_throttled = is_current && job.has_void_begin(at) && self.resets_age();
        let mut effective = self.effective_changes(job, changes);
        effective.end.take_if(|_| changes.resets_accrual());
        effective.begin = effective.begin.map(|begin| begin.max(at));
        effective.mcs_label.take_if(|_| self.settings.mcs.labels == crate::McsLabels::None);
        // Only a new hold clears the begin time, and only one that has passed.
        let was_held = job.hold != Hold::None || is_current && self.has_no_priority(job);
        let begin = effective.begin.or(job.eligible);
        let while_held = begin.filter(|since| was_held || *since == at && job.submit < at);
        let priority = effective.priority.take().filter(|change| match change {
            PriorityChange::Set(new) => *new != PriorityCalculator::new(self, at).priority(job),
            PriorityChange::Hold { .. } => by.privileged || !job.gives_cpus_away(),
            PriorityChange::Release => true,
        });
        let eligible = job.eligible.filter(|_| !job.is_blocked(at));
        let mut accrue = job.accrue.filter(|_| !is_throttled);
        let before = job.clone();
        self.update_and_resize(cx, id, by, &effective)?;
        if priority.is_none() {
            self.note_priority_before_update(at, &before);
        }
        self.follow_changed_request(at, &before, &effective);
        if let Some(change) = priority.filter(|_| !self.jobs[&id].base.is_terminal()) {
            self.update_priority(at, id, by, change, effective.nice.is_some());
        }
        if changes.resets_accrual() && self.accrue_time(&self.jobs[&id], at).is_some() {
            accrue = Some(at);
        }
        accrue
            .take_if(|_| self.resets_age() && (effective.begin.is_some() || effective.moves_job()));
        accrue = accrue.or(effective.begin.filter(|_| !self.resets_age()));
        if self.jobs[&id].is_startable() {
            self.note_updated(at, &before, changes);
            let eligible = effective.begin.or(eligible);
            self.change_job(at, id, |job, _| (job.eligible, job.accrue) = (eligible, accrue));
            self.update_eligibility(at, id);
            if while_held.is_some() && self.jobs[&id].hold != Hold::None {
                let accrue = accrue.filter(|_| is_current && before.is_unsatisfiable());
                self.change_job(at, id, |job, _| {
                    (job.eligible, job.accrue) = (while_held, accrue.or(job.accrue));
                });
            }
            let kept = eligible.filter(|_| is_current && effective.dependency.is_some());
            effective.begin.or(kept).into_iter().for_each(|begin| self.keep_begin(at, id, begin));
            if accrue.is_none() && !is_throttled && !self.jobs[&id].is_blocked(at) {
                self.restart_accrual(at, id);
            }
        } else if while_held.is_some() && self.jobs[&id].hold != Hold::None {
            self.change_job(at, id, |job, _| job.eligible = while_held);
        }
        Ok(Reply::Done)
    }

    /// Applies what a new request means for the job's limits, its singletons and its end.
    fn follow_changed_request(&mut self, at: Time, before: &Job, changes: &JobChanges) {
        self.require_limit_check(at, before);
        if self.jobs[&before.id].spec.name != before.spec.name {
            self.defer_singletons(before.id, &before.spec);
        }
        self.follow_time_limit(at, before);
        if changes.deadline.is_some() {
            self.follow_deadline(at, before.id);
        }
    }

    /// Moves the end of a job whose time limit an update has shortened or removed.
    fn follow_time_limit(&mut self, at: Time, before: &Job) {
        let limit = self.jobs[&before.id].time_limit;
        let is_removed = limit == Limit::Unlimited && limit != before.time_limit;
        if limit < before.time_limit {
            self.change_job(at, before.id, |job, _| job.end_no_sooner(at));
        } else if is_removed
            && before.base == JobBase::Running
            && self.version() >= CLUSTER_VERSION_DETAILS
        {
            self.change_job(at, before.id, |job, _| job.count_unlimited_from(at));
        }
    }

    /// A dependency that has failed is not tested again, so it does not clear the eligible time.
    fn keep_begin(&mut self, at: Time, id: JobId, begin: Time) {
        if self.jobs[&id].dependency_reason(at) == Some(Reason::DependencyNeverSatisfied) {
            self.change_job(at, id, |job, _| job.eligible = Some(begin));
        }
    }

    /// An operator's deadline exempts the time limit as well.
    fn follow_deadline(&mut self, at: Time, id: JobId) {
        self.limit_deadline_to_queue(at, id);
        let is_current = self.version() >= CLUSTER_VERSION_DETAILS;
        self.change_job(at, id, |job, _| {
            job.time_limit_fixed |= job.spec.has_own_time_limit() && job.spec.time_min.is_none();
            if is_current && job.spec.time_limit.is_none() && job.base == JobBase::Pending {
                // As at submission, the partition's `MaxTime` need not fit before the deadline.
                job.spec_mut().time_min.get_or_insert(1);
            }
        });
    }

    /// A finished task follows `ArrayTaskThrottle`, because it may be requeued. As in Slurm, only
    /// the record with the array's ID reports success.
    fn throttle_finished(&mut self, cx: &mut Context<'_>, id: JobId, most: u32) -> Outcome {
        let array = self.jobs[&id]
            .array
            .as_ref()
            .map(|array| array.job)
            .ok_or(Errno::ESLURM_JOB_FINISHED)?;
        self.change_job(cx.at, id, |job, _| {
            job.array.iter_mut().for_each(|array| array.running_max = (most > 0).then_some(most));
        });
        cx.events.push(Event::JobChanged(id));
        if array == id { Ok(Reply::Done) } else { Err(Errno::ESLURM_JOB_FINISHED.into()) }
    }

    fn update_priority(
        &mut self,
        at: Time,
        id: JobId,
        by: Actor,
        change: PriorityChange,
        sets_nice: bool,
    ) {
        let job = &self.jobs[&id];
        let (was_held, text) = (job.hold != Hold::None, job.reason_text.clone());
        match change {
            PriorityChange::Hold { .. } if was_held && !by.privileged => {}
            PriorityChange::Hold { .. } if was_held => {
                self.change_priority(at, id, by, change);
                self.change_job(at, id, |job, _| job.reason_text = text);
            }
            PriorityChange::Release if was_held => {
                self.change_priority(at, id, by, change);
                self.change_job(at, id, |job, _| {
                    if job.base != JobBase::Pending {
                        job.eligible.take_if(|since| since.secs() < at.secs());
                    }
                    if job.base == JobBase::Pending && job.allocation.is_none() {
                        job.exit_status = 0;
                    }
                    if job.reason == Reason::None && job.spec.begin > Some(at) {
                        job.reason = Reason::BeginTime;
                    }
                });
            }
            // An operator's release of a job that is not held undoes `Priority` and `Nice`.
            PriorityChange::Release if by.privileged && !sets_nice && !job.gives_cpus_away() => {
                let priority = self.next_priority(0);
                self.change_job(at, id, |job, _| {
                    (job.priority, job.priority_fixed) = (priority, false);
                    job.spec_mut().nice = 0;
                });
            }
            PriorityChange::Hold { .. } | PriorityChange::Release | PriorityChange::Set(_) => {
                self.change_priority(at, id, by, change);
            }
        }
    }
}
