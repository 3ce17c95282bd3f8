//! Submits batch jobs with retries, and cancels some of them.

use serde::Deserialize;

use super::{ClientContext, JobRequest, Workload, one_client, pause, percent};
use crate::spec::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::history::Answer;
use crate::world::script::Plan;

/// Output size of a flooding job.
const FLOOD_BYTES: u64 = 3 << 20;
/// Delay of SIGKILL for a job in uninterruptible sleep.
const STUCK_FOR: SpanRange = SpanRange::secs(1, 20);

fn run_time() -> SpanRange {
    SpanRange::micros(100_000, 12_000_000)
}

fn one() -> CountRange {
    CountRange::new(1, 1)
}

fn none() -> CountRange {
    CountRange::new(0, 0)
}

/// Submits jobs, and resends an unanswered submission byte for byte.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitWithRetry {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of jobs.
    jobs: CountRange,
    /// Pause between submissions of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Job run time.
    #[serde(default = "run_time")]
    run: SpanRange,
    /// CPUs per job.
    #[serde(default = "one")]
    cpus: CountRange,
    /// Memory per job in MiB; 0 uses the partition's default.
    #[serde(default = "none")]
    memory_mib: CountRange,
    /// Time limit in minutes; `None` uses the partition's default.
    time_limit_min: Option<CountRange>,
    /// Partition to submit to.
    partition: Option<String>,
    /// Bytes of output per job.
    #[serde(default = "none")]
    output: CountRange,
    /// Percent of jobs that ignore SIGTERM.
    #[serde(default)]
    ignores_sigterm_percent: u8,
    /// Percent of jobs that fail.
    #[serde(default)]
    failing_percent: u8,
    /// Percent of jobs that are cancelled some time after they were accepted.
    #[serde(default)]
    cancel_percent: u8,
    /// Percent of jobs that even SIGKILL does not end at once.
    #[serde(default)]
    stuck_percent: u8,
    /// Percent of jobs that flood their output.
    #[serde(default)]
    flooding_percent: u8,
    /// Percent of jobs that leave a process behind.
    #[serde(default)]
    leaving_percent: u8,
    /// Percent of jobs that are submitted on hold, and released later by their owner.
    #[serde(default)]
    held_percent: u8,
}

impl SubmitWithRetry {
    fn job(&self, ctx: &mut ClientContext, number: u64) -> JobRequest {
        let rng = &mut ctx.rng;
        let key = format!("c{}-{number}", ctx.client);
        let fails = percent(rng, self.failing_percent);
        let floods = percent(rng, self.flooding_percent);
        let plan = Plan {
            run: self.run.draw(rng),
            exit: if fails { rng.range(1..=99) as u8 } else { 0 },
            ignore_term: percent(rng, self.ignores_sigterm_percent),
            unkillable: if percent(rng, self.stuck_percent) { STUCK_FOR.draw(rng) } else { 0 },
            output: if floods { FLOOD_BYTES } else { self.output.draw(rng) },
            leave: if percent(rng, self.leaving_percent) { self.run.draw(rng) } else { 0 },
            cpus: self.cpus.draw(rng) as u32,
            memory_mib: self.memory_mib.draw(rng),
            key: Some(key.clone()),
            ..Plan::default()
        };
        let time_limit_min = self.time_limit_min.map(|limit| limit.draw(rng) as u32);
        let held = percent(rng, self.held_percent);
        let partition = self.partition.clone();
        JobRequest { key, plan, partition, time_limit_min, held, ..JobRequest::default() }
    }
}

impl Workload for SubmitWithRetry {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            let mut cancels = Vec::new();
            let mut held = Vec::new();
            for number in 0..ctx.share(what.jobs) {
                ctx.pause(what.pause).await;
                let wanted = what.job(&mut ctx, number);
                let prepared = ctx.prepare(&wanted).await;
                let answer = ctx.submit_until_answered(&wanted.key, &prepared, 0).await;
                let Answer::Accepted(job) = answer else { continue };
                if wanted.held {
                    held.push(job);
                } else if percent(&mut ctx.rng, what.cancel_percent) {
                    cancels.push(job);
                }
                if !cancels.is_empty() && ctx.rng.chance(0.5) {
                    let job = cancels.remove(0);
                    ctx.cancel(job).await;
                }
                if !held.is_empty() && ctx.rng.chance(0.3) {
                    let job = held.remove(0);
                    ctx.release(job).await;
                }
            }
            for job in cancels {
                ctx.cancel(job).await;
            }
            for job in held {
                ctx.release(job).await;
            }
        })
    }
}

impl ClientContext {
    async fn release(&mut self, job: u32) {
        // The oracles assume that an unanswered release may have taken effect.
        let _checked_by_oracles = self.order(crate::world::history::Order::Release(job)).await;
    }
}
