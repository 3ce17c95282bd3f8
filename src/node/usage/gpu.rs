//! The columns `gres/gpumem` and `gres/gpuutil` of a usage record.

use flurm_model::GPU_USAGE_TRES;
use flurm_wire::messages::JobAcct;
use flurm_wire::records::TresRecord;

use super::UNKNOWN;
use crate::gpus::ProcessGpuUse;

/// Appends the two columns to the record of the node with index `node_id`. `tasks` holds each task's
/// ID and use; without tasks the values are unknown.
pub fn with_gpu_usage(mut usage: JobAcct, node_id: u32, tasks: &[(u32, ProcessGpuUse)]) -> JobAcct {
    let parts: [fn(&ProcessGpuUse) -> u64; 2] = [|it| it.memory, |it| it.utilization];
    for ((id, name), part) in GPU_USAGE_TRES.into_iter().zip(parts) {
        let values = || tasks.iter().map(|(task, used)| (part(used), u64::from(*task)));
        let with_node = |found: Option<(u64, u64)>| {
            found.map_or([UNKNOWN; 3], |(value, task)| [value, u64::from(node_id), task])
        };
        let [max, max_node, max_task] = with_node(values().rev().max_by_key(|(value, _)| *value));
        let [min, min_node, min_task] = with_node(values().min());
        let total = values().map(|(value, _)| value).reduce(u64::saturating_add);
        usage.tres_ids.push(id);
        let (r#type, name) = (Some("gres".to_owned()), Some(name.to_owned()));
        let record = TresRecord { id, r#type, name, ..TresRecord::default() };
        usage.tres_list.get_or_insert_default().push(record);
        for (column, value) in [
            (&mut usage.tres_usage_in_max, max),
            (&mut usage.tres_usage_in_max_nodeid, max_node),
            (&mut usage.tres_usage_in_max_taskid, max_task),
            (&mut usage.tres_usage_in_min, min),
            (&mut usage.tres_usage_in_min_nodeid, min_node),
            (&mut usage.tres_usage_in_min_taskid, min_task),
            (&mut usage.tres_usage_in_tot, total.unwrap_or(UNKNOWN)),
            (&mut usage.tres_usage_out_max, UNKNOWN),
            (&mut usage.tres_usage_out_max_nodeid, UNKNOWN),
            (&mut usage.tres_usage_out_max_taskid, UNKNOWN),
            (&mut usage.tres_usage_out_min, UNKNOWN),
            (&mut usage.tres_usage_out_min_nodeid, UNKNOWN),
            (&mut usage.tres_usage_out_min_taskid, UNKNOWN),
            (&mut usage.tres_usage_out_tot, UNKNOWN),
        ] {
            column.push(value);
        }
    }
    usage
}

/// Returns whether the configuration accounts for the use of GPUs.
pub fn tracks_gpu_usage(conf: &flurm_conf::Conf) -> bool {
    let is_of_gpus = |name: &str| {
        ["gres/gpu", "gres/gpumem", "gres/gpuutil"].iter().any(|it| it.eq_ignore_ascii_case(name))
    };
    conf.text("AccountingStorageTRES").split(',').map(str::trim).any(is_of_gpus)
        && !flurm_conf::Parameters(conf.text("JobAcctGatherParams").to_owned())
            .has("DisableGPUAcct")
}
