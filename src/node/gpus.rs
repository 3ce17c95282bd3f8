//! Parses GPU driver output and merges the detected GPUs with slurm.conf and gres.conf
//! (`AutoDetect` in gres.conf(5); source: `gres_gpu.c`, `_merge_system_gres_conf`).

use flurm_base::BitSet;
use flurm_conf::GresLine;

use crate::binding::Topology;
use crate::machine::cpu_list;

/// Maximum number of GPUs detected on one node.
pub const GPUS_MAX: usize = 256;

/// A GPU as its driver describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gpu {
    /// Model name as a GRES type: lowercase, no spaces.
    pub model: String,
    /// Its device file.
    pub file: String,
    /// CPU affinity; empty if unknown.
    pub cpus: BitSet,
    /// Links to each other GPU, in the format of `Links`.
    pub links: Option<String>,
}

/// A model's name as a type: `Tesla V100-PCIE-16GB` is `tesla_v100-pcie-16gb`.
fn type_of(model: &str) -> String {
    let plain = |c: char| if c.is_ascii_graphic() && !":,()=".contains(c) { c } else { '_' };
    model.trim().to_ascii_lowercase().chars().map(plain).collect()
}

/// Parses the output of `flurmgpu`: one `model|file|cpus|links` line per GPU.
pub fn of_lines(text: &str) -> Vec<Gpu> {
    let gpu = |line: &str| {
        let mut words = line.split('|');
        let (model, file) = (words.next()?, words.next()?);
        let (cpus, links) = (words.next().unwrap_or(""), words.next().unwrap_or(""));
        Some(Gpu {
            model: type_of(model),
            file: file.to_owned(),
            cpus: cpu_list(cpus),
            links: (!links.is_empty()).then(|| links.to_owned()),
        })
    };
    text.lines().filter_map(gpu).filter(|gpu| !gpu.file.is_empty()).take(GPUS_MAX).collect()
}

/// Parses `/proc/driver/nvidia/gpus/*/information` and the PCI device's `local_cpulist`.
pub fn of_nvidia(information: &str, cpus: &str) -> Option<Gpu> {
    let value = |key: &str| {
        let line = information.lines().find_map(|line| line.strip_prefix(key));
        line.map(|text| text.trim().to_owned())
    };
    let minor: u32 = value("Device Minor:")?.parse().ok()?;
    let model = type_of(&value("Model:")?);
    Some(Gpu {
        model,
        file: format!("/dev/nvidia{minor}"),
        cpus: cpu_list(cpus.trim()),
        links: None,
    })
}

/// Parses the files in `/sys/class/drm/renderD*/device`; `None` unless the vendor is AMD.
pub fn of_amd(render: &str, vendor: &str, product: &str, cpus: &str) -> Option<Gpu> {
    let is_amd = vendor.trim() == "0x1002";
    let model = if product.trim().is_empty() { "amd_gpu" } else { product };
    let file = format!("/dev/dri/{render}");
    is_amd.then(|| Gpu { model: type_of(model), file, cpus: cpu_list(cpus.trim()), links: None })
}

/// Completes the gres.conf `lines` with detected GPUs. `configured` holds slurm.conf's types and
/// counts; a type matches any model name that contains it.
pub fn merge(
    lines: &mut Vec<GresLine>,
    configured: &[(Option<String>, u64)],
    gpus: &[Gpu],
    topology: &Topology,
) {
    let mut left: Vec<&Gpu> = gpus.iter().collect();
    let cores = |gpu: &Gpu| cores_of(topology, &gpu.cpus);
    for line in lines.iter_mut().filter(|line| line.name == "gpu") {
        if let [file] = &line.files[..]
            && let Some(gpu) = left.iter().find(|gpu| gpu.file == *file)
        {
            line.cores = line.cores.take().or_else(|| cores(gpu));
            line.links = line.links.take().or_else(|| gpu.links.clone());
        }
        left.retain(|gpu| !line.files.contains(&gpu.file));
    }
    let written = |kind: &Option<String>| -> u64 {
        let like = lines.iter().filter(|line| line.name == "gpu" && line.kind == *kind);
        like.map(|line| line.count).sum()
    };
    let mut open: Vec<(Option<String>, u64)> = configured
        .iter()
        .map(|(kind, count)| (kind.clone(), count - written(kind).min(*count)))
        .collect();
    // Match longer types first: one type may be a substring of another.
    open.sort_by_key(|(kind, _)| std::cmp::Reverse(kind.as_ref().map_or(0, String::len)));
    let mut found = Vec::new();
    for (kind, count) in open {
        let is_like = |gpu: &Gpu| {
            kind.as_ref().is_none_or(|kind| gpu.model.contains(&kind.to_ascii_lowercase()))
        };
        for _ in 0..count {
            let Some(at) = left.iter().position(|gpu| is_like(gpu)) else { break };
            found.push((kind.clone(), left.remove(at)));
        }
    }
    found.sort_by_key(|(_, gpu)| gpus.iter().position(|one| one == *gpu));
    lines.extend(found.into_iter().map(|(kind, gpu)| GresLine {
        nodes: None,
        name: "gpu".to_owned(),
        kind,
        files: vec![gpu.file.clone()],
        count: 1,
        cores: cores(gpu),
        links: gpu.links.clone(),
        flags: Vec::new(),
    }));
}

