//! Job updates (`scontrol update`, `hold`, `release`).
//!
//! An update is validated in full before any of it takes effect.

use std::sync::Arc;

use flurm_base::{JobId, Time};

use crate::cluster::apply::{Context, Outcome, PRIORITY_MAX};
use crate::job::lifecycle::hold_for;
use crate::job::submit::check_shape;
use crate::{
    Actor, CLUSTER_VERSION_SHAPES, Cluster, Errno, Event, GresRequest, Hold, Job, JobBase,
    JobChanges, JobFlags, JobSpec, Limit, PriorityChange, Reason, Refusal, Reply, Requests,
    TresChanges,
};

impl Cluster {
    /// Applies an update, except for resizing a running job.
    pub(crate) fn update_fields(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        by: Actor,
        changes: &JobChanges,
    ) -> Outcome {
        let job = self.find_job(id)?;
        let mut spec = self.resolve_update(job, changes)?;
        if changes.sharing == Some(crate::Sharing::Exclusive) {
            // `OverSubscribe=no` has the value of `--exclusive`, but only undoes `=yes`.
            spec.sharing = job.spec.sharing.filter(|own| *own != crate::Sharing::Oversubscribe);
        }
        self.record_request(job, &mut spec, changes);
        if changes.time_limit == Some(Limit::Unlimited) {
            spec.requests.details.set_end_offset(None);
        }
        changes.end.into_iter().for_each(|end| job.move_end(&mut spec, end));
        let (spec, before) = (self.checked_spec(job, by, changes, spec)?, Arc::clone(&job.spec));
        self.store_update(cx.at, id, by, changes, spec)?;
        self.follow_update(cx.at, id, by, changes, &before);
        if changes.dependency.is_some() {
            self.evaluate_dependencies(cx, id);
        }
        cx.events.push(Event::JobChanged(id));
        Ok(Reply::Done)
    }

    /// Validates the update's partitions and dependency, and gives them and `spec` to the job.
    pub(crate) fn store_update(
        &mut self,
        at: Time,
        id: JobId,
        by: Actor,
        changes: &JobChanges,
        spec: JobSpec,
    ) -> Result<(), Refusal> {
        let job = &self.jobs[&id];
        let timed = changes.time_limit.is_some() || changes.end.is_some();
        let time_limit = spec.time_limit.filter(|limit| timed && *limit != job.time_limit);
        let nice = changes.nice.map(|nice| (job.spec.nice, nice));
        let partitions =
            changes.partitions.as_ref().map(|it| self.known_partitions(it)).transpose()?;
        let read = |text| self.read_dependencies(Some(id), job.spec.client_release, text);
        let depends = changes.dependency.as_deref().map(read).transpose()?;
        if job.base == JobBase::Pending {
            // The update of a job that is being requeued applied to its submitted request.
            self.submitted_requests.remove(&id);
        }
        self.change_job(at, id, |job, _| {
            job.spec = Arc::new(spec);
            if let Some(depends) = depends {
                job.depends = depends.map(Box::new);
            }
            if let Some(names) = partitions {
                job.partition = names[0].clone();
                job.spec_mut().partitions = names.clone();
                job.partitions = names.into();
            }
            if let Some(limit) = time_limit {
                job.time_limit = limit;
                job.time_limit_fixed = by.privileged;
            }
            if let Some((before, nice)) = nice {
                change_nice(job, before, nice);
            }
            if let (Some(most), Some(array)) = (changes.array_running_max, &mut job.array) {
                array.running_max = Some(most).filter(|most| *most > 0);
            }
            reset_pending_reason(job, at);
        });
        Ok(())
    }

    /// Validates the updated spec.
    pub(crate) fn checked_spec(
        &self,
        job: &Job,
        by: Actor,
        changes: &JobChanges,
        mut spec: JobSpec,
    ) -> Result<JobSpec, Refusal> {
        if changes.core_spec.is_some() && !self.settings.core_spec_by_jobs {
            return Err(Refusal::from(Errno::ESLURM_ACCESS_DENIED));
        }
        if changes.mcs_label.is_some() {
            self.resolve_mcs_label(&mut spec)?;
        }
        if changes.wckey.is_some() {
            self.resolve_wckey(&mut spec)?;
        }
        if job.base == JobBase::Pending {
            check_shape(&spec)?;
        }
        if changes.reservation.is_some() {
            self.check_reservation(&spec)?;
        }
        if changes.licenses.is_some() {
            self.check_licenses(&spec)?;
        }
        if changes.tres != TresChanges::default() {
            self.check_gres_types(&spec)?;
        }
        if changes.qos.is_some() && self.settings.accounting.is_current() {
            let keeps = spec.qos == job.spec.qos && spec.requests.is_qos_granted;
            spec.requests.is_qos_granted = by.privileged || keeps;
        }
        Ok(spec)
    }

