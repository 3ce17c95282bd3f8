//! Lifecycle of a started attempt: launch, termination, cleanup and requeue.
//!
//! Invariant: a job gets a new attempt only once each of its nodes has confirmed that the previous
//! one is gone or has been fenced, so at most one attempt is alive. See `node::fence` for lost nodes.

use flurm_base::slurm::signal::SIG_OOM;
use flurm_base::{AttemptId, JobId, Span, Time};

use crate::cluster::apply::{Context, Nodes};
use crate::cluster::index::{end_due, over_time_limit_of};
use crate::job::expedite::Attribution;
use crate::job::launch_failure::ERRNOS_OF_RACES;
use crate::{
    BatchEnd, CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_FABRIC, CLUSTER_VERSION_LIMITS, Cluster,
    EndCause, Event, Hold, Job, JobBase, JobFlags, Launch, NodeAllocationState, NodeFlags,
    NodeName, Reason, Reply, legacy,
};

/// How an attempt ends.
pub(crate) struct Ending {
    pub(crate) base: JobBase,
    pub(crate) cause: EndCause,
    pub(crate) reason: Reason,
    pub(crate) reason_text: Box<str>,
    pub(crate) exit_status: u32,
}

impl Ending {
    pub(crate) fn new(base: JobBase, cause: EndCause, reason: Reason) -> Self {
        Self { base, cause, reason, reason_text: Box::default(), exit_status: 0 }
    }

    pub(crate) fn requeue(reason: Reason) -> Self {
        Self::new(JobBase::Pending, EndCause::Killed, reason)
    }
}

impl Cluster {
    /// The job, if `attempt` is its current attempt.
    fn current(&self, id: JobId, attempt: AttemptId) -> Option<&Job> {
        self.jobs.get(&id).filter(|job| {
            job.attempt == attempt || flurm_base::planted::is("model_takes_stale_reports")
        })
    }

    /// Ends the attempt of a job that holds resources, and starts termination on its nodes.
    pub(crate) fn end_attempt(&mut self, cx: &mut Context<'_>, id: JobId, ending: Ending) {
        if self.version() < CLUSTER_VERSION_FABRIC {
            return legacy::rules::end_attempt(self, cx, id, ending);
        }
        let at = cx.at;
        self.store_final_priority(at, id);
        self.end_run_time(at, id, ending.base);
        let open = open_nodes(&self.jobs[&id]);
        self.drop_suspended_priority(at, id, &ending);
        if self.jobs[&id].flags.has(JobFlags::CONFIGURING) {
            // An orphan would keep a node that has failed to boot from being powered down.
            self.stop_attempt(cx, id, ending, &[]);
            open.iter().for_each(|name| self.stamp_unconfirmed_node(cx, name));
        } else {
            self.stop_attempt(cx, id, ending, &open);
        }
        self.charge_usage(id, Some(at));
        self.begin_cleanup(cx, id);
    }

    /// A job that ends under `scontrol suspend` keeps the priority that this has given it.
    pub(crate) fn drop_suspended_priority(&mut self, at: Time, id: JobId, ending: &Ending) {
        if self.jobs[&id].gives_cpus_away() && ending.base.is_terminal() {
            self.change_job(at, id, |job, _| job.priority = 0);
        }
    }

