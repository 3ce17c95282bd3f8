//! A request is denied exactly if its sender lacks the role that `docs/reference/permissions.md`
//! names. The table is restated here, so that a mistake in the product's own table shows.

use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, Message};

use super::Verdict;
use crate::reference::{Action, Model, Outcome, Role, user_name};
use crate::world::evidence::{Exchange, JobStatus};

/// slurm.h, `RESERVE_FLAG_USER_DEL`.
const USER_DELETE: u64 = 1 << 39;
const DENIALS: [Errno; 3] =
    [Errno::ESLURM_ACCESS_DENIED, Errno::ESLURM_USER_ID_MISSING, Errno(libc::EACCES as u32)];

pub(super) fn check(model: &Model<'_>) -> Verdict {
    for exchange in &model.evidence.exchanges {
        let fault = match (is_allowed(model, exchange), exchange.outcome()) {
            (Some(false), Outcome::Done) => "is accepted",
            (Some(true), Outcome::Refused(error))
                if DENIALS.contains(&error)
                    && model.is_calm(exchange.sent, exchange.answered()) =>
            {
                "is denied"
            }
            (Some(false), Outcome::Refused(_)) => {
                flurm_base::sometimes!("a request without permission was refused");
                continue;
            }
            _ => continue,
        };
        let (name, uid) = (exchange.request.name(), exchange.uid);
        return Err((exchange.sent, format!("{name} of user {uid} {fault}")));
    }
    Ok(())
}

/// Returns `None` if the answer depends on more than the model knows.
fn is_allowed(model: &Model<'_>, exchange: &Exchange) -> Option<bool> {
    let (uid, role) = (exchange.uid, model.evidence.accounts.role(exchange.uid));
    let owns = |job: u32| Some(model.submissions.get(&job)?.owner == uid);
    let may_read = |kind| role >= Role::Operator || !model.site.options.has("PrivateData", kind);
    Some(match &exchange.request {
        Message::RequestSubmitBatchJob(desc) | Message::RequestResourceAllocation(desc) => {
            // A partition or an option may still deny it.
            (desc.user_id != uid && role != Role::SlurmUser).then_some(false)?
        }
        Message::RequestBatchScript(query) => owns(query.job.0.job_id)? || role >= Role::Operator,
        Message::RequestJobNotify(notice) => {
            owns(notice.step_id.job_id)? || role == Role::SlurmUser
        }
        Message::RequestCompleteJobAllocation(end) => {
            owns(end.job.0.job_id)? || role == Role::SlurmUser
        }
        Message::RequestJobStepCreate(step) => owns(step.step_id.job_id).filter(|owns| !owns)?,
        Message::RequestJobSbcastCred(step) => owns(step.step_id.job_id).filter(|owns| !owns)?,
        Message::RequestStepComplete(end) => {
            Some(owns(end.step_id.job_id)? || role == Role::SlurmUser)
                .filter(|is_allowed| *is_allowed)?
        }
        Message::RequestJobAllocationInfo(query) => {
            let status = model.jobs.get(&query.job.0.job_id)?.at(model.moment(exchange.sent))?;
            model.may_see(uid, model.request(status, exchange.sent)?)
        }
        Message::RequestCrontab(query) => query.uid == uid || role >= Role::Operator,
        Message::RequestAuthToken(query) => {
            let is_foreign = query.username.as_deref()? != user_name(uid);
            (is_foreign && role != Role::SlurmUser).then_some(false)?
        }
        Message::RequestNodeInfo(_) | Message::RequestNodeInfoSingle(_) => may_read("nodes"),
        Message::RequestPartitionInfo(_) => may_read("partitions"),
        Message::RequestStatsInfo(query) => query.command_id != 0 || role >= Role::Operator,
        Message::RequestCreateReservation(_) => role >= Role::Operator,
        Message::RequestUpdateReservation(_) | Message::RequestDeleteReservation(_) => {
            may_change_reservation(model, &exchange.request, role)?
        }
        Message::RequestTopJob(_)
            if !model.site.options.has("SchedulerParameters", "enable_user_top") =>
        {
            role >= Role::Operator
        }
        Message::RequestCreateNode(_)
        | Message::RequestUpdateNode(_)
        | Message::RequestDeleteNode(_)
        | Message::RequestCreatePartition(_)
        | Message::RequestUpdatePartition(_)
        | Message::RequestDeletePartition(_)
        | Message::RequestReconfigure
        | Message::RequestShutdown(_)
        | Message::RequestTakeover
        | Message::RequestRebootNodes(_)
        | Message::RequestSetDebugLevel(_)
        | Message::RequestSetDebugFlags(_)
        | Message::RequestSetSchedlogLevel(_)
        | Message::RequestSetFsDampeningFactor(_) => role >= Role::Administrator,
        Message::MessageNodeRegistrationStatus(_)
        | Message::MessageEpilogComplete(_)
        | Message::RequestCompleteProlog(_)
        | Message::RequestCompleteBatchScript(_) => role == Role::SlurmUser,
        _ => may_change_job(model, exchange, role)?,
    })
}

