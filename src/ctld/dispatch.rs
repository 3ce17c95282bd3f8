//! Routes each request to its handler, and builds the replies for committed commands.

use flurm_base::Time;
use flurm_model::{Cluster, Command, Reply, RequeueFlags, TaskAct};
use flurm_wire::messages::{BatchScript, JobStateResponse, Requeue, SubmitResponse};
use flurm_wire::records::{
    FrontEndInfoMsg, JobDesc, JobInfo, JobInfoMsg, NodeInfoMsg, NodeRegistrationAnswer,
    PartitionInfoMsg,
};
use flurm_wire::{BATCH_STEP, Errno as WireErrno, Message, StepId, UnixTime};

use crate::access::identity::Identity;
use crate::access::job::{modifiable_target, owned_job};
use crate::access::rpc::authorize;
use crate::access::visibility::Visibility;
use crate::admin::partition_update;
use crate::federation::view as federation;
use crate::job::admission::{admit, submitter_of};
use crate::job::kill;
use crate::job::submit::batch_job;
use crate::job::target::{self, Target};
use crate::job::update;
use crate::launch::prepare;
use crate::listing::select;
use crate::node::reports::{batch_complete, epilog_complete, register, tres_records};
use crate::node::update as node_update;
use crate::refused::Refused;
use crate::request::{Decision, ReplyKind, Request, code};
use crate::view::context::ViewContext;
use crate::view::explain::SHOW_FINDINGS;

// Job state bits in a requeue request. For `Incomplete`, scontrol sends `JOB_RUNNING`.
const JOB_REQUEUE_HOLD: u32 = 1 << 11;
const JOB_SPECIAL_EXIT: u32 = 1 << 12;
const JOB_INCOMPLETE: u32 = 1;

/// EAGAIN.
pub(crate) const AGAIN: u32 = 11;

/// Authorizes a request and runs its handler. A controller calls [`crate::decide`], which adds
/// admission.
pub fn answer(request: &Request<'_>, cluster: &Cluster, now: Time) -> Decision {
    authorize(request.identity, request.message, cluster)
        .and_then(|()| route(request, cluster, now))
        .unwrap_or_else(|refused| Decision::Reply(refused.message()))
}

/// The reply once a command is committed and applied.
pub fn committed(kind: &ReplyKind, reply: &Reply) -> Message {
    match (kind, reply) {
        (ReplyKind::Crontab, reply) => crate::job::cron::committed(reply),
        (_, Reply::Refused(refusal) | Reply::StepFailed(refusal)) => {
            Refused::from(refusal.clone()).message()
        }
        (ReplyKind::Submitted | ReplyKind::But(_), Reply::Submitted { job, attempt, .. }) => {
            let error_code = if let ReplyKind::But(errno) = kind { *errno } else { 0 };
            let step = StepId::step(job.0, BATCH_STEP).with_sluid(attempt.0);
            let response = SubmitResponse { step_id: step, error_code, job_submit_user_msg: None };
            Message::ResponseSubmitBatchJob(response)
        }
        (ReplyKind::Registered { node, wants_tres: true }, _) => {
            Message::ResponseNodeRegistration(NodeRegistrationAnswer {
                tres_list: Some(tres_records()),
                node_name: Some(node.to_string()),
            })
        }
        (ReplyKind::Again, _) => code(AGAIN),
        (ReplyKind::Reserved(name), _) => crate::admin::reservation::created(name),
        (_, Reply::Tasks { .. }) => {
            target::tasks_reply(kind, reply).expect("the reply is Reply::Tasks")
        }
        (ReplyKind::But(number), _) => code(*number),
        (_, _) => code(WireErrno::SLURM_SUCCESS.0),
    }
}

