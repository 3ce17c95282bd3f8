//! Lifecycle of allocations and steps: notices, signals, time limits and completion.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use flurm_base::slurm::signal::SIG_TIME_LIMIT;
use flurm_base::{AttemptId, JobId, Time};

use crate::cluster::apply::{Context, Outcome};
use crate::cluster::check::Violation;
use crate::job::control::SIGNALS_MAX;
use crate::job::lifecycle::Ending;
use crate::signals::SIGKILL;
use crate::{
    Actor, AllocClient, AllocationNotice, CLUSTER_VERSION_DETAILS, Cluster, EndCause, Errno, Event,
    Job, JobBase, JobSteps, Limit, NodeName, Order, Reason, Refusal, Reply, SignalRequest, Step,
};

impl Cluster {
    /// The steps of a job, and the client of its allocation; `None` where it has neither.
    pub fn steps_of(&self, job: JobId) -> Option<&JobSteps> {
        self.steps.get(&job)
    }

    /// Looks up a step of a job's current attempt.
    pub fn step(&self, job: JobId, number: u32) -> Option<&Step> {
        self.steps.get(&job)?.running.get(&number)
    }

    /// Steps past their time limit, for `Operation::StepTimeLimitReached`.
    pub fn step_limits_reached(&self, now: Time) -> Vec<(JobId, AttemptId, u32)> {
        let due = self.index.step_limits.iter().take_while(|(at, _)| *at <= now);
        let of_job = |(_, id): &(Time, JobId)| {
            let steps = &self.steps[id];
            let late = move |step: &&Step| step.time_limit_end().is_some_and(|end| end <= now);
            let running = steps.running.values().filter(late);
            running.map(|step| (*id, steps.attempt, step.number)).collect::<Vec<_>>()
        };
        due.flat_map(of_job).collect()
    }

    /// The earliest time at which a step passes its limit.
    pub fn step_limit_next(&self) -> Option<Time> {
        self.index.step_limits.first().map(|(at, _)| *at)
    }

    /// Orders for a job's undelivered allocation notices and step signals.
    pub(crate) fn step_orders(&self, id: JobId) -> Vec<Order> {
        let Some(steps) = self.steps.get(&id) else { return Vec::new() };
        let attempt = steps.attempt;
        // One notice at a time, so that they arrive in order.
        let news = steps.news.first();
        let news = news.map(|news| Order::Tell { job: id, attempt, news: *news });
        let of_step = |step: &Step| {
            let (nodes, number) = (step.nodes_open(), step.number);
            let order = move |request: &SignalRequest| Order::SignalStep {
                job: id,
                attempt,
                step: number,
                nodes: nodes.clone(),
                signal: request.signal,
                flags: request.flags,
                sequence: request.sequence,
            };
            step.signals.iter().map(order).collect::<Vec<_>>()
        };
        news.into_iter().chain(steps.running.values().flat_map(of_step)).collect()
    }

    /// Mutates a job's steps and updates the indexes. An entry left empty is removed.
    pub(crate) fn change_steps<R>(
        &mut self,
        at: Time,
        id: JobId,
        change: impl FnOnce(&mut JobSteps) -> R,
    ) -> R {
        let mut steps = std::sync::Arc::unwrap_or_clone(self.steps.remove(&id).unwrap_or_default());
        flurm_base::work::count(steps.running.len());
        let uid = self.owner_of(id);
        self.index.update_steps(id, uid, &steps, false);
        let result = change(&mut steps);
        if !steps.is_empty() {
            self.index.update_steps(id, uid, &steps, true);
            self.steps.insert(id, steps);
        }
        self.updated.jobs = self.updated.jobs.max(at);
        result
    }

    /// Records the client of an allocation that `reply` has accepted.
    pub(crate) fn attach_client(&mut self, at: Time, reply: &Reply, client: &AllocClient) {
        if let Reply::Submitted { job, attempt, repeated: false } = *reply {
            self.change_steps(at, job, |steps| {
                steps.attempt = attempt;
                steps.client = Some(client.clone());
            });
        }
    }

