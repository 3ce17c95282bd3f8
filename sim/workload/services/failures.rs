//! Jobs whose script or login fails.

use flurm_model::mail_types::{END, FAIL};
use flurm_wire::records::JobDesc;
use serde::Deserialize;

use super::{Client, Script, USER, is_finished, is_observed, observations, require};
use crate::system::Session;
use crate::world::history::Answer;
use crate::world::programs::MAIL_PROGRAM;
use crate::world::script::Plan;
use crate::world::{self, SECOND};

/// Checks the mail about failed jobs, and that a job without a login environment does not run.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct FailJobs {}

impl Script for FailJobs {
    const UID: u32 = USER;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        fail_script(client, END, "Ended").await?;
        fail_script(client, END | FAIL, "Failed").await?;
        fail_login(client, true).await?;
        fail_login(client, false).await
    }
}

async fn fail_script(client: &mut Client, mail_type: u16, expected: &str) -> Result<(), String> {
    let desc = client.job(expected, SECOND);
    let key = desc.name.as_deref().map(str::to_owned);
    let script = Some(Plan { key, run: SECOND, exit: 3, ..Plan::default() }.script().into());
    let Answer::Accepted(job) = client.submit(JobDesc { mail_type, script, ..desc }).await else {
        return Ok(());
    };
    while !is_observed(MAIL_PROGRAM, job) {
        client.pause().await;
    }
    world::with(|w| {
        let mut mails = observations(&w.history, MAIL_PROGRAM);
        let other = mails.find(|(_, kind, id)| *id == u64::from(job) && *kind != expected);
        require(other.is_none(), || format!("job {job} mailed {other:?} instead of {expected}"))
    })
}

/// Simulated nodes have no `su`, so every login fails. A job that cannot be requeued is cancelled.
async fn fail_login(client: &mut Client, may_requeue: bool) -> Result<(), String> {
    // Only the newest clients require the login.
    client.session = Session::new(flurm_wire::Release::ALL.len() as u32 - 1, USER);
    let environment = vec!["SLURM_GET_USER_ENV=1".into()];
    let name = if may_requeue { "login" } else { "login-once" };
    let desc = JobDesc { environment, requeue: may_requeue.into(), ..client.job(name, SECOND) };
    let Answer::Accepted(id) = client.submit(desc).await else { return Ok(()) };
    let job = loop {
        let job = client.queue().await.into_iter().find(|job| job.job == id);
        let is_settled = |job: &super::SeenJob| {
            is_finished(job) || job.restarts > 1 || job.reason.to_lowercase().contains("held")
        };
        if let Some(job) = job.filter(is_settled) {
            break job;
        }
    };
    if !may_requeue {
        let is_cancelled = job.state & 0xff == flurm_model::JobBase::Cancelled.number();
        return require(is_cancelled, || format!("not cancelled after its login: {job:?}"));
    }
    while client.queue().await.iter().any(|job| job.job == id && !is_finished(job)) {
        client.ctx.cancel(id).await;
    }
    require(!is_finished(&job) && job.restarts == 1, || {
        format!("not held after one login: {job:?}")
    })
}