/// Runs the handler of an authorized request.
pub(crate) fn route(
    request: &Request<'_>,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    let outlook = request.outlook;
    let view = || ViewContext::new(cluster, now).read_by(request.release).with_estimates(outlook);
    let (caller, visibility) = (request.identity, Visibility::of(request, cluster));
    match request.message {
        Message::RequestSubmitBatchJob(desc) => submit(request, desc, cluster, now),
        Message::RequestUpdateJob(desc) => update::answer(request, desc, cluster, now),
        Message::RequestKillJob(kill) => kill::kill_job(caller, kill, cluster, now),
        Message::RequestCancelJobStep(kill) => kill::cancel_step(caller, kill, cluster, now),
        Message::RequestKillJobs(kill) => kill::kill_jobs(caller, kill, cluster, now),
        Message::RequestJobRequeue(requeue) => {
            requeue_job(caller, requeue, cluster, now).or_else(|refused| {
                Ok(Decision::Reply(crate::refusal_reply(request.message, &refused, cluster)))
            })
        }
        Message::RequestUpdateNode(change) => node_update::answer(caller, change, cluster, now),
        Message::RequestJobInfo(msg) => {
            unless_unchanged(msg.last_update, cluster.updated().jobs)?;
            jobs(&view(), request.message, visibility)
        }
        Message::RequestJobInfoSingle(msg) if msg.show_flags & SHOW_FINDINGS != 0 => {
            let (view, job) = (view(), select::queried(msg, cluster, visibility)?);
            Ok(listed(&view, vec![view.explained(job, visibility)]))
        }
        Message::RequestJobUserInfo(_) | Message::RequestJobInfoSingle(_) => {
            jobs(&view(), request.message, visibility)
        }
        Message::RequestJobState(msg) => {
            let jobs = select::job_states(request.message, &msg.job_ids, cluster, visibility);
            let states = JobStateResponse { jobs: jobs.collect() };
            Ok(Decision::Reply(Message::ResponseJobState(states)))
        }
        Message::RequestBatchScript(msg) => script(caller, msg.job.0.job_id, cluster),
        Message::RequestNodeInfo(msg) => {
            visibility.nodes()?;
            unless_unchanged(msg.last_update, cluster.updated().nodes)?;
            nodes(&view(), request.message, visibility)
        }
        Message::RequestNodeInfoSingle(_) => nodes(&view(), request.message, visibility),
        Message::RequestPartitionInfo(msg) => {
            visibility.partitions()?;
            unless_unchanged(msg.last_update, cluster.updated().partitions)?;
            partitions(&view(), visibility, msg.show_flags)
        }
        Message::MessageNodeRegistrationStatus(registration) => {
            register(registration, &request.peer, cluster, now)
        }
        Message::RequestCompleteBatchScript(end) => batch_complete(end, cluster, now),
        Message::MessageEpilogComplete(end) => epilog_complete(end, now),
        Message::RequestCompleteProlog(end) => prepare::complete(end, cluster, now),
        other => {
            if let Some(answer) = route_other(request, cluster, now)? {
                return Ok(answer);
            }
            if let Some(answer) = crate::admin::tuning::decide(request, now)? {
                return Ok(answer);
            }
            let about_steps = crate::job::steps::decide(request, cluster, now)?;
            Ok(about_steps.unwrap_or_else(|| empty_listing(other)))
        }
    }
}

/// Continues [`route`] with the less common requests; `None` if none matches.
fn route_other(
    request: &Request<'_>,
    cluster: &Cluster,
    now: Time,
) -> Result<Option<Decision>, Refused> {
    let view = || ViewContext::new(cluster, now).read_by(request.release);
    let (caller, visibility) = (request.identity, Visibility::of(request, cluster));
    let answer = match request.message {
        Message::RequestSubmitBatchHetJob(list) => {
            crate::job::het::submit(request, list, false, cluster, now)?
        }
        Message::RequestHetJobAllocation(list) => {
            crate::job::het::submit(request, list, true, cluster, now)?
        }
        Message::RequestJobWillRun(desc) => {
            crate::job::will_run::decide(request, desc, cluster, now)?
        }
        Message::RequestPriorityFactors(msg) => Decision::Reply(view().priorities(msg, visibility)),
        Message::RequestShareInfo(msg) => Decision::Reply(view().shares(msg, visibility)),
        Message::RequestAssocMgrInfo(msg) => Decision::Reply(view().associations(msg, visibility)),
        Message::RequestBurstBufferInfo => {
            Decision::Reply(view().burst_buffers(caller, visibility))
        }
        Message::RequestCrontab(msg) => crate::job::cron::shown(caller, msg, cluster)?,
        Message::RequestUpdateCrontab(msg) => crate::job::cron::set(request, msg, cluster, now)?,
        Message::RequestTriggerSet(msg) => crate::admin::trigger::set(caller, msg, cluster, now)?,
        Message::RequestTriggerClear(msg) => {
            crate::admin::trigger::clear(caller, msg, cluster, now)?
        }
        Message::RequestTriggerGet(_) => Decision::Reply(crate::admin::trigger::shown(&view())),
        Message::RequestCreateNode(msg) => crate::node::dynamic::create(msg, cluster, now)?,
        Message::RequestDeleteNode(msg) => crate::node::dynamic::delete(msg, cluster, now)?,
        Message::RequestRebootNodes(msg) => {
            crate::node::power::reboot(caller, msg, request.release, cluster, now)?
        }
        Message::RequestTopJob(msg) => crate::job::top::answer(caller, msg, cluster, now)?,
        Message::RequestSuspend(msg) => crate::job::suspend::answer(request, msg, cluster, now)?,
        Message::RequestReservationInfo(_) => {
            Decision::Reply(view().reservations(|one| visibility.reservation(one)))
        }
        Message::RequestCreateReservation(change) => {
            crate::admin::reservation::answer(request, change, true, cluster, now)?
        }
        Message::RequestUpdateReservation(change) => {
            crate::admin::reservation::answer(request, change, false, cluster, now)?
        }
        Message::RequestDeleteReservation(msg) => {
            crate::admin::reservation::delete(request, msg, cluster, now)?
        }
        Message::RequestUpdatePartition(change) => {
            partition_update::answer(caller, change, false, cluster, now)?
        }
        Message::RequestCreatePartition(change) => {
            partition_update::answer(caller, change, true, cluster, now)?
        }
        Message::RequestDeletePartition(delete) => {
            partition_update::delete(caller, delete, cluster, now)?
        }
        Message::RequestFedInfo => Decision::Reply(federation::info(cluster, request.release)),
        Message::RequestTopoInfo(_) => Decision::Reply(view().switches()),
        Message::RequestLicenseInfo(msg) => {
            let updated = cluster.updated();
            unless_unchanged(msg.last_update, updated.jobs.max(updated.config))?;
            Decision::Reply(view().licenses())
        }
        _ => return Ok(None),
    };
    Ok(Some(answer))
}

