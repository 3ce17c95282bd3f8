//! Takes allocations and runs steps in them, as `salloc` and `srun` do.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::{
    ClientContext, JobRequest, Response, StepRequest, StepResult, Workload, one_client, pause,
    percent,
};
use crate::spec::{CountRange, SpanRange};
use crate::world::history::{Answer, Effect, History};
use crate::world::script::Plan;
use crate::world::{MILLI, SECOND, TaskFuture};

/// Prefix of the observation that reports an impossible step result.
const WRONG: &str = "impossible task result: ";
/// Maximum number of allocation polls and request retries.
const TRIES: u32 = 60;
/// Timeout that exceeds the run time of any undisturbed task.
const PATIENCE: u64 = 40 * SECOND;
/// Signals with which the system terminates tasks.
const ENDS_WITH: [u32; 2] = [9, 15];
/// Status of a task that could not be started.
const NOT_STARTED: u32 = 1 << 8;
/// Time limit in minutes, so that an allocation ends even without its client.
const ALLOCATION_MIN: u32 = 4;

/// Maximum delay between a launch and the cancellation that races with it.
const HASTE_MAX: u64 = 30 * MILLI;

fn run_time() -> SpanRange {
    SpanRange::micros(100_000, 3_000_000)
}

fn few() -> CountRange {
    CountRange::new(1, 3)
}

fn one() -> CountRange {
    CountRange::new(1, 1)
}

/// Allocations with steps in them.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RunSteps {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of allocations.
    allocations: CountRange,
    /// Steps per allocation.
    #[serde(default = "few")]
    steps: CountRange,
    /// Number of single-task steps that compete with each step for its CPUs.
    rivals: Option<CountRange>,
    /// Nodes of an allocation.
    #[serde(default = "one")]
    nodes: CountRange,
    /// Tasks on each node.
    #[serde(default = "few")]
    tasks: CountRange,
    /// How long tasks run.
    #[serde(default = "run_time")]
    run: SpanRange,
    /// Pause between allocations of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Percent of steps whose tasks fail.
    #[serde(default)]
    failing_percent: u8,
    /// Percent of steps that run longer than their time limit of a minute.
    #[serde(default)]
    overlong_percent: u8,
    /// Percent of steps that are killed instead of launched.
    #[serde(default)]
    unlaunched_percent: u8,
    /// Percent of allocations that are cancelled rather than released.
    #[serde(default)]
    cancel_percent: u8,
    /// Percent of allocations that are cancelled while a step runs.
    #[serde(default)]
    abandoned_percent: u8,
    /// Percent of allocations that are cancelled while a step is launched.
    #[serde(default)]
    hasty_percent: u8,
}

impl RunSteps {
    fn step(&self, ctx: &mut ClientContext, of: &JobRequest, job: u32, nth: u64) -> StepRequest {
        let rng = &mut ctx.rng;
        let overlong = percent(rng, self.overlong_percent);
        let fails = percent(rng, self.failing_percent);
        let plan = Plan {
            run: if overlong { 90 * SECOND } else { self.run.draw(rng) },
            exit: if fails { rng.range(1..=99) as u8 } else { 0 },
            output: rng.range(0..=5_000),
            key: Some(of.key.clone()),
            ..Plan::default()
        };
        StepRequest {
            job,
            name: format!("{}-{nth}", of.key),
            nodes: of.nodes,
            tasks: of.plan.cpus,
            plan,
            time_limit_min: overlong.then_some(1),
            launches: !percent(rng, self.unlaunched_percent),
            cancels_after: None,
            patience: if overlong { 3 * PATIENCE } else { PATIENCE },
        }
    }

    /// Runs a step concurrently with its rivals. Returns whether any task exited 0.
    async fn run(&self, ctx: &mut ClientContext, key: &str, step: StepRequest) -> bool {
        let rival = StepRequest { nodes: 1, tasks: 1, cancels_after: None, ..step.clone() };
        let rivals = self.rivals.map_or(0, |rivals| rivals.draw(&mut ctx.rng));
        let mut steps = vec![rival; rivals as usize];
        steps.push(step);
        let mut went_well = false;
        for (step, received) in steps.iter().zip(ctx.api.run_steps(&steps).await) {
            let Response::Answer(seen) = received else { continue };
            went_well |= seen.exits.values().any(|status| *status == 0);
            if let Some(text) = wrong(step, &seen) {
                let who = format!("{key} step {}", seen.step);
                ctx.tell(Effect::Observed { who, what: format!("{WRONG}{text}"), value: 1 });
            }
        }
        went_well
    }

