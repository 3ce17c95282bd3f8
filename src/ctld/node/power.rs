//! `scontrol reboot` and the power saving settings.

use flurm_base::Time;
use flurm_conf::{Conf, Parameters};
use flurm_model::{
    ClusterAct, Errno, ExceptionChange, Job, JobFlags, Limit, NodeName, Operation, Overridable,
    PowerRules, Refusal, Reply,
};
use flurm_wire::messages::{RcMsg, RebootNodes, SuspendExceptions};
use flurm_wire::{Message, NO_VAL, Release};

use crate::action::Action;
use crate::node::selection::select;
use crate::request::{Gather, ReplyKind, Rpc, code};
use crate::view::context::ViewContext;

/// Drain the node until it reboots (slurm_protocol_defs.h, `REBOOT_FLAGS_ASAP`).
const FLAG_ASAP: u16 = 1;
/// Kill the running jobs (`REBOOT_FLAGS_FORCE`).
const FLAG_FORCE: u16 = 2;

/// Handles `scontrol reboot` with one command per node. Administrators only.
pub(crate) fn reboot(rpc: Rpc<'_>, msg: &RebootNodes, release: u16) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let settings = cluster.settings();
    if !settings.power.reboots || msg.power_action_name.is_some() {
        let text = "RebootProgram is not set, or the power action is unknown";
        return Err(Refusal::new(Errno::ESLURM_INVALID_POWER_ACTION, text));
    }
    if msg.flags & FLAG_FORCE != 0 {
        let text = "nodes are only rebooted once their jobs have ended: cancel or requeue them";
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    let list = msg.node_list.as_ref().filter(|list| !list.eq_ignore_ascii_case("ALL"));
    let names = match list {
        None => {
            let there = cluster.nodes().filter(|node| !node.removed);
            there.map(|node| node.conf.name.clone()).collect()
        }
        Some(list) => select(cluster, list, "nodes")?,
    };
    let command = |node: &NodeName| {
        Box::new(
            Operation::Reboot {
                node: node.clone(),
                by: caller.actor(settings),
                asap: msg.flags & FLAG_ASAP != 0,
                next_state: (msg.next_state != NO_VAL).then_some(msg.next_state),
                reason: msg.reason.clone(),
            }
            .at(now),
        )
    };
    let commands = names.iter().map(command).collect();
    let tells = release >= Release::V24_11.version();
    Ok(Action::ProposeMany(commands, Gather::Rebooted { names, tells }))
}

/// Builds the reboot reply, which lists the skipped nodes for clients that can print them.
pub(crate) fn rebooted(names: &[NodeName], tells: bool, replies: &[Reply]) -> Message {
    let skipped = names.iter().zip(replies);
    let skipped: Vec<&str> = skipped
        .filter(|(_, reply)| matches!(reply, Reply::Refused(_)))
        .map(|(name, _)| name.as_str())
        .collect();
    if skipped.is_empty() || !tells {
        return code(0);
    }
    let list = flurm_base::hostlist::compress(skipped);
    let text = format!("Skipping reboot of nodes {list} due to current node state.");
    Message::ResponseSlurmRcMsg(RcMsg { return_code: 0, err_msg: Some(text) })
}

/// Converts a `SuspendTime`.
pub(crate) fn seconds(limit: flurm_conf::Limit) -> Limit {
    limit.at().map_or(Limit::Unlimited, Limit::Max)
}

/// Reads the power saving settings from slurm.conf.
pub(crate) fn rules(conf: &Conf) -> PowerRules {
    let rate = |key: &str| u32::try_from(conf.number(key).unwrap_or(0)).unwrap_or(u32::MAX);
    let is_there = |key: &str| !conf.text(key).is_empty();
    let mut rules = PowerRules {
        reboots: is_there("RebootProgram"),
        saves: is_there("SuspendProgram") && is_there("ResumeProgram"),
        tells_failures: is_there("ResumeFailProgram"),
        suspend_time_s: seconds(conf.times.suspend_time_s),
        suspend_timeout: conf.times.suspend_timeout,
        resume_timeout: conf.times.resume_timeout,
        suspend_rate: rate("SuspendRate"),
        resume_rate: rate("ResumeRate"),
        heals: Parameters(conf.text("SlurmctldParameters").to_owned()).has("idle_on_node_suspend"),
        ..PowerRules::default()
    };
    for kind in PowerRules::EXCEPTIONS {
        rules.set_exceptions(kind, conf.text(kind.key()), &conf.node_set_lists);
    }
    rules
}

/// Handles `scontrol update SuspendExcNodes`, `SuspendExcParts` and `SuspendExcStates`.
pub(crate) fn change_exceptions(
    kind: Overridable,
    msg: &SuspendExceptions,
    now: Time,
) -> Result<Action, Refusal> {
    let text = msg.update_str.clone().unwrap_or_default();
    // slurm.h, `update_mode_t`.
    let change = match msg.mode {
        0 => ExceptionChange::Set(text),
        1 => ExceptionChange::Add(text),
        2 => ExceptionChange::Remove(text),
        _ => return Err(Errno::ESLURM_NOT_SUPPORTED.into()),
    };
    let act = ClusterAct::ChangeSuspendExceptions(kind, change);
    Ok(Action::Propose(Box::new(Operation::OfCluster { act }.at(now)), ReplyKind::Code))
}

/// Encodes a limit in seconds for the wire, or `unset` if there is none.
pub(crate) fn time_of(limit: Option<Limit>, unset: u32) -> u32 {
    limit.map_or(unset, |limit| limit.or(flurm_wire::INFINITE))
}

/// A job that waits for nodes to power up: one entry of `SLURM_RESUME_FILE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResumedFor {
    /// Job ID.
    pub job: u32,
    /// `--extra`.
    pub extra: Option<String>,
    /// `--constraint`.
    pub features: Option<String>,
    /// All of its nodes.
    pub nodes: String,
    /// The nodes being resumed.
    pub resumed: String,
    /// `OverSubscribe`, as scontrol prints it.
    pub oversubscribe: &'static str,
    /// Its partition.
    pub partition: String,
    /// Its reservation.
    pub reservation: Option<String>,
}

