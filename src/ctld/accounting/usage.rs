//! Converts step usage between Slurm's `jobacctinfo` and the replicated form.

use std::collections::BTreeMap;

use flurm_model::{Cluster, Command, GPU_USAGE_TRES, StepUsage, Storage, TaskUsage, TresUsage};
use flurm_wire::INFINITE64;
use flurm_wire::messages::JobAcct;
use flurm_wire::records::TresRecord;

use super::ids::Ids;
use crate::node::reports::tres_records;

const MICROS: u64 = 1_000_000;
/// The highest ID of a built-in TRES.
const BUILT_IN_MAX: u32 = 8;

/// The ID of the TRES `energy`.
const ENERGY: u32 = 3;

/// Adds the usage of a completion report to its command, if it will be recorded.
pub(crate) fn with_usage(
    mut report: Command,
    usage: Option<&JobAcct>,
    cluster: &Cluster,
) -> Command {
    if let Some(usage) = usage.filter(|_| cluster.settings().recording.storage != Storage::None) {
        report.operation.set_usage(Box::new(read(usage)));
    }
    report
}

fn read(usage: &JobAcct) -> StepUsage {
    let micros =
        |seconds: u64, rest: u32| seconds.saturating_mul(MICROS).saturating_add(rest.into());
    let u = usage;
    let input = [
        &u.tres_usage_in_max,
        &u.tres_usage_in_max_nodeid,
        &u.tres_usage_in_max_taskid,
        &u.tres_usage_in_min,
        &u.tres_usage_in_min_nodeid,
        &u.tres_usage_in_min_taskid,
        &u.tres_usage_in_tot,
    ];
    let output = [
        &u.tres_usage_out_max,
        &u.tres_usage_out_max_nodeid,
        &u.tres_usage_out_max_taskid,
        &u.tres_usage_out_min,
        &u.tres_usage_out_min_nodeid,
        &u.tres_usage_out_min_taskid,
        &u.tres_usage_out_tot,
    ];
    StepUsage {
        user_us: micros(u.user_cpu_sec, u.user_cpu_usec),
        system_us: micros(u.sys_cpu_sec, u.sys_cpu_usec),
        energy: if u.consumed_energy >= flurm_wire::NO_VAL64 { 0 } else { u.consumed_energy },
        input: read_columns(&u.tres_ids, input),
        output: read_columns(&u.tres_ids, output),
    }
}

fn read_columns(ids: &[u32], columns: [&Vec<u64>; 7]) -> BTreeMap<u32, TresUsage> {
    let one = |(at, id): (usize, &u32)| {
        let [max, max_node, max_task, min, min_node, min_task, total] =
            columns.map(|column| column.get(at).copied().unwrap_or(INFINITE64));
        let max = TaskUsage { value: max, node: max_node, task: max_task };
        let min = TaskUsage { value: min, node: min_node, task: min_task };
        let is_known = *id <= BUILT_IN_MAX || GPU_USAGE_TRES.iter().any(|(own, _)| own == id);
        (total != INFINITE64 && is_known).then_some((*id, TresUsage { max, min, total }))
    };
    let mut all: BTreeMap<u32, TresUsage> = ids.iter().enumerate().filter_map(one).collect();
    if !all.is_empty() {
        // Each sample of slurmstepd has energy, even without an energy plugin.
        let none = TaskUsage { value: 0, node: 0, task: INFINITE64 };
        all.entry(ENERGY).or_insert(TresUsage { max: none, min: none, total: 0 });
    }
    all
}

pub(super) fn write(usage: &StepUsage, ids: &Ids) -> JobAcct {
    // Each column's key in `usage`, and its record with the ID of the accounting storage.
    let mut columns: Vec<_> = tres_records().into_iter().map(|tres| (tres.id, tres)).collect();
    for (key, name) in GPU_USAGE_TRES.into_iter().filter(|it| usage.input.contains_key(&it.0)) {
        let Some(id) = ids.tres_id(&format!("gres/{name}")) else { continue };
        let (r#type, name) = (Some("gres".to_owned()), Some(name.to_owned()));
        columns.push((key, TresRecord { id, r#type, name, ..TresRecord::default() }));
    }
    let column = |all: &BTreeMap<u32, TresUsage>, field: fn(&TresUsage) -> u64| -> Vec<u64> {
        columns.iter().map(|(key, _)| all.get(key).map_or(INFINITE64, field)).collect()
    };
    let (input, output) = (&usage.input, &usage.output);
    JobAcct {
        user_cpu_sec: usage.user_us / MICROS,
        user_cpu_usec: (usage.user_us % MICROS) as u32,
        sys_cpu_sec: usage.system_us / MICROS,
        sys_cpu_usec: (usage.system_us % MICROS) as u32,
        act_cpufreq: 0,
        consumed_energy: usage.energy,
        tres_ids: columns.iter().map(|(_, tres)| tres.id).collect(),
        tres_list: Some(columns.iter().map(|(_, tres)| tres.clone()).collect()),
        tres_usage_in_max: column(input, |it| it.max.value),
        tres_usage_in_max_nodeid: column(input, |it| it.max.node),
        tres_usage_in_max_taskid: column(input, |it| it.max.task),
        tres_usage_in_min: column(input, |it| it.min.value),
        tres_usage_in_min_nodeid: column(input, |it| it.min.node),
        tres_usage_in_min_taskid: column(input, |it| it.min.task),
        tres_usage_in_tot: column(input, |it| it.total),
        tres_usage_out_max: column(output, |it| it.max.value),
        tres_usage_out_max_nodeid: column(output, |it| it.max.node),
        tres_usage_out_max_taskid: column(output, |it| it.max.task),
        tres_usage_out_min: column(output, |it| it.min.value),
        tres_usage_out_min_nodeid: column(output, |it| it.min.node),
        tres_usage_out_min_taskid: column(output, |it| it.min.task),
        tres_usage_out_tot: column(output, |it| it.total),
    }
}
