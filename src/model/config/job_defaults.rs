//! Default CPUs and memory per GPU (slurm.conf(5), `DefCpuPerGPU`, `DefMemPerGPU`; scontrol(1),
//! `JobDefaults`).

use crate::{Cluster, PartitionConf};

/// Defaults for jobs with GPUs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobDefaults {
    /// `DefCpuPerGPU`.
    pub cpus_per_gpu: Option<u64>,
    /// `DefMemPerGPU`, MB.
    pub memory_per_gpu_mb: Option<u64>,
}

impl JobDefaults {
    /// Parses `DefCpuPerGPU=2,DefMemPerGPU=1000`, ignoring case (`job_defaults_list`).
    pub fn parse(text: &str) -> Option<Self> {
        let mut defaults = Self::default();
        for part in text.split(',').filter(|part| !part.is_empty()) {
            let (name, value) = part.split_once('=')?;
            let value = Some(value.trim().parse::<u64>().ok()?);
            match name.trim().to_ascii_lowercase().as_str() {
                "defcpupergpu" => defaults.cpus_per_gpu = value,
                "defmempergpu" => defaults.memory_per_gpu_mb = value,
                _ => return None,
            }
        }
        Some(defaults)
    }

    /// The inverse of [`Self::parse`]; `None` if no default is set.
    pub fn text(&self) -> Option<String> {
        let part = |name: &str, value: Option<u64>| value.map(|value| format!("{name}={value}"));
        let parts =
            [part("DefCpuPerGPU", self.cpus_per_gpu), part("DefMemPerGPU", self.memory_per_gpu_mb)];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        (!parts.is_empty()).then(|| parts.join(","))
    }

    pub(crate) fn of(text: Option<&String>) -> Self {
        text.and_then(|text| Self::parse(text)).unwrap_or_default()
    }
}

impl Cluster {
    /// The defaults of a partition, which inherits unset values from the cluster.
    pub(crate) fn defaults_per_gpu(&self, conf: &PartitionConf) -> JobDefaults {
        let own = JobDefaults::of(conf.job_defaults.as_ref());
        let all = JobDefaults::of(self.settings.job_defaults.as_ref());
        JobDefaults {
            cpus_per_gpu: own.cpus_per_gpu.or(all.cpus_per_gpu).filter(|cpus| *cpus > 0),
            memory_per_gpu_mb: own.memory_per_gpu_mb.or(all.memory_per_gpu_mb).filter(|mb| *mb > 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_read_and_written() {
        let read = JobDefaults::parse("DefMemPerGPU=1000,defcpupergpu=2").unwrap();
        assert_eq!((read.cpus_per_gpu, read.memory_per_gpu_mb), (Some(2), Some(1_000)));
        assert_eq!(read.text().as_deref(), Some("DefCpuPerGPU=2,DefMemPerGPU=1000"));
        assert_eq!(JobDefaults::parse("").unwrap().text(), None);
        for wrong in ["DefCpuPerGPU", "DefCpuPerGPU=x", "DefCpuPerDisk=1"] {
            assert_eq!(JobDefaults::parse(wrong), None, "{wrong}");
        }
    }
}
