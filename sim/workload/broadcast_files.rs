//! Takes allocations, sends a file to each with `sbcast`, and runs a step.
//!
//! Its check allows no failure except that of a write to the scratch mount, so the only fault that
//! it suits is `writes_hang`.

use serde::Deserialize;

use super::{
    ClientContext, JobRequest, Response, StepRequest, Workload, one_client, pause, percent,
};
use crate::spec::{CountRange, SpanRange};
use crate::world::file_writer::SCRATCH;
use crate::world::history::{Answer, Effect, History};
use crate::world::script::Plan;
use crate::world::{SECOND, TaskFuture};

/// Prefix of the observation that reports a failure.
const FAILED: &str = "failed without using a hung file: ";
/// Longer than a node waits for a hung write.
const LINGER: u64 = 130 * SECOND;
/// Timeout that exceeds the run time of the step.
const PATIENCE: u64 = 10 * SECOND;
/// Time limit in minutes, so that an allocation ends even without its client.
const ALLOCATION_MIN: u32 = 5;

/// Allocations that receive a file.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BroadcastFiles {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of allocations.
    allocations: CountRange,
    /// Pause between allocations of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Percent of files that go to the scratch mount.
    #[serde(default)]
    scratch_percent: u8,
    /// Percent of stalled transfers whose job stays until the node gives up. The others are
    /// cancelled.
    #[serde(default)]
    lingering_percent: u8,
}

impl BroadcastFiles {
    async fn allocation(&self, ctx: &mut ClientContext, number: u64) {
        let key = format!("c{}-{number}", ctx.client);
        let plan = Plan { key: Some(key.clone()), ..Plan::default() };
        let wanted = JobRequest {
            key: key.clone(),
            plan: plan.clone(),
            nodes: 1,
            interactive: true,
            time_limit_min: Some(ALLOCATION_MIN),
            ..JobRequest::default()
        };
        let failed = |ctx: &ClientContext, what: String| {
            ctx.tell(Effect::Observed {
                who: key.clone(),
                what: format!("{FAILED}{what}"),
                value: 1,
            });
        };
        let prepared = ctx.prepare(&wanted).await;
        let Answer::Accepted(job) = ctx.submit_until_answered(&key, &prepared, 0).await else {
            return failed(ctx, "salloc was refused".to_owned());
        };
        if !ctx.granted(job).await {
            return failed(ctx, format!("job {job} was not granted"));
        }
        let on_scratch = percent(&mut ctx.rng, self.scratch_percent);
        let path = format!("{}{key}", if on_scratch { SCRATCH } else { "/tmp/" });
        let sent = ctx.api.broadcast(job, &path).await;
        let is_stalled = on_scratch && sent == Response::Nothing;
        if sent != Response::Answer(()) && !is_stalled {
            failed(ctx, format!("sbcast to {path}: {sent:?}"));
        }
        let step = StepRequest {
            job,
            name: key.clone(),
            nodes: 1,
            tasks: 1,
            plan,
            time_limit_min: None,
            launches: true,
            cancels_after: None,
            patience: PATIENCE,
        };
        match &ctx.api.run_steps(&[step]).await[..] {
            [Response::Answer(seen)] if seen.exits.get(&0) == Some(&0) => {}
            received => failed(ctx, format!("srun in job {job}: {received:?}")),
        }
        if is_stalled && percent(&mut ctx.rng, self.lingering_percent) {
            ctx.api.nap(LINGER).await;
        }
        if is_stalled { ctx.cancel(job).await } else { ctx.give_back(job, 0).await }
    }
}

impl Workload for BroadcastFiles {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for number in 0..ctx.share(what.allocations) {
                ctx.pause(what.pause).await;
                what.allocation(&mut ctx, number).await;
            }
        })
    }

    /// Every allocation is granted, every step succeeds, and so does every transfer that did not
    /// hang itself.
    fn check(&self, history: &History) -> Result<(), String> {
        history.effects().iter().try_for_each(|(_, effect)| match effect {
            Effect::Observed { who, what, .. } if what.starts_with(FAILED) => {
                Err(format!("{who} {what}"))
            }
            _ => Ok(()),
        })
    }
}
