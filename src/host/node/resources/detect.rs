//! Detection of CPUs, and of GPUs (`AutoDetect` in gres.conf).
//!
//! NVML is loaded in a separate process, `flurmgpu`, to isolate the node daemon from it. A failure
//! is logged and leaves the node with the GPUs whose files gres.conf names.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use flurm_conf::{Conf, Detect};
use flurm_node::gpus::{self, GPUS_MAX, Gpu, GpuDevice, amd};
use flurm_node::machine;
use flurm_rt::SpawnError;
use flurm_rt::{AsyncRuntime, Child, Env, Fs, Output, Proc, Spawn, Standard};
use tokio::io::AsyncReadExt;

/// Maximum size of a driver file or of the output of `flurmgpu`, bytes.
const TEXT_MAX: usize = 64 << 10;
/// Timeout of `flurmgpu`. Initializing an idle driver takes seconds.
const NVML_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of `pci.ids`, bytes.
const PCI_IDS_MAX: usize = 8 << 20;
/// Maximum size of `/proc/cpuinfo` in bytes; enough for 1,024 CPUs.
const CPUINFO_MAX: usize = 8 << 20;

/// Why `flurmgpu` gave no list of devices.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DetectError {
    #[error("{program}: {source}")]
    Run { program: PathBuf, source: io::Error },
    #[error("{program} timed out after {seconds} s")]
    Timeout { program: PathBuf, seconds: u64 },
    /// Its output.
    #[error("{0}")]
    Failed(String),
    #[error(transparent)]
    Spawn(#[from] SpawnError),
}

/// Returns `/proc/cpuinfo` with sockets and cores on every architecture; empty if it is unreadable.
pub(crate) async fn cpuinfo<E: Env>(env: &E, conf: &Conf) -> String {
    let bytes = env.fs().read(Path::new("/proc/cpuinfo"), CPUINFO_MAX).await.unwrap_or_default();
    let cpuinfo = String::from_utf8_lossy(&bytes).into_owned();
    let mut files = BTreeMap::new();
    for path in machine::topology_files(&cpuinfo) {
        let content = text(env, PathBuf::from(&path)).await;
        files.insert(path, content);
    }
    let cpuinfo = machine::with_topology(cpuinfo, &files);
    let mut sockets = Vec::new();
    for path in machine::socket_files(&conf.slurmd_parameters, &cpuinfo) {
        sockets.push(text(env, PathBuf::from(path)).await);
    }
    machine::with_sockets(cpuinfo, &sockets)
}

/// Detects the machine's GPUs, in the order in which their driver numbers them.
/// `root` is the parent of `proc` and `sys`.
pub(crate) async fn gpus<E: Env>(
    env: &E,
    detect: Detect,
    root: &Path,
    program: &Path,
) -> Vec<GpuDevice> {
    match detect {
        Detect::Off => Vec::new(),
        Detect::Nvml => match query_nvml(env, program, &[]).await {
            Ok(text) => GpuDevice::of_lines(&text),
            Err(text) => {
                tracing::info!("AutoDetect=nvml found no GPUs: {text}");
                Vec::new()
            }
        },
        Detect::Nvidia => nvidia(env, root).await,
        Detect::Rsmi => amd(env, root).await,
    }
}

