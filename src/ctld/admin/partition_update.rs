//! `scontrol create`, `update` and `delete partition`.

use flurm_base::slurm::SHARED_FORCE;
use flurm_model::Overridable::{ExclusiveTopology, PartitionTopology};
use flurm_model::{
    Cluster, ClusterAct, Errno, Job, JobDefaults, Limit, NodeName, Operation, OverSubscribe,
    PartitionConf, PartitionName, PartitionState, Refusal,
};
use flurm_wire::records::{DeletePartition, UpdatePartition};
use flurm_wire::{NO_VAL, NO_VAL16, NO_VAL64};

use crate::action::Action;
use crate::job::submit::{limit, memory, nodes, text};
use crate::node::selection;
use crate::request::{Gather, ReplyKind, Rpc};

/// Pairs of (set, clear) bits in an update's flags (slurm.h, `PART_FLAG_*`).
const FLAG_DEFAULT: (u32, u32) = (1, 1 << 8);
const FLAG_HIDDEN: (u32, u32) = (1 << 1, 1 << 9);
const FLAG_NO_ROOT: (u32, u32) = (1 << 2, 1 << 10);
const FLAG_ROOT_ONLY: (u32, u32) = (1 << 3, 1 << 11);
const FLAG_REQ_RESV: (u32, u32) = (1 << 4, 1 << 12);
const FLAG_LLN: (u32, u32) = (1 << 5, 1 << 13);
const FLAG_EXCLUSIVE_USER: (u32, u32) = (1 << 6, 1 << 14);
const FLAG_POWER_DOWN_ON_IDLE: (u32, u32) = (1 << 7, 1 << 15);
const FLAG_EXCLUSIVE_TOPO: (u32, u32) = (1 << 16, 1 << 17);

/// Handles `scontrol create partition` and `scontrol update partition`.
pub(crate) fn answer(
    rpc: Rpc<'_>,
    change: &UpdatePartition,
    create: bool,
) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let name = change.name.clone().filter(|name| !name.is_empty());
    let name = PartitionName::from(
        name.ok_or_else(|| Refusal::from(Errno::ESLURM_INVALID_PARTITION_NAME))?,
    );
    let mut conf = match (cluster.partition(&name), create) {
        (Some(_), true) => {
            let text = format!("{name}: partition already exists");
            return Err(Refusal::new(Errno::ESLURM_INVALID_PARTITION_NAME, text));
        }
        (None, false) => return Err(Errno::ESLURM_INVALID_PARTITION_NAME.into()),
        (Some(partition), false) => (*partition.conf).clone(),
        (None, true) => PartitionConf { name, nodes_min: 1, ..PartitionConf::default() },
    };
    let qos = conf.qos.clone();
    apply(change, &mut conf, cluster)?;
    // The usage of a running job would move to a QOS under which it never started.
    let is_running = |job: &Job| job.partition == conf.name && !job.base.is_terminal();
    if conf.qos != qos && cluster.holding().any(is_running) {
        let text = "the QOS of a partition cannot change while jobs run in it";
        return Err(Refusal::new(Errno::ESLURM_PARTITION_IN_USE, text));
    }
    let by = caller.actor(cluster.settings());
    let overrides = topology_overrides(change, &conf.name, cluster)?;
    let command =
        Box::new(Operation::UpdatePartition { by, create, partition: Box::new(conf) }.at(now));
    if overrides.is_empty() {
        return Ok(Action::Propose(command, ReplyKind::Code));
    }
    let overrides = overrides.into_iter().map(|act| Box::new(Operation::OfCluster { act }.at(now)));
    Ok(Action::ProposeMany([command].into_iter().chain(overrides).collect(), Gather::FirstRefusal))
}

/// Handles `scontrol delete partition`.
pub(crate) fn delete(rpc: Rpc<'_>, delete: &DeletePartition) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let name = delete.name.as_deref().unwrap_or("");
    let partition = PartitionName::from(name);
    cluster
        .partition(&partition)
        .ok_or_else(|| Refusal::from(Errno::ESLURM_INVALID_PARTITION_NAME))?;
    let by = caller.actor(cluster.settings());
    let command = Operation::DeletePartition { by, partition }.at(now);
    Ok(Action::Propose(Box::new(command), ReplyKind::Code))
}

/// The highest `PreemptMode` value that a partition can set (slurm.h).
const PREEMPT_MODE_CANCEL: u16 = 8;

