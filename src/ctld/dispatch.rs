//! Every request that a controller answers from the replicated state.

use flurm_base::{JobId, Time};
use flurm_model::{
    Cluster, Command, Errno, Job, Node, PriorityChange, Reply, RequeueFlags, TaskAct,
};
use flurm_wire::messages::{
    BatchScript, JobQuery, JobStateResponse, Requeue, SubmitResponse, kill_flags,
};
use flurm_wire::records::{
    FrontEndInfoMsg, JobDesc, JobInfo, JobInfoMsg, NodeInfo, NodeInfoMsg, NodeRegistrationAnswer,
    PartitionInfoMsg,
};
use flurm_wire::{BATCH_STEP, Errno as WireErrno, Message, NO_VAL, StepId, UnixTime};

use crate::access::identity::Identity;
use crate::access::job::{own, own_target};
use crate::access::visibility::Visibility;
use crate::admin::partition_update;
use crate::job::admission::{check_access, submitter_of};
use crate::job::association_update;
use crate::job::kill;
use crate::job::submit::batch_job;
use crate::job::target::{self, Target};
use crate::job::update;
use crate::node::reports::{batch_complete, epilog_complete, register, tres_records};
use crate::node::update as node_update;
use crate::refused::Refused;
use crate::request::{Decision, ReplyKind, Request, code};
use crate::view::context::ViewContext;

/// Job state bits in a requeue's flags: hold afterwards, hold as special, only unless it succeeded
/// (scontrol sends the running state's number for that).
const SIGKILL: u16 = 9;
const JOB_REQUEUE_HOLD: u32 = 1 << 11;
const JOB_SPECIAL_EXIT: u32 = 1 << 12;
const JOB_INCOMPLETE: u32 = 1;

/// EAGAIN.
const AGAIN: u32 = 11;
/// In a request for jobs: what they have of each node (slurm.h, `SHOW_DETAIL`).
const SHOW_DETAIL: u16 = 2;

/// Answers a request from the state, or says what to propose.
pub fn answer(request: &Request<'_>, cluster: &Cluster, now: Time) -> Decision {
    match route(request, cluster, now) {
        Ok(answer) => answer,
        Err(refused) => Decision::Reply(refused.message()),
    }
}

/// The reply once a command is committed and applied.
pub fn committed(then: &ReplyKind, reply: &Reply) -> Message {
    match (then, reply) {
        (ReplyKind::Crontab, reply) => crate::job::cron::committed(reply),
        (_, Reply::Refused(refusal)) => Refused::from(refusal.clone()).message(),
        (ReplyKind::Submitted, Reply::Submitted { job, attempt, .. }) => {
            let step = StepId::step(job.0, BATCH_STEP).with_sluid(attempt.0);
            let response =
                SubmitResponse { step_id: step, error_code: 0, job_submit_user_msg: None };
            Message::ResponseSubmitBatchJob(response)
        }
        (ReplyKind::Registered { node, wants_tres: true }, _) => {
            Message::ResponseNodeRegistration(NodeRegistrationAnswer {
                tres_list: Some(tres_records()),
                node_name: Some(node.to_string()),
            })
        }
        (ReplyKind::Again, _) => code(AGAIN),
        (ReplyKind::But(number), _) => code(*number),
        (ReplyKind::Reserved(name), _) => crate::admin::reservation::created(name),
        (_, Reply::Tasks { .. }) => target::told(then, reply).expect("it tells of tasks"),
        (_, _) => code(WireErrno::SLURM_SUCCESS.0),
    }
}

