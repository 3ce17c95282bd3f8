//! Reports from node daemons: registration, batch script completion and epilog completion.

use std::collections::BTreeSet;

use flurm_base::{AttemptId, JobId, Time};
use flurm_model::{
    BatchEnd, Cluster, Errno, Launch, NodeFacts, NodeFlags, NodeName, Operation, Refusal,
    ReportedFeatures,
};
use flurm_wire::launch_fields::SpoolEntry;
use flurm_wire::messages::{CompleteBatchScript, EpilogComplete};
use flurm_wire::records::{NodeRegistration, TresRecord};
use flurm_wire::{EXTERN_STEP, StepId, UnixTime};

use crate::accounting::usage::with_usage;
use crate::action::Action;
use crate::node::{dynamic, lost_spool};
use crate::request::{Gather, ReplyKind, Rpc};

/// Registration flags of a node daemon (slurm_protocol_defs.h, `SLURMD_REG_FLAG_*`).
const REGISTRATION_WANTS_TRES: u16 = 1 << 1;

pub(crate) fn register(rpc: Rpc<'_>, registration: &NodeRegistration) -> Result<Action, Refusal> {
    let Rpc { cluster, now, .. } = rpc;
    let peer = rpc.request.peer.as_str();
    // The daemon registers again after its node is created.
    if let Some(command) = dynamic::of_daemon(registration, peer, cluster, now)? {
        return Ok(Action::Propose(Box::new(command), ReplyKind::Again));
    }
    let name = registration.node_name.as_deref().unwrap_or("");
    let node = cluster.node(name).ok_or_else(|| Refusal::from(Errno::ESLURM_INVALID_NODE_NAME))?;
    if node.is_external() {
        let text = format!("{name} has State=EXTERNAL, and so no daemon");
        return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_STATE, text));
    }
    if let Some(drain) = crate::slurmd::drain_instead(registration, node, cluster, now) {
        return Ok(drain);
    }
    let mut facts = facts(registration);
    if node.is_away() {
        // Boot time is compared with order times on this clock; allow for skew of the node's clock.
        let here = Some(Time::from_secs(now.secs() - i64::from(registration.up_time)));
        let goes = node.flags.has(NodeFlags::POWERING_DOWN);
        facts.boot = if goes { facts.boot.min(here) } else { facts.boot.max(here) };
    }
    if let Some(spool) = registration.dynamic_feature.as_deref().and_then(SpoolEntry::parse) {
        lost_spool::tag(&mut facts, spool.id);
        if lost_spool::is_superseded(node, &facts, now) {
            let text = format!("a later run of the daemon of {name} has registered");
            return Err(Refusal::new(Errno::ESLURM_ALREADY_DONE, text));
        }
        if let Some(first_run) = spool.first_run {
            let is_lost = |before| lost_spool::is_lost(before, &facts, first_run);
            let is_replaced = node.facts.as_ref().is_some_and(is_lost);
            let first = dynamic::of_successor(registration, peer, node, is_replaced, cluster, now)?;
            if !first.is_empty() {
                let commands = first.into_iter().map(Box::new).collect();
                return Ok(Action::ProposeMany(commands, Gather::Again));
            }
        }
        if let Some(down) =
            lost_spool::before_registration(cluster, node, &facts, spool.first_run, now)
        {
            return Ok(Action::Propose(Box::new(down), ReplyKind::Again));
        }
    }
    let hostname = registration.hostname.as_deref();
    if let Some(changes) = super::addresses::of_cloud_node(node, peer, hostname) {
        let update = super::control::update(node, changes, cluster.settings().slurm_uid, now);
        return Ok(Action::Propose(Box::new(update), ReplyKind::Again));
    }
    let node = node.conf.name.clone();
    let running = registration.step_id.iter().filter(|step| !lacks_script(step, &node, cluster));
    let running = running.map(|step| (JobId(step.job_id), AttemptId(step.sluid)));
    let command = Operation::NodeRegistered {
        node: node.clone(),
        facts: Box::new(facts),
        running: running.collect(),
        features: reported_features(registration, cluster),
    }
    .at(now);
    let wants_tres = registration.flags & REGISTRATION_WANTS_TRES != 0;
    Ok(Action::Propose(Box::new(command), ReplyKind::Registered { node, wants_tres }))
}