impl ViewContext<'_> {
    /// Builds a reboot request, tagged with the start time of the node's current daemon.
    pub fn reboot_order(&self, node: &NodeName) -> Option<RebootNodes> {
        let node = self.cluster.node(node)?;
        Some(RebootNodes {
            features: self.cluster.ordered_features(&node.conf.name).map(|it| it.0.join(",")),
            flags: 0,
            next_state: NO_VAL,
            node_list: Some(node.conf.name.to_string()),
            power_action_name: None,
            reason: Some(format!("{RUN}{}", node.run()?.secs())),
        })
    }

    /// The jobs for which nodes are powered up.
    pub fn resumed_for(&self, nodes: &[NodeName]) -> Vec<ResumedFor> {
        let waits = |job: &&Job| job.flags.has(JobFlags::CONFIGURING);
        let entry = |job: &Job| {
            let shares = job.allocation.iter().flat_map(|all| &all.shares).map(|share| &share.node);
            let resumed = shares.clone().filter(|node| nodes.contains(node));
            let resumed = self.host_list(resumed);
            (!resumed.is_empty()).then(|| ResumedFor {
                job: job.id.0,
                extra: job.spec.requests.extra.clone(),
                features: job.spec.features.clone(),
                nodes: self.host_list(shares),
                resumed,
                oversubscribe: match self.cluster.sharing_codes(job).1 {
                    1 => "YES",
                    2 => "OK",
                    _ => "NO",
                },
                partition: job.partition.to_string(),
                reservation: job.spec.requests.reservation_text(),
            })
        };
        self.cluster.holding().filter(waits).filter_map(entry).collect()
    }
}

/// Prefix of the daemon's start time in the reason of a reboot request.
const RUN: &str = "run ";

/// Returns whether a reboot request targets the daemon started at `started`. This keeps a retried
/// request from rebooting the node twice.
pub fn is_for_run(order: &RebootNodes, started: Time) -> bool {
    let run = order.reason.as_deref().and_then(|text| text.strip_prefix(RUN)?.parse().ok());
    run.is_none_or(|run: i64| run == started.secs())
}
