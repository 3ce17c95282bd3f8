//! Reports from slurmd, which carry no attempt before 25.11 and signal failures in their own way.

use flurm_base::slurm::job_state;
use flurm_base::{AttemptId, JobId, Span, Time};
use flurm_model::{
    Actor, Cluster, Command, Job, JobBase, Launch, Node, NodeAllocationState, NodeChanges,
    NodeFlags, NodeStateChange, Operation, Refusal, RequeueFlags, TaskAct,
};
use flurm_wire::messages::Requeue;
use flurm_wire::records::NodeRegistration;
use flurm_wire::{BATCH_STEP, Errno, Message, Release, StepId};

use crate::access::job::modifiable_target;
use crate::action::Action;
use crate::job::target::Target;
use crate::request::{ReplyKind, Rpc, code};
use crate::slurmd::{is_among, release_in, release_of};

/// The lowest job ID of `srun --no-allocate`, which the controller does not know.
const NO_ALLOCATE_FIRST: u32 = 0xffff_0000;
/// The least time that slurmd gets to start an accepted batch script.
const START_TIMEOUT_MIN: Span = Span::secs(60);
/// The time within which a launch that slurmd has acknowledged is normally confirmed.
pub const CONFIRMATION_MAX: Span = Span::secs(1);

/// Returns a copy of a report from slurmd or slurmstepd with the attempts filled in; `None` if it
/// needs no change. `version` is the sender's protocol and `start_timeout` is `BatchStartTimeout`.
pub fn with_attempts(
    message: &Message,
    version: u16,
    cluster: &Cluster,
    now: Time,
    start_timeout: Span,
) -> Option<Message> {
    match message {
        Message::MessageNodeRegistrationStatus(report) => {
            let report = registration(report, cluster, now, start_timeout)?;
            Some(Message::MessageNodeRegistrationStatus(Box::new(report)))
        }
        Message::RequestCompleteBatchScript(end) if end.step_id.0.sluid == 0 => {
            let mut end = end.clone();
            end.step_id.0.sluid = cluster.job(JobId(end.step_id.0.job_id))?.attempt.0;
            Some(Message::RequestCompleteBatchScript(end))
        }
        Message::MessageEpilogComplete(end) if end.job.0.sluid == 0 => {
            let node = cluster.node(end.node_name.as_deref()?)?;
            // Each repeated termination yields a report. One that arrives after a requeue must not
            // count against the new attempt.
            let is_ending = |state| matches!(state, NodeAllocationState::Ending { .. });
            let mut end = end.clone();
            end.job.0.sluid = attempt_on(cluster, node, JobId(end.job.0.job_id), is_ending)?.0;
            Some(Message::MessageEpilogComplete(end))
        }
        // In an imported step the field holds whatever slurmctld put there.
        Message::RequestStepComplete(end) if version < Release::V25_11.version() => {
            let shares = &cluster.job(JobId(end.step_id.job_id))?.allocation.as_ref()?.shares;
            is_among(cluster, shares.iter().map(|share| &share.node)).then(|| {
                let mut end = end.clone();
                end.step_id.sluid = 0;
                Message::RequestStepComplete(end)
            })
        }
        _ => None,
    }
}

/// The attempt of a job on a node: the current one if `wanted` accepts the state of its allocation
/// there, or else a known orphan.
fn attempt_on(
    cluster: &Cluster,
    node: &Node,
    id: JobId,
    wanted: impl Fn(NodeAllocationState) -> bool,
) -> Option<AttemptId> {
    let current = cluster.job(id).filter(|job| state_on(job, node).is_some_and(&wanted));
    let orphan = || node.orphans.iter().find(|(job, _)| *job == id).map(|(_, attempt)| *attempt);
    current.map(|job| job.attempt).or_else(orphan)
}

fn state_on(job: &Job, node: &Node) -> Option<NodeAllocationState> {
    Some(job.allocation.as_ref()?.share(&node.conf.name)?.state)
}

/// Returns when the launch of a job's batch script on this node was confirmed.
fn launched_on(job: &Job, node: &Node) -> Option<Time> {
    let Launch::Confirmed { at } = job.launch else { return None };
    (*job.allocation.as_ref()?.batch_host() == node.conf.name).then_some(at)
}

