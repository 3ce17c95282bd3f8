//! `strigger`: sets, shows and clears event triggers (`trigger_mgr.c`).

use flurm_base::JobId;
use flurm_model::{
    Cluster, Errno, Operation, Refusal, Trigger, TriggerAct, TriggerArgument, Watched,
    trigger_events as on,
};
use flurm_wire::messages::{Trigger as Sent, Triggers};
use flurm_wire::{Message, NO_VAL};

use crate::action::Action;
use crate::job::submit::nodes;
use crate::request::{ReplyKind, Rpc};
use crate::view::context::ViewContext;

/// The trigger stays after it has fired (slurm.h, `TRIGGER_FLAG_PERM`).
const PERMANENT: u16 = 1;
// Resource types (slurm.h, `TRIGGER_RES_TYPE_*`).
const OF_JOB: u16 = 1;
const OF_NODE: u16 = 2;
const OF_CONTROLLER: u16 = 3;
const OF_SLURMDBD: u16 = 4;
const OF_DATABASE: u16 = 5;
const OF_OTHERS: u16 = 7;
/// Bias added to offsets on the wire.
const OFFSET_ZERO: i32 = 0x8000;

/// Supported events, by resource type.
const OF_NODES: u32 = on::UP | on::DOWN | on::FAIL | on::DRAINED | on::DRAINING | on::RESUME;
const OF_JOBS: u32 = OF_NODES | on::TIME | on::FINI;
const OF_CONTROLLERS: u32 = on::PRIMARY_FAILED
    | on::PRIMARY_WORKS
    | on::PRIMARY_LEADS
    | on::ACCOUNTING_FULL
    | on::BACKUP_FAILED
    | on::BACKUP_WORKS
    | on::BACKUP_LEADS;

/// An invocation of a trigger program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TriggerCall {
    /// Path of the program.
    pub program: String,
    /// Arguments, including `argv[0]`.
    pub argv: Vec<String>,
    /// The user to run as.
    pub uid: u32,
    /// The group to run as.
    pub gid: u32,
}

/// Returns the program path of a `strigger --set` request; `None` for other messages.
pub fn program_of(message: &Message) -> Option<&str> {
    let Message::RequestTriggerSet(msg) = message else { return None };
    let program = msg.triggers.first()?.program.as_deref().unwrap_or("");
    Some(program.split_whitespace().next().unwrap_or(""))
}

/// Handles `strigger --set`. Other users than SlurmUser need `allow_user_triggers`, and SlurmUser
/// must be root so that the controller can switch to them.
pub(crate) fn set(rpc: Rpc<'_>, msg: &Triggers) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let settings = cluster.settings();
    let slurm_uid = settings.slurm_uid;
    if rpc.request.restrictions.forbids_triggers {
        let text = "SlurmctldParameters=disable_triggers forbids new triggers";
        return Err(Refusal::new(Errno::ESLURM_DISABLED, text));
    }
    if !settings.user_triggers && !caller.is_slurm_user(settings) {
        let text =
            "only SlurmUser may set triggers without SlurmctldParameters=allow_user_triggers";
        return Err(Refusal::new(Errno::ESLURM_ACCESS_DENIED, text));
    }
    if slurm_uid != 0 && caller.uid != slurm_uid {
        let text = "only SlurmUser may set triggers when SlurmUser is not root";
        return Err(Refusal::new(Errno::ESLURM_ACCESS_DENIED, text));
    }
    let [sent] = &msg.triggers[..] else { return Err(Errno::ESLURM_NOT_SUPPORTED.into()) };
    let by_sluid = sent.res_type == OF_JOB && sluid_in(sent).is_some();
    let trigger = Trigger {
        of: watched(sent, cluster)?,
        events: sent.trig_type,
        is_by_sluid: by_sluid,
        offset_s: i32::from(sent.offset) - OFFSET_ZERO,
        permanent: sent.flags & PERMANENT != 0,
        uid: caller.uid,
        gid: caller.gid,
        program: sent.program.clone().unwrap_or_default(),
    };
    let act = Box::new(TriggerAct::Set(trigger));
    Ok(Action::Propose(Box::new(Operation::OfTriggers { act }.at(now)), ReplyKind::Code))
}

