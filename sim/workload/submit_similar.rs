//! Submits jobs whose scripts and environments are large and differ in a few lines.

use flurm_base::Rng;
use flurm_wire::messages::JobQuery;
use flurm_wire::records::JobDesc;
use flurm_wire::{JobRef, Message, StepId};
use serde::Deserialize;

use super::{ClientContext, JobRequest, Workload, one_client, pause};
use crate::spec::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::script::Plan;

/// Number of workflows, each of which has its own common lines.
const WORKFLOWS: u64 = 3;
const COMMON_LINES: usize = 16;

/// Submits the jobs of a few workflows, and reads each script back.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitSimilar {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of jobs.
    jobs: CountRange,
    /// Pause between submissions of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Run time of a job.
    run: SpanRange,
}

fn variable(name: &str, rng: &mut Rng) -> String {
    format!("{name}=/opt/{:016x}/é{:016x}", rng.next_u64(), rng.next_u64())
}

/// The lines of a workflow, of which a few are changed, removed, moved or added.
fn draw_lines(workflow: u64, rng: &mut Rng) -> Vec<String> {
    let mut common = Rng::from_seed(workflow);
    let mut lines: Vec<_> =
        (0..COMMON_LINES).map(|nth| variable(&format!("V{nth}"), &mut common)).collect();
    for edit in 0..rng.below(4) {
        let nth = rng.index(0..lines.len());
        match rng.below(4) {
            0 => lines[nth].push('è'),
            1 => drop(lines.remove(nth)),
            2 => lines.rotate_left(nth),
            _ => {
                let added = (0..rng.below(12)).map(|nth| variable(&format!("X{edit}_{nth}"), rng));
                lines.extend(added);
            }
        }
    }
    lines
}

impl Workload for SubmitSimilar {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let workload = self.clone();
        Box::pin(async move {
            for number in 0..ctx.share(workload.jobs) {
                ctx.pause(workload.pause).await;
                let (key, workflow) =
                    (format!("l{}-{number}", ctx.client), ctx.rng.below(WORKFLOWS));
                let run = workload.run.draw(&mut ctx.rng);
                let plan = Plan { run, key: Some(key.clone()), ..Plan::default() };
                let comments = draw_lines(WORKFLOWS + workflow, &mut ctx.rng).join("\n# ");
                let script = format!("{}# {comments}\n", plan.script());
                let variables = draw_lines(workflow, &mut ctx.rng);
                let edit = |desc: &mut JobDesc| {
                    desc.script = Some(script.as_str().into());
                    desc.environment.extend(variables.iter().map(|entry| entry.as_str().into()));
                };
                let request = JobRequest { key, plan, ..JobRequest::default() };
                if let Some(job) = ctx.submit_with(&request, &edit).await {
                    // The oracle `listings_match` checks the reply.
                    let query = JobQuery { job: JobRef(StepId::job(job)), show_flags: 0 };
                    ctx.api.request(&Message::RequestBatchScript(query)).await;
                }
            }
        })
    }
}
