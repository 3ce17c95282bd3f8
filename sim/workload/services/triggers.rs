//! Triggers on the end of jobs.

use flurm_model::trigger_events::{DOWN, DRAINED, FINI, IDLE, UP};
use flurm_wire::messages::{Trigger, Triggers};
use flurm_wire::records::JobDesc;
use flurm_wire::{Message, NO_VAL};
use serde::Deserialize;

use super::{Client, Script, is_finished, is_healed, is_observed, observations, require};
use crate::spec::CountRange;
use crate::world::history::{Answer, Order};
use crate::world::ident::SLURM;
use crate::world::programs::TRIGGER_PROGRAM;
use crate::world::{self, SECOND};

// Resource types (slurm.h, `TRIGGER_RES_TYPE_*`).
const OF_JOB: u16 = 1;
const OF_NODE: u16 = 2;
/// The trigger stays after it has fired (`TRIGGER_FLAG_PERM`).
const PERMANENT: u16 = 1;
/// An offset of zero seconds.
const NO_OFFSET: u16 = 0x8000;

/// Sets a trigger on each of its jobs, and waits for the program. A permanent node trigger is set
/// meanwhile.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct UseTriggers {
    /// Number of jobs.
    jobs: CountRange,
}

impl Script for UseTriggers {
    const UID: u32 = SLURM.0;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        let events = UP | DOWN | DRAINED | IDLE;
        let of_nodes = Trigger { flags: PERMANENT, ..trigger(OF_NODE, "*", events) };
        client.session.change(&Message::RequestTriggerSet(one(of_nodes))).await?;
        for number in 0..self.jobs.draw(&mut client.ctx.rng) {
            let desc = JobDesc { priority: 0, ..client.job(&format!("trigger{number}"), SECOND) };
            match client.submit(desc).await {
                Answer::Accepted(job) => watch(client, job).await?,
                _ => cancel_held(client).await,
            }
        }
        let listed = list(client).await?;
        let stays = listed.iter().any(|trigger| trigger.res_type == OF_NODE);
        require(stays, || format!("the permanent trigger is missing from {listed:?}"))?;
        let all = Trigger { user_id: SLURM.0, ..Trigger::default() };
        client.session.change(&Message::RequestTriggerClear(one(all))).await?;
        let listed = list(client).await?;
        let is_cleared = listed.is_empty() || client.session.unanswered > 0;
        require(is_cleared, || format!("cleared triggers are listed: {listed:?}"))
    }
}

/// Releases a held job with a trigger, whose program must run after the job ends and not before.
async fn watch(client: &mut Client, job: u32) -> Result<(), String> {
    let was_healed = is_healed();
    let of_job = trigger(OF_JOB, &job.to_string(), FINI);
    client.session.change(&Message::RequestTriggerSet(one(of_job))).await?;
    client.pause().await;
    require(!is_observed(TRIGGER_PROGRAM, job), || format!("held job {job} fired its trigger"))?;
    while client.ctx.order(Order::Release(job)).await == Answer::None {}
    while !is_observed(TRIGGER_PROGRAM, job) {
        client.pause().await;
    }
    client.pause().await;
    // A program runs again if the leader fails before it has committed the start.
    let runs = world::with(|w| {
        observations(&w.history, TRIGGER_PROGRAM).filter(|run| run.2 == u64::from(job)).count()
    });
    require(runs == 1 || !was_healed, || format!("the trigger of job {job} ran {runs} times"))
}

/// Cancels the job of a submission whose outcome is unknown.
async fn cancel_held(client: &mut Client) {
    for job in client.queue().await {
        if job.name.contains("trigger") && !is_finished(&job) {
            client.ctx.cancel(job.job).await;
        }
    }
}

async fn list(client: &mut Client) -> Result<Vec<Trigger>, String> {
    match client.session.request(&Message::RequestTriggerGet(one(Trigger::default()))).await {
        Message::ResponseTriggerGet(listed) => Ok(listed.triggers),
        other => Err(format!("triggers are listed as {other:?}")),
    }
}

fn trigger(res_type: u16, id: &str, trig_type: u32) -> Trigger {
    let (res_id, program) = (Some(id.to_owned()), Some(format!("/usr/sbin/{TRIGGER_PROGRAM}")));
    let (offset, user_id) = (NO_OFFSET, NO_VAL);
    Trigger { res_type, res_id, trig_type, offset, user_id, program, ..Trigger::default() }
}

fn one(trigger: Trigger) -> Triggers {
    Triggers { triggers: vec![trigger] }
}
