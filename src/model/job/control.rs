//! Cancelling, signalling and requeueing jobs.

use flurm_base::{AttemptId, JobId, Time};

use crate::cluster::apply::{Context, Events, Outcome};
use crate::job::lifecycle::{Ending, hold_for};
use crate::signals::{SIGCONT, SIGKILL, SIGSTOP};
use crate::{
    Actor, CLUSTER_VERSION_DETAILS, Cluster, EndCause, Errno, Event, Hold, Job, JobBase, JobFlags,
    Launch, Reason, Refusal, Reply, RequeueFlags, SignalRequest,
};

/// `KILL_JOB_BATCH`: the batch script only.
const KILL_JOB_BATCH: u16 = 1 << 0;
/// `KILL_STEPS_ONLY`: everything but the batch script.
const KILL_STEPS_ONLY: u16 = 1 << 2;
/// `KILL_HURRY`: skip burst buffer stage-out.
pub(crate) const KILL_HURRY: u16 = 1 << 5;
/// How many undelivered signals a job keeps; more are refused.
pub(crate) const SIGNALS_MAX: usize = 16;

/// Whether a signal targets both the batch script and the steps.
pub(crate) fn is_whole(flags: u16) -> bool {
    flags & (KILL_STEPS_ONLY | KILL_JOB_BATCH) == 0
}

impl Cluster {
    pub(crate) fn kill(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        by: Actor,
        signal: u16,
        flags: u16,
    ) -> Outcome {
        self.find_job(id)?;
        let kills = signal == SIGKILL;
        let whole = is_whole(flags) || self.has_no_running_script(id);
        if flags & KILL_HURRY != 0 && kills && self.hurry_burst(cx, id) {
            return Ok(Reply::Done);
        }
        let job = self.find_job(id)?;
        let ends = kills && whole && !job.base.is_terminal();
        if ends && job.is_cron() {
            self.disable_cron(cx.at, id, flags)?;
        }
        let job = self.find_job(id)?;
        match job.base {
            // Only a filter of `scancel --ctld` can select a part of a pending hetjob.
            JobBase::Pending if job.is_led() && !cx.is_for_component => {
                Err(Refusal::from(Errno::ESLURM_NOT_WHOLE_HET_JOB))
            }
            JobBase::Pending if kills => {
                self.change_job(cx.at, id, |job, _| job.ended_by = Some(by.uid));
                Ok(self.cancel_pending(cx, id, JobBase::Cancelled))
            }
            JobBase::Pending => Err(Refusal::from(Errno::ESLURM_TRANSITION_STATE_NO_UPDATE)),
            JobBase::Running | JobBase::Suspended if kills && whole => {
                let unconfirmed = matches!(job.launch, Launch::Needed { .. });
                flurm_base::sometimes!(unconfirmed, "a job was cancelled while it was launched");
                self.change_job(cx.at, id, |job, _| job.ended_by = Some(by.uid));
                let ending =
                    Ending::new(JobBase::Cancelled, EndCause::Killed, self.kept_reason(id));
                self.end_attempt(cx, id, ending);
                Ok(Reply::Done)
            }
            JobBase::Running => self.send_signal(cx, id, signal, flags),
            JobBase::Suspended => Err(Refusal::from(Errno::ESLURM_TRANSITION_STATE_NO_UPDATE)),
            _ => Err(Refusal::from(Errno::ESLURM_ALREADY_DONE)),
        }
    }

    /// The reason of a running job after its cancellation: only the end of its prologs clears `Prolog`.
    fn kept_reason(&self, id: JobId) -> Reason {
        match self.jobs[&id].reason {
            Reason::Prolog if self.version() >= CLUSTER_VERSION_DETAILS => Reason::Prolog,
            _ => Reason::None,
        }
    }

