//! Submits more steps with `srun --async` than an allocation can run at once, and runs swait.

use std::collections::{BTreeMap, BTreeSet};

use flurm_model::step_flags;
use flurm_wire::records::{LaunchParams, StepCreate};
use flurm_wire::{Message, NO_VAL, NO_VAL16, StepId};
use serde::Deserialize;

use crate::spec::CountRange;
use crate::workload::{ClientContext, JobRequest, Workload, one_client};
use crate::world::history::{Answer, Effect, History};
use crate::world::script::Plan;
use crate::world::{MILLI, SECOND, TaskFuture};

/// Observations about a job: a task of an accepted step, and the two ends of swait.
const ACCEPTED: &str = "asynchronous task";
const DRAINED: &str = "swait has returned";
const STUCK: &str = "swait has not returned";
/// The CPUs of an allocation, one on each of its nodes.
const CPUS: u32 = 2;
/// `SLURM_DIST_BLOCK`.
const DIST_BLOCK: u32 = 2;

/// The scenario must have `PrologFlags=Contain` and `enable_stepmgr`, and no fault that ends jobs.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct QueueSteps {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of allocations.
    allocations: CountRange,
    /// Steps per allocation.
    steps: CountRange,
}

fn request(job: u32, tasks: u32, plan: &Plan) -> Message {
    let env = vec!["PATH=/usr/bin:/bin".into(), format!("SLURM_JOB_ID={job}")];
    let params = LaunchParams {
        argv: plan.argv(),
        env,
        cwd: Some("/home".into()),
        cpus_per_task: 1,
        task_dist: DIST_BLOCK,
        ..Default::default()
    };
    Message::RequestJobStepCreate(Box::new(StepCreate {
        step_id: StepId::step(job, NO_VAL),
        min_nodes: tasks,
        max_nodes: tasks,
        cpu_count: tasks,
        num_tasks: tasks,
        task_dist: DIST_BLOCK,
        plane_size: NO_VAL16,
        relative: NO_VAL16,
        time_limit: NO_VAL,
        flags: step_flags::ASYNC | step_flags::EXCLUSIVE,
        launch_params: Some(Box::new(params)),
        ..StepCreate::default()
    }))
}

impl QueueSteps {
    async fn allocation(&self, ctx: &mut ClientContext, key: String) {
        let plan = Plan { cpus: CPUS, key: Some(key.clone()), ..Plan::default() };
        let wanted = JobRequest {
            key: key.clone(),
            plan: plan.clone(),
            nodes: CPUS,
            interactive: true,
            time_limit_min: Some(5),
            ..JobRequest::default()
        };
        let prepared = ctx.prepare(&wanted).await;
        let Answer::Accepted(job) = ctx.submit_until_answered(&key, &prepared, 0).await else {
            return;
        };
        if !ctx.granted(job).await {
            return;
        }
        let observe =
            |what: &str, value| Effect::Observed { who: job.to_string(), what: what.into(), value };
        let mut has_steps = false;
        for _ in 0..self.steps.draw(&mut ctx.rng) {
            let tasks = ctx.rng.range(1..=CPUS.into()) as u32;
            let run = ctx.rng.range(10 * MILLI..=2 * SECOND);
            let plan = Plan { run, cpus: 1, ..plan.clone() };
            match ctx.api.request(&request(job, tasks, &plan)).await {
                Some(Message::ResponseJobStepCreate(created)) => {
                    has_steps = true;
                    (0..tasks)
                        .for_each(|_| ctx.tell(observe(ACCEPTED, created.step_id.step_id.into())));
                }
                _ => ctx.api.nap(SECOND / 2).await,
            }
        }
        let has_returned = ctx.api.wait_for_steps(job, 120 * SECOND).await;
        ctx.tell(observe(if has_returned { DRAINED } else { STUCK }, 0));
        ctx.give_back(job, if has_steps { 0 } else { 1 << 8 }).await;
    }
}

impl Workload for QueueSteps {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        ctx.api.use_newest_release();
        Box::pin(async move {
            for number in 0..ctx.share(what.allocations) {
                let key = format!("a{}-{number}", ctx.client);
                what.allocation(&mut ctx, key).await;
            }
        })
    }

    /// Each task runs once and on a free CPU, and swait returns after the last accepted one.
    fn check(&self, history: &History) -> Result<(), String> {
        let (mut started, mut running) = (BTreeSet::new(), BTreeSet::new());
        // By job and step: the accepted tasks, less those that have ended.
        let mut open: BTreeMap<(String, u64), i32> = BTreeMap::new();
        for (_, effect) in history.effects() {
            match effect {
                Effect::Started(process) => {
                    let Some((job, task)) = process.job.zip(process.task) else { continue };
                    if !started.insert((job, task)) || !running.insert((job, process.machine)) {
                        return Err(format!(
                            "task {task:?} of job {job} runs twice or on a busy CPU"
                        ));
                    }
                }
                Effect::Gone(process, _) => {
                    let Some((job, (step, _))) = process.job.zip(process.task) else { continue };
                    running.remove(&(job, process.machine));
                    *open.entry((job.to_string(), step.into())).or_default() -= 1;
                }
                Effect::Observed { who, what, value } if what == ACCEPTED => {
                    *open.entry((who.clone(), *value)).or_default() += 1;
                }
                Effect::Observed { who, what, .. } if what == DRAINED => {
                    if let Some(((_, step), _)) =
                        open.iter().find(|(key, n)| key.0 == *who && **n > 0)
                    {
                        return Err(format!("swait returns before step {who}.{step} has run"));
                    }
                }
                Effect::Observed { who, what, .. } if what == STUCK => {
                    return Err(format!("swait for job {who} does not return"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