fn booted(report: &NodeRegistration, now: Time) -> Time {
    Time::from_secs(now.secs() - i64::from(report.up_time))
}

fn registration(
    report: &NodeRegistration,
    cluster: &Cluster,
    now: Time,
    start_timeout: Span,
) -> Option<NodeRegistration> {
    let release = sender(report)?;
    let node = cluster.node(report.node_name.as_deref()?)?;
    let mut report = report.clone();
    report.step_id.retain(|step| step.job_id < NO_ALLOCATE_FIRST);
    // slurmd 24.11 already sends the field, but leaves it uninitialized.
    let has_attempts = release >= Release::V25_11;
    for step in report.step_id.iter_mut().filter(|step| !has_attempts || step.sluid == 0) {
        let is_open = |state| state != NodeAllocationState::Freed;
        step.sluid = attempt_on(cluster, node, JobId(step.job_id), is_open).map_or(0, |it| it.0);
    }
    // An unlisted script may be flurmd's, which `drain_instead` must see.
    if changes_daemon(&report, node) {
        return Some(report);
    }
    // slurmd accepts a launch at once, even before its first registration, but lists the job only
    // when the prolog has ended and slurmstepd runs.
    let boot = booted(&report, now);
    let is_recent = |at: Time| boot <= at && now < at + start_timeout.max(START_TIMEOUT_MIN);
    let jobs = cluster.jobs_on(&node.conf.name);
    let starting = jobs.filter(|job| launched_on(job, node).is_some_and(is_recent));
    let script = |job: &Job| StepId::step(job.id.0, BATCH_STEP).with_sluid(job.attempt.0);
    report.step_id.extend(starting.map(script));
    Some(report)
}

/// Returns the decision that replaces a registration which shows that the node must be drained.
pub(crate) fn drain_instead(
    report: &NodeRegistration,
    node: &Node,
    cluster: &Cluster,
    now: Time,
) -> Option<Action> {
    let is_slurmd = sender(report).is_some();
    // Neither daemon sees the other's jobs, so accepting it would requeue jobs that still run.
    if changes_daemon(report, node)
        && let Some(refusal) = refuse_other_daemon(report, node, cluster, now)
    {
        return Some(refusal);
    }
    let reason = match Errno(report.status) {
        _ if !is_slurmd || node.flags.has(NodeFlags::DRAIN) => return None,
        Errno::ESLURMD_PROLOG_FAILED => "Prolog error",
        Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR => "Failed to load user environment",
        _ => return None,
    };
    Some(Action::Propose(drain(cluster, node, reason.to_owned(), now), ReplyKind::Code))
}

/// Returns the release of the slurmd that registers; `None` for flurmd.
fn sender(report: &NodeRegistration) -> Option<Release> {
    release_in(report.version.as_deref()?)
}

/// Whether slurmd registers in place of flurmd, or the reverse.
fn changes_daemon(report: &NodeRegistration, node: &Node) -> bool {
    let is_known = node.facts.as_ref().is_some_and(|facts| facts.version.is_some());
    is_known && sender(report).is_some() != release_of(node).is_some()
}

/// Refuses the registration of the other kind of daemon while the former one's jobs may run.
fn refuse_other_daemon(
    report: &NodeRegistration,
    node: &Node,
    cluster: &Cluster,
    now: Time,
) -> Option<Action> {
    // Only this slurmd reads the protocol of flurmd's launches, and so can have accepted one.
    let takes_launches = sender(report) == Some(Release::NEWEST);
    let is_listed = |job: &Job| {
        let script = (job.id.0, BATCH_STEP, job.attempt.0);
        report.step_id.iter().any(|step| (step.job_id, step.step_id, step.sluid) == script)
    };
    let may_be_starting =
        |job: &Job| launched_on(job, node).is_some_and(|at| now < at + START_TIMEOUT_MIN);
    let (boot, mut must_wait) = (booted(report, now), false);
    for job in cluster.jobs_on(&node.conf.name) {
        if !has_processes(cluster, job, node, boot) || (takes_launches && is_listed(job)) {
            continue;
        }
        must_wait = true;
        if takes_launches && may_be_starting(job) {
            continue;
        }
        let is_slurmd = sender(report).is_some();
        let (old, new) = if is_slurmd { ("flurmd", "slurmd") } else { ("slurmd", "flurmd") };
        let reason = format!("{new} started while jobs of {old} were running");
        if node.reason != reason {
            return Some(Action::Propose(drain(cluster, node, reason, now), ReplyKind::Again));
        }
    }
    must_wait.then(|| Action::Reply(Errno::EAGAIN.into()))
}

