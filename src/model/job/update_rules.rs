//! The permissions and job states that each field of an update needs, from cluster version 22.
//!
//! The checks have the order of slurmctld's `_update_job`, so an update with several faults gets
//! the same error. Limits are not checked: a job that exceeds one stays pending.

use flurm_base::Time;

use crate::{
    Actor, CLUSTER_VERSION_DETAILS, Cluster, Errno, Hold, Job, JobBase, JobChanges, Limit,
    PriorityCalculator, PriorityChange, Reason, Refusal, TresChanges, prolog_flags,
};

/// Returns the first error whose condition holds.
fn first_error<const N: usize>(rules: [(bool, Errno); N]) -> Result<(), Refusal> {
    rules.into_iter().find(|(holds, _)| *holds).map_or(Ok(()), |(_, errno)| Err(errno.into()))
}

impl Job {
    /// The part of an update that has an effect. The rest is accepted in any state.
    pub(crate) fn effective_changes(&self, changes: &JobChanges) -> JobChanges {
        let (mut changes, spec) = (changes.clone(), &*self.spec);
        let is_fixed = match changes.priority {
            None => self.priority_fixed,
            Some(change) => matches!(change, PriorityChange::Set(_)),
        };
        changes.nice.take_if(|_| is_fixed);
        changes.tasks.take_if(|tasks| spec.size.tasks == Some(*tasks));
        changes.partitions.take_if(|names| *names == *self.partitions);
        if self.base == JobBase::Pending {
            changes.account.take_if(|name| spec.account.as_ref() == Some(&*name));
            changes
                .qos
                .take_if(|name| spec.qos.as_ref() == Some(&*name) && spec.qos_list().is_none());
            return changes;
        }
        changes.deadline.take_if(|_| self.base == JobBase::Running);
        changes.work_dir.take_if(|path| *path == spec.work_dir);
        changes.nodes_excluded.take_if(|names| !names.is_empty() && *names == spec.nodes_excluded);
        changes
            .reservation
            .take_if(|name| spec.requests.reservation.as_deref().unwrap_or("") == name);
        changes.time_min = None;
        let texts = [
            (&mut changes.qos, &spec.qos),
            (&mut changes.features, &spec.features),
            (&mut changes.prefer, &spec.requests.prefer),
            (&mut changes.wckey, &spec.requests.wckey),
            (&mut changes.licenses, &spec.requests.licenses),
            (&mut changes.std_in, &spec.streams.std_in),
            (&mut changes.std_out, &spec.streams.std_out),
            (&mut changes.std_err, &spec.streams.std_err),
        ];
        for (change, current) in texts {
            change.take_if(|text| current.as_ref() == Some(&*text));
        }
        changes
    }
}

impl Cluster {
    /// Like [`Job::effective_changes`]. A started job also accepts its own lists of required nodes
    /// and of partitions, which begins with the one in which it runs.
    pub(crate) fn effective_changes(&self, job: &Job, changes: &JobChanges) -> JobChanges {
        let mut changes = job.effective_changes(changes);
        if job.base != JobBase::Pending && self.version() >= CLUSTER_VERSION_DETAILS {
            changes.nodes_required.take_if(|it| !it.is_empty() && *it == job.spec.nodes_required);
            changes.partitions.take_if(|names| {
                names.first() == Some(&job.partition)
                    && names.len() == job.partitions.len()
                    && job.partitions.iter().all(|name| names.contains(name))
            });
        }
        changes
    }

    /// Whether Slurm gives a job priority 0: it is held, suspended, or fits on no nodes.
    pub(crate) fn has_no_priority(&self, job: &Job) -> bool {
        job.hold != Hold::None
            || job.gives_cpus_away()
            || job.is_unsatisfiable() && self.version() >= CLUSTER_VERSION_DETAILS
    }

