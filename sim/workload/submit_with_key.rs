//! Runs sbatch with `SLURM_SUBMIT_KEY` again and again, each time as a new request.

use flurm_wire::records::JobDesc;
use serde::Deserialize;

use super::{ClientContext, JobRequest, Response, Workload, one_client, pause};
use crate::spec::{CountRange, SpanRange};
use crate::world::history::{Answer, Effect, History};
use crate::world::script::Plan;
use crate::world::{SECOND, TaskFuture};

/// The variable that holds the key.
pub(crate) const SUBMIT_KEY: &str = "SLURM_SUBMIT_KEY";
/// Ends the name of a job that reuses the key of another.
const CONFLICT: &str = "-other";

/// Repeats each submission until it is answered, and later repeats some, or reuses their keys.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitWithKey {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of jobs.
    jobs: CountRange,
    /// Pause between submissions of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Whether some submissions have the key of another job.
    #[serde(default)]
    reuses_keys: bool,
}

/// Submits the job `name` with `key` until a controller accepts or refuses it.
async fn submit(ctx: &mut ClientContext, name: &str, key: &str) {
    let plan = Plan { key: Some(name.to_owned()), ..Plan::default() };
    let wanted = JobRequest { key: name.to_owned(), plan, ..JobRequest::default() };
    let add_key = |desc: &mut JobDesc| desc.environment.push(format!("{SUBMIT_KEY}={key}").into());
    for tries in 0.. {
        let prepared = ctx.prepare_with(&wanted, &add_key).await;
        ctx.tell(Effect::Submitting { key: name.to_owned(), tries });
        let answer = match ctx.api.submit(&prepared).await {
            Response::Answer(job) => Answer::Accepted(job),
            Response::Refused(error) if !ctx.api.may_retry(error) => Answer::Refused(error),
            Response::Refused(_) | Response::Nothing => {
                ctx.api.nap(SECOND / 2).await;
                continue;
            }
        };
        return ctx.tell(Effect::Submitted { key: name.to_owned(), answer });
    }
}

impl Workload for SubmitWithKey {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            let client = ctx.client;
            let key_of = |number| format!("k{client}-{number}");
            for number in 0..ctx.share(what.jobs) {
                ctx.pause(what.pause).await;
                submit(&mut ctx, &key_of(number), &key_of(number)).await;
                let earlier = key_of(ctx.rng.range(0..=number));
                match ctx.rng.below(4) {
                    0 if what.reuses_keys => {
                        submit(&mut ctx, &format!("{earlier}{CONFLICT}"), &earlier).await
                    }
                    1 => {}
                    _ => submit(&mut ctx, &earlier, &earlier).await,
                }
            }
        })
    }

    /// `job_exists_once` checks the job IDs.
    fn check(&self, history: &History) -> Result<(), String> {
        let duplicate = Answer::Refused(flurm_wire::Errno::ESLURM_DUPLICATE_JOB_ID.0);
        history.effects().iter().try_for_each(|(_, effect)| match effect {
            Effect::Submitted { key, answer }
                if key.ends_with(CONFLICT) != (*answer == duplicate) =>
            {
                Err(format!("submission {key} got {answer:?}"))
            }
            _ => Ok(()),
        })
    }
}