/// Maps kernel CPU IDs to Slurm's core IDs; `None` if that gives no core or all of them.
fn cores_of(topology: &Topology, cpus: &BitSet) -> Option<String> {
    let threads = topology.threads_per_core.max(1) as usize;
    let places = topology.order.iter().enumerate();
    let near = places.filter(|(_, cpu)| cpus.contains(**cpu as usize));
    let mut cores: Vec<usize> = near.map(|(at, _)| at / threads).collect();
    cores.dedup();
    let all = cores.len() >= topology.order.len().div_ceil(threads);
    let text: Vec<String> = cores.iter().map(usize::to_string).collect();
    (!cores.is_empty() && !all).then(|| text.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two sockets of two cores.
    fn topology() -> Topology {
        Topology {
            sockets: 2,
            cores_per_socket: 2,
            threads_per_core: 1,
            one_thread: false,
            order: vec![0, 2, 1, 3],
            domains: Vec::new(),
        }
    }

    #[test]
    fn drivers_are_understood() {
        let information = "Model: \t\t Tesla V100-PCIE-16GB\nIRQ:   \t\t 64\nDevice Minor: \t 3\n";
        let nvidia = of_nvidia(information, "0,2\n").unwrap();
        assert_eq!(
            (nvidia.model.as_str(), nvidia.file.as_str()),
            ("tesla_v100-pcie-16gb", "/dev/nvidia3")
        );
        assert_eq!(nvidia.cpus.iter().collect::<Vec<_>>(), [0, 2]);
        assert_eq!(of_nvidia("Model: x\n", ""), None);
        let amd = of_amd("renderD128", "0x1002\n", "Instinct MI210\n", "0-3\n").unwrap();
        assert_eq!(
            (amd.model.as_str(), amd.file.as_str()),
            ("instinct_mi210", "/dev/dri/renderD128")
        );
        assert_eq!(of_amd("renderD129", "0x8086\n", "", ""), None);
        let lines = of_lines("A100|/dev/nvidia0|0-1|-1,4\nnonsense\nA100|/dev/nvidia1||\n");
        assert_eq!((lines.len(), lines[0].links.as_deref()), (2, Some("-1,4")));
    }

    #[test]
    fn detected_gpus_complete_the_configuration() {
        let gpus = of_lines("k20m1|/dev/g0|0,2|\nk20m|/dev/g1|1|\nk20m|/dev/g2||\n");
        let mut lines = Vec::new();
        let configured = [(Some("k20m".into()), 1), (Some("k20m1".into()), 1)];
        merge(&mut lines, &configured, &gpus, &topology());
        let short =
            |line: &GresLine| (line.kind.clone().unwrap_or_default(), line.files[0].clone());
        let found: Vec<_> = lines.iter().map(short).collect();
        let pair = |kind: &str, file: &str| (kind.to_owned(), file.to_owned());
        assert_eq!(found, [pair("k20m1", "/dev/g0"), pair("k20m", "/dev/g1")]);
        assert_eq!(lines[0].cores.as_deref(), Some("0,1"));
        let line = GresLine { cores: None, files: vec!["/dev/g1".into()], ..lines[0].clone() };
        let mut written = vec![line];
        merge(&mut written, &[(Some("k20m1".into()), 1)], &gpus, &topology());
        assert_eq!((written.len(), written[0].cores.as_deref()), (1, Some("2")));
    }
}