pub(super) async fn text<E: Env>(env: &E, path: PathBuf) -> String {
    let bytes = env.fs().read(&path, TEXT_MAX).await.unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Lists a directory in numeric order; empty if it is unreadable.
async fn names<E: Env>(env: &E, dir: &Path) -> Vec<String> {
    let entries = match env.fs().list(dir).await {
        Ok(entries) => entries,
        Err(error) => {
            tracing::info!("AutoDetect found no GPUs: {}: {error}", dir.display());
            return Vec::new();
        }
    };
    let mut names: Vec<String> = entries.into_iter().map(|entry| entry.name).collect();
    names.sort_by_key(|name| (name.len(), name.clone()));
    names.truncate(GPUS_MAX);
    names
}

async fn nvidia<E: Env>(env: &E, root: &Path) -> Vec<GpuDevice> {
    let dir = root.join("proc/driver/nvidia/gpus");
    let mut found = Vec::new();
    for bus in names(env, &dir).await {
        let information = text(env, dir.join(&bus).join("information")).await;
        let device = root.join("sys/bus/pci/devices").join(&bus);
        let cpus = text(env, device.join("local_cpulist")).await;
        found.extend(GpuDevice::of_nvidia(&information, &cpus));
    }
    found
}

async fn amd<E: Env>(env: &E, root: &Path) -> Vec<GpuDevice> {
    let dir = root.join("sys/class/drm");
    let mut found: Vec<GpuDevice> = Vec::new();
    let all = names(env, &dir).await;
    let compute_nodes = amd_compute_nodes(env, root).await;
    for render in all.iter().filter(|name| name.starts_with("renderD")) {
        let device = dir.join(render).join("device");
        let vendor = text(env, device.join("vendor")).await;
        // Further partitions of a card follow it, as platform devices without attributes.
        if vendor.is_empty()
            && compute_nodes.contains(render)
            && let Some(GpuDevice { gpu: card, .. }) = found.last()
        {
            found.push(Gpu { file: format!("/dev/dri/{render}"), ..card.clone() }.into());
            continue;
        }
        let mut product = text(env, device.join("product_name")).await;
        if product.trim().is_empty() {
            product = amd_name(env, root, &text(env, device.join("device")).await).await;
        }
        let cpus = text(env, device.join("local_cpulist")).await;
        let Some(gpu) = gpus::of_amd(render, &vendor, &product, &cpus) else { continue };
        let mut gpu = GpuDevice::from(gpu);
        let id = text(env, device.join("unique_id")).await;
        gpu.uuid = (!id.trim().is_empty()).then(|| format!("GPU-{}", id.trim()));
        found.push(gpu);
    }
    found
}

/// Returns the render nodes that the compute driver offers. Unused partitions have a render node too.
async fn amd_compute_nodes<E: Env>(env: &E, root: &Path) -> Vec<String> {
    let (dir, mut found) = (root.join("sys/class/kfd/kfd/topology/nodes"), Vec::new());
    for node in env.fs().list(&dir).await.unwrap_or_default() {
        let properties = text(env, dir.join(node.name).join("properties")).await;
        let minor = properties.lines().find_map(|line| line.strip_prefix("drm_render_minor "));
        found.extend(minor.map(|minor| format!("renderD{minor}")));
    }
    found
}

/// Returns the name of the AMD card with this PCI device ID, or else the ID.
async fn amd_name<E: Env>(env: &E, root: &Path, id: &str) -> String {
    for path in amd::PCI_IDS {
        let bytes = env.fs().read(&root.join(path), PCI_IDS_MAX).await.unwrap_or_default();
        if let Some(name) = amd::name_by_id(&String::from_utf8_lossy(&bytes), id) {
            return name.to_owned();
        }
    }
    id.to_owned()
}

/// Runs `flurmgpu` and returns its output.
pub(super) async fn query_nvml<E: Env>(
    env: &E,
    program: &Path,
    arguments: &[&str],
) -> Result<String, DetectError> {
    let libraries = env.library_path().map(|path| format!("LD_LIBRARY_PATH={path}"));
    let argv = ["flurmgpu"].iter().chain(arguments).map(|word| (*word).to_owned()).collect();
    let spawn = Spawn {
        environment: ["PATH=/usr/bin:/bin".into()].into_iter().chain(libraries).collect(),
        stdout: Output::Pipe,
        ..Spawn::new(program.to_path_buf(), argv)
    };
    let failed = |source| DetectError::Run { program: program.to_path_buf(), source };
    let mut child = env.proc().spawn(spawn).await?;
    let pipe = child.take_pipe(Standard::Output);
    let ended = async {
        let mut output = Vec::new();
        if let Some(pipe) = pipe {
            pipe.take(TEXT_MAX as u64).read_to_end(&mut output).await.map_err(failed)?;
        }
        let status = child.wait().await.map_err(failed)?;
        let output = String::from_utf8_lossy(&output).into_owned();
        if status.0 == 0 { Ok(output) } else { Err(DetectError::Failed(output.trim().to_owned())) }
    };
    let late = || {
        Err(DetectError::Timeout {
            program: program.to_path_buf(),
            seconds: NVML_TIMEOUT.as_secs(),
        })
    };
    E::Rt::timeout(NVML_TIMEOUT, Box::pin(ended)).await.unwrap_or_else(|_| late())
}

#[cfg(test)]
mod tests {
    use flurm_rt_tokio::Tokio;

    use super::*;

    async fn write(env: &Tokio, path: PathBuf, text: &str) {
        env.fs().create_folder(path.parent().unwrap(), 0o755).await.unwrap();
        env.fs().replace(&path, text.as_bytes(), 0o600).await.unwrap();
    }

    #[tokio::test]
    async fn gpus_are_detected_from_driver_files() {
        let env = Tokio::new();
        let root = std::env::temp_dir().join(format!("flurm-gpus-{}", std::process::id()));
        for (path, text) in [
            ("sys/class/drm/renderD128/device/vendor", "0x1002\n"),
            ("sys/class/drm/renderD128/device/local_cpulist", "0-3\n"),
            ("sys/class/drm/renderD128/device/product_name", "AMD Instinct MI250X\n"),
            ("sys/class/drm/renderD129/device/vendor", "0x8086\n"),
            ("sys/class/drm/renderD130/device/vendor", "0x1002\n"),
            ("sys/class/drm/renderD130/device/device", "0x744c\n"),
            ("usr/share/hwdata/pci.ids", "1002  AMD\n\t744c  Navi 31\n"),
            ("proc/driver/nvidia/gpus/0000:01:00.0/information", "Model: A100\nDevice Minor: 0\n"),
        ] {
            write(&env, root.join(path), text).await;
        }
        let program = root.join("no-such-program");
        let amd = gpus(&env, Detect::Rsmi, &root, &program).await;
        assert_eq!((amd.len(), amd[1].gpu.model.as_str()), (2, "navi_31"));
        assert_eq!((amd[0].gpu.model.as_str(), amd[0].gpu.cpus.len()), ("amd_instinct_mi250x", 4));
        let nvidia = gpus(&env, Detect::Nvidia, &root, &program).await;
        assert_eq!((nvidia.len(), nvidia[0].gpu.file.as_str()), (1, "/dev/nvidia0"));
        assert_eq!(gpus(&env, Detect::Nvml, &root, &program).await, [], "there is no such program");
        env.fs().remove_tree(&root).await.unwrap();
    }
}