    /// Records the end of an attempt that may still have processes on the nodes `open`.
    pub(crate) fn stop_attempt(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        ending: Ending,
        open: &[NodeName],
    ) {
        let (at, epilog) = (cx.at, self.settings.programs.epilog);
        // Never set below cluster version 27.
        let has_node_epilog = self.setting_details().has_epilog;
        self.change_job(at, id, |job, nodes| {
            assert!(!job.base.is_terminal(), "attempt ended twice");
            let waited = job.flags.has(JobFlags::CONFIGURING);
            // No node runs its `Epilog` before `PrologSlurmctld` has succeeded (`deallocate_nodes`).
            let runs_epilog = has_node_epilog && job.programs.prolog.is_none();
            job.flags.set(JobFlags::SIGNALING | JobFlags::STOPPED | JobFlags::CONFIGURING, false);
            job.reason = ending.reason;
            job.reason_text = ending.reason_text;
            job.exit_status = ending.exit_status;
            // A suspended job's end time is the time of its suspension (`job_signal`).
            let last = job.suspend.filter(|_| job.base == JobBase::Suspended).unwrap_or(at);
            job.end = Some(job.start.map_or(last, |start| start.max(last)));
            if let Some(suspension) = &mut job.suspension {
                suspension.untold.clear();
            }
            job.base = ending.base;
            job.end_cause = Some(ending.cause);
            if !flurm_base::planted::is("model_launches_what_has_ended") {
                job.launch = Launch::None;
            }
            job.preempt_grace = None;
            job.leaves_by = None;
            job.programs = crate::ProgramsDue { prolog: None, epilog: epilog.then_some(at) };
            job.signals.clear();
            job.unready.clear();
            end_shares(job, nodes, at, |_| true);
            // A CONFIGURING job launched nothing, so only the `Epilog` of nodes that are up is awaited.
            if waited && let Some(allocation) = &mut job.allocation {
                let is_up = |node: &crate::Node| {
                    (node.is_responding() || !node.is_down()) && !node.boots_for_jobs()
                };
                for share in allocation.all_mut() {
                    if !(runs_epilog && nodes.get(&share.node).is_some_and(is_up)) {
                        share.state = NodeAllocationState::Freed;
                    }
                }
            }
        });
        self.record_job(at, id);
        self.orphan_unconfirmed(cx, id, open);
    }

    pub(crate) fn begin_cleanup(&mut self, cx: &mut Context<'_>, id: JobId) {
        let at = cx.at;
        self.queue_end_mail(at, id);
        self.end_steps(at, id);
        self.complete_freed_steps(cx, id);
        let attempt = self.jobs[&id].attempt;
        cx.events.push(Event::JobEnding(id, attempt));
        self.touch_nodes_of(cx, id);
        if self.version() < CLUSTER_VERSION_DETAILS {
            self.complete_cleanup(cx, id);
            return self.end_components(cx, id);
        }
        // First, because the next attempt no longer shows how this one has ended.
        self.end_components(cx, id);
        self.complete_cleanup(cx, id);
    }

    /// Ends the attempt and requeues the job once its nodes have confirmed.
    pub(crate) fn requeue_attempt(&mut self, cx: &mut Context<'_>, id: JobId, reason: Reason) {
        self.requeue_with(cx, id, Ending::requeue(reason));
    }

    pub(crate) fn requeue_with(&mut self, cx: &mut Context<'_>, id: JobId, ending: Ending) {
        self.change_job(cx.at, id, |job, _| job.restarts = job.restarts.saturating_add(1));
        self.end_attempt(cx, id, ending);
    }

    pub(crate) fn touch_nodes_of(&mut self, cx: &mut Context<'_>, id: JobId) {
        let shares = self.jobs[&id].allocation.iter().flat_map(|all| all.all());
        let names: Vec<NodeName> = shares.map(|share| share.node.clone()).collect();
        for name in names {
            self.touch_node(cx, &name);
        }
    }

    /// If cleanup is complete, finishes the job or requeues it with a new attempt.
    pub(crate) fn complete_cleanup(&mut self, cx: &mut Context<'_>, id: JobId) {
        let at = cx.at;
        let job = &self.jobs[&id];
        let open = job.allocation.as_deref().is_some_and(crate::Allocation::is_open);
        if !open {
            self.layer_charges.remove(&id);
        }
        let early = flurm_base::planted::is("model_requeues_before_confirmation");
        let cleans = open || job.programs.epilog.is_some();
        if cleans && !(early && job.base == JobBase::Pending) {
            return;
        }
        match job.base {
            JobBase::Running | JobBase::Suspended => {}
            JobBase::Pending => {
                self.end_burst(cx, id, false);
                self.clear_steps(at, id);
                self.queue_new_attempt(cx, id);
            }
            JobBase::Cancelled | JobBase::Deadline => self.finish_job(cx, id),
            _ if job.is_cron() => {
                self.record_automatic_requeue(at, id);
                self.change_job(at, id, |job, _| job.restarts = job.restarts.saturating_add(1));
                self.end_burst(cx, id, true);
                self.clear_steps(at, id);
                self.queue_new_attempt(cx, id);
            }
            _ => self.finish_job(cx, id),
        }
    }

