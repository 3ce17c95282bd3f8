//! Runs the handler of a request, and builds the replies for committed commands.

use flurm_base::Time;
use flurm_model::{Cluster, JobBase, Reply};
use flurm_wire::messages::SubmitResponse;
use flurm_wire::records::{NodeRegistrationAnswer, StepCreated};
use flurm_wire::{BATCH_STEP, Errno, Message, StepId};

use crate::access::rpc::authorize;
use crate::action::Action;
use crate::job::target;
use crate::node::reports::tres_records;
use crate::request::{ReplyKind, Request, code};
use crate::requests::table::route;

/// Authorizes a request and runs its handler. A controller calls [`crate::decide`], which adds
/// admission.
pub fn answer(request: &Request<'_>, cluster: &Cluster, now: Time) -> Action {
    authorize(request.identity, request.message, cluster)
        .and_then(|()| route(request, cluster, now))
        .unwrap_or_else(|refused| Action::Reply(refused.into()))
}

/// The reply once a command is committed and applied.
pub fn committed(kind: &ReplyKind, reply: &Reply) -> Message {
    match (kind, reply) {
        (ReplyKind::Crontab, reply) => crate::job::cron::committed(reply),
        (_, Reply::Refused(refusal) | Reply::StepFailed(refusal)) => refusal.clone().into(),
        (ReplyKind::Submitted | ReplyKind::Warning(_), Reply::Submitted { job, attempt, .. }) => {
            let error_code = if let ReplyKind::Warning(errno) = kind { *errno } else { 0 };
            let step = StepId::step(job.0, BATCH_STEP).with_sluid(attempt.0);
            let response = SubmitResponse { step_id: step, error_code, job_submit_user_msg: None };
            Message::ResponseSubmitBatchJob(response)
        }
        // For any other state srun expects a layout. It prints the same for both.
        (ReplyKind::Submitted, Reply::StepCreated { job, step }) => {
            Message::ResponseJobStepCreate(Box::new(StepCreated {
                step_id: StepId::numbered(job.0, *step),
                state: JobBase::Pending.number(),
                ..StepCreated::default()
            }))
        }
        (ReplyKind::Registered { node, wants_tres: true }, _) => {
            Message::ResponseNodeRegistration(NodeRegistrationAnswer {
                tres_list: Some(tres_records()),
                node_name: Some(node.to_string()),
            })
        }
        (ReplyKind::Again, _) => Errno::EAGAIN.into(),
        (ReplyKind::Reserved(name), _) => crate::admin::reservation::created(name),
        (_, Reply::Tasks { .. }) => {
            target::tasks_reply(kind, reply).expect("the reply is Reply::Tasks")
        }
        (ReplyKind::Warning(number), _) => code(*number),
        (_, _) => code(Errno::SLURM_SUCCESS.0),
    }
}
