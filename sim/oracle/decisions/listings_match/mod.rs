//! Listings show the site's files, the jobs' requests and the committed decisions, to exactly those
//! users whom `PrivateData` allows.

mod jobs;
mod reasons;

use flurm_wire::records::{JobInfo, LicenseInfo, NodeInfo, PartitionInfo};
use flurm_wire::{Bits, INFINITE, Message, NO_VAL, Release, Text};

use super::{Verdict, same, tres_count};
use crate::reference::job_state::SUSPENDED;
use crate::reference::{Coverage, Model, Moment, Role, Submission, Truth, node_state, user_name};
use crate::world::evidence::Exchange;

/// slurm.h, `PARTITION_UP`, `PARTITION_DOWN` and `PART_FLAG_DEFAULT`.
const PARTITION_UP: u16 = 3;
const PARTITION_DOWN: u16 = 1;
const PARTITION_DEFAULT: u32 = 1;
const SHOW_DETAIL: u16 = 2;

fn are_unset(fields: &[&Option<Text>]) -> Result<(), String> {
    same("an unset field", fields.iter().enumerate().find(|(_, field)| field.is_some()), None)
}

pub(super) fn indices(bits: Option<&Bits>) -> Vec<usize> {
    bits.into_iter().flat_map(Bits::iter).map(|index| index as usize).collect()
}

pub(super) fn job_id(job: &JobInfo) -> u32 {
    if matches!(job.step_id.job_id, 0 | NO_VAL) { job.job_id } else { job.step_id.job_id }
}

pub(super) fn text(field: &Option<Text>) -> &str {
    field.as_deref().unwrap_or_default()
}

pub(super) fn check(model: &Model<'_>) -> Verdict {
    for (exchange, reply, at) in
        model.quiet_replies().filter(|_| model.site.coverage == Coverage::Queue)
    {
        match reply {
            Message::ResponseJobInfo(all) => jobs::listing(model, exchange, &all.jobs, at),
            Message::ResponseNodeInfo(all) => {
                all.nodes.iter().try_for_each(|it| node(model, it, exchange, at))
            }
            Message::ResponsePartitionInfo(all) => {
                all.partitions.iter().try_for_each(|it| partition(model, it))
            }
            Message::ResponseLicenseInfo(all) => {
                all.licenses.iter().try_for_each(|it| license(model, it, at))
            }
            Message::ResponseReservationInfo(all) => {
                reservations(model, exchange, &all.reservations)
            }
            Message::ResponseStatsInfo(stats) => jobs::statistics(model, stats, at),
            _ => jobs::detail(model, &exchange.request, reply, at).unwrap_or(Ok(())),
        }
        .map_err(|text| (at.now, format!("{} of user {}: {text}", reply.name(), exchange.uid)))?;
    }
    reasons::check(model)
}

/// The count in a list such as `gpu:(null):2(IDX:0-1)`.
fn gpu_count(list: &Option<Text>) -> u64 {
    let gpus = text(list).split(',').find_map(|item| item.strip_prefix("gpu:")).unwrap_or_default();
    gpus.split([':', '(']).find_map(|word| word.parse().ok()).unwrap_or(0)
}

fn node(
    model: &Model<'_>,
    shown: &NodeInfo,
    exchange: &Exchange,
    at: Moment,
) -> Result<(), String> {
    let [index] = model.site.nodes_named(text(&shown.name))[..] else { return Ok(()) };
    let node = &model.site.nodes[index];
    same("the size", [shown.cpus.into(), shown.real_memory], [node.size[0], node.size[1]])?;
    same("AvailableFeatures", text(&shown.features), node.options.text("Features"))?;
    same("ActiveFeatures", &shown.features_act, &shown.features)?;
    same(
        "CPUEfctv",
        (shown.cpus_efctv, shown.core_spec_cnt, shown.mem_spec_limit),
        (shown.cpus, 0, 0),
    )?;
    same(
        "the threads",
        [shown.sockets, shown.cores, shown.threads].map(u64::from).iter().product(),
        node.size[0],
    )?;
    same(
        "CfgTRES",
        ["cpu", "mem"].map(|it| tres_count(shown.tres_fmt_str.as_deref(), it)),
        [node.size[0], node.size[1]],
    )?;
    same("Gres", gpu_count(&shown.gres), node.size[2])?;
    let is_owner = |it: &Submission<'_>| {
        it.owner == shown.owner && (it.desc.shared != flurm_wire::NO_VAL16 || it.versions.len() > 1)
    };
    ensure!(
        shown.owner == NO_VAL || model.submissions.values().any(is_owner),
        "Owner is {}",
        shown.owner
    );
    same("Weight", shown.weight, model.weight(index, at.now, at.now).unwrap_or(shown.weight))?;
    are_unset(&[&shown.cpu_spec_list, &shown.gpu_spec, &shown.mcs_label, &shown.topology_str])?;
    let (mut used, mut may_overlap) = ([0; 3], false);
    for (job, status) in model.statuses(at) {
        for share in status.shares.iter().filter(|it| it.node == index && !it.is_freed) {
            if status.is_completing() || status.base() == SUSPENDED {
                return Ok(());
            }
            // A resumed job may share its cores with a job that started meanwhile.
            may_overlap |= model.jobs[&job].until(at).iter().any(|it| it.after.base() == SUSPENDED);
            used = [0, 1, 2].map(|tres| used[tres] + share.amount()[tres]);
        }
    }
    if matches!(exchange.request, Message::RequestNodeInfo(it) if it.show_flags & SHOW_DETAIL != 0)
    {
        same("GresUsed", gpu_count(&shown.gres_used), used[2])?;
    }
    if node_state::is_in_service(shown.node_state) {
        same("the state IDLE", shown.node_state & 0xf == node_state::IDLE, used[0] == 0)?;
    }
    // Earlier releases have these in the select plugin's data.
    if Some(&exchange.release) == Release::ALL.iter().max() {
        same("AllocMem", shown.alloc_memory, used[1])?;
        if used[0] <= node.size[0] && !may_overlap {
            same("CPUAlloc", shown.alloc_cpus.into(), used[0])?;
        }
    }
    Ok(())
}

