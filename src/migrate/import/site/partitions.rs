//! Partitions that were created or changed with `scontrol`.
//!
//! As at a restart of slurmctld, changes to configured partitions survive only by `ReconfigFlags`.
//! Partitions that are not in slurm.conf are always created, because jobs may be in them.

use std::collections::BTreeSet;

use flurm_ctld::Identity;
use flurm_model::{Import, KeepPartitions, Operation, PartitionConf};
use flurm_wire::Message;
use flurm_wire::records::UpdatePartition;

use super::request;
use crate::import::Findings;
use crate::import::findings::Loss;
use crate::slurm_state::{PartStateRecord, PartitionState};

/// The `PART_FLAG_*` bits from `DEFAULT` to `EXCLUSIVE_USER`. An update clears one with the bit
/// that is eight higher.
const FLAGS: u32 = 0x7f;
/// `PART_FLAG_LLN`, which `CR_LLN` also implies here, so that its absence is no difference.
const LEAST_LOADED: u32 = 1 << 5;

pub(super) fn import(import: &mut Import, state: &PartitionState, findings: &mut Findings) {
    for saved in &state.partitions {
        let subject = format!("partition {}", saved.name.as_deref().unwrap_or_default());
        if let Err(cause) = restore(import, saved, &subject, findings) {
            let name = saved.name.as_deref().unwrap_or_default();
            if import.cluster().partition(name).is_some() {
                findings
                    .changed(subject, format!("slurm.conf applies, not the saved state: {cause}"));
            } else {
                findings.lost(subject, cause);
            }
        }
    }
}

fn restore(
    import: &mut Import,
    saved: &PartStateRecord,
    subject: &str,
    findings: &mut Findings,
) -> Result<(), Loss> {
    let known = import.cluster().partition(saved.name.as_deref().unwrap_or_default());
    let configured = known.map(|partition| PartitionConf::clone(&partition.conf));
    let update = Box::new(update(saved, configured.as_ref()));
    let message = match configured {
        Some(_) => Message::RequestUpdatePartition(update),
        None => Message::RequestCreatePartition(update),
    };
    let mut command = request::command(import, Identity { uid: 0, gid: 0 }, &message)?;
    let Operation::UpdatePartition { partition, .. } = &mut command.operation else {
        return Err(Loss::Unsupported("the controller does not take this request"));
    };
    let Some(configured) = configured else {
        import.apply(&command)?;
        findings.changed(
            subject,
            "it is not in slurm.conf; add it there, or scontrol reconfigure removes it",
        );
        return Ok(());
    };
    let keep = import.cluster().settings().keep_partitions;
    let keys = differences(partition, &configured);
    for key in &keys {
        let is_kept =
            keep == KeepPartitions::All || keep == KeepPartitions::State && *key == "State";
        let winner = if is_kept { "the saved value is kept" } else { "slurm.conf applies" };
        findings.changed(subject, format!("{key} differs from slurm.conf; {winner}"));
    }
    if keep == KeepPartitions::State {
        **partition = PartitionConf { state: partition.state, ..configured };
    }
    if !keys.is_empty() && matches!(keep, KeepPartitions::State | KeepPartitions::All) {
        import.apply(&command)?;
    }
    Ok(())
}

/// The request that sets every saved parameter. An empty string clears a list.
fn update(saved: &PartStateRecord, configured: Option<&PartitionConf>) -> UpdatePartition {
    let text = |text: &Option<String>| Some(text.clone().unwrap_or_default());
    let has_same_nodes = |conf: &PartitionConf| Some(&conf.nodes_text) == saved.nodes.as_ref();
    UpdatePartition {
        name: saved.name.clone(),
        nodes: text(&saved.nodes).filter(|_| !configured.is_some_and(has_same_nodes)),
        allow_accounts: text(&saved.allow_accounts),
        allow_alloc_nodes: saved.allow_alloc_nodes.clone().or_else(|| Some(String::from("ALL"))),
        allow_groups: text(&saved.allow_groups),
        allow_qos: text(&saved.allow_qos),
        alternate: text(&saved.alternate),
        deny_accounts: text(&saved.deny_accounts),
        deny_qos: text(&saved.deny_qos),
        qos_char: text(&saved.qos_char),
        cpu_bind: saved.cpu_bind,
        default_time: saved.default_time,
        flags: (saved.flags & FLAGS) | ((!saved.flags & FLAGS & !LEAST_LOADED) << 8),
        grace_time: saved.grace_time,
        max_cpus_per_node: saved.max_cpus_per_node,
        max_cpus_per_socket: saved.max_cpus_per_socket,
        max_nodes: saved.max_nodes,
        max_share: saved.max_share,
        max_time: saved.max_time,
        min_nodes: saved.min_nodes,
        over_time_limit: saved.over_time_limit,
        preempt_mode: saved.preempt_mode,
        priority_job_factor: saved.priority_job_factor,
        priority_tier: saved.priority_tier,
        state_up: saved.state_up,
        ..UpdatePartition::default()
    }
}

/// The keys of slurm.conf in which two partitions differ, among those that slurmctld saves.
fn differences(one: &PartitionConf, other: &PartitionConf) -> Vec<&'static str> {
    macro_rules! compare {
        ($($field:ident $key:literal),*) => { [$((one.$field != other.$field, $key)),*] };
    }
    let fields = compare!(
        state "State", is_default "Default", hidden "Hidden", root_only "RootOnly",
        no_root "DisableRootJobs", least_loaded "LLN", exclusive_user "ExclusiveUser",
        reservation_required "ReqResv", time_max "MaxTime", time_default "DefaultTime",
        over_time_limit "OverTimeLimit", nodes_min "MinNodes", nodes_max "MaxNodes",
        cpus_per_node_max "MaxCPUsPerNode", cpus_per_socket_max "MaxCPUsPerSocket",
        priority_tier "PriorityTier", priority_job_factor "PriorityJobFactor",
        over_subscribe "OverSubscribe", grace_time_s "GraceTime", preempt_mode "PreemptMode",
        allow_accounts "AllowAccounts", deny_accounts "DenyAccounts", allow_groups "AllowGroups",
        allow_qos "AllowQos", deny_qos "DenyQos", alloc_nodes "AllocNodes", alternate "Alternate",
        qos "QOS", cpu_bind "CpuBind"
    );
    let nodes = |conf: &PartitionConf| conf.nodes.iter().cloned().collect::<BTreeSet<_>>();
    let all = fields.into_iter().chain([(nodes(one) != nodes(other), "Nodes")]);
    all.filter(|(differs, _)| *differs).map(|(_, key)| key).collect()
}
