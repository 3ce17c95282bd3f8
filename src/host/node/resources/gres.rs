//! Loads this node's GRES from gres.conf and GPU detection.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use flurm_conf::{Detect, GresConf, GresLine, NodeConf};
use flurm_node::binding::Topology;
use flurm_node::gpus::GpuDevice;
use flurm_node::launch::{NodeGres, add_detected_devices};
use flurm_rt::{AsyncRuntime, Env, Fs};

use crate::conf_files::read_gres_conf;
use crate::node::error::NodeError;
use crate::node::resources::detect;

/// How many seconds a starting daemon waits for a driver to create its device files, as slurmd does.
const FILE_WAIT_S: u32 = 20;
const FAKE_GPUS_BYTES_MAX: usize = 1 << 20;

/// A node's GRES, and the devices behind them.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) gres: NodeGres,
    /// The mechanism that found the GPUs.
    pub(crate) detect: Detect,
    /// The files of the detected GPUs that the node offers.
    pub(crate) detected: BTreeSet<String>,
    /// Why configured devices are not registered.
    pub(crate) faults: Vec<String>,
}

/// The inputs of [`load`].
pub(crate) struct Source<'a> {
    pub(crate) conf_path: &'a Path,
    pub(crate) node: &'a NodeConf,
    pub(crate) is_dynamic: bool,
    pub(crate) topology: &'a Topology,
    /// The step daemon's executable, beside which `flurmgpu` lies.
    pub(crate) stepd: &'a Path,
}

/// Waits a while for missing device files. Returns whether any was missing.
pub(crate) async fn await_files<E: Env>(env: &E, gres: &NodeGres) -> bool {
    if missing_files(env, gres).await.is_empty() {
        return false;
    }
    tracing::warn!("waiting up to {FILE_WAIT_S} s for device files");
    for _ in 0..FILE_WAIT_S {
        E::Rt::sleep(Duration::from_secs(1)).await;
        if missing_files(env, gres).await.is_empty() {
            break;
        }
    }
    true
}

/// Combines gres.conf, detected GPUs and the counts in slurm.conf.
pub(crate) async fn load<E: Env>(env: &E, source: &Source<'_>) -> Result<Inventory, NodeError> {
    let Source { node, topology, .. } = *source;
    if node.gres.is_none() {
        return Ok(Inventory::default());
    }
    let conf = read_gres_conf(env, source.conf_path).await?;
    for warning in &conf.warnings {
        tracing::warn!("{warning}");
    }
    let mut lines: Vec<GresLine> = conf.of_node(&node.name).cloned().collect();
    let (detect, mut found) = detect_gpus(env, &conf, source).await;
    let visible = found.len();
    if matches!(detect, Detect::Nvml | Detect::Nvidia)
        && let Some(names) = assigned_gpus(env).await
    {
        found = flurm_node::gpus::assigned(found, &names);
    }
    let mut faults = Vec::new();
    if detect != Detect::Off || !found.is_empty() {
        tracing::info!("AutoDetect found {} GPUs", found.len());
        faults = add_detected_devices(&mut lines, node, topology, detect, &found);
    }
    if found.len() < visible {
        // Jobs see the machine's other GPUs too, so an index would select one of those.
        let gpus = lines.iter_mut().filter(|line| line.name == "gpu");
        gpus.for_each(|line| line.flags.push("env_uuid".to_owned()));
    }
    let gres = NodeGres::new(lines, node)?.named_as(&found);
    let missing = missing_files(env, &gres).await;
    faults.extend(missing.iter().map(|file| format!("{file} does not exist")));
    let files = gres.device_files();
    let detected = found.into_iter().map(|device| device.gpu.file);
    let detected = detected.filter(|file| files.contains(file.as_str())).collect();
    Ok(Inventory { gres: gres.without(&missing), detect, detected, faults })
}

/// Returns the first mechanism that finds GPUs, or else the last, with its GPUs.
async fn detect_gpus<E: Env>(
    env: &E,
    conf: &GresConf,
    source: &Source<'_>,
) -> (Detect, Vec<GpuDevice>) {
    let fake = source.conf_path.with_file_name("fake_gpus.conf");
    if let Ok(text) = env.fs().read(&fake, FAKE_GPUS_BYTES_MAX).await {
        tracing::warn!("{} replaces the detection of GPUs", fake.display());
        return (Detect::Off, GpuDevice::of_fake_gpus(&String::from_utf8_lossy(&text)));
    }
    let program = source.stepd.with_file_name("flurmgpu");
    let mut last = (Detect::Off, Vec::new());
    for detect in conf.detectors_on(&source.node.name, source.is_dynamic) {
        let mut found = detect::gpus(env, *detect, Path::new("/"), &program).await;
        // The drivers' files list all GPUs of the machine, also in a container that has only some.
        let mut present = Vec::new();
        for device in found.iter().filter(|_| source.is_dynamic) {
            present.extend(exists(env, &device.gpu.file).await.then(|| device.clone()));
        }
        if !present.is_empty() {
            found = present;
        }
        last = (*detect, found);
        if !last.1.is_empty() {
            break;
        }
    }
    last
}

/// Returns the GPUs that NVIDIA's device plugin or container runtime has assigned to this container.
async fn assigned_gpus<E: Env>(env: &E) -> Option<Vec<String>> {
    let variables = env.variables();
    match variables.iter().find_map(|entry| entry.strip_prefix("NVIDIA_VISIBLE_DEVICES="))? {
        // With CDI, the runtime replaces the list with `void`.
        "" | "all" | "void" => None,
        // The plugin's `volume-mounts` strategy names each GPU by a file.
        dir if dir.starts_with('/') => {
            let entries = env.fs().list(Path::new(dir)).await.ok()?;
            Some(entries.into_iter().map(|entry| entry.name).collect())
        }
        list => Some(list.split(',').map(|name| name.trim().to_owned()).collect()),
    }
}

async fn exists<E: Env>(env: &E, file: &str) -> bool {
    !env.fs().access(Path::new(file)).await.is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// Returns the device files that do not exist.
pub(super) async fn missing_files<E: Env>(env: &E, gres: &NodeGres) -> BTreeSet<String> {
    let mut missing = BTreeSet::new();
    for file in gres.device_files() {
        if !exists(env, file).await {
            missing.insert(file.to_owned());
        }
    }
    missing
}
