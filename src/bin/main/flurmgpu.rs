//! `flurmgpu`: lists the GPUs that NVML reports, one per line.
//!
//! A separate program isolates the node daemon from the library, which is loaded at run time.

use std::process::ExitCode;

use flurm_bin::{startup, usage};
use nvml_wrapper::error::NvmlError;
use nvml_wrapper::{Device, Nvml};

/// Size of the CPU affinity mask, in machine words.
const CPU_WORDS: usize = 16;

fn main() -> ExitCode {
    let text = match std::env::args().nth(1).as_deref() {
        None => return list(),
        Some("-h" | "--help") => usage::help(usage::flurmgpu()),
        Some("-V" | "--version") => startup::VERSION.to_owned(),
        Some(other) => startup::fail_usage("flurmgpu", &format!("unexpected argument '{other}'")),
    };
    println!("{text}");
    ExitCode::SUCCESS
}

fn list() -> ExitCode {
    match Nvml::init().and_then(|nvml| lines(&nvml)) {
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

/// `model|file|cpus|links` for each GPU.
fn lines(nvml: &Nvml) -> Result<String, NvmlError> {
    let count = nvml.device_count()?;
    let devices: Vec<Device<'_>> =
        (0..count).map(|at| nvml.device_by_index(at)).collect::<Result<_, _>>()?;
    let buses: Vec<String> =
        devices.iter().map(|one| one.pci_info().map(|pci| pci.bus_id)).collect::<Result<_, _>>()?;
    let mut text = String::new();
    for (at, device) in devices.iter().enumerate() {
        let cpus = device.cpu_affinity(CPU_WORDS).map(|words| cpu_list(&words)).unwrap_or_default();
        let links = links(device, at, &buses);
        let (name, minor) = (device.name()?, device.minor_number()?);
        text += &format!("{name}|/dev/nvidia{minor}|{cpus}|{links}\n");
    }
    Ok(text)
}

/// Lists the number of NVLinks from `device` to each GPU, with -1 for itself.
fn links(device: &Device<'_>, own: usize, buses: &[String]) -> String {
    let mut counts = vec![0_i32; buses.len()];
    for link in 0..LINKS_MAX {
        let link = device.link_wrapper_for(link);
        if !link.is_active().unwrap_or(false) {
            continue;
        }
        if let Ok(remote) = link.remote_pci_info()
            && let Some(at) = buses.iter().position(|bus| *bus == remote.bus_id)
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