/// Whether a job runs on the node, with a script or step that started after `boot`.
fn has_processes(cluster: &Cluster, job: &Job, node: &Node, boot: Time) -> bool {
    let steps = cluster.steps_of(job.id).into_iter().flat_map(|steps| steps.running.values());
    let mut parts = steps.filter(|step| boot <= step.start).flat_map(|step| &step.parts);
    let has_step = parts.any(|part| part.node == node.conf.name && !part.ended);
    let has_script = launched_on(job, node).is_some_and(|at| boot <= at);
    state_on(job, node) == Some(NodeAllocationState::Held) && (has_script || has_step)
}

fn drain(cluster: &Cluster, node: &Node, reason: String, now: Time) -> Box<Command> {
    let state = Some(NodeStateChange::Drain);
    Box::new(
        Operation::UpdateNode {
            node: node.conf.name.clone(),
            by: Actor { uid: cluster.settings().slurm_uid, privileged: true },
            changes: Box::new(NodeChanges {
                state,
                reason: Some(reason),
                ..NodeChanges::default()
            }),
        }
        .at(now),
    )
}

/// Whether `requeue` is slurmd's report of a failed launch.
pub(crate) fn is_launch_failure(requeue: &Requeue) -> bool {
    requeue.flags & job_state::LAUNCH_FAILED != 0
        && requeue.job_id_str.as_deref().is_none_or(str::is_empty)
}

/// Whether `message` must wait before it is decided. slurmd reports a launch that failed after its
/// acknowledgement in the same way as one that it abandoned because the sender had gone. Only the
/// first is confirmed within [`CONFIRMATION_MAX`].
pub fn awaits_confirmation(message: &Message, cluster: &Cluster, now: Time) -> bool {
    let Message::RequestJobRequeue(requeue) = message else { return false };
    let is_recent = |job: &Job| matches!(job.launch, Launch::Needed { since } if now <= since + CONFIRMATION_MAX);
    is_launch_failure(requeue) && cluster.job(JobId(requeue.job.0.job_id)).is_some_and(is_recent)
}

/// Handles the requeue request with which slurmd reports a failed launch. It succeeds if the
/// attempt has already ended, because a refusal makes slurmd cancel the job.
pub(crate) fn launch_failed(rpc: Rpc<'_>, id: StepId) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let is_current = |job: &&Job| id.sluid == 0 || id.sluid == job.attempt.0 || job.het.is_some();
    let runs = |job: &&Job| matches!(job.base, JobBase::Running | JobBase::Suspended);
    let Some(job) = cluster.job(JobId(id.job_id)).filter(is_current).filter(runs) else {
        return Ok(Action::Reply(code(Errno::SLURM_SUCCESS.0)));
    };
    // slurmd also abandons a launch whose sender has gone. That launch stays unconfirmed, and the
    // leader repeats it.
    if matches!(job.launch, Launch::Needed { since } if since + CONFIRMATION_MAX < now) {
        return Ok(Action::Reply(code(Errno::SLURM_SUCCESS.0)));
    }
    // The attempt selects one task, although its job ID may be that of a whole array.
    let (found, _) = modifiable_target(caller, cluster, &Target::of(id.with_sluid(job.attempt.0)))?;
    let hold = !cluster.settings().programs.retries_elsewhere;
    let act = TaskAct::Requeue(RequeueFlags { hold, ..RequeueFlags::default() });
    let (command, kind) = found.command(now, caller.actor(cluster.settings()), act);
    Ok(Action::Propose(Box::new(command), kind))
}
