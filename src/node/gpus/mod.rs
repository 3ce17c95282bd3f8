//! GPUs as their drivers describe them (`AutoDetect` in gres.conf(5)), and samples of their use.

pub mod amd;
mod assigned;
mod idle;
mod merge;
pub mod mig;
mod sample;

use flurm_base::BitSet;

pub use self::assigned::assigned;
pub use self::idle::IdleTracker;
pub use self::merge::merge;
pub(crate) use self::merge::merge_devices;
pub use self::sample::{DeviceUse, GpuSample, ProcessGpuUse};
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

/// A whole GPU or a MIG instance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GpuDevice {
    /// For a MIG instance, the file and the affinity are those of its GPU.
    pub gpu: Gpu,
    /// The name by which the vendor's runtime selects it, such as `GPU-…` or `MIG-…`.
    pub uuid: Option<String>,
    /// The capability files of a MIG instance.
    pub instance_files: Vec<String>,
}

impl From<Gpu> for GpuDevice {
    fn from(gpu: Gpu) -> Self {
        Self { gpu, ..Self::default() }
    }
}

impl GpuDevice {
    /// Parses the output of `flurmgpu`: one `model|file|cpus|links|uuid|instance files` line each.
    pub fn of_lines(text: &str) -> Vec<Self> {
        let device = |line: &str| {
            let mut words = line.split('|');
            let (model, file) = (words.next()?, words.next().filter(|file| !file.is_empty())?);
            let mut next = || words.next().filter(|word| !word.is_empty()).map(str::to_owned);
            let (cpus, links, uuid, files) = (next(), next(), next(), next());
            let cpus = cpu_list(cpus.as_deref().unwrap_or(""));
            Some(Self {
                gpu: Gpu { model: type_of(model), file: file.to_owned(), cpus, links },
                uuid,
                instance_files: files.iter().flat_map(|it| it.split(',')).map(Into::into).collect(),
            })
        };
        text.lines().filter_map(device).take(GPUS_MAX).collect()
    }

    /// Parses Slurm's fake_gpus.conf: one `type|CPU count|CPUs|links|file|uuid|flags` line each.
    pub fn of_fake_gpus(text: &str) -> Vec<Self> {
        let device = |line: &str| {
            let words = Vec::from_iter(line.trim().split('|'));
            let word =
                |at: usize| words.get(at).filter(|it| **it != "(null)").map(|it| (*it).to_owned());
            let (model, cpus) = (word(0).unwrap_or_default(), word(2).unwrap_or_default());
            let gpu = Gpu {
                model: type_of(&model),
                file: word(4)?,
                cpus: cpu_list(&cpus),
                links: word(3),
            };
            Some(Self { uuid: word(5), ..gpu.into() })
        };
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        lines.filter_map(device).take(GPUS_MAX).collect()
    }

    /// Like [`of_nvidia`].
    pub fn of_nvidia(information: &str, cpus: &str) -> Option<Self> {
        let uuid = information.lines().find_map(|line| line.strip_prefix("GPU UUID:"));
        let uuid = uuid.map(|text| text.trim().to_owned());
        Some(Self { uuid, ..of_nvidia(information, cpus)?.into() })
    }

    /// All the files that a job needs for it.
    pub fn files(&self) -> Vec<String> {
        [&self.gpu.file].into_iter().chain(&self.instance_files).cloned().collect()
    }
}

/// A model's name as a type: `Tesla V100-PCIE-16GB` is `tesla_v100-pcie-16gb`.
fn type_of(model: &str) -> String {
    let plain = |c: char| if c.is_ascii_graphic() && !":,()=".contains(c) { c } else { '_' };
    model.trim().to_ascii_lowercase().chars().map(plain).collect()
}

/// Parses the output of `flurmgpu`: one `model|file|cpus|links` line per GPU.
pub fn of_lines(text: &str) -> Vec<Gpu> {
    GpuDevice::of_lines(text).into_iter().map(|device| device.gpu).collect()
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

#[cfg(test)]
mod tests {
    use flurm_conf::GresLine;

    use super::*;
    use crate::binding::Topology;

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
    fn fake_gpus_may_lack_a_type_and_a_uuid() {
        let text =
            "# a|b|c|d|e\n(null)|2|0-1|(null)|/dev/a|GPU-1|amd_gpu_env\nA100|4|2|-1,0|/dev/b\n";
        let expected = GpuDevice::of_lines("|/dev/a|0-1||GPU-1\nA100|/dev/b|2|-1,0");
        assert_eq!((expected.len(), GpuDevice::of_fake_gpus(text)), (2, expected.clone()));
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