    async fn allocation(&self, ctx: &mut ClientContext, number: u64) {
        let nodes = self.nodes.draw(&mut ctx.rng).max(1) as u32;
        let tasks = self.tasks.draw(&mut ctx.rng).max(1) as u32;
        let key = format!("c{}-{number}", ctx.client);
        let wanted = JobRequest {
            key: key.clone(),
            plan: Plan { cpus: nodes * tasks, key: Some(key.clone()), ..Plan::default() },
            nodes,
            interactive: true,
            time_limit_min: Some(ALLOCATION_MIN),
            ..JobRequest::default()
        };
        let prepared = ctx.prepare(&wanted).await;
        let Answer::Accepted(job) = ctx.submit_until_answered(&key, &prepared, 0).await else {
            return;
        };
        if !ctx.granted(job).await {
            return;
        }
        let mut went_well = false;
        for nth in 0..self.steps.draw(&mut ctx.rng) {
            let mut step = self.step(ctx, &wanted, job, nth);
            let abandoned = percent(&mut ctx.rng, self.abandoned_percent);
            let hasty = step.launches && percent(&mut ctx.rng, self.hasty_percent);
            if abandoned || hasty {
                step.patience = ctx.rng.range(0..=2 * SECOND);
            }
            if hasty {
                step.cancels_after = Some(ctx.rng.range(0..=HASTE_MAX));
                ctx.tell(Effect::Cancelling { job });
            }
            went_well |= self.run(ctx, &key, step).await;
            if hasty {
                ctx.tell(Effect::Cancelled { job, answer: Answer::None });
            }
            if abandoned || hasty {
                break;
            }
        }
        if percent(&mut ctx.rng, self.cancel_percent) {
            ctx.cancel(job).await;
        } else {
            ctx.give_back(job, if went_well { 0 } else { NOT_STARTED }).await;
        }
    }
}

/// Describes why a step result is impossible, if it is.
fn wrong(step: &StepRequest, seen: &StepResult) -> Option<String> {
    let own = u32::from(step.plan.exit) << 8;
    let odd = |status: u32| {
        status != own && !ENDS_WITH.contains(&(status & 0x7f)) && status != NOT_STARTED
    };
    let ended = seen.exits.iter().find(|(_, status)| odd(**status));
    if let Some((task, status)) = ended {
        return Some(format!("task {task} with status {status} instead of {own}"));
    }
    let stranger = seen.exits.keys().find(|task| **task >= step.tasks);
    if let Some(task) = stranger {
        return Some(format!("task {task} of {} tasks", step.tasks));
    }
    let short = |task: &&u32| {
        let wrote = seen.bytes.get(*task).copied().unwrap_or(0);
        seen.exits.get(*task) == Some(&own) && wrote != step.plan.output
    };
    let short = seen.whole.iter().filter(|_| own != NOT_STARTED).find(short)?;
    let wrote = seen.bytes.get(short).copied().unwrap_or(0);
    Some(format!("task {short} after {wrote} bytes instead of {}", step.plan.output))
}

impl ClientContext {
    /// Waits for an allocation to be granted. Returns false if it is refused or times out.
    pub(super) async fn granted(&mut self, job: u32) -> bool {
        for _ in 0..TRIES {
            match self.api.is_granted(job).await {
                Response::Answer(true) => return true,
                Response::Refused(error) if !self.api.may_retry(error) => return false,
                Response::Answer(false) | Response::Refused(_) | Response::Nothing => {}
            }
            self.api.nap(SECOND).await;
        }
        self.cancel(job).await;
        false
    }

    pub(super) async fn give_back(&mut self, job: u32, status: u32) {
        for _ in 0..TRIES {
            match self.api.give_back(job, status).await {
                Response::Answer(()) => return,
                Response::Refused(error) if !self.api.may_retry(error) => return,
                Response::Refused(_) | Response::Nothing => self.api.nap(SECOND).await,
            }
        }
    }
}

impl Workload for RunSteps {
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

    /// No task starts twice, and no client sees an impossible result.
    fn check(&self, history: &History) -> Result<(), String> {
        let mut started = BTreeSet::new();
        for (_, effect) in history.effects() {
            match effect {
                Effect::Started(process) => {
                    let Some((job, (step, task))) = process.job.zip(process.task) else { continue };
                    if !started.insert((job, step, task)) {
                        return Err(format!("task {task} of step {job}.{step} is started twice"));
                    }
                }
                Effect::Observed { who, what, .. } if what.starts_with(WRONG) => {
                    return Err(format!("{who}: {what}"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step() -> StepRequest {
        let plan = Plan { exit: 3, output: 10, ..Plan::default() };
        StepRequest {
            job: 1,
            name: "s".into(),
            nodes: 1,
            tasks: 2,
            plan,
            time_limit_min: None,
            launches: true,
            cancels_after: None,
            patience: SECOND,
        }
    }

    fn seen(status: u32, bytes: u64) -> StepResult {
        StepResult {
            step: 0,
            exits: [(1, status)].into(),
            bytes: [(1, bytes)].into(),
            whole: [1].into(),
        }
    }

    #[test]
    fn detects_impossible_task_results() {
        assert_eq!(wrong(&step(), &seen(3 << 8, 10)), None);
        assert_eq!(wrong(&step(), &seen(9, 4)), None);
        let text = "task 1 with status 0 instead of 768";
        assert_eq!(wrong(&step(), &seen(0, 10)).as_deref(), Some(text));
        let text = "task 1 after 9 bytes instead of 10";
        assert_eq!(wrong(&step(), &seen(3 << 8, 9)).as_deref(), Some(text));
        let stranger = StepResult { exits: [(2, 3 << 8)].into(), ..StepResult::default() };
        assert_eq!(wrong(&step(), &stranger).as_deref(), Some("task 2 of 2 tasks"));
    }
}