    /// Whether a job is suspended or CONFIGURING, so that SIGKILL for any part of it cancels it (`job_signal`).
    fn has_no_running_script(&self, id: JobId) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return false;
        }
        let job = &self.jobs[&id];
        job.base == JobBase::Suspended || job.flags.has(JobFlags::CONFIGURING)
    }

    /// Ends a pending job with state `base`. A requeued job that is still completing finishes its
    /// cleanup but does not run again.
    pub(crate) fn cancel_pending(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        base: JobBase,
    ) -> Reply {
        let at = cx.at;
        if self.cancel_remotely(cx, id) {
            return Reply::Done;
        }
        self.store_final_priority(at, id);
        let cleaned = self.jobs[&id].allocation.is_some();
        flurm_base::sometimes!(cleaned, "a job was cancelled while its nodes cleaned up");
        self.change_job(at, id, |job, _| {
            job.base = base;
            job.flags.set(JobFlags::REQUEUE_HOLD | JobFlags::SPECIAL_EXIT, false);
            job.launch = Launch::None;
            if job.allocation.is_none() {
                job.start = Some(at);
                job.end = Some(at);
            }
        });
        cx.events.push(Event::JobChanged(id));
        self.queue_end_mail(at, id);
        self.abort_allocation(at, id);
        self.complete_cleanup(cx, id);
        if !cx.is_for_component {
            self.cancel_components(cx, id);
        }
        Reply::Done
    }

    /// Ends a pending job that can no longer finish before its deadline.
    pub(crate) fn miss_deadline(&mut self, cx: &mut Context<'_>, id: JobId) -> Reply {
        let reply = self.cancel_pending(cx, id, JobBase::Deadline);
        let is_current = self.version() >= crate::CLUSTER_VERSION_LIMITS;
        let keeps_status = self.version() < CLUSTER_VERSION_DETAILS;
        self.change_job(cx.at, id, |job, _| {
            job.reason = Reason::Deadline;
            if is_current {
                job.reason_text = Box::default();
                job.exit_status = if keeps_status { job.exit_status.max(1) } else { 1 };
            }
        });
        reply
    }

    pub(crate) fn warn(&mut self, cx: &mut Context<'_>, id: JobId, attempt: AttemptId) -> Reply {
        let job = self.jobs.get(&id).filter(|job| job.attempt == attempt);
        let Some(warning) = job.and_then(|job| job.spec.warning.filter(|_| is_due(job, cx.at)))
        else {
            return Reply::Stale;
        };
        self.change_job(cx.at, id, |job, _| job.warned = true);
        cx.events.push(Event::JobChanged(id));
        if self.has_yet_to_begin(&self.jobs[&id]) {
            // It is due again once the job's time counts.
            return Reply::Done;
        }
        self.continue_for_warning(cx.at, id, warning.flags);
        // The warning is dropped if it is refused, as for a job without a batch script.
        let _ = self.send_signal(cx, id, warning.signal, warning.flags);
        Reply::Done
    }

    /// Sends SIGCONT to the targets of a warning, if both fit into the queue.
    fn continue_for_warning(&mut self, at: Time, id: JobId, flags: u16) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return;
        }
        self.change_job(at, id, |job, _| {
            let has_target = flags & KILL_JOB_BATCH == 0 || job.is_batch();
            if has_target && job.signals.len() + 2 <= SIGNALS_MAX {
                let sequence = job.signal_next;
                job.signal_next = job.signal_next.wrapping_add(1);
                job.signals.push(SignalRequest { sequence, signal: SIGCONT, flags, at });
                job.flags.set(JobFlags::SIGNALING, true);
            }
        });
    }

    fn send_signal(&mut self, cx: &mut Context<'_>, id: JobId, signal: u16, flags: u16) -> Outcome {
        let at = cx.at;
        let job = self.find_job(id)?;
        if flags & KILL_JOB_BATCH != 0 && !job.is_batch() {
            return self.signal_missing_script(job);
        }
        let stops = signal == SIGSTOP || signal == SIGCONT;
        let busy = stops && job.flags.has(JobFlags::SIGNALING);
        if busy || job.signals.len() >= SIGNALS_MAX {
            let text = "earlier signals have not been delivered yet";
            return Err(Refusal::new(Errno::ESLURM_TRANSITION_STATE_NO_UPDATE, text));
        }
        self.change_job(at, id, |job, _| {
            let sequence = job.signal_next;
            job.signal_next = job.signal_next.wrapping_add(1);
            job.signals.push(SignalRequest { sequence, signal, flags, at });
            job.flags.set(JobFlags::SIGNALING, stops || job.flags.has(JobFlags::SIGNALING));
        });
        cx.events.push(Event::JobChanged(id));
        Ok(Reply::Done)
    }

    /// Handles a signal for the script of a job that has none. Slurm counts every component of a
    /// batch hetjob as a batch job, so it succeeds there without an effect.
    fn signal_missing_script(&self, job: &Job) -> Outcome {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return Err(Refusal::from(Errno::ESLURM_JOB_SCRIPT_MISSING));
        }
        match job.het.as_ref().and_then(|het| self.jobs.get(&het.leader)) {
            Some(leader) if leader.is_batch() => Ok(Reply::Done),
            _ => Err(Refusal::from(Errno::ESLURM_JOB_SCRIPT_MISSING)),
        }
    }

    pub(crate) fn signal_delivered(
        &mut self,
        id: JobId,
        attempt: AttemptId,
        sequence: u32,
        events: &mut Events,
    ) -> Reply {
        let Some(job) = self.jobs.get(&id).filter(|job| job.attempt == attempt) else {
            return Reply::Stale;
        };
        if !job.signals.iter().any(|request| request.sequence == sequence) {
            return Reply::Stale;
        }
        let (at, has_processes) = (self.updated.jobs, self.has_processes(job));
        self.change_job(at, id, |job, _| {
            let has_sequence = |request: &SignalRequest| request.sequence == sequence;
            let signal =
                job.signals.iter().find(|request| has_sequence(request)).map(|one| one.signal);
            job.signals.retain(|request| !has_sequence(request));
            match signal {
                Some(SIGSTOP) => job.flags.set(JobFlags::STOPPED, has_processes),
                Some(SIGCONT) if has_processes => job.flags.set(JobFlags::STOPPED, false),
                Some(SIGCONT) => {}
                Some(_) | None => return,
            }
            job.flags.set(JobFlags::SIGNALING, false);
        });
        events.push(Event::JobChanged(id));
        Reply::Done
    }

    /// Whether a job has a step on some node. SIGSTOP and SIGCONT do not change the state of one without.
    fn has_processes(&self, job: &Job) -> bool {
        let has_own_step =
            job.is_batch() || self.settings.programs.has(crate::prolog_flags::CONTAIN);
        self.version() < CLUSTER_VERSION_DETAILS
            || has_own_step && !job.flags.has(JobFlags::CONFIGURING)
            || self.steps.get(&job.id).is_some_and(|steps| !steps.running.is_empty())
    }

    /// Handles `scontrol requeue`.
    pub(crate) fn requeue_job(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        flags: RequeueFlags,
    ) -> Outcome {
        let earliest = self.settings.requeue_delay.after_command(cx.at);
        let earliest = earliest.filter(|_| self.settings.revised_job_control);
        self.requeue_job_from(cx, id, flags, earliest)
    }

    /// Requeues a job, which starts no sooner than `earliest`.
    pub(crate) fn requeue_job_from(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        flags: RequeueFlags,
        earliest: Option<Time>,
    ) -> Outcome {
        let at = cx.at;
        let job = self.find_job(id)?;
        let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
        if flags.incomplete_only && !runs {
            return Ok(Reply::Done);
        }
        self.check_requeue(job)?;
        let held = flags.hold || flags.special_exit;
        let back_off = self.settings.requeue_delay.after_request(job);
        let back_off = back_off.filter(|_| earliest.is_some() || !job.spec.is_expediting());
        let begin = back_off.max(earliest);
        if begin > Some(at).max(job.spec.begin) && !held && !job.is_cron() {
            if back_off > Some(at) {
                flurm_base::sometimes!("a job that is requeued again and again had to wait");
            }
            self.change_job(at, id, |job, _| job.spec_mut().begin = begin);
        }
        if held {
            self.change_job(at, id, |job, _| mark_requeue_hold(job, flags));
        }

        if runs {
            self.requeue_attempt(cx, id, Reason::Cleaning);
        } else {
            if self.jobs[&id].is_finished() {
                self.remember_tres(at, id);
            }
            self.change_job(at, id, |job, _| {
                job.restarts = job.restarts.saturating_add(1);
                job.base = JobBase::Pending;
                job.reason = Reason::Cleaning;
            });
            self.complete_cleanup(cx, id);
        }
        if held {
            self.change_job(at, id, |job, _| mark_requeue_hold(job, flags));
            self.update_eligibility(at, id);
        }
        cx.events.push(Event::JobChanged(id));
        Ok(Reply::Done)
    }

    pub(crate) fn check_requeue(&self, job: &Job) -> Result<(), Refusal> {
        let placed = job.partitions.iter().any(|name| self.partitions.contains_key(name));
        if !placed || job.spec.requeue != Some(true) {
            return Err(Refusal::from(Errno::ESLURM_DISABLED));
        }
        if job.is_led() {
            return Err(Refusal::from(Errno::ESLURM_NOT_HET_JOB_LEADER));
        }
        if !job.is_batch() {
            return Err(Refusal::from(Errno::ESLURM_BATCH_ONLY));
        }
        if job.base == JobBase::Pending {
            return Err(Refusal::from(Errno::ESLURM_JOB_PENDING));
        }
        self.check_fenced(job)
    }
}

fn is_due(job: &Job, at: Time) -> bool {
    job.warning_due().is_some_and(|due| due <= at)
}

pub(crate) const SPECIAL_EXIT_TEXT: &str = "job requeued in special exit state";

// REQUEUE_HOLD is the state of a job that failed to launch too often; one held by `requeuehold` is
// plainly PENDING, and shows SPECIAL_EXIT when asked to (source: `_job_requeue_op`).
pub(crate) fn mark_requeue_hold(job: &mut Job, flags: RequeueFlags) {
    let text = if flags.hold { "job requeued in held state" } else { SPECIAL_EXIT_TEXT };
    hold_for(job, Reason::HeldUser, text);
    job.hold = Hold::User;
    job.flags.set(JobFlags::REQUEUE_HOLD, false);
    job.flags.set(JobFlags::SPECIAL_EXIT, flags.special_exit);
}
