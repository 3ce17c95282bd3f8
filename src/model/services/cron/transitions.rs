//! Replacing crontabs, and rescheduling and disabling their jobs.

use flurm_base::{JobId, Time};

use super::{CRON_JOB, Crontab};
use crate::cluster::apply::{Context, Outcome};
use crate::{Actor, Cluster, Errno, Event, Job, JobBase, JobSpec, Refusal, Reply, job_spec};

/// Cancels jobs of crontabs too (slurm.h, `KILL_CRON`).
pub const KILL_CRON: u16 = 1 << 12;
/// Maximum jobs per crontab.
const JOBS_MAX: usize = 1_000;

fn clear_cron_flag(job: &mut Job) {
    job.spec_mut().requests.bitflags &= !CRON_JOB;
}

impl Cluster {
    /// A user's crontab.
    pub fn crontab(&self, uid: u32) -> Option<&Crontab> {
        self.crontabs.get(&uid)
    }

    pub(crate) fn set_crontab(
        &mut self,
        cx: &mut Context<'_>,
        by: Actor,
        uid: u32,
        text: Option<&str>,
        specs: &[JobSpec],
    ) -> Outcome {
        let refuse = |lines: (u32, u32), refusal: Refusal| Reply::CrontabRefused { lines, refusal };
        if specs.len() > JOBS_MAX {
            let text = format!("a crontab may have at most {JOBS_MAX} jobs");
            return Ok(refuse((0, 0), Refusal::new(Errno::ESLURM_MAX_JOB_COUNT, text)));
        }
        if let Err(refusal) = self.check_max_job_count(specs.len() as u64) {
            return Ok(refuse((0, 0), refusal));
        }
        let mut settled = Vec::with_capacity(specs.len());
        for spec in specs {
            let lines = spec.cron.as_ref().map_or((0, 0), |cron| cron.lines);
            match self.resolve_cron_job(cx.at, spec) {
                Ok(resolved) => settled.push(resolved),
                Err(refusal) => return Ok(refuse(lines, refusal)),
            }
        }
        let ids = match self.next_job_ids(specs.len()) {
            Ok(ids) => ids,
            Err(refusal) => return Ok(refuse((0, 0), refusal)),
        };
        self.end_crontab(cx, uid);
        for ((spec, partitions, depends), id) in settled.into_iter().zip(&ids) {
            let mut job = self.new_job(cx.at, *id, by, spec, partitions);
            job.depends = depends.map(Box::new);
            self.add_job(cx.at, job);
            cx.events.push(Event::JobSubmitted(*id));
            self.evaluate_dependencies(cx, *id);
        }
        match text {
            None => _ = self.crontabs.remove(&uid),
            Some(text) => {
                let crontab = Crontab { text: text.to_owned(), disabled: Vec::new() };
                self.crontabs.insert(uid, crontab);
            }
        }
        Ok(Reply::Crontab { jobs: ids })
    }

    fn resolve_cron_job(
        &self,
        at: Time,
        spec: &JobSpec,
    ) -> Result<(JobSpec, Vec<crate::PartitionName>, Option<crate::Dependencies>), Refusal> {
        let begin = spec.cron.as_ref().and_then(|cron| cron.next(at, &self.settings.zone));
        let text = "the schedule never matches a date";
        let begin = begin.ok_or_else(|| Refusal::new(Errno::ESLURM_INVALID_TIME_VALUE, text))?;
        let mut spec = job_spec! { begin: Some(begin), requeue: Some(true), ..spec.clone() };
        spec.requests.bitflags |= CRON_JOB;
        self.resolve_component(at, &spec)
    }

    /// Cancels a user's pending cron jobs and stops running ones from recurring.
    fn end_crontab(&mut self, cx: &mut Context<'_>, uid: u32) {
        let mine = |job: &&Job| job.spec.uid == uid && job.is_cron();
        let ids: Vec<JobId> = self.jobs.values().filter(mine).map(|job| job.id).collect();
        for id in ids {
            self.change_job(cx.at, id, |job, _| clear_cron_flag(job));
            cx.events.push(Event::JobChanged(id));
            if self.jobs[&id].base == JobBase::Pending {
                self.cancel_pending(cx, id, JobBase::Cancelled);
            }
        }
    }

    /// Disables the crontab entry of a job that is being cancelled.
    pub(crate) fn disable_cron(&mut self, at: Time, id: JobId, flags: u16) -> Result<(), Refusal> {
        let job = &self.jobs[&id];
        let Some(cron) = job.spec.cron.as_ref().filter(|_| job.is_cron()) else { return Ok(()) };
        if self.settings.cron_cancel_explicit && flags & KILL_CRON == 0 {
            return Err(Refusal::from(Errno::ESLURM_CANNOT_CANCEL_CRON_JOB));
        }
        if let Some(crontab) = self.crontabs.get_mut(&job.spec.uid) {
            crontab.disabled.push(cron.lines);
        }
        self.change_job(at, id, |job, _| clear_cron_flag(job));
        Ok(())
    }

    /// The begin time of a requeued job: for a cron job, its next scheduled time.
    pub(crate) fn begin_again(&self, at: Time, job: &Job) -> Option<Time> {
        let cron = job.spec.cron.as_ref().filter(|_| job.is_cron());
        let due = job.spec.begin.is_none_or(|begin| begin <= at);
        let due = due && !flurm_base::planted::is("model_repeats_cron_times");
        let next = cron.filter(|_| due).and_then(|cron| cron.next(at, &self.settings.zone));
        next.or(job.spec.begin)
    }
}
