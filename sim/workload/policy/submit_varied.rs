//! Submits jobs with random options, and updates, signals, reorders and requeues them.

use flurm_wire::messages::{JobStepKill, Requeue, TopJob, kill_flags};
use flurm_wire::records::JobDesc;
use flurm_wire::{JobRef, Message, StepId};
use serde::Deserialize;

use super::job_options::{Draw, SIGNALS};
use super::{USERS, run_time, set_owner};
use crate::spec::{CountRange, SpanRange};
use crate::workload::MAY_END_UNSTARTED;
use crate::workload::{ClientContext, Response, Workload, pause};
use crate::world::history::{Effect, Order};
use crate::world::job_state::is_finished;
use crate::world::{self, SECOND, TaskFuture};

/// `scontrol requeuehold` (slurm.h, `JOB_REQUEUE_HOLD`).
const REQUEUE_HOLD: u32 = 0x800;
/// Time that the jobs get after healing.
const PATIENCE: SpanRange = SpanRange::secs(5, 10);

/// Exercises the safety oracles only: some jobs can never run, so all that remain some time after
/// healing are cancelled.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct SubmitVaried {
    /// Number of submissions.
    jobs: CountRange,
    /// Options per submission.
    options: CountRange,
    /// Changes of earlier jobs after each submission.
    updates: CountRange,
    /// Also submit arrays.
    #[serde(default)]
    arrays: bool,
    /// Pause between submissions.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Job run time.
    #[serde(default = "run_time")]
    run: SpanRange,
}

/// An accepted submission.
#[derive(Clone, Copy)]
struct Submitted {
    job: u32,
    is_array: bool,
}

fn prefix(ctx: &ClientContext) -> String {
    format!("c{}-varied", ctx.client)
}

/// Returns an edit that sets the same random options each time that it is applied.
fn options(
    ctx: &mut ClientContext,
    earlier: &[Submitted],
    count: u64,
) -> impl Fn(&mut JobDesc) + Send + Sync + use<> {
    let other = ctx.rng.pick(earlier).map_or(1, |other| other.job);
    let (seed, now_s) = (ctx.rng.next_u64(), world::with(|w| w.history.wall_s(w.now())));
    move |desc| {
        Draw { rng: flurm_base::Rng::from_seed(seed), now_s, other }.set_options(desc, count)
    }
}

async fn update(ctx: &mut ClientContext, jobs: &[Submitted]) {
    let recent = &jobs[jobs.len().saturating_sub(4)..];
    let Some(Submitted { job, is_array }) = ctx.rng.pick(recent).copied() else { return };
    let tasks = if is_array { ["", "_1", "_[0-2]"][ctx.rng.index(0..3)] } else { "" };
    let id = format!("{job}{tasks}");
    let message = match ctx.rng.below(12) {
        0 => Message::RequestTopJob(TopJob { job_id_str: Some(id), ..TopJob::default() }),
        1 => Message::RequestKillJob(JobStepKill {
            sjob_id: Some(id),
            signal: SIGNALS[ctx.rng.index(0..SIGNALS.len())],
            flags: [0, kill_flags::BATCH, kill_flags::FULL_JOB][ctx.rng.index(0..3)],
            ..JobStepKill::default()
        }),
        2 if is_array => {
            let kill = JobStepKill { sjob_id: Some(id), signal: 9, ..JobStepKill::default() };
            Message::RequestKillJob(kill)
        }
        // The oracles must know the job ID of a requeue, which an array's tasks lack.
        2 | 3 if !is_array => {
            ctx.tell(Effect::Ordering(Order::Requeue(job)));
            let flags = if ctx.rng.chance(0.3) { REQUEUE_HOLD } else { 0 };
            let job = JobRef(StepId::job(job));
            Message::RequestJobRequeue(Requeue { job, job_id_str: Some(id), flags })
        }
        kind => {
            let mut desc = JobDesc { job_id_str: Some(id.into()), ..JobDesc::default() };
            match kind {
                3 => desc.array_inx = Some("1".into()),
                4 => desc.priority = flurm_wire::INFINITE,
                _ => options(ctx, jobs, 1 + kind % 2)(&mut desc),
            }
            Message::RequestUpdateJob(Box::new(desc))
        }
    };
    let _any_reply = ctx.api.request(&message).await;
}

/// Cancels this client's jobs until a listing shows them all finished.
async fn cancel_remaining(ctx: &mut ClientContext) {
    let prefix = prefix(ctx);
    loop {
        if let Response::Answer(mut jobs) = ctx.api.list().await {
            jobs.retain(|job| job.name.starts_with(&prefix) && !is_finished(job.state));
            if jobs.is_empty() {
                return;
            }
            for job in jobs {
                ctx.cancel(job.job).await;
            }
        }
        ctx.api.nap(2 * SECOND).await;
    }
}

impl SubmitVaried {
    async fn submit(&self, ctx: &mut ClientContext, nth: u64, jobs: &mut Vec<Submitted>) {
        let mut wanted = ctx.plain_job(format!("{}{nth}", prefix(ctx)), 1, self.run);
        wanted.plan.exit = u8::from(ctx.rng.chance(0.2));
        let is_array = self.arrays && ctx.rng.chance(0.4);
        let tasks = ["0-2", "0-3%2", "1-5:2"][ctx.rng.index(0..3)];
        wanted.array = is_array.then(|| tasks.into());
        ctx.declare(&wanted.key, MAY_END_UNSTARTED, 1);
        ctx.declare(&wanted.key, crate::workload::DRAWN_OPTIONS, 1);
        let (uid, count) =
            (USERS[ctx.rng.index(0..USERS.len())].1, self.options.draw(&mut ctx.rng));
        let set_options = options(ctx, jobs, count);
        let edit = move |desc: &mut JobDesc| {
            set_owner(desc, uid);
            set_options(desc);
        };
        jobs.extend(ctx.submit_with(&wanted, &edit).await.map(|job| Submitted { job, is_array }));
    }
}

impl Workload for SubmitVaried {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            let mut jobs = Vec::new();
            for nth in 0..ctx.share(what.jobs) {
                ctx.pause(what.pause).await;
                what.submit(&mut ctx, nth, &mut jobs).await;
                for _ in 0..what.updates.draw(&mut ctx.rng) {
                    update(&mut ctx, &jobs).await;
                }
            }
            while world::with(|w| w.history.healed_at()).is_none() {
                ctx.api.nap(2 * SECOND).await;
            }
            ctx.pause(PATIENCE).await;
            cancel_remaining(&mut ctx).await;
        })
    }
}
