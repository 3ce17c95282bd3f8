//! `flurmgpu`: lists the GPUs that NVML reports, or their use.
//!
//! A separate program isolates the node daemon from the library, which is loaded at run time. It
//! exits at once, so it never keeps an administrator from resetting a GPU or unloading the driver.

use std::process::ExitCode;

use flurm_bin::{startup, usage};
use flurm_node::gpus::mig;
use flurm_rt::{Clock, Env};
use flurm_rt_tokio::{Tokio, nvml};
use nvml_wrapper::enums::device::UsedGpuMemory;
use nvml_wrapper::error::NvmlError;
use nvml_wrapper::{Device, Nvml};

/// Size of the CPU affinity mask, in machine words.
const CPU_WORDS: usize = 16;
/// Age up to which the driver's samples of a process's utilization count, milliseconds.
const UTILIZATION_WINDOW_MS: u64 = 5_000;

fn main() -> ExitCode {
    let text = match std::env::args().nth(1).as_deref() {
        None => return print(inventory),
        Some("--usage") => return print(use_of),
        Some("-h" | "--help") => usage::help(usage::flurmgpu()),
        Some("-V" | "--version") => startup::VERSION.to_owned(),
        Some(other) => startup::fail_usage("flurmgpu", &format!("unexpected argument '{other}'")),
    };
    println!("{text}");
    ExitCode::SUCCESS
}

/// A GPU that answers.
struct Gpu<'a> {
    device: Device<'a>,
    minor: u32,
}

fn print(lines: fn(&[Gpu<'_>]) -> Result<String, NvmlError>) -> ExitCode {
    match Nvml::init().and_then(|nvml| lines(&gpus(&nvml)?)) {
        Ok(lines) => {
            print!("{lines}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            println!("NVIDIA's management library (libnvidia-ml) failed: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the GPUs in the order of their PCI addresses, without those that have left the bus.
fn gpus(nvml: &Nvml) -> Result<Vec<Gpu<'_>>, NvmlError> {
    let gpu = |at| {
        let device = nvml.device_by_index(at).ok()?;
        let is_lost = matches!(device.power_usage(), Err(NvmlError::GpuLost));
        Some(Gpu { minor: device.minor_number().ok().filter(|_| !is_lost)?, device })
    };
    Ok((0..nvml.device_count()?).filter_map(gpu).collect())
}

/// `model|file|cpus|links|uuid|instance files` for each MIG instance, and each GPU without MIG.
fn inventory(gpus: &[Gpu<'_>]) -> Result<String, NvmlError> {
    let mut entries = Vec::new();
    for gpu in gpus {
        if gpu.device.mig_mode().is_ok_and(|mode| mode.current == 1) {
            let slots = 0..gpu.device.mig_device_count()?;
            let instances = slots.filter_map(|at| gpu.device.mig_device_by_index(at).ok());
            entries.extend(instances.map(|instance| (gpu, Some(instance))));
        } else {
            entries.push((gpu, None));
        }
    }
    // MIG instances use no NVLink.
    let bus = |(gpu, instance): &(&Gpu<'_>, Option<Device<'_>>)| {
        gpu.device.pci_info().ok().filter(|_| instance.is_none()).map(|pci| pci.bus_id)
    };
    let buses: Vec<Option<String>> = entries.iter().map(bus).collect();
    let minors = std::fs::read_to_string(mig::MINORS).unwrap_or_default();
    let mut text = String::new();
    for (at, (Gpu { device, minor }, instance)) in entries.iter().enumerate() {
        let cpus = device.cpu_affinity(CPU_WORDS).map(|words| cpu_list(&words)).unwrap_or_default();
        let (name, files) = match instance {
            None => (device.name()?, String::new()),
            Some(instance) => {
                let ids = nvml::instance_ids(instance).ok_or(NvmlError::NotSupported)?;
                let files = mig::files(&minors, *minor, ids).ok_or(NvmlError::NotFound)?;
                (mig::model(&instance.name()?).ok_or(NvmlError::NotSupported)?, files.join(","))
            }
        };
        let uuid = instance.as_ref().unwrap_or(device).uuid().unwrap_or_default();
        let links = links(device, at, &buses);
        text += &format!("{name}|/dev/nvidia{minor}|{cpus}|{links}|{uuid}|{files}\n");
    }
    Ok(text)
}

/// The lines of [`flurm_node::gpus::GpuSample::of_lines`]. An unsupported utilization is empty, and other
/// unsupported values are 0.
fn use_of(gpus: &[Gpu<'_>]) -> Result<String, NvmlError> {
    let now_ms = u64::try_from(Tokio::new().clock().wall().secs()).unwrap_or(0) * 1_000;
    let since_us = now_ms.saturating_sub(UTILIZATION_WINDOW_MS) * 1_000;
    let mut text = String::new();
    for Gpu { device, minor } in gpus {
        let busy =
            device.utilization_rates().map(|rates| rates.gpu.to_string()).unwrap_or_default();
        let memory = device.memory_info().map_or(0, |memory| memory.used);
        let power = device.power_usage().unwrap_or(0);
        let energy = device.total_energy_consumption().unwrap_or(0);
        text += &format!("gpu|/dev/nvidia{minor}|{busy}|{memory}|{power}|{energy}\n");
        let mut processes = device.running_compute_processes().unwrap_or_default();
        processes.extend(device.running_graphics_processes().unwrap_or_default());
        processes.sort_by_key(|process| process.pid);
        processes.dedup_by_key(|process| process.pid);
        let samples = device.process_utilization_stats(since_us).unwrap_or_default();
        for process in processes {
            let own = samples.iter().filter(|sample| sample.pid == process.pid);
            let busy = own.max_by_key(|sample| sample.timestamp).map_or(0, |it| it.sm_util);
            let memory = match process.used_gpu_memory {
                UsedGpuMemory::Used(bytes) => bytes,
                UsedGpuMemory::Unavailable => 0,
            };
            text += &format!("process|{}|{memory}|{busy}\n", process.pid);
        }
    }
    Ok(text)
}

/// Lists the number of NVLinks from `device` to each GPU, with -1 for itself.
fn links(device: &Device<'_>, own: usize, buses: &[Option<String>]) -> String {
    let mut counts = vec![0_i32; buses.len()];
    for link in (0..LINKS_MAX).filter(|_| buses[own].is_some()) {
        let link = device.link_wrapper_for(link);
        if !link.is_active().unwrap_or(false) {
            continue;
        }
        if let Ok(remote) = link.remote_pci_info()
            && let Some(at) = buses.iter().position(|bus| bus.as_ref() == Some(&remote.bus_id))
        {
            counts[at] += 1;
        }
    }
    counts[own] = -1;
    counts.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

/// `NVML_NVLINK_MAX_LINKS` in nvml.h.
const LINKS_MAX: u32 = 18;

/// Formats a CPU bitmask as a list such as `0,1,8`.
fn cpu_list(words: &[std::ffi::c_ulong]) -> String {
    let each = std::ffi::c_ulong::BITS as usize;
    let bits = (0..words.len() * each).filter(|cpu| words[cpu / each] >> (cpu % each) & 1 == 1);
    bits.map(|cpu| cpu.to_string()).collect::<Vec<_>>().join(",")
}
