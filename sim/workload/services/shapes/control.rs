//! Requests about a step that exists.

use flurm_wire::messages::{JobStepKill, StepComplete, StepInfoRequest, UpdateStep};
use flurm_wire::{Message, StepId};

use super::grant::Grant;
use super::shape::Shape;
use crate::system::{Session, error_of};
use crate::workload::services::{Client, USER, require};

const STRANGER: u32 = 1002;

/// The report with which `srun` ends a step that it could not launch.
pub(super) fn completion(step_id: StepId, nodes: usize) -> Message {
    Message::RequestStepComplete(Box::new(StepComplete {
        step_id,
        range_last: nodes as u32 - 1,
        ..Default::default()
    }))
}

pub(super) async fn refuses_strangers(
    client: &mut Client,
    step_id: StepId,
    shape: Shape,
) -> Result<(), String> {
    let request = match client.ctx.rng.below(4) {
        0 => Message::RequestJobStepCreate(shape.step(step_id.job_id, true).into()),
        1 => Message::RequestCancelJobStep(JobStepKill {
            step_id,
            signal: libc::SIGKILL as u16,
            ..Default::default()
        }),
        2 => Message::RequestUpdateJobStep(UpdateStep { step_id, time_limit: 1 }),
        _ => completion(step_id, 1),
    };
    let reply =
        Session::new(client.ctx.rng.below(1 << 16) as u32, STRANGER).request(&request).await;
    // The process changes its user with each new session.
    Session::new(0, USER);
    require(matches!(error_of(&reply), Some(1..)), || {
        format!("{} of a stranger is accepted", request.name())
    })
}

/// `squeue --steps` and `sattach` show the step as it was created.
pub(super) async fn is_listed(
    client: &mut Client,
    step_id: StepId,
    grant: &Grant,
) -> Result<(), String> {
    let nodes = || grant.nodes.values();
    let query = StepInfoRequest { step_id, show_flags: 1, ..Default::default() };
    let reply = client.session.request(&Message::RequestJobStepInfo(query)).await;
    let expected = (
        USER,
        nodes().map(|it| it.ranks.len() as u32).sum(),
        nodes().map(|it| it.cores.len() as u32).sum(),
    );
    let is_right = matches!(&reply, Message::ResponseJobStepInfo(all) if matches!(&all.steps[..], [it]
    if (it.user_id, it.num_tasks, it.num_cpus) == expected && grant.is_on(it.nodes.as_deref())));
    require(is_right, || format!("{grant:?} is listed as {reply:?}"))?;
    let reply = client.session.request(&Message::RequestStepLayout(step_id)).await;
    let layout = match &reply {
        Message::ResponseStepLayout(answer) => answer.layout.as_ref(),
        _ => None,
    };
    let is_right = layout.is_some_and(|it| {
        grant.is_on(it.node_list.as_deref()) && it.tids.iter().eq(nodes().map(|it| &it.ranks))
    });
    require(is_right, || format!("{grant:?} has the layout {reply:?}"))
}