    /// Checks that every requested GRES is in `GresTypes`.
    pub(crate) fn check_gres_types(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let refuse = |text: String| Refusal::new(Errno::ESLURM_INVALID_GRES, text);
        let requested = match self.version() < CLUSTER_VERSION_SHAPES {
            true => GresRequest::of(&spec.requests, &spec.size).map_err(|fault| refuse(fault.0))?,
            false => crate::shape::request::gres_requests(spec),
        };
        let known = |request: &&GresRequest| self.settings.gres_types.contains(&request.name);
        match requested.iter().find(|request| !known(request)) {
            None => Ok(()),
            Some(request) => Err(refuse(format!("{} is not among GresTypes", request.name))),
        }
    }

    pub(crate) fn change_priority(
        &mut self,
        at: Time,
        id: JobId,
        by: Actor,
        change: PriorityChange,
    ) {
        let job = &self.jobs[&id];
        let (hold, nice) = (job.hold, job.spec.nice);
        match change {
            PriorityChange::Hold { as_user } => {
                let user = as_user || !by.privileged;
                // A user's hold does not weaken an administrator's.
                let (hold, reason) = match (user, hold == Hold::Admin && !by.privileged) {
                    (true, false) => (Hold::User, Reason::HeldUser),
                    (false, _) | (true, true) => (Hold::Admin, Reason::HeldAdmin),
                };
                self.change_job(at, id, |job, _| {
                    let before = job.reason;
                    hold_for(job, reason, "");
                    job.hold = hold;
                    if job.base != JobBase::Pending {
                        job.reason = before;
                    }
                });
            }
            PriorityChange::Release if hold != Hold::None => {
                let priority = self.next_priority(nice);
                self.change_job(at, id, |job, _| {
                    job.hold = Hold::None;
                    job.priority = priority;
                    job.priority_fixed = false;
                    job.flags.set(JobFlags::REQUEUE_HOLD | JobFlags::SPECIAL_EXIT, false);
                    job.reason_text = Box::default();
                    if job.base == JobBase::Pending {
                        let depends = job.dependency_reason(at);
                        job.reason = depends.unwrap_or(Reason::None);
                        let begin = job.spec.begin.map_or(at, |begin| begin.max(at));
                        job.eligible = depends.is_none().then_some(begin);
                        job.accrue = job.accrue.or(job.eligible);
                    }
                });
            }
            PriorityChange::Release => {
                let fixed = self.jobs[&id].priority_fixed;
                if fixed && by.privileged {
                    let priority = self.next_priority(nice);
                    self.change_job(at, id, |job, _| {
                        job.priority = priority;
                        job.priority_fixed = false;
                    });
                }
            }
            PriorityChange::Set(priority) => self.change_job(at, id, |job, _| {
                job.priority = priority.clamp(1, PRIORITY_MAX);
                // An explicit priority resets the nice value (`_update_job`).
                if job.spec.nice != 0 {
                    job.spec_mut().nice = 0;
                }
                job.priority_fixed = by.privileged;
            }),
        }
    }
}

fn change_nice(job: &mut Job, before: i32, nice: i32) {
    if job.priority_fixed || job.hold != Hold::None {
        return;
    }
    let moved = i64::from(job.priority) + i64::from(before) - i64::from(nice);
    let priority = moved.clamp(2, i64::from(PRIORITY_MAX));
    job.priority = u32::try_from(priority).expect("clamped to the u32 range");
}

/// Recomputes a pending job's reason and eligible time after an update.
fn reset_pending_reason(job: &mut Job, at: Time) {
    if !job.is_startable() || job.hold != Hold::None {
        return;
    }
    let begin = job.spec.begin.filter(|begin| *begin > at);
    let free = if begin.is_some() { Reason::BeginTime } else { Reason::None };
    let depends = job.dependency_reason(at);
    job.reason = depends.unwrap_or(free);
    job.reason_text = Box::default();
    job.eligible = begin.or(job.eligible).or(Some(at)).filter(|_| depends.is_none());
}

fn text(target: &mut Option<String>, change: &Option<String>) {
    if let Some(text) = change {
        *target = (!text.is_empty()).then(|| text.clone());
    }
}

fn value<T: Clone>(target: &mut T, change: &Option<T>) {
    if let Some(value) = change {
        *target = value.clone();
    }
}

fn option<T: Clone>(target: &mut Option<T>, change: &Option<T>) {
    if change.is_some() {
        target.clone_from(change);
    }
}

/// The job's spec with `changes` applied.
pub(crate) fn changed_spec(job: &Job, changes: &JobChanges) -> JobSpec {
    changed_request(job, (*job.spec).clone(), changes)
}

