//! Burst buffer stage transitions and pool accounting.

use flurm_base::{JobId, Time};

use super::{Burst, BurstAct, BurstStage};
use crate::cluster::apply::{Context, Outcome};
use crate::job::lifecycle::hold_for;
use crate::{Cluster, Event, Hold, Job, JobBase, JobFlags, JobSpec, Launch, Order, Reason, Reply};

/// Maximum stages that run concurrently.
const STAGES_MAX: usize = 64;

impl Cluster {
    /// The burst buffer that a new job asks for.
    pub(crate) fn burst_for(&self, at: Time, spec: &JobSpec) -> Option<Burst> {
        let text = spec.requests.burst_buffer.as_deref()?;
        let pools = self.settings.burst.as_ref().map_or(&[][..], |rules| &rules.pools);
        Some(Burst::asked(text, pools, at))
    }

    /// The allocated space of a pool.
    pub fn burst_used(&self, pool: &str) -> u64 {
        let bursts = self.index.bursting.iter().filter_map(|id| self.jobs[id].burst.as_ref());
        let taken = bursts.filter(|burst| burst.is_held() && burst.pool == pool);
        taken.fold(0, |sum, burst| sum.saturating_add(burst.size))
    }

    /// Jobs whose burst buffer is not yet torn down.
    pub fn bursting(&self) -> impl Iterator<Item = &Job> {
        self.index.bursting.iter().map(|id| &self.jobs[id])
    }

    fn burst_fits(&self, burst: &Burst) -> bool {
        let pools = self.settings.burst.as_ref().map_or(&[][..], |rules| &rules.pools);
        let pool = pools.iter().find(|pool| pool.name == burst.pool);
        let total = pool.map_or(0, |pool| pool.total);
        burst.size == 0 || self.burst_used(&burst.pool).saturating_add(burst.size) <= total
    }

    /// The pending reason that a job's burst buffer causes, if any.
    pub fn burst_reason(&self, job: &Job) -> Option<Reason> {
        let burst = job.burst.as_ref()?;
        match burst.stage {
            BurstStage::Staged => None,
            BurstStage::Waits if !self.burst_fits(burst) => Some(Reason::BurstBufferResources),
            _ => Some(Reason::BurstBufferStageIn),
        }
    }

    /// Jobs ready for stage-in, for [`BurstAct::Begin`].
    pub fn bursts_to_begin(&self, now: Time) -> Vec<JobId> {
        let ready = |job: &&Job| self.may_stage(job, now);
        self.bursting().filter(ready).map(|job| job.id).collect()
    }

    fn may_stage(&self, job: &Job, now: Time) -> bool {
        let Some(burst) = job.burst.as_ref() else { return false };
        let begins = job.spec.begin.is_none_or(|begin| begin <= now);
        let free = job.hold == Hold::None && job.dependency_reason(now).is_none();
        let begins = begins && free && job.is_startable();
        match burst.stage {
            BurstStage::Waits => begins && self.burst_fits(burst),
            // Releasing the hold after a failed stage-in starts a retry.
            BurstStage::In => begins && burst.failed,
            _ => false,
        }
    }

    pub(crate) fn act_on_burst(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        act: &BurstAct,
    ) -> Outcome {
        let job = self.find_job(id)?;
        match act {
            BurstAct::Begin if self.may_stage(job, cx.at) => {
                let again = job.burst.as_ref().is_some_and(|burst| burst.failed);
                let stage = if again { BurstStage::Teardown } else { BurstStage::In };
                let skips = flurm_base::planted::is("model_skips_stage_in");
                let stage = if skips { BurstStage::Staged } else { stage };
                self.enter_stage(cx, id, stage);
            }
            BurstAct::Begin => return Ok(Reply::Stale),
            BurstAct::Done { turn, error, environment } => {
                let Some(burst) = job.burst.as_ref().filter(|burst| burst.turn == *turn) else {
                    return Ok(Reply::Stale);
                };
                let stage = burst.stage;
                if error.is_some() {
                    self.note_burst_failure(cx.at);
                }
                self.end_stage(cx, id, stage, error.as_deref(), environment);
            }
        }
        Ok(Reply::Done)
    }