fn watched(sent: &Sent, cluster: &Cluster) -> Result<Watched, Refusal> {
    let (known, of) = match sent.res_type {
        OF_JOB => (OF_JOBS, Watched::Job(job_of(sent, cluster)?)),
        OF_NODE => {
            let named = sent.res_id.as_deref().filter(|list| !list.starts_with('*'));
            let names = nodes(&named, "--node")?;
            if names.iter().any(|name| cluster.node(name).is_none()) {
                return Err(Errno::ESLURM_INVALID_NODE_NAME.into());
            }
            (OF_NODES | on::IDLE | on::RECONFIG, Watched::Nodes(names))
        }
        OF_CONTROLLER => (OF_CONTROLLERS, Watched::Controllers),
        OF_SLURMDBD => (on::SLURMDBD_FAILED | on::SLURMDBD_WORKS, Watched::Slurmdbd),
        OF_DATABASE => (on::DATABASE_FAILED | on::DATABASE_WORKS, Watched::Database),
        OF_OTHERS => (on::BURST_BUFFER, Watched::BurstBuffers),
        _ => (0, Watched::Controllers),
    };
    if sent.trig_type == 0 || sent.trig_type & !known != 0 {
        let text = "this trigger event is not supported";
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    Ok(of)
}

fn sluid_in(sent: &Sent) -> Option<u64> {
    sent.res_id.as_deref().and_then(flurm_wire::token::sluid_of)
}

fn job_of(sent: &Sent, cluster: &Cluster) -> Result<JobId, Refusal> {
    if let Some(sluid) = sluid_in(sent) {
        let job = cluster.job_of_attempt(flurm_base::AttemptId(sluid));
        return Ok(job.ok_or(Errno::ESLURM_INVALID_JOB_ID)?.id);
    }
    let id = sent.res_id.as_deref().and_then(|id| id.parse().ok()).filter(|id| *id != 0);
    id.map(JobId).ok_or_else(|| Errno::ESLURM_INVALID_JOB_ID.into())
}

/// Clears the triggers that a request describes.
pub(crate) fn clear(rpc: Rpc<'_>, msg: &Triggers) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let [sent] = &msg.triggers[..] else { return Err(Errno::ESRCH.into()) };
    let job = if sent.res_type == OF_JOB { Some(job_of(sent, cluster)?) } else { None };
    let id = Some(sent.trig_id).filter(|id| *id != 0);
    let uid = Some(sent.user_id).filter(|uid| *uid != NO_VAL);
    if job.is_none() && id.is_none() && uid.is_none() {
        return Err(Errno::ESRCH.into());
    }
    let by = caller.actor(cluster.settings());
    let act = Box::new(TriggerAct::Clear { by, id, job, uid });
    Ok(Action::Propose(Box::new(Operation::OfTriggers { act }.at(now)), ReplyKind::Code))
}

/// Lists all triggers; strigger does the filtering.
pub(crate) fn shown(view: &ViewContext<'_>) -> Message {
    let show = |(id, trigger): (u32, &Trigger)| {
        let (res_type, res_id) = match &trigger.of {
            Watched::Job(job) => match view.cluster.job(*job) {
                Some(job) if trigger.is_by_sluid => {
                    (OF_JOB, flurm_wire::token::sluid_text(job.attempt.0))
                }
                _ => (OF_JOB, job.to_string()),
            },
            Watched::Nodes(names) if names.is_empty() => (OF_NODE, String::from("*")),
            Watched::Nodes(names) => (OF_NODE, view.host_list(names)),
            Watched::Controllers => (OF_CONTROLLER, String::from("*")),
            Watched::Slurmdbd => (OF_SLURMDBD, String::from("*")),
            Watched::Database => (OF_DATABASE, String::from("*")),
            Watched::BurstBuffers => (OF_OTHERS, String::from("*")),
        };
        Sent {
            flags: if trigger.permanent { PERMANENT } else { 0 },
            trig_id: id,
            res_type,
            res_id: Some(res_id),
            trig_type: trigger.events,
            control_inx: 0,
            offset: u16::try_from(trigger.offset_s + OFFSET_ZERO).unwrap_or(0),
            user_id: trigger.uid,
            program: Some(trigger.program.clone()),
        }
    };
    let triggers = view.cluster.triggers().map(show).collect();
    Message::ResponseTriggerGet(Triggers { triggers })
}

impl ViewContext<'_> {
    /// Returns the invocation for a trigger that has fired.
    pub fn trigger_call(&self, run: u32) -> Option<TriggerCall> {
        let due = self.cluster.trigger_run(run)?;
        let mut words = due.trigger.program.split_whitespace().map(str::to_owned);
        let program = words.next()?;
        let reported = match &due.told {
            TriggerArgument::Job(job) => job.to_string(),
            TriggerArgument::Nodes(names) => self.host_list(names),
            TriggerArgument::Word(word) => word.clone(),
        };
        let name = program.rsplit('/').next().unwrap_or(&program).to_owned();
        let reported = Some(reported).filter(|reported| !reported.is_empty());
        let argv = std::iter::once(name).chain(words).chain(reported).collect();
        Some(TriggerCall { program, argv, uid: due.trigger.uid, gid: due.trigger.gid })
    }
}
