//! Declares to the oracles what a drawn request may legitimately cause.

use std::collections::BTreeSet;

use flurm_wire::records::JobDesc;
use flurm_wire::{Message, NO_VAL};

use super::super::Client;
use crate::system::error_of;
use crate::workload::{DRAWN_OPTIONS, MAY_END_UNSTARTED, NEEDS_NO_PROCESS, RENAMED, SHARED_NAME};
use crate::world;
use crate::world::evidence::{JobStatus, node_state};
use crate::world::history::{Answer, Effect, Order};

/// The jobs that a request creates.
pub(super) fn submitted(message: &Message) -> &[JobDesc] {
    match message {
        Message::RequestSubmitBatchJob(desc) | Message::RequestResourceAllocation(desc) => {
            std::slice::from_ref(desc)
        }
        Message::RequestSubmitBatchHetJob(list) | Message::RequestHetJobAllocation(list) => {
            &list.components
        }
        _ => &[],
    }
}

pub(super) fn answer(reply: Option<&Message>) -> Answer {
    let first_error = |reply: &Message| match reply {
        Message::ResponseJobArrayErrors(all) => all.outcomes.iter().map(|it| it.error_code).max(),
        _ => error_of(reply),
    };
    match reply.map(first_error) {
        None => Answer::None,
        Some(None | Some(0)) => Answer::Done,
        Some(Some(error)) => Answer::Refused(error),
    }
}

/// The jobs that a text such as `7_1` may name.
fn jobs_of(target: Option<&str>) -> impl Iterator<Item = u32> + use<> {
    let job: Option<u32> = target.and_then(|it| it.split('_').next()?.parse().ok());
    let tasks: BTreeSet<u32> = world::with(|w| {
        let statuses = w.history.evidence.commits.iter().flat_map(|it| &it.jobs);
        let is_task = |it: &&(u32, Option<JobStatus>)| {
            it.1.as_ref().is_some_and(|it| Some(it.submission) == job)
        };
        statuses.filter(is_task).map(|(id, _)| *id).chain(job).collect()
    });
    tasks.into_iter()
}

pub(super) fn needs_no_process(client: &Client, job: u32) {
    client.ctx.tell(Effect::Observed {
        who: String::new(),
        what: NEEDS_NO_PROCESS.into(),
        value: job.into(),
    });
}

/// `base` is the message before its fields were drawn.
pub(super) fn declare(client: &Client, message: &Message, base: &Message) {
    let observe = |who: &str, what: &str| {
        client.ctx.tell(Effect::Observed { who: who.into(), what: what.into(), value: 1 });
    };
    for (desc, plain) in submitted(message).iter().zip(submitted(base)) {
        let key = plain.name.as_deref().unwrap_or_default();
        observe(key, MAY_END_UNSTARTED);
        observe(key, DRAWN_OPTIONS);
        // A refusal leaves a record, as in Slurm.
        if submitted(message).iter().any(|it| it.immediate != 0) {
            observe(key, SHARED_NAME);
        }
        if desc.name != plain.name {
            observe(key, RENAMED);
        }
    }
    let orders = match message {
        Message::RequestCompleteJobAllocation(it) => {
            return needs_no_process(client, it.job.0.job_id);
        }
        Message::RequestUpdateJob(desc) if desc.name.is_some() => return observe("", RENAMED),
        Message::RequestUpdateJob(desc) if desc.time_limit != NO_VAL => {
            jobs_of(desc.job_id_str.as_deref())
                .map(|job| Order::TimeLimit(job, desc.time_limit))
                .collect()
        }
        Message::RequestJobRequeue(it) => {
            jobs_of(it.job_id_str.as_deref()).map(Order::Requeue).collect()
        }
        Message::RequestSuspend(it) => {
            jobs_of(it.job_id_str.as_deref()).map(Order::SuspendJob).collect()
        }
        Message::RequestUpdateNode(it) if it.node_state != NO_VAL => {
            let order = if it.node_state == node_state::DOWN { Order::Down } else { Order::Resume };
            world::with(|w| {
                let site = &w.history.evidence.site;
                let nodes = site.nodes_named(it.node_names.as_deref().unwrap_or_default());
                nodes.into_iter().map(|node| order(site.nodes[node].name.clone())).collect()
            })
        }
        _ => Vec::new(),
    };
    orders.into_iter().for_each(|order| client.ctx.tell(Effect::Ordering(order)));
}