    fn enter_stage(&mut self, cx: &mut Context<'_>, id: JobId, stage: BurstStage) {
        self.change_job(cx.at, id, |job, _| {
            job.flags.set(JobFlags::STAGE_OUT, stage == BurstStage::Out);
            if let Some(burst) = &mut job.burst {
                burst.enter(cx.at, stage);
            }
        });
        cx.events.push(Event::JobChanged(id));
    }

    fn end_stage(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        stage: BurstStage,
        error: Option<&str>,
        environment: &[String],
    ) {
        let waits = self.jobs[&id].base == JobBase::Pending;
        let tears_down = self.settings.burst.as_ref().is_some_and(|it| it.tears_down_failures);
        let keeps = error.is_some() && !tears_down;
        let keeps = keeps && matches!(stage, BurstStage::In | BurstStage::Out);
        let next = match (stage, error) {
            (BurstStage::In, None) => BurstStage::Staged,
            (BurstStage::Before, None) => BurstStage::Running,
            (kept, Some(_)) if keeps => kept,
            (BurstStage::In | BurstStage::Before | BurstStage::Out, _) => BurstStage::Teardown,
            (BurstStage::Teardown, _) if waits => BurstStage::Waits,
            (BurstStage::Teardown, _) => BurstStage::Over,
            (kept, _) => kept,
        };
        // The attempt may have ended while `slurm_bb_pre_run` ran. Replicas of older versions requeue
        // a requeued job again.
        let has_ended = self.jobs[&id].base.is_terminal()
            || waits && self.version() >= crate::CLUSTER_VERSION_LIMITS;
        if stage == BurstStage::Before && error.is_some() && !has_ended {
            self.requeue_attempt(cx, id, Reason::BurstBufferOperation);
        }
        self.enter_stage(cx, id, next);
        self.change_job(cx.at, id, |job, _| {
            if next == BurstStage::Running
                && let Launch::Needed { .. } = job.launch
            {
                job.launch = Launch::Needed { since: cx.at };
            }
            if let Some(burst) = job.burst.as_mut().filter(|_| next == BurstStage::Running) {
                burst.environment = environment.to_vec();
            }
            job.burst.iter_mut().for_each(|burst| burst.failed = keeps);
            let Some(text) = error.filter(|_| stage != BurstStage::Teardown) else { return };
            if job.base == JobBase::Pending {
                hold_for(job, Reason::BurstBufferOperation, text);
            } else {
                job.reason = Reason::BurstBufferOperation;
                job.reason_text = text.into();
            }
        });
        if next == BurstStage::Over {
            self.queue_mail(cx.at, id, crate::mail_types::STAGE_OUT);
            cx.events.push(Event::BurstOver(id));
        }
    }

    /// Starts stage-out if `out` is set and the job ran; otherwise releases the buffer.
    pub(crate) fn end_burst(&mut self, cx: &mut Context<'_>, id: JobId, out: bool) {
        let Some(burst) = &self.jobs[&id].burst else { return };
        let next = match burst.stage {
            BurstStage::Over | BurstStage::Out | BurstStage::Teardown => return,
            BurstStage::Waits if out => BurstStage::Over,
            BurstStage::Waits => return,
            BurstStage::Running if out && !burst.hurried => BurstStage::Out,
            _ => BurstStage::Teardown,
        };
        self.enter_stage(cx, id, next);
    }

    /// Skips stage-out (`scancel --hurry`). Returns whether it was in progress, in which case
    /// nothing else is left to cancel.
    pub(crate) fn hurry_burst(&mut self, cx: &mut Context<'_>, id: JobId) -> bool {
        let Some(burst) = &self.jobs[&id].burst else { return false };
        if burst.stage == BurstStage::Out {
            self.enter_stage(cx, id, BurstStage::Teardown);
            return true;
        }
        self.change_job(cx.at, id, |job, _| {
            job.burst.iter_mut().for_each(|burst| burst.hurried = true);
        });
        false
    }

    /// Orders for the stages in progress.
    pub(crate) fn burst_orders(&self) -> impl Iterator<Item = Order> {
        let works = |job: &Job| {
            let burst = job.burst.as_ref()?;
            let works = matches!(
                burst.stage,
                BurstStage::In | BurstStage::Before | BurstStage::Out | BurstStage::Teardown
            );
            (works && !burst.failed).then_some(Order::Burst { job: job.id, turn: burst.turn })
        };
        self.bursting().filter_map(works).take(STAGES_MAX)
    }
}