    /// On job start: binds the steps to the attempt and notifies a waiting client.
    pub(crate) fn begin_steps(&mut self, at: Time, id: JobId) {
        if !self.steps.contains_key(&id) {
            return;
        }
        let (attempt, may_wait) = (self.jobs[&id].attempt, self.client_may_wait(at, id));
        self.change_steps(at, id, |steps| {
            steps.attempt = attempt;
            let waits = steps.client.as_ref().is_some_and(|client| client.allocation_port != 0);
            if waits && may_wait {
                steps.news.push(AllocationNotice::Allocated);
            }
        });
    }

    /// Whether the client of a job that starts at `at` may have been told that it is pending. Times
    /// cannot show that, so the leader omits the notice if its reply had the nodes.
    fn client_may_wait(&self, at: Time, id: JobId) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return self.jobs[&id].submit < at;
        }
        true
    }

    /// Notifies the client that waits for a job that has ended while pending (`srun_allocate_abort`).
    pub(crate) fn abort_allocation(&mut self, at: Time, id: JobId) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return;
        }
        let job = &self.jobs[&id];
        let client = self.steps.get(&id).and_then(|steps| steps.client.as_ref());
        if client.is_none_or(|client| client.allocation_port == 0) || job.was_rejected() {
            return;
        }
        let attempt = job.attempt;
        self.change_steps(at, id, |steps| {
            steps.attempt = attempt;
            steps.news = vec![AllocationNotice::Over];
        });
    }

    /// Whether a step's SIGKILL and the notice of the start outlast the job, if they are undelivered.
    /// A client that waits for that notice does not exit on the notice of the end alone.
    fn keeps_orders_at_end(&self) -> bool {
        self.version() >= CLUSTER_VERSION_DETAILS
    }

    /// On the end of an attempt: drops the steps' signals and time limits, and notifies the client.
    pub(crate) fn end_steps(&mut self, at: Time, id: JobId) {
        if !self.steps.contains_key(&id) {
            return;
        }
        self.end_async_steps(at, id);
        let keeps_orders = self.keeps_orders_at_end();
        self.change_steps(at, id, |steps| {
            steps.paused_at = None;
            for step in steps.running.values_mut() {
                step.signals.retain(|request| keeps_orders && request.signal == SIGKILL);
                step.timed_out = true;
            }
            steps.news.retain(|news| keeps_orders && *news == AllocationNotice::Allocated);
            if steps.client.as_ref().is_some_and(|client| client.message_port != 0) {
                steps.news.push(AllocationNotice::Over);
            }
        });
    }

    /// Clears the steps once the attempt is cleaned up on all nodes.
    pub(crate) fn clear_steps(&mut self, at: Time, id: JobId) {
        self.step_details.remove_job(id);
        if !self.steps.contains_key(&id) {
            return;
        }
        self.change_steps(at, id, |steps| {
            steps.running.clear();
            steps.next = 0;
            if steps.news.is_empty() {
                steps.client = None;
            }
        });
        self.end_async_steps(at, id);
    }

    pub(crate) fn notice_delivered(
        &mut self,
        at: Time,
        id: JobId,
        attempt: AttemptId,
        news: AllocationNotice,
    ) -> Reply {
        let known = self.steps.get(&id).filter(|steps| steps.attempt == attempt);
        if known.is_none_or(|steps| steps.news.first() != Some(&news)) {
            return Reply::Stale;
        }
        let finished = self.jobs.get(&id).is_none_or(Job::is_finished);
        self.change_steps(at, id, |steps| {
            steps.news.remove(0);
            if finished && steps.news.is_empty() {
                steps.client = None;
            }
        });
        Reply::Done
    }

    /// Ends an allocation whose client has not responded for `InactiveLimit`.
    pub(crate) fn client_timed_out(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        attempt: AttemptId,
    ) -> Reply {
        let runs = |job: &&Job| job.attempt == attempt && job.base == JobBase::Running;
        if self.jobs.get(&id).filter(runs).is_none_or(Job::is_batch) {
            return Reply::Stale;
        }
        let ending = Ending::new(JobBase::Timeout, EndCause::TimeLimit, Reason::InactiveLimit);
        self.end_attempt(cx, id, ending);
        Reply::Done
    }

    /// Handles a client's release of its allocation.
    pub(crate) fn allocation_over(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        by: Actor,
        status: u32,
    ) -> Outcome {
        let job = self.find_job(id)?;
        match job.base {
            JobBase::Pending if job.spec.immediate && job.het.is_none() => {
                self.reject_job(cx, id);
                Ok(Reply::Done)
            }
            JobBase::Pending => self.withdraw(cx, id, by),
            JobBase::Running | JobBase::Suspended if self.exits_as_preempted(id) => {
                self.finish_preemption(cx, id);
                Ok(Reply::Done)
            }
            JobBase::Running | JobBase::Suspended => {
                let ending = self.ending_of_status(status, false);
                self.end_attempt(cx, id, ending);
                Ok(Reply::Done)
            }
            _ => self.release_ended(cx, id, status),
        }
    }

    /// Cancels a pending job for its own client. Unlike after scancel, it has no start time.
    fn withdraw(&mut self, cx: &mut Context<'_>, id: JobId, by: Actor) -> Outcome {
        let reply = self.kill(cx, id, by, SIGKILL, 0)?;
        let job = &self.jobs[&id];
        if self.version() >= CLUSTER_VERSION_DETAILS && job.is_finished() && !job.is_batch() {
            for id in self.components(job) {
                self.change_job(cx.at, id, |job, _| job.start = None);
            }
        }
        Ok(reply)
    }

    /// Handles the release of an allocation that has already ended. Clients ignore `AlreadyDone`.
    fn release_ended(&mut self, cx: &mut Context<'_>, id: JobId, status: u32) -> Outcome {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return Err(Refusal::from(Errno::ESLURM_ALREADY_DONE));
        }
        match self.keep_late_status(cx, id, status) {
            Reply::Done => Ok(Reply::Done),
            _ => Err(Refusal::from(Errno::ESLURM_ALREADY_DONE)),
        }
    }

    /// Handles the completion of a step on a range of its nodes.
    pub(crate) fn step_part_ended(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        attempt: AttemptId,
        (number, first, last): (u32, u32, u32),
        status: u32,
    ) -> Reply {
        let steps = self.steps.get(&id).filter(|steps| steps.attempt == attempt);
        let Some(step) = steps.and_then(|steps| steps.running.get(&number)) else {
            return Reply::Stale;
        };
        let (first, last) = (first as usize, last as usize);
        if first > last || last >= step.parts.len() {
            return Reply::Stale;
        }
        if step.parts[first..=last].iter().all(|part| part.ended) {
            return Reply::Stale;
        }
        self.end_parts(cx, id, &[(number, first..=last)], status);
        Reply::Done
    }

    /// Completes ranges of nodes of running steps. Makes one change for all, because each change
    /// reindexes every step of the job.
    fn end_parts(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        parts: &[(u32, RangeInclusive<usize>)],
        status: u32,
    ) {
        let end = |steps: &mut JobSteps, (number, range): &(u32, RangeInclusive<usize>)| {
            let step = steps.running.get_mut(number).expect("the step is running");
            step.parts[range.clone()].iter_mut().for_each(|part| part.ended = true);
            step.status = worse(step.status, status);
            // From the back: parts mostly end in order, so this stops at once.
            let over = step.parts.iter().rev().all(|part| part.ended);
            (*number, over.then(|| steps.running.remove(number).map_or(0, |step| step.status)))
        };
        let ended: Vec<(u32, Option<u32>)> = self
            .change_steps(cx.at, id, |steps| parts.iter().map(|part| end(steps, part)).collect());
        if self.jobs[&id].base == JobBase::Running {
            // The sruns that wait are prompted to ask again.
            self.step_details.remove_pending(id);
        }
        for (number, highest) in ended {
            if let Some(status) = highest {
                self.step_details.remove(id, number);
                self.remove_launch(id, number);
                self.record_step_end(cx.at, id, number, status);
                if status > self.jobs[&id].derived_exit_status && self.lost_at(id).is_none() {
                    self.change_job(cx.at, id, |job, _| job.derived_exit_status = status);
                    cx.events.push(Event::JobChanged(id));
                }
                cx.events.push(Event::StepEnded(id, number));
            }
            cx.events.push(Event::StepChanged(id, number));
        }
        self.advance_async_steps(cx, id);
    }

    /// Completes steps on the nodes that the job has freed.
    pub(crate) fn complete_freed_steps(&mut self, cx: &mut Context<'_>, id: JobId) {
        let steps = self.steps.get(&id).filter(|steps| !steps.running.is_empty());
        let Some(steps) = steps else { return };
        let shares = self.jobs[&id].allocation.iter().flat_map(|all| all.all());
        let held: BTreeSet<&NodeName> =
            shares.filter(|share| share.is_open()).map(|share| &share.node).collect();
        let lost_of = |step: &Step| {
            let parts = step.parts.iter().enumerate();
            let lost = parts.filter(|(_, part)| !part.ended && !held.contains(&part.node));
            lost.map(|(part, _)| (step.number, part..=part)).collect::<Vec<_>>()
        };
        let lost: Vec<_> = steps.running.values().flat_map(lost_of).collect();
        if !lost.is_empty() {
            let status = if self.leaves_steps_unreported(id) { 0 } else { SIGKILL.into() };
            self.end_parts(cx, id, &lost, status);
        }
    }

    /// Whether a job has ended, so that a node which has not reported a step adds no status to it.
    pub(crate) fn leaves_steps_unreported(&self, id: JobId) -> bool {
        self.version() >= CLUSTER_VERSION_DETAILS
            && self.job(id).is_some_and(|job| job.end.is_some())
    }

    pub(crate) fn signal_step(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        number: u32,
        (signal, flags): (u16, u16),
        killer: Option<u32>,
    ) -> Outcome {
        let job = self.find_job(id)?;
        if job.base.is_terminal() {
            return Err(Refusal::from(Errno::ESLURM_ALREADY_DONE));
        }
        self.check_steps_take_signals(job)?;
        // As in Slurm, any signal removes a queued step.
        if self.cancel_queued_step(cx.at, id, number) {
            self.notify_if_drained(id);
            return Ok(Reply::Done);
        }
        let step =
            self.step(id, number).ok_or_else(|| Refusal::from(Errno::ESLURM_INVALID_JOB_ID))?;
        if step.signals.len() >= SIGNALS_MAX {
            let text = "earlier signals have not been delivered yet";
            return Err(Refusal::new(Errno::ESLURM_TRANSITION_STATE_NO_UPDATE, text));
        }
        self.change_steps(cx.at, id, |steps| {
            let step = steps.running.get_mut(&number).expect("looked up above");
            push_signal(step, cx.at, signal, flags);
        });
        if let Some(uid) = killer {
            self.record_step_killer(id, number, uid);
        }
        cx.events.push(Event::StepChanged(id, number));
        Ok(Reply::Done)
    }

    /// Only the steps of a running job can be signalled (`job_step_signal`). Those of a requeued job
    /// thus keep their `KillWait`, although a terminated srun asks to kill them.
    fn check_steps_take_signals(&self, job: &Job) -> Result<(), Refusal> {
        if self.version() < CLUSTER_VERSION_DETAILS || job.base == JobBase::Running {
            return Ok(());
        }
        Err(Refusal::from(Errno::ESLURM_TRANSITION_STATE_NO_UPDATE))
    }

    /// Kills the steps without `--no-kill` that run on a failed node, which their job outlives
    /// (`kill_step_on_node`).
    pub(crate) fn kill_steps_on(&mut self, cx: &mut Context<'_>, id: JobId, node: &NodeName) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return;
        }
        let is_lost = |step: &&Step| {
            step.spec.flags & crate::step_flags::NO_KILL == 0
                && step.signals.iter().all(|request| request.signal != SIGKILL)
                && step.parts.iter().any(|part| !part.ended && part.node == *node)
        };
        let running = self.steps.get(&id).into_iter().flat_map(|steps| steps.running.values());
        let lost: Vec<u32> = running.filter(is_lost).map(|step| step.number).collect();
        if lost.is_empty() {
            return;
        }
        self.change_steps(cx.at, id, |steps| {
            for number in &lost {
                let step = steps.running.get_mut(number).expect("looked up above");
                step.signals.clear();
                push_signal(step, cx.at, SIGKILL, 0);
            }
        });
        cx.events.extend(lost.into_iter().map(|number| Event::StepChanged(id, number)));
    }

    /// Gives `status` to the steps that cannot start on a node. Their sruns report it too, but later.
    pub(crate) fn fail_steps_on(&mut self, at: Time, id: JobId, node: &NodeName, status: u32) {
        if !self.steps.get(&id).is_some_and(|steps| steps.is_busy(node)) {
            return;
        }
        self.change_steps(at, id, |steps| {
            for step in steps.running.values_mut() {
                if step.parts.iter().any(|part| !part.ended && part.node == *node) {
                    step.status = worse(step.status, status);
                }
            }
        });
    }

    pub(crate) fn step_signal_delivered(
        &mut self,
        id: JobId,
        attempt: AttemptId,
        number: u32,
        sequence: u32,
    ) -> Reply {
        let steps = self.steps.get(&id).filter(|steps| steps.attempt == attempt);
        let step = steps.and_then(|steps| steps.running.get(&number));
        let waits = |step: &Step| step.signals.iter().any(|one| one.sequence == sequence);
        if !step.is_some_and(waits) {
            return Reply::Stale;
        }
        let at = self.updated.jobs;
        self.change_steps(at, id, |steps| {
            let step = steps.running.get_mut(&number).expect("looked up above");
            step.signals.retain(|request| request.sequence != sequence);
        });
        Reply::Done
    }

    /// Sets the time limit of one step or of all running steps (`update_step` in step_mgr.c).
    pub(crate) fn update_step(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        number: Option<u32>,
        limit: Limit,
    ) -> Outcome {
        self.find_job(id)?;
        let running = self.steps.get(&id).into_iter().flat_map(|steps| steps.running.keys());
        let chosen = running.copied().filter(|step| number.is_none_or(|number| number == *step));
        let chosen: Vec<u32> = chosen.collect();
        if chosen.is_empty() && number.is_some() {
            return Err(Refusal::from(Errno::ESLURM_INVALID_JOB_ID));
        }
        if chosen.is_empty() {
            return Ok(Reply::Done);
        }
        // One change for all steps, because each change reindexes them all.
        self.change_steps(cx.at, id, |steps| {
            for number in &chosen {
                let step = steps.running.get_mut(number).expect("looked up above");
                Arc::make_mut(&mut step.spec).time_limit = Some(limit);
            }
        });
        cx.events.extend(chosen.into_iter().map(|number| Event::StepChanged(id, number)));
        Ok(Reply::Done)
    }

    pub(crate) fn step_limit_reached(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        attempt: AttemptId,
        number: u32,
    ) -> Reply {
        let steps = self.steps.get(&id).filter(|steps| steps.attempt == attempt);
        let step = steps.and_then(|steps| steps.running.get(&number));
        let end = step.and_then(Step::time_limit_end);
        if end.is_none_or(|end| end > cx.at) {
            return Reply::Stale;
        }
        flurm_base::sometimes!("a step ran out of time");
        self.record_step_timeout(id, number);
        self.change_steps(cx.at, id, |steps| {
            let step = steps.running.get_mut(&number).expect("looked up above");
            step.timed_out = true;
            step.signals.clear();
            push_signal(step, cx.at, SIG_TIME_LIMIT, 0);
        });
        cx.events.push(Event::StepChanged(id, number));
        Reply::Done
    }

    /// Checks the invariants of a job's steps.
    pub(crate) fn check_steps(&self, id: JobId, steps: &JobSteps) -> Result<(), Violation> {
        let job =
            self.jobs.get(&id).ok_or(Violation::Broken("steps exist without a job record"))?;
        let shares = job.allocation.iter().flat_map(|all| all.all());
        let open: BTreeSet<&NodeName> =
            shares.clone().filter(|share| share.is_open()).map(|share| &share.node).collect();
        for step in steps.running.values() {
            let unfinished = step.parts.iter().filter(|part| !part.ended);
            if unfinished.clone().any(|part| !open.contains(&part.node)) {
                return Err(Violation::Step(step.number, "runs outside the job's allocation"));
            }
            if step.parts.iter().all(|part| part.ended) {
                return Err(Violation::Step(step.number, "completed but was not removed"));
            }
        }
        for share in shares {
            let (cpus, memory_mb) = steps.used_on(&share.node);
            if cpus > share.cpus || (share.memory_mb > 0 && memory_mb > share.memory_mb) {
                return Err(Violation::StepsExceed(cpus, memory_mb, share.node.clone()));
            }
        }
        Ok(())
    }
}

fn push_signal(step: &mut Step, at: Time, signal: u16, flags: u16) {
    let sequence = step.signal_next;
    step.signal_next = step.signal_next.wrapping_add(1);
    step.signals.push(SignalRequest { sequence, signal, flags, at });
}

/// Combines two wait statuses; Slurm keeps the larger.
fn worse(one: u32, other: u32) -> u32 {
    one.max(other)
}