/// The changeable features that a registration reports.
fn reported_features(
    registration: &NodeRegistration,
    cluster: &Cluster,
) -> Option<ReportedFeatures> {
    let rules = cluster.setting_details().helpers.as_ref()?;
    let changeable = |list: &Option<String>| {
        let (names, mut seen) = (list.iter().flat_map(|list| list.split(',')), BTreeSet::new());
        let known = names.filter(|name| rules.changeable.contains_key(*name) && seen.insert(*name));
        known.map(str::to_owned).collect()
    };
    Some(ReportedFeatures {
        available: changeable(&registration.features_avail),
        active: changeable(&registration.features_active),
    })
}

/// Whether `step` is the extern step on a job's batch host. Counting it as the running attempt
/// would confirm the script's launch, or hide that the script was lost in a power failure.
fn lacks_script(step: &StepId, node: &NodeName, cluster: &Cluster) -> bool {
    let job = cluster.job(JobId(step.job_id)).filter(|job| job.attempt.0 == step.sluid);
    let with_script = job.filter(|job| job.launch != Launch::None);
    let host = with_script.and_then(|job| job.allocation.as_ref()).map(|all| all.batch_host());
    step.step_id == EXTERN_STEP && host == Some(node)
}

pub(super) fn facts(registration: &NodeRegistration) -> NodeFacts {
    let time = |time: UnixTime| (time.0 != 0).then(|| Time::from_secs(time.0));
    let boot = registration.timestamp.0 - i64::from(registration.up_time);
    NodeFacts {
        cpus: u32::from(registration.cpus),
        boards: registration.boards,
        sockets: registration.sockets,
        cores_per_socket: registration.cores,
        threads_per_core: registration.threads,
        real_memory_mb: registration.real_memory,
        tmp_disk_mb: registration.tmp_disk,
        free_memory_mb: Some(registration.free_mem),
        cpu_load: Some(registration.cpu_load),
        boot: Some(Time::from_secs(boot)),
        daemon_start: time(registration.slurmd_start_time),
        arch: registration.arch.clone(),
        os: registration.os.clone(),
        version: registration.version.clone(),
        gres: crate::node::gres::found(&registration.gres_info),
        extra: registration.extra.clone(),
    }
}

pub(crate) fn batch_complete(rpc: Rpc<'_>, end: &CompleteBatchScript) -> Result<Action, Refusal> {
    let Rpc { cluster, now, .. } = rpc;
    let step = end.step_id.0;
    let lost = end.slurm_rc == Errno::ESLURMD_STEP_NOTRUNNING.0;
    let usage = end.jobacct.as_ref();
    let end = BatchEnd {
        job: JobId(step.job_id),
        attempt: AttemptId(step.sluid),
        node: NodeName::from(end.node_name.as_deref().unwrap_or("")),
        status: end.job_rc,
        errno: if lost { 0 } else { end.slurm_rc },
        out_of_memory: false,
        node_restarted: lost,
    };
    let command = with_usage(Operation::batch_complete(end).at(now), usage, cluster);
    Ok(Action::Propose(Box::new(command), ReplyKind::Report))
}

pub(crate) fn epilog_complete(end: &EpilogComplete, now: Time) -> Result<Action, Refusal> {
    let step = end.job.0;
    let command = Operation::EpilogComplete {
        job: JobId(step.job_id),
        attempt: AttemptId(step.sluid),
        node: NodeName::from(end.node_name.as_deref().unwrap_or("")),
        rc: end.return_code,
    }
    .at(now);
    Ok(Action::Propose(Box::new(command), ReplyKind::Report))
}

/// The built-in TRES with Slurm's IDs.
pub(crate) fn tres_records() -> Vec<TresRecord> {
    let kinds = [
        (1, "cpu", None),
        (2, "mem", None),
        (3, "energy", None),
        (4, "node", None),
        (5, "billing", None),
        (6, "fs", Some("disk")),
        (7, "vmem", None),
        (8, "pages", None),
    ];
    let record = |(id, kind, name): (u32, &str, Option<&str>)| TresRecord {
        alloc_secs: 0,
        count: 0,
        id,
        name: name.map(str::to_owned),
        r#type: Some(kind.to_owned()),
    };
    kinds.into_iter().map(record).collect()
}
