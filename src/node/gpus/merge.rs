//! Matches the GPUs of slurm.conf and gres.conf with the detected ones (gres.conf(5), `AutoDetect`).

use flurm_conf::GresLine;

use super::{Gpu, GpuDevice};
use crate::binding::Topology;
use crate::machine::cpu_list;

/// The flags by which a line chooses the variables of its jobs.
const VARIABLE_FLAGS: [&str; 5] =
    ["amd_gpu_env", "intel_gpu_env", "no_gpu_env", "nvidia_gpu_env", "opencl_env"];

/// Completes the gres.conf `lines` with detected GPUs. `configured` holds slurm.conf's types and
/// counts; a type matches any model name that contains it.
pub fn merge(
    lines: &mut Vec<GresLine>,
    configured: &[(Option<String>, u64)],
    gpus: &[Gpu],
    topology: &Topology,
) {
    let devices: Vec<GpuDevice> = gpus.iter().cloned().map(GpuDevice::from).collect();
    merge_devices(lines, configured, &devices, topology, None);
}

/// Like [`merge`], leaving one line for each GPU, in the driver's order. A detected GPU gets
/// `vendor_flag` unless its line chooses variables. Returns why configured GPUs are left out.
pub(crate) fn merge_devices(
    lines: &mut Vec<GresLine>,
    configured: &[(Option<String>, u64)],
    devices: &[GpuDevice],
    topology: &Topology,
    vendor_flag: Option<&str>,
) -> Vec<String> {
    let mut wanted = one_line_each(lines, configured);
    lines.retain(|line| line.name != "gpu");
    // Named files choose first, then longer types: one type may be a substring of another.
    wanted.sort_by_key(|line| {
        (line.files.is_empty(), std::cmp::Reverse(line.kind.as_ref().map_or(0, String::len)))
    });
    let (mut taken, mut kept, mut faults) = (vec![false; devices.len()], Vec::new(), Vec::new());
    for mut line in wanted {
        let found = (0..devices.len()).find(|at| !taken[*at] && describes(&line, &devices[*at]));
        let Some(at) = found else {
            match line.files.is_empty() {
                true => faults.push(format!("{} was not detected", name_of(&line))),
                false => kept.push((usize::MAX, line)),
            }
            continue;
        };
        taken[at] = true;
        let gpu = &devices[at].gpu;
        let cores = cores_of(topology, gpu);
        if let Some(key) = contradiction(&line, cores.as_deref(), gpu) {
            faults.push(format!("the {key} of {} differ from gres.conf's", gpu.file));
            continue;
        }
        line.files = devices[at].files();
        line.cores = cores.or(line.cores);
        line.links = line.links.or_else(|| gpu.links.clone());
        if !VARIABLE_FLAGS.iter().any(|flag| line.has(flag)) {
            line.flags.extend(vendor_flag.map(str::to_owned));
        }
        kept.push((at, line));
    }
    kept.sort_by_key(|(at, _)| *at);
    lines.extend(kept.into_iter().map(|(_, line)| line));
    faults.dedup();
    faults
}

/// Splits the GPU lines by device, and adds the GPUs that only slurm.conf has.
fn one_line_each(lines: &[GresLine], configured: &[(Option<String>, u64)]) -> Vec<GresLine> {
    let limit = |count: u64| usize::try_from(count).unwrap_or(usize::MAX).min(super::GPUS_MAX);
    let mut all = Vec::new();
    for line in lines.iter().filter(|line| line.name == "gpu") {
        let with = |files: &[String]| GresLine { files: files.to_vec(), count: 1, ..line.clone() };
        match line.files.len() {
            0 => all.extend(std::iter::repeat_n(with(&[]), limit(line.count))),
            files if files as u64 == line.count => all.extend(line.files.chunks(1).map(with)),
            _ => all.push(with(&line.files)),
        }
    }
    let written = all.len();
    for (kind, count) in configured {
        // Without a type, slurm.conf counts the lines of every type that it does not name.
        let is_counted = |line: &&GresLine| {
            line.kind == *kind || kind.is_none() && configured.iter().all(|it| it.0 != line.kind)
        };
        let lacking =
            limit(*count).saturating_sub(all[..written].iter().filter(is_counted).count());
        let line = GresLine {
            nodes: None,
            name: "gpu".to_owned(),
            kind: kind.clone(),
            files: Vec::new(),
            count: 1,
            cores: None,
            links: None,
            flags: Vec::new(),
        };
        all.extend(std::iter::repeat_n(line, lacking));
    }
    all
}

/// A line with files describes the device that has them, whatever it calls its type.
fn describes(line: &GresLine, device: &GpuDevice) -> bool {
    let is_like = |kind: &String| device.gpu.model.contains(&kind.to_ascii_lowercase());
    match line.files.is_empty() {
        true => line.kind.as_ref().is_none_or(is_like),
        false => line.files == device.files(),
    }
}

