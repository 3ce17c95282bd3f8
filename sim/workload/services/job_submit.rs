//! Submissions that the job submit script rejects or modifies.

use flurm_wire::messages::JobQuery;
use flurm_wire::{JobRef, Message, StepId};
use serde::Deserialize;

use super::{Client, Script, USER, is_healed, require};
use crate::spec::CountRange;
use crate::system::{REJECTED_SUFFIX, REJECTION, SCRIPT_COMMENT};
use crate::world::SECOND;
use crate::world::history::{Answer, Effect, History};

/// Submits jobs, a third of them with a name that the script rejects.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct SubmitFiltered {
    /// Number of submissions.
    jobs: CountRange,
}

impl Script for SubmitFiltered {
    const UID: u32 = USER;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        for number in 0..self.jobs.draw(&mut client.ctx.rng) {
            client.pause().await;
            let (is_rejected, was_healed) = (client.ctx.rng.below(3) == 0, is_healed());
            let name =
                format!("filtered{number}{}", if is_rejected { REJECTED_SUFFIX } else { "" });
            match client.submit(client.job(&name, SECOND)).await {
                Answer::Accepted(job) if !is_rejected => check_comment(client, job).await?,
                Answer::Refused(error) if is_rejected && error == REJECTION.0 => {}
                // A fault can keep the script from running.
                Answer::Refused(_) | Answer::None if !was_healed => {}
                other => return Err(format!("submission {name} ended as {other:?}")),
            }
        }
        Ok(())
    }

    fn check(&self, history: &History) -> Result<(), String> {
        for (_, effect) in history.effects() {
            if let Effect::Listed { jobs, .. } = effect
                && let Some(job) = jobs.iter().find(|job| job.name.ends_with(REJECTED_SUFFIX))
            {
                return Err(format!("rejected submission {} is job {}", job.name, job.job));
            }
        }
        Ok(())
    }
}

async fn check_comment(client: &mut Client, job: u32) -> Result<(), String> {
    let query = JobQuery { job: JobRef(StepId::job(job)), show_flags: 1 };
    let reply = client.session.request(&Message::RequestJobInfoSingle(query)).await;
    let Message::ResponseJobInfo(listing) = &reply else { return Err(format!("{job}: {reply:?}")) };
    let comment = listing.jobs.first().and_then(|job| job.comment.as_deref());
    require(comment == Some(SCRIPT_COMMENT), || format!("job {job} has the comment {comment:?}"))
}