    /// Checks that the job's state and the actor's privileges allow an update.
    ///
    /// # Errors
    /// The refusal of the first field that may not change.
    pub fn check_update(
        &self,
        at: Time,
        by: Actor,
        job: &Job,
        changes: &JobChanges,
    ) -> Result<(), Refusal> {
        let changes = &self.effective_changes(job, changes);
        let runs = job.base != JobBase::Pending;
        let moves = changes.moves_job() || changes.mcs_label.is_some();
        let is_suspended = job.base == JobBase::Suspended;
        first_error([
            (job.is_cron(), Errno::ESLURM_CANNOT_MODIFY_CRON_JOB),
            (job.base.is_terminal(), Errno::ESLURM_JOB_FINISHED),
            (job.is_expediting() && !by.privileged, Errno::ESLURM_NOT_SUPPORTED),
            (changes.admin_comment.is_some() && !by.privileged, Errno::ESLURM_ACCESS_DENIED),
            (runs && (moves || changes.resets_accrual()), Errno::ESLURM_JOB_NOT_PENDING),
            (runs && changes.nodes_excluded.is_some(), Errno::ESLURM_JOB_NOT_PENDING),
            (
                is_suspended && changes.reservation.is_some(),
                Errno::ESLURM_JOB_NOT_PENDING_NOR_RUNNING,
            ),
        ])?;
        self.check_nodes_exist(
            changes.nodes_required.iter().chain(&changes.nodes_excluded).flatten(),
        )?;
        check_counts(job, changes)?;
        self.check_new_times(at, by, job, changes)?;
        self.check_new_priority(at, by, job, changes)?;
        self.check_placement_fields(by, job, changes)?;
        if runs {
            super::resize::released_nodes(job, changes)?;
        }
        Ok(())
    }

    fn check_new_times(
        &self,
        at: Time,
        by: Actor,
        job: &Job,
        changes: &JobChanges,
    ) -> Result<(), Refusal> {
        let (is_pending, is_preempted) =
            (job.base == JobBase::Pending, job.preempt_grace.is_some());
        let limit = changes.time_limit.unwrap_or(job.time_limit);
        let partition = changes.partitions.iter().flatten().last().unwrap_or(job.last_tried().0);
        let fits = self.partition(partition).is_some_and(|it| it.conf.time_max.allows(limit));
        let is_unset = is_pending && job.spec.time_limit.is_none();
        let may_raise =
            by.privileged || is_pending && fits || is_unset && limit != Limit::Unlimited;
        let minimum = changes.time_min.or(job.spec.time_min.filter(|_| limit != job.time_limit));
        let minimum = minimum.filter(|_| !is_unset || changes.time_limit.is_some());
        let end = changes.end.filter(|_| !changes.resets_accrual());
        let extends =
            end.zip(job.time_limit_end()).is_some_and(|(new, old)| new.secs() >= old.secs());
        let is_past = |time: Option<Time>| time.is_some_and(|time| time.secs() < at.secs());
        first_error([
            (is_preempted && changes.time_limit.is_some(), Errno::ESLURM_JOB_FINISHED),
            (limit > job.time_limit && !may_raise, Errno::ESLURM_ACCESS_DENIED),
            (
                minimum.is_some_and(|it| Limit::Max(it) > limit),
                Errno::ESLURM_INVALID_TIME_MIN_LIMIT,
            ),
            (
                end.is_some() && (job.base != JobBase::Running || is_preempted),
                Errno::ESLURM_JOB_NOT_RUNNING,
            ),
            (is_past(end) || is_past(changes.deadline), Errno::ESLURM_INVALID_TIME_VALUE),
            (
                (extends || changes.deadline.is_some()) && !by.privileged,
                Errno::ESLURM_ACCESS_DENIED,
            ),
        ])
    }