/// Returns the key in which a line differs from what the driver reports.
fn contradiction(line: &GresLine, cores: Option<&str>, gpu: &Gpu) -> Option<&'static str> {
    let has_other_cores = line
        .cores
        .as_deref()
        .zip(cores)
        .is_some_and(|(own, found)| cpu_list(own) != cpu_list(found));
    let has_other_links = line.links.is_some() && gpu.links.is_some() && line.links != gpu.links;
    has_other_cores.then_some("Cores").or(has_other_links.then_some("Links"))
}

fn name_of(line: &GresLine) -> String {
    line.kind.as_ref().map_or_else(|| "a GPU".to_owned(), |kind| format!("a GPU of type {kind}"))
}

/// Maps a GPU's kernel CPU IDs to Slurm's core IDs; `None` if that gives no core or all of them.
fn cores_of(topology: &Topology, gpu: &Gpu) -> Option<String> {
    let threads = topology.threads_per_core.max(1) as usize;
    let places = topology.order.iter().enumerate();
    let near = places.filter(|(_, cpu)| gpu.cpus.contains(**cpu as usize));
    let mut cores: Vec<usize> = near.map(|(at, _)| at / threads).collect();
    cores.dedup();
    let all = cores.len() >= topology.order.len().div_ceil(threads);
    let text: Vec<String> = cores.iter().map(usize::to_string).collect();
    (!cores.is_empty() && !all).then(|| text.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DETECTED: &str = "NVIDIA A100|/dev/nvidia1|0,2|-1,4\nNVIDIA A100|/dev/nvidia0|1,3|4,-1\n";

    /// Returns `type files cores flags` of each line, then the faults.
    fn merged(gres_conf: &str, configured: (Option<&str>, u64), detected: &str) -> Vec<String> {
        let conf = flurm_conf::GresConf::parse(&|_| Ok(gres_conf.to_owned()), "gres.conf");
        let mut lines = conf.unwrap().lines;
        let topology = Topology {
            sockets: 2,
            cores_per_socket: 2,
            threads_per_core: 1,
            one_thread: false,
            order: vec![0, 2, 1, 3],
            domains: Vec::new(),
        };
        let configured = [(configured.0.map(str::to_owned), configured.1)];
        let devices = GpuDevice::of_lines(detected);
        let faults = merge_devices(&mut lines, &configured, &devices, &topology, Some("vendor"));
        let short = |line: GresLine| {
            let (kind, cores) = (line.kind.unwrap_or_default(), line.cores.unwrap_or_default());
            format!("{kind} {} {cores} {}", line.files.join(","), line.flags.join(","))
        };
        lines.into_iter().map(short).chain(faults).collect()
    }

    #[test]
    fn every_form_of_line_is_completed() {
        for text in [
            "",
            "Name=gpu Type=a100 Count=2",
            "Name=gpu Type=a100 File=/dev/nvidia[0-1]",
            "Name=gpu Type=a100 File=/dev/nvidia0 Cores=2-3",
            "Name=gpu Type=a100\nName=gpu Type=a100 File=/dev/nvidia1 Links=-1,4",
        ] {
            let expected = ["a100 /dev/nvidia1 0,1 vendor", "a100 /dev/nvidia0 2,3 vendor"];
            assert_eq!(merged(text, (Some("a100"), 2), DETECTED), expected, "{text}");
            assert_eq!(merged(text, (None, 2), DETECTED).len(), 2, "{text}");
        }
    }

    #[test]
    fn a_line_that_chooses_variables_keeps_them() {
        let found = merged("Name=gpu Count=1 Flags=opencl_env", (None, 1), DETECTED);
        assert_eq!(found, [" /dev/nvidia1 0,1 opencl_env"]);
    }

    #[test]
    fn gpus_that_are_absent_or_described_wrongly_are_left_out() {
        assert_eq!(
            merged("", (Some("h100"), 2), DETECTED),
            ["a GPU of type h100 was not detected"]
        );
        assert_eq!(merged("Name=gpu Count=2", (None, 2), ""), ["a GPU was not detected"]);
        let found = merged("Name=gpu File=/dev/nvidia0 Cores=0-1", (None, 1), DETECTED);
        assert_eq!(found, ["the Cores of /dev/nvidia0 differ from gres.conf's"]);
    }

    #[test]
    fn a_gpu_with_a_file_needs_no_detection() {
        assert_eq!(merged("Name=gpu File=/dev/x", (None, 1), DETECTED), [" /dev/x  "]);
    }

    #[test]
    fn a_mig_instance_has_three_files() {
        let detected = "NVIDIA A100_1g.5gb|/dev/nvidia0|||MIG-1|/dev/c12,/dev/c13";
        let found = merged("", (Some("1g.5gb"), 1), detected);
        assert_eq!(found, ["1g.5gb /dev/nvidia0,/dev/c12,/dev/c13  vendor"]);
    }
}