/// Applies `changes` to `spec`, a request of `job`.
pub(crate) fn changed_request(job: &Job, mut spec: JobSpec, changes: &JobChanges) -> JobSpec {
    value(&mut spec.nice, &changes.nice);
    option(&mut spec.time_limit, &changes.time_limit);
    option(&mut spec.time_min, &changes.time_min);
    option(&mut spec.begin, &changes.begin);
    option(&mut spec.deadline, &changes.deadline);
    value(&mut spec.name, &changes.name);
    text(&mut spec.account, &changes.account);
    text(&mut spec.qos, &changes.qos);
    if changes.qos.is_some() {
        spec.clear_qos_request();
    }
    text(&mut spec.comment, &changes.comment);
    text(&mut spec.admin_comment, &changes.admin_comment);
    text(&mut spec.requests.extra, &changes.extra);
    text(&mut spec.requests.licenses, &changes.licenses);
    text(&mut spec.requests.dependency, &changes.dependency);
    if let Some(names) = &changes.reservation {
        spec.requests.reserve(Some(names));
    }
    text(&mut spec.requests.wckey, &changes.wckey);
    value(&mut spec.work_dir, &changes.work_dir);
    text(&mut spec.streams.std_in, &changes.std_in);
    text(&mut spec.streams.std_out, &changes.std_out);
    text(&mut spec.streams.std_err, &changes.std_err);
    text(&mut spec.features, &changes.features);
    value(&mut spec.nodes_required, &changes.nodes_required);
    value(&mut spec.nodes_excluded, &changes.nodes_excluded);
    option(&mut spec.sharing, &changes.sharing);
    value(&mut spec.contiguous, &changes.contiguous);
    option(&mut spec.requeue, &changes.requeue);
    value(&mut spec.mail.types, &changes.mail_types);
    text(&mut spec.mail.user, &changes.mail_user);
    text(&mut spec.requests.prefer, &changes.prefer);
    text(&mut spec.requests.cluster_features, &changes.cluster_features);
    text(&mut spec.requests.mcs_label, &changes.mcs_label);
    value(&mut spec.requests.site_factor, &changes.site_factor);
    option(&mut spec.requests.delay_boot_s, &changes.delay_boot_s);
    value(&mut spec.reboot, &changes.reboot);
    if let Some((count, wait)) = changes.switches {
        spec.requests.switches = (count > 0).then_some((count, wait));
    }
    change_tres(&mut spec.requests, &changes.tres);
    change_size(&mut spec, changes);
    if changes.memory.is_some() {
        spec.requests.bitflags |= crate::MEMORY_SET;
    }
    change_end(job, &mut spec, changes);
    spec
}

fn change_tres(requests: &mut Requests, changes: &TresChanges) {
    text(&mut requests.tres_bind, &changes.bind);
    text(&mut requests.tres_freq, &changes.freq);
    text(&mut requests.tres_per_job, &changes.per_job);
    text(&mut requests.tres_per_node, &changes.per_node);
    text(&mut requests.tres_per_socket, &changes.per_socket);
    text(&mut requests.tres_per_task, &changes.per_task);
    text(&mut requests.cpus_per_tres, &changes.cpus_each);
    text(&mut requests.mem_per_tres, &changes.memory_each);
}

fn change_size(spec: &mut JobSpec, changes: &JobChanges) {
    let size = &mut spec.size;
    if let Some((least, most)) = changes.nodes {
        size.nodes_min = least;
        size.nodes_max = most;
    }
    if let Some((least, most)) = changes.cpus {
        size.cpus_min = least.max(1);
        size.cpus_max = most;
    }
    option(&mut size.tasks, &changes.tasks);
    option(&mut size.cpus_per_task, &changes.cpus_per_task);
    option(&mut size.cpus_per_node_min, &changes.cpus_per_node_min);
    if let Some(least) = changes.cpus_per_node_min.filter(|_| changes.cpus.is_none()) {
        size.cpus_min = size.cpus_min.max(u32::from(least).saturating_mul(size.nodes_min.max(1)));
    }
    let [sockets, cores, threads] = &changes.shape;
    option(&mut size.sockets_per_node, sockets);
    option(&mut size.cores_per_socket, cores);
    option(&mut size.threads_per_core, threads);
    option(&mut size.tasks_per_node, &changes.tasks_per_node);
    option(&mut size.memory, &changes.memory);
    value(&mut size.tmp_disk_mb, &changes.tmp_disk_mb);
    if let Some(kept) = changes.core_spec {
        size.core_spec = (kept != u16::MAX).then_some(kept);
    }
    if changes.cpus.is_none() && (changes.tasks.is_some() || changes.cpus_per_task.is_some()) {
        let needed = size.tasks_or_default().saturating_mul(size.cpus_per_task_or_default());
        size.cpus_min = needed.max(1);
    }
}

/// Converts an `EndTime` update of a running job to a time limit.
fn change_end(job: &Job, spec: &mut JobSpec, changes: &JobChanges) {
    if let (Some(end), Some(start)) = (changes.end, job.start) {
        let seconds = end.since(start).as_secs();
        let minutes = u32::try_from(seconds.div_ceil(60)).unwrap_or(u32::MAX - 2);
        spec.time_limit = Some(Limit::Max(minutes.max(1)));
    }
}