fn route(request: &Request<'_>, cluster: &Cluster, now: Time) -> Result<Decision, Refused> {
    let outlook = request.outlook;
    let tables = || ViewContext::new(cluster, now).read_by(request.release).expecting(outlook);
    let asker = request.identity;
    let sight = Visibility::of(request, cluster);
    match request.message {
        Message::RequestSubmitBatchJob(desc) => submit(request, desc, cluster, now),
        Message::RequestUpdateJob(desc) => update_job(request, desc, cluster, now),
        Message::RequestKillJob(kill) => kill::kill_job(asker, kill, cluster, now),
        Message::RequestCancelJobStep(kill) => kill::cancel_step(asker, kill, cluster, now),
        Message::RequestKillJobs(kill) => kill::kill_jobs(asker, kill, cluster, now),
        Message::RequestJobRequeue(requeue) => requeue_job(asker, requeue, cluster, now),
        Message::RequestUpdateNode(change) => node_update::answer(asker, change, cluster, now),
        Message::RequestUpdatePartition(change) => {
            partition_update::answer(asker, change, false, cluster, now)
        }
        Message::RequestCreatePartition(change) => {
            partition_update::answer(asker, change, true, cluster, now)
        }
        Message::RequestDeletePartition(delete) => {
            partition_update::delete(asker, delete, cluster, now)
        }
        Message::RequestJobInfo(ask) => {
            unless_unchanged(ask.last_update, cluster.updated().jobs)?;
            let wanted = ask.job_ids.as_deref().filter(|ids| !ids.is_empty());
            Ok(jobs(&tables(), ask.show_flags, |job| {
                let named = wanted.is_none_or(|ids| ids.iter().any(|id| is_of(job, *id)));
                named && sight.lists_job(job, ask.show_flags)
            }))
        }
        Message::RequestJobUserInfo(ask) => {
            Ok(jobs(&tables(), ask.show_flags, |job| job.spec.uid == ask.user_id && sight.job(job)))
        }
        Message::RequestJobInfoSingle(ask) => single(&tables(), ask, sight),
        Message::RequestJobState(ask) => Ok(job_states(cluster, &ask.job_ids, sight)),
        Message::RequestBatchScript(ask) => script(asker, ask.job.0.job_id, cluster),
        Message::RequestNodeInfo(ask) => {
            sight.nodes()?;
            unless_unchanged(ask.last_update, cluster.updated().nodes)?;
            Ok(nodes(&tables(), cluster.nodes(), ask.show_flags))
        }
        Message::RequestNodeInfoSingle(ask) => {
            sight.nodes()?;
            let named = ask.node_name.as_deref().and_then(|name| cluster.node(name));
            Ok(nodes(&tables(), named.into_iter(), ask.show_flags))
        }
        Message::RequestPartitionInfo(ask) => {
            sight.partitions()?;
            unless_unchanged(ask.last_update, cluster.updated().partitions)?;
            Ok(partitions(&tables(), sight, ask.show_flags))
        }
        Message::MessageNodeRegistrationStatus(registration) => {
            register(asker, registration, &request.peer, cluster, now)
        }
        Message::RequestCompleteBatchScript(end) => batch_complete(asker, end, cluster, now),
        Message::MessageEpilogComplete(end) => epilog_complete(asker, end, cluster, now),
        Message::RequestCompleteProlog(end) => {
            crate::launch::prepare::complete(asker, end, cluster, now)
        }
        other => {
            if let Some(answer) = decide_of_operators(request, cluster, now)? {
                return Ok(answer);
            }
            if let Some(answer) = crate::admin::tuning::decide(request, cluster, now)? {
                return Ok(answer);
            }
            let about_steps = crate::job::steps::decide(request, cluster, now)?;
            Ok(about_steps.unwrap_or_else(|| nothing_of(other)))
        }
    }
}

/// Whether a number is that of a job, of its array, or of its heterogeneous job.
fn is_of(job: &Job, id: u32) -> bool {
    let of_array = job.array.as_ref().is_some_and(|array| array.job.0 == id);
    let of_het = job.het.as_ref().is_some_and(|het| het.leader.0 == id);
    job.id.0 == id || of_array || of_het
}

/// Requests about the queue, suspended jobs, reservations and licences; `None` for others.
fn decide_of_operators(
    request: &Request<'_>,
    cluster: &Cluster,
    now: Time,
) -> Result<Option<Decision>, Refused> {
    let tables = || ViewContext::new(cluster, now).read_by(request.release);
    let asker = request.identity;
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
        Message::RequestPriorityFactors(ask) => {
            let sight = Visibility::of(request, cluster);
            Decision::Reply(tables().priorities(ask, sight))
        }
        Message::RequestShareInfo(ask) => {
            let sight = Visibility::of(request, cluster);
            Decision::Reply(tables().shares(ask, sight))
        }
        Message::RequestAssocMgrInfo(ask) => {
            let sight = Visibility::of(request, cluster);
            Decision::Reply(tables().associations(ask, sight))
        }
        Message::RequestBurstBufferInfo => Decision::Reply(tables().burst_buffers(asker)),
        Message::RequestCrontab(ask) => crate::job::cron::shown(asker, ask, cluster)?,
        Message::RequestUpdateCrontab(ask) => crate::job::cron::set(request, ask, cluster, now)?,
        Message::RequestTriggerSet(ask) => crate::admin::trigger::set(asker, ask, cluster, now)?,
        Message::RequestTriggerClear(ask) => {
            crate::admin::trigger::clear(asker, ask, cluster, now)?
        }
        Message::RequestTriggerGet(_) => Decision::Reply(crate::admin::trigger::shown(&tables())),
        Message::RequestCreateNode(ask) => crate::node::dynamic::create(asker, ask, cluster, now)?,
        Message::RequestDeleteNode(ask) => crate::node::dynamic::delete(asker, ask, cluster, now)?,
        Message::RequestRebootNodes(ask) => {
            crate::node::power::reboot(asker, ask, request.release, cluster, now)?
        }
        Message::RequestTopJob(ask) => crate::job::top::answer(asker, ask, cluster, now)?,
        Message::RequestSuspend(ask) => crate::job::suspend::answer(asker, ask, cluster, now)?,
        Message::RequestReservationInfo(_) => Decision::Reply(tables().reservations()),
        Message::RequestCreateReservation(change) => {
            crate::admin::reservation::answer(request, change, true, cluster, now)?
        }
        Message::RequestUpdateReservation(change) => {
            crate::admin::reservation::answer(request, change, false, cluster, now)?
        }
        Message::RequestDeleteReservation(ask) => {
            crate::admin::reservation::delete(request, ask, cluster, now)?
        }
        Message::RequestTopoInfo(_) => Decision::Reply(tables().switches()),
        Message::RequestLicenseInfo(ask) => {
            let updated = cluster.updated();
            unless_unchanged(ask.last_update, updated.jobs.max(updated.config))?;
            Decision::Reply(tables().licenses())
        }
        _ => return Ok(None),
    };
    Ok(Some(answer))
}

