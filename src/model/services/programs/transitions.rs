//! Ordering `PrologSlurmctld` and `EpilogSlurmctld`, and handling their results.

use flurm_base::{AttemptId, JobId};

use super::JobProgram;
use crate::cluster::apply::Context;
use crate::{CLUSTER_VERSION_DETAILS, Cluster, Event, Job, JobFlags, Order, Reason, Reply};
use crate::{FailedProlog, legacy};

impl Cluster {
    /// Orders for the outstanding programs.
    pub(crate) fn program_orders(&self) -> impl Iterator<Item = Order> {
        let jobs = self.index.programs.iter().map(|id| &self.jobs[id]);
        jobs.flat_map(|job| {
            let due = |program: &JobProgram| job.programs.since(*program).is_some();
            let due = [JobProgram::Prolog, JobProgram::Epilog].into_iter().filter(due);
            due.map(|program| Order::Program { job: job.id, attempt: job.attempt, program })
        })
    }

    /// Handles the result of a program.
    pub(crate) fn program_ran(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        attempt: AttemptId,
        program: JobProgram,
        failed: bool,
    ) -> Reply {
        let job = self.jobs.get(&id).filter(|job| job.attempt == attempt);
        if job.and_then(|job| job.programs.since(program)).is_none() {
            return Reply::Stale;
        }
        match program {
            JobProgram::Epilog => {
                self.change_job(cx.at, id, |job, _| job.programs.epilog = None);
                cx.events.push(Event::JobChanged(id));
                self.complete_cleanup(cx, id);
            }
            JobProgram::Prolog if failed => self.fail_prolog(cx, id),
            JobProgram::Prolog => {
                self.change_job(cx.at, id, |job, _| job.programs.prolog = None);
                self.configured(cx, id, self.version() < CLUSTER_VERSION_DETAILS);
            }
        }
        Reply::Done
    }

    /// Requeues the job if allowed; otherwise cancels it.
    fn fail_prolog(&mut self, cx: &mut Context<'_>, id: JobId) {
        if self.may_requeue(&self.jobs[&id]) {
            flurm_base::sometimes!("a job was requeued because the controller's prolog failed");
            self.requeue_attempt(cx, id, Reason::None);
        } else {
            self.cancel_for_controller_prolog(cx, id);
        }
    }

    fn cancel_for_controller_prolog(&mut self, cx: &mut Context<'_>, id: JobId) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return legacy::rules::cancel_for_controller_prolog(self, cx, id);
        }
        self.cancel_for_prolog(cx, id, FailedProlog::Controller, 0);
    }

    /// Clears CONFIGURING once the job's nodes have booted and `PrologSlurmctld` has finished. Its time
    /// limit counts from now, but only a boot moves its start (`job_config_fini`).
    pub(crate) fn configured(&mut self, cx: &mut Context<'_>, id: JobId, moves_start: bool) {
        let job = &self.jobs[&id];
        if !job.flags.has(JobFlags::CONFIGURING) || self.boots(job) || job.programs.prolog.is_some()
        {
            return;
        }
        let rules = self.settings.programs;
        self.change_job(cx.at, id, |job, _| {
            job.flags.set(JobFlags::CONFIGURING, false);
            if moves_start {
                job.start = Some(cx.at);
            } else {
                job.count_time_limit_from(cx.at);
            }
            job.update_prolog_reason(rules);
        });
        cx.events.push(Event::JobChanged(id));
        self.component_configured(cx, id);
    }

    fn boots(&self, job: &Job) -> bool {
        let shares = job.allocation.iter().flat_map(|all| &all.shares);
        let mut nodes = shares.filter_map(|share| self.nodes.get(&share.node));
        nodes.any(crate::Node::boots_for_jobs)
    }
}
