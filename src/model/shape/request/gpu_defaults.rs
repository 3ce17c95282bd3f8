//! Default CPUs and memory per GPU (slurm.conf(5), `DefCpuPerGPU`, `DefMemPerGPU`).

use std::borrow::Cow;

use super::counts::narrow;
use super::gres::{GPU, gres_requests};
use crate::{JobDefaults, JobSpec, MEMORY_SET};

/// Gives a GPU job the defaults as if it had `--cpus-per-gpu` and `--mem-per-gpu`. Slurm shows them
/// without the `gres` prefix of an option.
pub(super) fn apply(spec: &mut Cow<'_, JobSpec>, defaults: JobDefaults) {
    if defaults != JobDefaults::default() {
        let gpus = gres_requests(spec).into_iter().filter(|request| request.name == GPU);
        if let Some(per_task) = gpus.map(|request| request.per_task).max() {
            fill(spec.to_mut(), defaults, per_task);
        }
    }
}

/// Memory per GPU replaces the default memory, but not `--mem` or `--mem-per-cpu`.
pub(super) fn drop_default_memory(spec: &mut Cow<'_, JobSpec>) {
    let has_default = spec.size.memory.is_some() && spec.requests.bitflags & MEMORY_SET == 0;
    if has_default && spec.requests.mem_per_tres.is_some() {
        spec.to_mut().size.memory = None;
    }
}

fn fill(spec: &mut JobSpec, defaults: JobDefaults, gpus_per_task: u64) {
    if let Some(cpus) = defaults.cpus_per_gpu {
        spec.requests.cpus_per_tres.get_or_insert_with(|| format!("{GPU}:{cpus}"));
        let of_task = (gpus_per_task > 0).then(|| narrow(gpus_per_task.saturating_mul(cpus)));
        spec.size.cpus_per_task = spec.size.cpus_per_task.max(of_task);
    }
    if let Some(mb) = defaults.memory_per_gpu_mb {
        spec.requests.mem_per_tres.get_or_insert_with(|| format!("{GPU}:{mb}"));
    }
}