/// Answers front end queries with an empty listing.
fn empty_listing(message: &Message) -> Decision {
    match message {
        Message::RequestFrontEndInfo(_) => {
            Decision::Reply(Message::ResponseFrontEndInfo(FrontEndInfoMsg::default()))
        }
        _ => Decision::Elsewhere,
    }
}

/// Fails with `SLURM_NO_CHANGE_IN_DATA` if the client's copy is current. Wire times are whole
/// seconds, so only a change in an earlier second counts as seen. Controllers use
/// [`crate::listing::Freshness`] for the listings that it covers.
fn unless_unchanged(seen: UnixTime, updated: Time) -> Result<(), Refused> {
    if seen.0 != 0 && updated.secs() < seen.0 {
        return Err(Refused::plain(WireErrno::SLURM_NO_CHANGE_IN_DATA.0));
    }
    Ok(())
}

fn submit(
    request: &Request<'_>,
    desc: &JobDesc,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    let caller = request.identity;
    let settings = cluster.settings();
    let mut spec = Box::new(batch_job(desc, &submitter_of(request, desc, cluster))?);
    crate::plugins::burst_buffer::parse_request(desc, &mut spec, settings)?;
    admit(request, desc, &mut spec, cluster)?;
    let by = caller.actor(settings);
    let command = Command::Submit { at: now, key: request.key, by, spec };
    Ok(Decision::Propose(Box::new(command), ReplyKind::Submitted))
}

fn requeue_job(
    caller: Identity,
    requeue: &Requeue,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    let named = requeue.job_id_str.as_deref().filter(|text| !text.is_empty());
    if crate::slurmd::is_launch_failure(requeue) {
        return crate::slurmd::launch_failed(caller, requeue.job.0, cluster, now);
    }
    let target = match named {
        Some(text) => Target::parse(text, cluster.settings().array_size_max())?,
        None => Target::of(requeue.job.0),
    };
    let (found, _) = modifiable_target(caller, cluster, &target)?;
    let flags = RequeueFlags {
        hold: requeue.flags & JOB_REQUEUE_HOLD != 0,
        special_exit: requeue.flags & JOB_SPECIAL_EXIT != 0,
        incomplete_only: requeue.flags & JOB_INCOMPLETE != 0,
    };
    let act = TaskAct::Requeue(flags);
    let (command, kind) = found.command(now, caller.actor(cluster.settings()), act);
    Ok(Decision::Propose(Box::new(command), kind))
}

fn jobs(
    view: &ViewContext<'_>,
    message: &Message,
    visibility: Visibility<'_>,
) -> Result<Decision, Refused> {
    let (jobs, show_flags) = select::jobs(message, view.cluster, visibility)?;
    Ok(listed(view, jobs.map(|job| view.listed_job(job, show_flags)).collect()))
}

fn listed(view: &ViewContext<'_>, jobs: Vec<JobInfo>) -> Decision {
    let last_update = UnixTime(view.now.secs());
    let last_backfill = view.last_backfill();
    Decision::Reply(Message::ResponseJobInfo(JobInfoMsg { last_update, last_backfill, jobs }))
}

fn script(caller: Identity, id: u32, cluster: &Cluster) -> Result<Decision, Refused> {
    let job = owned_job(caller, cluster, id)?;
    let batch = job.spec.batch.as_ref().ok_or_else(|| {
        let text = format!("job {id} has no batch script");
        Refused::because(WireErrno::ESLURM_JOB_SCRIPT_MISSING.0, text)
    })?;
    let script = Some(batch.script.clone());
    Ok(Decision::Reply(Message::ResponseBatchScript(BatchScript { script })))
}

fn nodes(
    view: &ViewContext<'_>,
    message: &Message,
    visibility: Visibility<'_>,
) -> Result<Decision, Refused> {
    let nodes = select::nodes(message, view, visibility)?.collect();
    let listed = NodeInfoMsg { last_update: UnixTime(view.now.secs()), hidden_nodes: None, nodes };
    Ok(Decision::Reply(Message::ResponseNodeInfo(listed)))
}

fn partitions(
    view: &ViewContext<'_>,
    visibility: Visibility<'_>,
    show_flags: u16,
) -> Result<Decision, Refused> {
    let partitions = select::partitions(view.cluster, visibility, show_flags)?;
    let partitions = partitions.map(|partition| view.partition(partition)).collect();
    let listed = PartitionInfoMsg { last_update: UnixTime(view.now.secs()), partitions };
    Ok(Decision::Reply(Message::ResponsePartitionInfo(listed)))
}