    fn check_new_priority(
        &self,
        at: Time,
        by: Actor,
        job: &Job,
        changes: &JobChanges,
    ) -> Result<(), Refusal> {
        // `scontrol suspend` gives a job priority 0, like a hold.
        let is_held = job.hold != Hold::None || job.gives_cpus_away();
        match changes.priority {
            None | Some(PriorityChange::Hold { .. }) => {}
            Some(PriorityChange::Release) => {
                let is_own = job.hold == Hold::User || job.reason == Reason::ReservationDeleted;
                first_error([(is_held && !is_own && !by.privileged, Errno::ESLURM_ACCESS_DENIED)])?;
                self.known_partitions(changes.partitions.as_deref().unwrap_or(&job.partitions))?;
            }
            Some(PriorityChange::Set(priority)) => {
                let rises = || priority > PriorityCalculator::new(self, at).priority(job);
                first_error([
                    (self.has_no_priority(job), Errno::ESLURM_JOB_HELD),
                    (!by.privileged && rises(), Errno::ESLURM_ACCESS_DENIED),
                ])?;
            }
        }
        let is_negative = changes.nice.is_some_and(|nice| nice < 0 && nice != job.spec.nice);
        first_error([(is_negative && !by.privileged, Errno::ESLURM_ACCESS_DENIED)])
    }

    fn check_placement_fields(
        &self,
        by: Actor,
        job: &Job,
        changes: &JobChanges,
    ) -> Result<(), Refusal> {
        if changes.memory.is_some() && job.base == JobBase::Running {
            let text = "the memory of a running job cannot be changed";
            return Err(match self.settings.programs.has(prolog_flags::CONTAIN) {
                true => Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text),
                false => Errno::ESLURM_EXTERN_ONLY.into(),
            });
        }
        let texts = [
            &changes.features,
            &changes.prefer,
            &changes.cluster_features,
            &changes.work_dir,
            &changes.std_in,
            &changes.std_out,
            &changes.std_err,
            &changes.wckey,
            &changes.dependency,
        ];
        let needs_operator = changes.sharing.is_some()
            || changes.contiguous.is_some_and(|wanted| wanted || !job.spec.contiguous)
            || changes.core_spec.is_some()
            || changes.tasks_per_node.is_some()
            || changes.reboot.is_some();
        let needs_pending = needs_operator
            || texts.into_iter().any(Option::is_some)
            || changes.shape.iter().any(Option::is_some)
            || changes.memory.is_some()
            || changes.tmp_disk_mb.is_some()
            || changes.contiguous.is_some()
            || changes.begin.is_some();
        let is_suspended = job.base == JobBase::Suspended;
        first_error([
            (needs_pending && job.base != JobBase::Pending, Errno::ESLURM_JOB_NOT_PENDING),
            (needs_operator && !by.privileged, Errno::ESLURM_ACCESS_DENIED),
            (changes.licenses.is_some() && is_suspended, Errno::ESLURM_JOB_NOT_PENDING_NOR_RUNNING),
            (
                changes.licenses.as_ref().is_some_and(|list| !list.is_empty())
                    && job.base == JobBase::Running
                    && !by.privileged,
                Errno::ESLURM_ACCESS_DENIED,
            ),
            (changes.site_factor.is_some() && !by.privileged, Errno::ESLURM_ACCESS_DENIED),
        ])
    }
}

fn check_counts(job: &Job, changes: &JobChanges) -> Result<(), Refusal> {
    let runs = job.base != JobBase::Pending;
    let counted = TresChanges { bind: None, freq: None, ..changes.tres.clone() };
    let allocated = job.allocation.as_ref().map_or(0, |all| all.shares.len());
    let grows = changes.nodes.is_some_and(|(least, _)| least as usize > allocated);
    let is_range = changes.nodes.is_some_and(|(least, most)| most.is_some_and(|it| it != least));
    let sets_cpus =
        changes.cpus.is_some() || changes.cpus_per_task.or(changes.cpus_per_node_min).is_some();
    first_error([
        (
            runs && (changes.tasks.is_some() || counted != TresChanges::default()),
            Errno::ESLURM_JOB_NOT_PENDING,
        ),
        (runs && grows, Errno::ESLURM_NOT_SUPPORTED),
        (runs && (sets_cpus || is_range), Errno::ESLURM_JOB_NOT_PENDING),
        (changes.cpus.is_some_and(|(least, _)| least == 0), Errno::ESLURM_INVALID_CPU_COUNT),
        (changes.nodes.is_some_and(|(least, _)| least == 0), Errno::ESLURM_INVALID_NODE_COUNT),
        (changes.tasks == Some(0), Errno::ESLURM_BAD_TASK_COUNT),
    ])
}