    fn finish_job(&mut self, cx: &mut Context<'_>, id: JobId) {
        self.show_prolog_status(cx.at, id);
        self.end_expediting(cx.at, id);
        self.end_burst(cx, id, true);
        self.clear_steps(cx.at, id);
        cx.events.push(Event::JobEnded(id, self.jobs[&id].attempt));
    }

    /// Queues a new attempt after the previous one is cleaned up on all nodes.
    pub(crate) fn queue_new_attempt(&mut self, cx: &mut Context<'_>, id: JobId) {
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::queue_new_attempt(self, cx, id);
        }
        let at = cx.at;
        self.record_last(at, id, false);
        self.forget_failed_prolog(at, id);
        self.remember_billing(at, id);
        self.remember_selection(at, id);
        self.remember_batch_host(at, id);
        self.forget_deleted_reservations(at, id);
        self.restore_request(at, id);
        self.expedite_or_hold(at, id);
        let job = &self.jobs[&id];
        let is_automatic = job.failed_node.is_some() || self.is_requeued_by_exit(job);
        // Slurm adds a second to `requeue_delay`, so attempts never start in the same second.
        let attempt = self.renew_attempt(at, id, Span::secs(1));
        if is_automatic {
            self.keep_time_limit(at, id)
        } else {
            self.refresh_time_limit(at, id)
        }
        self.hold_for_invalid_licenses(cx, id);
        self.update_eligibility(at, id);
        self.defer_dependencies(id);
        cx.events.push(Event::JobRequeued(id, attempt));
    }

    /// Makes a job pending under a new attempt. Its exit code stays until a release or its start.
    pub(crate) fn renew_attempt(&mut self, at: Time, id: JobId, extra: Span) -> AttemptId {
        let attempt = self.next_attempt(at);
        let job = &self.jobs[&id];
        let lost = !job.partitions.iter().any(|name| self.partitions.contains_key(name));
        let (nice, keeps) = (job.spec.nice, job.hold != Hold::None || job.priority_fixed);
        let delayed = self.settings.requeue_delay.after_cleanup(at, extra);
        let begins = self.begin_again(at, job).max(delayed.filter(|_| !job.spec.is_expediting()));
        let keeps_partition =
            job.partitions.contains(&job.partition) && self.partitions.contains_key(&job.partition);
        let (submit, derived_exit_status) = self.inherited_fields(at, job, begins);
        let priority = if keeps || lost { job.priority } else { self.next_priority(nice) };
        self.change_job(at, id, |job, _| {
            assert!(attempt > job.attempt, "attempt IDs must increase");
            job.attempt = attempt;
            job.base = JobBase::Pending;
            job.flags.set(JobFlags::LAUNCH_FAILED | JobFlags::REVOKED, false);
            job.submit = submit;
            job.priority = priority;
            clear_run(job);
            job.clear_end_offset();
            job.resized = None;
            job.derived_exit_status = derived_exit_status;
            if !keeps_partition {
                job.partition = job.partitions[0].clone();
            }

            if !job.time_limit_fixed {
                job.time_limit = job.spec.time_limit.unwrap_or(job.time_limit);
            }
            if begins != job.spec.begin {
                job.spec_mut().begin = begins;
            }
            let begin = begins.map_or(at, |begin| begin.max(at));
            job.eligible = (job.hold == Hold::None).then_some(begin);
            job.accrue = job.eligible;
            if job.hold == Hold::None {
                job.reason = if begin > at { Reason::BeginTime } else { Reason::None };
                job.reason_text = Box::default();
            }
            if lost {
                hold_for(job, Reason::FailDownPartition, "its partition was removed");
            }
        });
        attempt
    }

    /// The `SubmitTime` and `DerivedExitCode` of a new attempt that may start at `begin`. Two attempts have
    /// different seconds, unless the new one could then start before its submission.
    fn inherited_fields(&self, at: Time, job: &Job, begin: Option<Time>) -> (Time, u32) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return (at, 0);
        }
        let later = at + Span::secs(1);
        let is_later = at.secs() == job.submit.secs() && begin >= Some(later);
        (if is_later { later } else { at }, job.derived_exit_status)
    }

    pub(crate) fn launch_confirmed(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        attempt: AttemptId,
        node: &NodeName,
    ) -> Reply {
        let at = cx.at;
        let Some(job) = self.current(id, attempt) else { return Reply::Stale };
        let awaited = matches!(job.launch, Launch::Needed { .. });
        if !awaited && !flurm_base::planted::is("model_confirms_what_is_not_launched") {
            return Reply::Stale;
        }
        if batch_host(job) != Some(node) {
            return Reply::Stale;
        }
        self.change_job(at, id, |job, _| job.launch = Launch::Confirmed { at });
        cx.events.push(Event::JobChanged(id));
        Reply::Done
    }

    pub(crate) fn launch_failed(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        attempt: AttemptId,
        node: &NodeName,
        errno: u32,
    ) -> Reply {
        let Some(job) = self.current(id, attempt) else { return Reply::Stale };
        let Launch::Needed { .. } = job.launch else { return Reply::Stale };
        if batch_host(job) != Some(node) {
            return Reply::Stale;
        }
        self.fail_launch_on(cx, id, node, errno, 0);
        Reply::Done
    }

    /// Drains a node as `SlurmUser`. A node that is already drained keeps its reason.
    pub(crate) fn drain(&mut self, cx: &mut Context<'_>, name: &NodeName, reason: &str) {
        let at = cx.at;
        if !self.nodes.contains_key(name) {
            return;
        }
        let (uid, keeps_reason) = (self.settings.slurm_uid, self.keeps_reason(name));
        self.change_node(cx, name, |node| {
            if !node.flags.has(NodeFlags::DRAIN) {
                node.flags.set(NodeFlags::DRAIN, true);
                if !keeps_reason {
                    node.set_reason(at, uid, reason);
                }
            }
        });
    }

    /// Whether a node has a reason that an automatic drain does not replace.
    fn keeps_reason(&self, name: &NodeName) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return false;
        }
        let reason = &self.nodes[name].reason;
        !reason.is_empty() && !reason.starts_with(crate::NOT_RESPONDING)
    }

    pub(crate) fn batch_complete(&mut self, cx: &mut Context<'_>, end: &BatchEnd) -> Reply {
        let Some(job) = self.current(end.job, end.attempt) else { return Reply::Stale };
        let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
        if batch_host(job) != Some(&end.node) {
            return Reply::Stale;
        }
        if !runs {
            return self.late_end(cx, end);
        }
        if end.node_restarted {
            flurm_base::sometimes!("a node reported a batch script lost in its restart");
            self.count_lost_script(cx.at, end.job);
            self.fail_on_node(cx, end.job, &end.node);
            return Reply::Done;
        }
        let failed = end.errno != 0 && !ERRNOS_OF_RACES.contains(&end.errno);
        if failed {
            self.fail_launch_on(cx, end.job, &end.node, end.errno, end.status);
            return Reply::Done;
        }
        let ending = self.ending_of_status(end.status, end.out_of_memory);
        let failures =
            self.change_job(cx.at, end.job, |job, _| std::mem::take(&mut job.launch_failures));
        if self.exits_as_preempted(end.job) {
            self.finish_preemption(cx, end.job);
            return Reply::Done;
        }
        self.end_attempt(cx, end.job, ending);
        self.requeue_by_exit(cx, end);
        self.keep_launch_failures(cx.at, end.job, failures);
        Reply::Done
    }

    /// Leaves the count in the `BatchFlag` of a job that does not run again.
    fn keep_launch_failures(&mut self, at: Time, id: JobId, count: u16) {
        let is_final = self.job(id).is_some_and(|job| job.base.is_terminal() && !job.is_cron());
        if count > 0 && is_final && self.version() >= CLUSTER_VERSION_DETAILS {
            self.change_job(at, id, |job, _| job.launch_failures = count);
        }
    }

    fn is_requeued_by_exit(&self, job: &Job) -> bool {
        let (settings, code) = (&self.settings, exit_code(job.exit_status));
        job.end_cause == Some(EndCause::Finished)
            && (settings.requeue_exit.contains(code)
                || settings.requeue_exit_hold.contains(code)
                || code != 0 && self.may_expedite(job))
    }

    /// Applies `--requeue=expedite`, `RequeueExit` and `RequeueExitHold` (`_set_job_requeue_exit_value`).
    fn requeue_by_exit(&mut self, cx: &mut Context<'_>, end: &BatchEnd) {
        let code = exit_code(end.status);
        let settings = &self.settings;
        let job = &self.jobs[&end.job];
        let again = settings.requeue_exit.contains(code) || code != 0 && self.may_expedite(job);
        let special_exit = !again && settings.requeue_exit_hold.contains(code);
        let may = job.spec.requeue == Some(true) && !job.is_cron() && job.het.is_none();
        if !may || !(again || special_exit) {
            return;
        }
        self.record_automatic_requeue(cx.at, end.job);
        if code != 0 {
            self.begin_expediting(cx.at, end.job);
        }
        let flags = crate::RequeueFlags { special_exit, ..crate::RequeueFlags::default() };
        _ = self.requeue_job_from(cx, end.job, flags, None);
        if special_exit {
            // Only `scontrol requeuehold` describes the hold.
            self.change_job(cx.at, end.job, |job, _| job.reason_text = Box::default());
        }
    }

    /// Records the script's exit status for an attempt that has been terminated.
    fn late_end(&mut self, cx: &mut Context<'_>, end: &BatchEnd) -> Reply {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return legacy::rules::late_end(self, cx, end);
        }
        match end.node_restarted {
            true => Reply::Stale,
            false => self.keep_late_status(cx, end.job, end.status),
        }
    }

    /// Gives the wait status of a script or client to its terminated job, and to the components that
    /// the job leads, where they have none (`_job_complete`). Accounting does not get it.
    pub(crate) fn keep_late_status(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        status: u32,
    ) -> Reply {
        let job = &self.jobs[&id];
        let mut ids = if job.is_led() { vec![id] } else { self.components(job) };
        // A script reports before its job's cleanup ends, and a client at any time.
        let is_open = !job.is_batch() || job.flags.has(JobFlags::COMPLETING);
        let lacks_status = |job: &Job| {
            let was_terminated = job.end_cause != Some(EndCause::Finished);
            job.base.is_terminal() && is_open && was_terminated && job.exit_status == 0
        };
        ids.retain(|id| self.job(*id).is_some_and(lacks_status));
        if status == 0 || ids.is_empty() {
            return Reply::Stale;
        }
        flurm_base::sometimes!("a cancelled script told how it ended");
        for id in ids {
            self.change_job(cx.at, id, |job, _| job.exit_status = status);
            cx.events.push(Event::JobChanged(id));
        }
        Reply::Done
    }

    /// The job state that results from the wait status of a batch script or allocation client.
    pub(crate) fn ending_of_status(&self, status: u32, out_of_memory: bool) -> Ending {
        let signal = status & 0x7f;
        let of_memory = out_of_memory || status & 0xff == SIG_OOM;
        let (base, reason) = match (of_memory, signal, exit_code(status)) {
            (true, _, _) => (JobBase::OutOfMemory, Reason::OutOfMemory),
            (false, 0, 0) => (JobBase::Completed, Reason::None),
            (false, 0, _) => (JobBase::Failed, Reason::ExitCode),
            (false, _, _) => (JobBase::Failed, Reason::Signal),
        };
        let mut ending = Ending::new(base, EndCause::Finished, reason);
        if reason == Reason::Signal {
            ending.reason_text =
                format!("RaisedSignal:{signal}({})", self.signal_text(signal)).into();
        }
        ending.exit_status = status;
        ending
    }

    /// glibc's `strsignal`.
    fn signal_text(&self, signal: u32) -> String {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return crate::signals::text(signal).to_owned();
        }
        let text = match signal {
            16 => "Stack fault",
            17 => "Child exited",
            18 => "Continued",
            19 => "Stopped (signal)",
            20 => "Stopped",
            21 => "Stopped (tty input)",
            22 => "Stopped (tty output)",
            23 => "Urgent I/O condition",
            26 => "Virtual timer expired",
            27 => "Profiling timer expired",
            28 => "Window changed",
            29 => "I/O possible",
            30 => "Power failure",
            34..=64 => return format!("Real-time signal {}", signal - 34),
            32 | 33 | 65.. => return format!("Unknown signal {signal}"),
            _ => crate::signals::text(signal),
        };
        text.to_owned()
    }

    pub(crate) fn epilog_complete(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        attempt: AttemptId,
        node: &NodeName,
        rc: u32,
    ) -> Reply {
        let reply = self.epilog_of_share(cx, id, attempt, node, rc);
        // Must come second: on a node that an operator set DOWN, the call above can orphan the
        // attempt.
        let was_orphan = self.remove_orphan(cx, node, (id, attempt));
        flurm_base::sometimes!(was_orphan, "a node has ended what nobody wanted");
        if was_orphan { Reply::Done } else { reply }
    }

    fn epilog_of_share(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        attempt: AttemptId,
        node: &NodeName,
        rc: u32,
    ) -> Reply {
        let any = self.jobs.get(&id).filter(|_| flurm_base::planted::is("model_takes_any_epilog"));
        let Some(job) = any.or(self.current(id, attempt)) else { return Reply::Stale };
        let share = job.allocation.as_ref().and_then(|all| all.share(node));
        let Some(state) = share.map(|share| share.state) else { return Reply::Stale };
        match state {
            NodeAllocationState::Freed => return Reply::Stale,
            // The attempt should be running on the node, so it was lost.
            NodeAllocationState::Held => self.fail_on_node(cx, id, node),
            NodeAllocationState::Ending { .. } => {}
        }
        if rc != 0 {
            self.drain(cx, node, "Epilog error");
            self.note_node_fault(cx.at, id, node, Attribution::Certain);
        }
        self.free_share(cx, id, node);
        Reply::Done
    }

    /// Frees a job's allocation on one node.
    pub(crate) fn free_share(&mut self, cx: &mut Context<'_>, id: JobId, node: &NodeName) {
        let at = cx.at;
        if !self.release_share(at, id, node) {
            return;
        }
        cx.events.push(Event::JobChanged(id));
        self.complete_freed_steps(cx, id);
        if self.nodes.contains_key(node) {
            let partition = self.partitions.get(&self.jobs[&id].partition);
            let off = partition.is_some_and(|partition| partition.conf.power_down_on_idle)
                && self.settings.power.saves;
            self.stamp_freed_node(cx, node);
            if off {
                self.change_node(cx, node, |node| node.flags.set(NodeFlags::POWER_DOWN, true));
            }
            self.touch_node(cx, node);
        }
        self.complete_cleanup(cx, id);
        self.purge_removed_node(cx, node);
    }

    /// Handles the failure of a node of a running job: the attempt ends, or continues without the
    /// node (`--no-kill`).
    pub(crate) fn fail_on_node(&mut self, cx: &mut Context<'_>, id: JobId, node: &NodeName) {
        self.fail_on_node_with(cx, id, node, Attribution::Certain);
    }

    pub(super) fn fail_on_node_with(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        node: &NodeName,
        fault: Attribution,
    ) {
        let job = &self.jobs[&id];
        if !matches!(job.base, JobBase::Running | JobBase::Suspended) {
            // A script usually fails before its dead node is noticed.
            return self.note_node_fault(cx.at, id, node, fault);
        }
        let shares = job.allocation.as_ref().map_or(&[][..], |all| &all.shares);
        let gone = !shares.iter().any(|share| share.node == *node);
        let survives = self.may_lose_nodes(job) && shares.len() > 1;
        let has_no_script = self.settings.revised_job_control && !job.is_batch();
        if gone || (survives && (has_no_script || batch_host(job) != Some(node))) {
            self.kill_steps_on(cx, id, node);
            return self.shrink_job(cx, id, std::slice::from_ref(node));
        }
        let again = self.may_requeue(job);
        self.change_job(cx.at, id, |job, _| job.failed_node = Some(node.clone()));
        if again {
            flurm_base::sometimes!("a job was requeued because its node failed");
            self.remember_tres(cx.at, id);
            self.begin_expediting(cx.at, id);
            self.note_node_fault(cx.at, id, node, fault);
            self.requeue_attempt(cx, id, Reason::NodeDown);
        } else {
            let mut ending = Ending::new(JobBase::NodeFail, EndCause::Killed, Reason::NodeDown);
            ending.exit_status = 1;
            self.end_attempt(cx, id, ending);
        }
    }

    /// Whether `--no-kill` applies, which it does only once the job's nodes have booted.
    fn may_lose_nodes(&self, job: &Job) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return !job.spec.kill_on_node_fail;
        }
        !job.spec.kill_on_node_fail && !job.flags.has(JobFlags::CONFIGURING)
    }

    pub(crate) fn time_limit_reached(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        attempt: AttemptId,
    ) -> Reply {
        let at = cx.at;
        let Some(job) = self.jobs.get(&id).filter(|job| job.attempt == attempt) else {
            return Reply::Stale;
        };
        let over = over_time_limit_of(&self.partitions, &self.settings, job);
        let early = flurm_base::planted::is("model_ends_jobs_before_their_time");
        if end_due(job, over).is_none_or(|due| due > at && !early) {
            return Reply::Stale;
        }
        if job.preempt_grace.is_some_and(|room| room.until <= at) {
            self.finish_preemption(cx, id);
            return Reply::Done;
        }
        let late = job.deadline_due().is_some_and(|due| due <= at);
        if job.base == JobBase::Pending {
            return self.miss_deadline(cx, id);
        }
        if !late && job.leaves_by.is_none_or(|end| end > at) && self.has_yet_to_begin(job) {
            self.change_job(at, id, |job, _| job.count_time_limit_from(at));
            cx.events.push(Event::JobChanged(id));
            return Reply::Done;
        }
        let (base, reason) = match late {
            true => (JobBase::Deadline, Reason::Deadline),
            false => (JobBase::Timeout, Reason::TimeLimit),
        };
        flurm_base::sometimes!("a job ran out of time");
        // `Operation::MarkPassed` may not have been committed yet.
        if !late && job.time_limit_mail_sent & crate::mail_types::TIME_LIMIT == 0 {
            self.change_job(at, id, |job, _| {
                job.time_limit_mail_sent |= crate::mail_types::TIME_LIMIT
            });
            self.queue_mail(at, id, crate::mail_types::TIME_LIMIT);
        }
        let ending = Ending::new(base, EndCause::TimeLimit, reason);
        self.end_attempt(cx, id, ending);
        Reply::Done
    }
}