fn may_change_reservation(model: &Model<'_>, request: &Message, role: Role) -> Option<bool> {
    // A list of users that cannot be applied gets the errno of a denial.
    let has_users = matches!(request, Message::RequestUpdateReservation(it) if it.users.is_some());
    let is_open =
        if role == Role::User { lets_users_change_reservations(model) } else { has_users };
    (!is_open).then_some(role >= Role::Operator)
}

/// Whether the users of a reservation may be allowed to skip or delete it.
fn lets_users_change_reservations(model: &Model<'_>) -> bool {
    let has_flag = |exchange: &Exchange| match &exchange.request {
        Message::RequestCreateReservation(it) | Message::RequestUpdateReservation(it) => {
            it.flags != flurm_wire::NO_VAL64 && it.flags & USER_DELETE != 0
        }
        _ => false,
    };
    model.site.options.has("SlurmctldParameters", "user_resv_delete")
        || model.evidence.exchanges.iter().any(has_flag)
}

fn may_change_job(model: &Model<'_>, exchange: &Exchange, role: Role) -> Option<bool> {
    let action = model.actions.iter().find(|it| std::ptr::eq(it.exchange, exchange))?;
    let status = model.jobs.get(&action.job)?.at(model.moment(exchange.sent))?;
    let request = model.request(status, exchange.sent - 1)?;
    let manages =
        model.evidence.accounts.manages(exchange.uid, request.desc.user_id, &request.account);
    let is_mere_owner = exchange.uid == request.desc.user_id
        && role == Role::User
        && !model.evidence.accounts.is_coordinator(exchange.uid);
    if !manages {
        return (!status.is_finished()).then_some(false);
    }
    let has_moved_on =
        |it: &JobStatus| (it.restarts, it.base()) != (status.restarts, status.base());
    let last = model.jobs[&action.job].at(model.moment(exchange.answered()));
    (!status.is_finished() && !last.is_some_and(has_moved_on)).then_some(())?;
    match action.action {
        // `AllowSpecResourcesUsage` may deny it to anyone.
        Action::Update(change) if change.core_spec != flurm_wire::NO_VAL16 => None,
        // It acts as another user.
        Action::Update(change) if change.user_id != JobDesc::default().user_id => None,
        Action::Update(change) if is_mere_owner => {
            let extends = status.is_active()
                && change.time_limit != flurm_wire::NO_VAL
                && status.time_limit_min.is_some_and(|limit| limit < change.time_limit);
            (extends || change.nice < 1 << 31).then_some(false)
        }
        Action::Release if is_mere_owner && status.is_held && status.tasks.is_empty() => {
            let mut earlier =
                model.actions_on(action.job, status).filter(|it| it.exchange.sent < exchange.sent);
            let only = earlier
                .next()
                .filter(|_| earlier.next().is_none() && request.desc.priority != 0)?;
            (only.action == Action::Hold && only.exchange.uid == 0).then_some(false)
        }
        Action::Suspend | Action::Resume => Some(model.evidence.accounts.supervises(
            exchange.uid,
            request.desc.user_id,
            &request.account,
        )),
        Action::Update(_) | Action::Release if role == Role::User => None,
        _ => Some(true),
    }
}