fn partition(model: &Model<'_>, shown: &PartitionInfo) -> Result<(), String> {
    let site = model.site;
    let partition =
        shown.name.as_deref().and_then(|it| site.partition(it)).ok_or("an unknown partition")?;
    let numbers = [
        ("MaxTime", shown.max_time, INFINITE),
        ("DefaultTime", shown.default_time, NO_VAL),
        ("MaxNodes", shown.max_nodes, INFINITE),
        ("MinNodes", shown.min_nodes, 0),
        ("MaxCPUsPerNode", shown.max_cpus_per_node, INFINITE),
        ("GraceTime", shown.grace_time, 0),
        ("PriorityTier", shown.priority_tier.into(), 1),
        ("PriorityJobFactor", shown.priority_job_factor.into(), 1),
    ];
    for (key, found, default) in numbers {
        same(key, found.into(), partition.options.number(key).unwrap_or(default.into()))?;
    }
    same("Nodes", &site.nodes_named(shown.nodes.as_deref().unwrap_or_default()), &partition.nodes)?;
    let options = &partition.options;
    for (key, found) in [
        ("DenyQos", &shown.deny_qos),
        ("TRESBillingWeights", &shown.billing_weights_str),
        ("QOS", &shown.qos_char),
        ("Alternate", &shown.alternate),
    ] {
        same(key, found.as_deref().unwrap_or_default(), options.text(key))?;
    }
    same(
        "State",
        shown.state_up,
        if options.has("State", "DOWN") { PARTITION_DOWN } else { PARTITION_UP },
    )?;
    same(
        "the flags",
        shown.flags,
        if options.has("Default", "YES") { PARTITION_DEFAULT } else { 0 },
    )?;
    same("the node indices", &indices(shown.node_inx.as_ref()), &partition.nodes)?;
    let tres = ["cpu", "mem"].map(|it| tres_count(shown.tres_fmt_str.as_deref(), it));
    same("TRES", &tres[..], &site.total(&partition.nodes)[..2])?;
    same("TotalNodes", shown.total_nodes as usize, partition.nodes.len())?;
    same("TotalCPUs", shown.total_cpus.into(), site.total(&partition.nodes)[0])
}

fn license(model: &Model<'_>, shown: &LicenseInfo, at: Moment) -> Result<(), String> {
    let name = shown.name.as_deref().unwrap_or_default();
    same("Total", shown.total.into(), model.site.options.item("Licenses", name).unwrap_or(1.0))?;
    let queue = model.queue(at).filter(|it| it.holders.iter().all(|it| it.status.is_active()));
    let Some(queue) = queue else { return Ok(()) };
    let held = queue.holders.iter().flat_map(|it| &it.request.licenses).filter(|it| it.0 == name);
    same("Used", u64::from(shown.in_use), held.map(|(_, count)| count).sum())
}

fn reservations(
    model: &Model<'_>,
    exchange: &Exchange,
    listed: &[flurm_wire::records::ReservationInfo],
) -> Result<(), String> {
    let (from, to, uid) = (exchange.sent, exchange.answered(), exchange.uid);
    let sees_all = !model.site.options.has("PrivateData", "reservations")
        || model.evidence.accounts.role(uid) >= Role::Operator;
    for it in model
        .reservations
        .iter()
        .filter(|it| it.exists(from, to) == Truth::Yes && to < it.end && model.has_true_clocks)
    {
        let shown = listed.iter().find(|shown| shown.name.as_ref() == Some(&it.name));
        let is_member = it.users.split(',').any(|user| user == user_name(uid));
        same("the visibility of a reservation", shown.is_some(), sees_all || is_member)?;
        let Some(shown) = shown.filter(|_| it.start > 0) else { continue };
        same(
            "Nodes",
            &model.site.nodes_named(shown.node_list.as_deref().unwrap_or_default()),
            &it.nodes,
        )?;
        same(
            "the times",
            [shown.start_time.0, shown.end_time.0],
            [it.start, it.end].map(|at| model.history.wall_s(at)),
        )?;
    }
    Ok(())
}