/// Removes the resources and times of an attempt from a job that returns to the queue.
fn clear_run(job: &mut Job) {
    job.allocation = None;
    job.start = None;
    job.end = None;
    job.end_cause = None;
    job.ended_by = None;
    job.suspend = None;
    job.suspension = None;
    job.preempt = None;
    job.licenses.clear();
    job.warned = false;
}

/// The node that runs a job's batch script.
pub(crate) fn batch_host(job: &Job) -> Option<&NodeName> {
    job.allocation.as_deref().map(crate::Allocation::batch_host)
}

/// Starts termination on the nodes selected by `which`. A node that an operator set DOWN while it
/// was not responding is freed without confirmation.
pub(crate) fn end_shares(
    job: &mut Job,
    nodes: &Nodes,
    at: Time,
    which: impl Fn(&NodeName) -> bool,
) {
    let Some(allocation) = &mut job.allocation else { return };
    for share in allocation.all_mut().filter(|share| which(&share.node)) {
        if share.state == NodeAllocationState::Held {
            share.state = NodeAllocationState::Ending { since: at };
        }
        let has_no_process = |node: &crate::Node| node.is_answered_for() || node.is_external();
        if nodes.get(&share.node).is_some_and(has_no_process)
            || flurm_base::planted::is("model_frees_before_confirmation")
        {
            share.state = NodeAllocationState::Freed;
        }
    }
}

/// Nodes on which the job's allocation has not been freed.
pub(crate) fn open_nodes(job: &Job) -> Vec<NodeName> {
    let shares = job.allocation.iter().flat_map(|all| all.all());
    shares.filter(|share| share.is_open()).map(|share| share.node.clone()).collect()
}

/// Puts an administrator hold on a pending job.
pub(crate) fn hold_for(job: &mut Job, reason: Reason, text: &str) {
    job.priority = 0;
    job.priority_fixed = false;
    job.hold = Hold::Admin;
    job.reason = reason;
    job.reason_text = text.into();
    job.eligible = None;
}

/// `WEXITSTATUS`.
const fn exit_code(status: u32) -> usize {
    (status >> 8 & 0xff) as usize
}