/// Listings of what no cluster here has any of, so far.
fn nothing_of(message: &Message) -> Decision {
    match message {
        Message::RequestFedInfo => Decision::Reply(Message::ResponseFedInfo(Box::default())),
        Message::RequestFrontEndInfo(_) => {
            Decision::Reply(Message::ResponseFrontEndInfo(FrontEndInfoMsg::default()))
        }
        _ => Decision::Elsewhere,
    }
}

/// A client that has seen everything is told so. Times are whole seconds on the wire, so only a
/// change in an earlier second counts as seen.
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
    let asker = request.identity;
    let settings = cluster.settings();
    let mut spec = Box::new(batch_job(desc, &submitter_of(request, desc, cluster))?);
    crate::plugins::burst_buffer::asked(desc, &mut spec, settings)?;
    check_access(request, &spec, cluster)?;
    let by = asker.actor(settings);
    let command = Command::Submit { at: now, key: request.key, by, spec };
    Ok(Decision::Propose(Box::new(command), ReplyKind::Submitted))
}

fn update_job(
    request: &Request<'_>,
    desc: &JobDesc,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    let asker = request.identity;
    let (found, job) = own_target(asker, cluster, &update::target_of(desc, cluster)?)?;
    let settings = cluster.settings();
    let clears = desc.burst_buffer.as_deref().is_some_and(str::is_empty);
    if clears && job.base.is_terminal() && asker.is_operator(settings) {
        // Data that could not be brought out are given up, as by `scancel --hurry`.
        let (by, flags) = (asker.actor(settings), kill_flags::HURRY);
        let command = Command::Kill { at: now, job: job.id, by, signal: SIGKILL, flags };
        return Ok(Decision::Propose(Box::new(command), ReplyKind::Code));
    }
    let mut changes = Box::new(update::changes(desc, asker.level(settings))?);
    let account = changes.account.as_deref().filter(|_| !asker.owns(job, settings));
    if account.is_some_and(|account| !settings.accounting.coordinates(asker.uid, account)) {
        return Err(Errno::UserIdMissing.into());
    }
    let features = changes.features.as_deref().filter(|text| !text.is_empty());
    crate::job::constraint::check(cluster, features, Errno::InvalidFeature)?;
    if association_update::moves_job(desc) {
        association_update::validate(request, &found, &mut changes, cluster)?;
    }
    // Only an administrator's word on a priority stays (`ESLURM_PRIO_RESET_FAIL`).
    let fades = matches!(changes.priority, Some(PriorityChange::Set(_)));
    let fades = fades && !asker.is_operator(settings);
    let act = TaskAct::Update(changes);
    let (command, then) = found.command(now, asker.actor(settings), act);
    let then = match then {
        ReplyKind::Code if fades => ReplyKind::But(WireErrno::ESLURM_PRIO_RESET_FAIL.0),
        then => then,
    };
    Ok(Decision::Propose(Box::new(command), then))
}

fn requeue_job(
    asker: Identity,
    requeue: &Requeue,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    let named = requeue.job_id_str.as_deref().filter(|text| !text.is_empty());
    let target = match named {
        Some(text) => Target::parse(text, cluster.settings().array_size_max())?,
        None => Target::number(requeue.job.0.job_id),
    };
    let (found, _) = own_target(asker, cluster, &target)?;
    let flags = RequeueFlags {
        hold: requeue.flags & JOB_REQUEUE_HOLD != 0,
        special_exit: requeue.flags & JOB_SPECIAL_EXIT != 0,
        incomplete_only: requeue.flags & JOB_INCOMPLETE != 0,
    };
    let act = TaskAct::Requeue(flags);
    let (command, then) = found.command(now, asker.actor(cluster.settings()), act);
    Ok(Decision::Propose(Box::new(command), then))
}