fn apply(
    change: &UpdatePartition,
    conf: &mut PartitionConf,
    cluster: &Cluster,
) -> Result<(), Refusal> {
    check_qos(change, cluster)?;
    if change.nodes.is_some() {
        put_nodes(change, conf, cluster)?;
    }
    conf.state = match change.state_up {
        NO_VAL16 => conf.state,
        0 => PartitionState::Inactive,
        1 => PartitionState::Down,
        2 => PartitionState::Drain,
        _ => PartitionState::Up,
    };
    // scontrol before 26.05.7 sets every bit for `ExclusiveUser=YES ExclusiveTopo=YES`.
    put_flags(if change.flags == u32::MAX { FLAG_EXCLUSIVE_TOPO.0 } else { change.flags }, conf);
    conf.time_max = limit(change.max_time).unwrap_or(conf.time_max);
    // As in Slurm, a `DefaultTime` above `MaxTime` is ignored.
    if change.default_time <= conf.time_max.or(flurm_wire::INFINITE) {
        conf.time_default = limit(change.default_time).or(conf.time_default);
    }
    conf.nodes_max = limit(change.max_nodes).unwrap_or(conf.nodes_max);
    conf.cpus_per_node_max = limit(change.max_cpus_per_node).unwrap_or(conf.cpus_per_node_max);
    let per_socket = limit(change.max_cpus_per_socket);
    conf.cpus_per_socket_max = per_socket.unwrap_or(conf.cpus_per_socket_max);
    if change.min_nodes != NO_VAL {
        conf.nodes_min = change.min_nodes;
    }
    if change.over_time_limit != NO_VAL16 {
        let over = u32::from(change.over_time_limit);
        let unlimited = change.over_time_limit == u16::MAX;
        conf.over_time_limit = Some(if unlimited { Limit::Unlimited } else { Limit::Max(over) });
    }
    if change.def_mem_per_cpu != NO_VAL64 {
        conf.memory_default = memory(change.def_mem_per_cpu);
    }
    if change.max_mem_per_cpu != NO_VAL64 {
        conf.memory_max = memory(change.max_mem_per_cpu);
    }
    if change.priority_tier != NO_VAL16 {
        conf.priority_tier = change.priority_tier;
    }
    if change.priority_job_factor != NO_VAL16 {
        conf.priority_job_factor = change.priority_job_factor;
    }
    // GANG can only be set cluster-wide (`update_part`).
    if change.preempt_mode != NO_VAL16 && change.preempt_mode <= PREEMPT_MODE_CANCEL {
        conf.preempt_mode = Some(change.preempt_mode);
    }
    conf.cpu_bind = crate::node::update::binding(change.cpu_bind).unwrap_or(conf.cpu_bind);
    if change.grace_time != NO_VAL {
        conf.grace_time_s = change.grace_time;
    }
    conf.over_subscribe = match change.max_share {
        NO_VAL16 => conf.over_subscribe,
        0 => OverSubscribe::Exclusive,
        1 => OverSubscribe::No,
        share if share & SHARED_FORCE != 0 => OverSubscribe::Force(share & !SHARED_FORCE),
        share => OverSubscribe::Yes(share),
    };
    put_lists(change, conf)
}

/// Refuses an update that names an unknown QOS, or a relative one that another partition has.
fn check_qos(change: &UpdatePartition, cluster: &Cluster) -> Result<(), Refusal> {
    let qos = change.qos_char.as_ref().and_then(|name| cluster.qos(&name.to_lowercase()));
    if let Some(qos) = qos.filter(|qos| qos.has(flurm_conf::associations::qos_flags::RELATIVE)) {
        let mut others = cluster
            .partitions()
            .filter(|one| Some(one.conf.name.as_str()) != change.name.as_deref());
        if others.any(|one| one.conf.qos.as_ref() == Some(&qos.name)) {
            return Err(Refusal::from(Errno::ESLURM_INVALID_RELATIVE_QOS));
        }
    }
    let lists = [&change.allow_qos, &change.deny_qos].into_iter().flatten();
    let names =
        lists.filter(|list| !list.eq_ignore_ascii_case("ALL")).flat_map(|list| list.split(','));
    let exists = |name: &str| {
        name.is_empty() || cluster.qos(name).or_else(|| cluster.qos(&name.to_lowercase())).is_some()
    };
    match names.chain(change.qos_char.as_deref()).all(exists) {
        true => Ok(()),
        false => Err(Refusal::from(Errno::ESLURM_INVALID_QOS)),
    }
}

/// Returns the changes of `Topology` and `Exclusive=TOPO`, which override the settings.
fn topology_overrides(
    change: &UpdatePartition,
    partition: &str,
    cluster: &Cluster,
) -> Result<Vec<ClusterAct>, Refusal> {
    let name = change.topology_name.as_deref().map(|it| Some(it).filter(|name| !name.is_empty()));
    if let Some(Some(name)) = name
        && cluster.settings().fabric.topology(name).is_none()
        && name != flurm_conf::Topologies::DEFAULT_NAME
    {
        let text = format!("no topology is named {name}");
        return Err(Refusal::new(Errno::ESLURM_REQUESTED_TOPO_CONFIG_UNAVAILABLE, text));
    }
    let (set, clear) = FLAG_EXCLUSIVE_TOPO;
    let exclusive =
        (change.flags & (set | clear) != 0).then(|| (change.flags & set != 0).then_some(""));
    let name = name.and_then(|it| cluster.override_for(PartitionTopology, partition, it));
    let exclusive = exclusive.and_then(|it| cluster.override_for(ExclusiveTopology, partition, it));
    Ok(name.into_iter().chain(exclusive).collect())
}

