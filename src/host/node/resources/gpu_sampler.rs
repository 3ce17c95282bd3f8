//! Reads the use of this node's GPUs from their driver.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use flurm_conf::Detect;
use flurm_node::gpus::{DeviceUse, GpuSample, amd};
use flurm_rt::{Env, Fs};

use super::detect::{self, DetectError};

/// Takes a sample, without its time; `None` if the mechanism cannot measure. `root` is the parent
/// of `sys`, and `program` is `flurmgpu`.
pub(super) async fn sample<E: Env>(
    env: &E,
    detect: Detect,
    root: &Path,
    program: &Path,
) -> Result<Option<GpuSample>, DetectError> {
    Ok(match detect {
        Detect::Off | Detect::Nvidia => None,
        Detect::Nvml => {
            Some(GpuSample::of_lines(&detect::query_nvml(env, program, &["--usage"]).await?))
        }
        Detect::Rsmi => {
            let mut sample = GpuSample::default();
            add_amd_devices(env, &root.join("sys/class/drm"), &mut sample).await;
            add_amd_processes(env, &root.join("sys/class/kfd/kfd"), &mut sample).await;
            Some(sample)
        }
    })
}

async fn names<E: Env>(env: &E, dir: &Path) -> Vec<String> {
    env.fs().list(dir).await.unwrap_or_default().into_iter().map(|entry| entry.name).collect()
}

async fn number<E: Env>(env: &E, path: PathBuf) -> Option<u64> {
    detect::text(env, path).await.trim().parse().ok()
}

async fn add_amd_devices<E: Env>(env: &E, drm: &Path, sample: &mut GpuSample) {
    for render in names(env, drm).await.iter().filter(|name| name.starts_with("renderD")) {
        let dir = drm.join(render).join("device");
        let mut device = DeviceUse::default();
        let busy = number(env, dir.join("gpu_busy_percent")).await;
        (device.utilization, device.is_measured) = (busy.unwrap_or(0), busy.is_some());
        device.memory = number(env, dir.join("mem_info_vram_used")).await.unwrap_or(0);
        for monitor in names(env, &dir.join("hwmon")).await {
            let value = async |name| number(env, dir.join("hwmon").join(&monitor).join(name)).await;
            let power = value("power1_average").await.or(value("power1_input").await);
            device.power_uw = power.unwrap_or(0);
            device.energy_uj = value("energy1_input").await.unwrap_or(0);
        }
        sample.devices.insert(format!("/dev/dri/{render}"), device);
    }
}

/// A process's utilization is the share of a GPU's compute units that it occupies.
async fn add_amd_processes<E: Env>(env: &E, kfd: &Path, sample: &mut GpuSample) {
    let mut units = BTreeMap::new();
    for node in names(env, &kfd.join("topology/nodes")).await {
        let dir = kfd.join("topology/nodes").join(node);
        let count = amd::compute_units(&detect::text(env, dir.join("properties")).await);
        units.extend(number(env, dir.join("gpu_id")).await.zip(count));
    }
    for name in names(env, &kfd.join("proc")).await {
        let (Ok(pid), dir) = (name.parse(), kfd.join("proc").join(&name)) else { continue };
        for (id, count) in &units {
            let memory = number(env, dir.join(format!("vram_{id}"))).await.unwrap_or(0);
            let busy = number(env, dir.join(format!("stats_{id}/cu_occupancy"))).await.unwrap_or(0);
            sample.processes.entry(pid).or_default().add(memory, busy.saturating_mul(100) / count);
        }
    }
}

#[cfg(test)]
mod tests {
    use flurm_rt_tokio::Tokio;

    use super::*;

    #[tokio::test]
    async fn amd_gpus_are_sampled_from_sysfs() {
        let env = Tokio::new();
        let root = std::env::temp_dir().join(format!("flurm-amd-{}", std::process::id()));
        for (path, text) in [
            ("drm/renderD128/device/gpu_busy_percent", "97\n"),
            ("drm/renderD128/device/mem_info_vram_used", "4096\n"),
            ("drm/renderD128/device/hwmon/hwmon3/power1_input", "300000000\n"),
            ("kfd/kfd/topology/nodes/0/gpu_id", "0\n"),
            ("kfd/kfd/topology/nodes/2/gpu_id", "51234\n"),
            ("kfd/kfd/topology/nodes/2/properties", "simd_count 416\nsimd_per_cu 4\n"),
            ("kfd/kfd/proc/77/vram_51234", "1024\n"),
            ("kfd/kfd/proc/77/stats_51234/cu_occupancy", "52\n"),
        ] {
            let path = root.join("sys/class").join(path);
            env.fs().create_folder(path.parent().unwrap(), 0o755).await.unwrap();
            env.fs().put(&path, text.as_bytes(), 0o600).await.unwrap();
        }
        let found = sample(&env, Detect::Rsmi, &root, &root).await.unwrap().unwrap();
        let lines = "gpu|/dev/dri/renderD128|97|4096|300000|0\nprocess|77|1024|50";
        assert_eq!(found, GpuSample::of_lines(lines));
        env.fs().remove_tree(&root).await.unwrap();
    }
}