fn jobs(tables: &ViewContext<'_>, show_flags: u16, wanted: impl Fn(&Job) -> bool) -> Decision {
    let jobs = tables.cluster.jobs().filter(|job| wanted(job));
    let jobs = jobs.map(|job| shown(tables, job, show_flags));
    listed(tables, jobs.collect())
}

/// What is asked for by one number.
fn single(
    tables: &ViewContext<'_>,
    ask: &JobQuery,
    sight: Visibility<'_>,
) -> Result<Decision, Refused> {
    let id = ask.job.0.job_id;
    let (_, job) = Target::number(id).find(tables.cluster)?;
    if !sight.job(job) {
        return Err(Errno::InvalidJobId.into());
    }
    match ask.show_flags & crate::view::explain::SHOW_FINDINGS {
        0 => Ok(records(tables, JobId(id), ask.show_flags)),
        _ => Ok(listed(tables, vec![tables.explained(job)])),
    }
}

/// A job, in detail where that is asked for.
fn shown(tables: &ViewContext<'_>, job: &Job, show_flags: u16) -> JobInfo {
    let mut info = tables.job(job);
    info.show_flags = show_flags;
    if show_flags & SHOW_DETAIL != 0 {
        tables.put_details(job, &mut info);
    }
    info
}

/// A job, or everything of an array.
fn records(tables: &ViewContext<'_>, id: JobId, show_flags: u16) -> Decision {
    let array = tables.cluster.array(id);
    let ids = match (array, tables.cluster.job(id)) {
        (Some(array), _) => array.records.iter().copied().collect(),
        (None, Some(job)) if !job.is_led() => tables.cluster.components(job),
        (None, _) => vec![id],
    };
    let jobs = ids.iter().filter_map(|id| tables.cluster.job(*id));
    let jobs = jobs.map(|job| shown(tables, job, show_flags));
    listed(tables, jobs.collect())
}

fn listed(tables: &ViewContext<'_>, jobs: Vec<JobInfo>) -> Decision {
    let last_update = UnixTime(tables.now.secs());
    let last_backfill = tables.last_backfill();
    Decision::Reply(Message::ResponseJobInfo(JobInfoMsg { last_update, last_backfill, jobs }))
}

fn job_states(
    cluster: &Cluster,
    wanted: &[flurm_wire::messages::SelectedJob],
    sight: Visibility<'_>,
) -> Decision {
    let asked = |ask: &flurm_wire::messages::SelectedJob, job: &Job| {
        let Some(array) = &job.array else { return ask.job_id == job.id.0 };
        let task = ask.array_task_id;
        let whole = task == NO_VAL || array.task == Some(task) || array.undivided.contains(task);
        ask.job_id == job.id.0 || (ask.job_id == array.job.0 && whole)
    };
    let named = |job: &Job| wanted.is_empty() || wanted.iter().any(|ask| asked(ask, job));
    let listed = |job: &&Job| named(job) && sight.job(job);
    let jobs = cluster.jobs().filter(listed).map(crate::view::array::state).collect();
    Decision::Reply(Message::ResponseJobState(JobStateResponse { jobs }))
}

fn script(asker: Identity, id: u32, cluster: &Cluster) -> Result<Decision, Refused> {
    let job = own(asker, cluster, JobId(id))?;
    let batch = job.spec.batch.as_ref().ok_or_else(|| {
        let text = format!("job {id} has no batch script");
        Refused::because(WireErrno::ESLURM_JOB_SCRIPT_MISSING.0, text)
    })?;
    let script = Some(batch.script.clone());
    Ok(Decision::Reply(Message::ResponseBatchScript(BatchScript { script })))
}

/// Nodes; what is used of their generic resources only in detail (`pack_node`).
fn nodes<'a>(
    tables: &ViewContext<'_>,
    listed: impl Iterator<Item = &'a Node>,
    show_flags: u16,
) -> Decision {
    let view = |node: &Node| match show_flags & SHOW_DETAIL {
        0 => NodeInfo { gres_drain: None, gres_used: None, ..tables.node(node) },
        _ => tables.node(node),
    };
    let nodes = listed.map(view).collect();
    let last_update = UnixTime(tables.now.secs());
    Decision::Reply(Message::ResponseNodeInfo(NodeInfoMsg {
        last_update,
        hidden_nodes: None,
        nodes,
    }))
}

/// Partitions; hidden ones only on demand (`-a`) or for operators.
fn partitions(tables: &ViewContext<'_>, sight: Visibility<'_>, show_flags: u16) -> Decision {
    let listed = tables.cluster.partitions();
    let listed = listed.filter(|partition| sight.lists_partition(partition, show_flags));
    let partitions = listed.map(|partition| tables.partition(partition)).collect();
    let last_update = UnixTime(tables.now.secs());
    Decision::Reply(Message::ResponsePartitionInfo(PartitionInfoMsg { last_update, partitions }))
}