fn put_nodes(
    change: &UpdatePartition,
    conf: &mut PartitionConf,
    cluster: &Cluster,
) -> Result<(), Refusal> {
    let text = change.nodes.clone().unwrap_or_default();
    let names = selection::update(cluster, &conf.nodes, &text, "Nodes")?;
    let names: std::collections::BTreeSet<NodeName> = names.into_iter().collect();
    conf.nodes = cluster
        .nodes()
        .map(|node| node.conf.name.clone())
        .filter(|name| names.contains(name))
        .collect();
    conf.nodes_text = match selection::is_relative(&text) {
        true => flurm_base::hostlist::compress(conf.nodes.iter().map(NodeName::as_str)),
        false => text,
    };
    Ok(())
}

fn put_flags(flags: u32, conf: &mut PartitionConf) {
    let mut put = |(set, clear): (u32, u32), field: fn(&mut PartitionConf) -> &mut bool| {
        if flags & set != 0 {
            *field(conf) = true;
        }
        if flags & clear != 0 {
            *field(conf) = false;
        }
    };
    put(FLAG_DEFAULT, |conf| &mut conf.is_default);
    put(FLAG_HIDDEN, |conf| &mut conf.hidden);
    put(FLAG_NO_ROOT, |conf| &mut conf.no_root);
    put(FLAG_ROOT_ONLY, |conf| &mut conf.root_only);
    put(FLAG_REQ_RESV, |conf| &mut conf.reservation_required);
    put(FLAG_LLN, |conf| &mut conf.least_loaded);
    put(FLAG_EXCLUSIVE_USER, |conf| &mut conf.exclusive_user);
    put(FLAG_POWER_DOWN_ON_IDLE, |conf| &mut conf.power_down_on_idle);
    // `Exclusive=USER` and `Exclusive=NO` replace `Exclusive=NODE`.
    let neither = FLAG_EXCLUSIVE_USER.1 | FLAG_EXCLUSIVE_TOPO.1;
    let replaces = flags & FLAG_EXCLUSIVE_USER.0 != 0 || flags & neither == neither;
    if replaces && conf.over_subscribe == OverSubscribe::Exclusive {
        conf.over_subscribe = OverSubscribe::No;
    }
    if flags & FLAG_EXCLUSIVE_TOPO.0 != 0 {
        (conf.over_subscribe, conf.exclusive_user) = (OverSubscribe::Exclusive, false);
    }
}

fn put_lists(change: &UpdatePartition, conf: &mut PartitionConf) -> Result<(), Refusal> {
    let split = |list: &String| -> Vec<String> {
        let all = list.eq_ignore_ascii_case("ALL");
        let names = list.split(',').filter(|name| !name.is_empty() && !all);
        names.map(str::to_owned).collect()
    };
    let put = |value: &Option<String>, field: &mut Vec<String>| {
        if let Some(list) = value {
            *field = split(list);
        }
    };
    put(&change.allow_accounts, &mut conf.allow_accounts);
    put(&change.deny_accounts, &mut conf.deny_accounts);
    put(&change.allow_groups, &mut conf.allow_groups);
    put(&change.allow_qos, &mut conf.allow_qos);
    put(&change.deny_qos, &mut conf.deny_qos);
    if let Some(list) = &change.allow_alloc_nodes {
        conf.alloc_nodes = match list.eq_ignore_ascii_case("ALL") {
            true => Vec::new(),
            false => nodes(&change.allow_alloc_nodes, "AllocNodes")?,
        };
    }
    if let Some(name) = &change.alternate {
        conf.alternate = (!name.is_empty() && !name.eq_ignore_ascii_case("NONE"))
            .then(|| PartitionName::from(name.as_str()));
    }
    if change.qos_char.is_some() {
        conf.qos = text(&change.qos_char);
    }
    if let Some(defaults) = &change.job_defaults_str {
        let Some(defaults) = JobDefaults::parse(defaults) else {
            return Err(Refusal::from(Errno::ESLURM_INVALID_JOB_DEFAULTS));
        };
        conf.job_defaults = defaults.text();
    }
    if let Some(weights) = &change.billing_weights_str {
        if !weights.split(',').filter(|part| !part.is_empty()).all(is_weight) {
            return Err(Refusal::from(Errno::ESLURM_INVALID_TRES_BILLING_WEIGHTS));
        }
        conf.billing_weights = text(&change.billing_weights_str);
    }
    Ok(())
}

/// `mem=0.25G`: a name and a number, maybe with a unit (slurm.conf(5), `TRESBillingWeights`).
fn is_weight(part: &str) -> bool {
    let Some((name, weight)) = part.split_once('=') else { return false };
    let number = weight.trim_end_matches(['K', 'M', 'G', 'T', 'P', 'k', 'm', 'g', 't', 'p']);
    let is_tres = name.contains('/')
        || flurm_model::BUILT_IN_TRES.iter().any(|tres| tres.eq_ignore_ascii_case(name));
    is_tres && number.parse::<f64>().is_ok_and(f64::is_finite)
}
