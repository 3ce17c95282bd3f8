//! Memory, core and device limits of jobs and steps (task/cgroup, cgroup.conf(5)).

use flurm_base::{Bounds, CgroupLimits};
use flurm_conf::CgroupConf;
use flurm_wire::records::CredentialBody;

use super::devices::Grant;
use super::gres::{DeviceFile, NodeGres};
use super::{LocalNode, cpus};

/// A node's cgroup constraints. The default constrains nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CgroupRules {
    conf: CgroupConf,
    devices: Vec<DeviceFile>,
}

impl CgroupRules {
    /// Combines cgroup.conf with the node's device files.
    pub fn new(conf: CgroupConf, gres: &NodeGres) -> Self {
        let devices = if conf.constrain_devices { gres.files.clone() } else { Vec::new() };
        Self { conf, devices }
    }

    /// Returns whether `ConstrainDevices` is set. Jobs then number their own devices from 0.
    pub(super) fn constrains_devices(&self) -> bool {
        self.conf.constrain_devices
    }
}

/// Returns the limits of a step and its job. `in_job` is this node's index in the job.
pub(super) fn of_step(
    local: &LocalNode<'_>,
    body: &CredentialBody,
    in_job: usize,
    (memory_mb, gres): (u64, &Grant<'_>),
) -> CgroupLimits {
    let rules = local.cgroup;
    let job = of_job(local, body, in_job);
    let mut part = Bounds::default();
    rules.conf.hold_memory(&mut part, memory_mb, local.node.real_memory_mib);
    if rules.conf.constrain_cores {
        part.cpus = cpus::granted_cpus(local, body, in_job, true);
    }
    part.closed_devices = denied_files(rules, |plugin_id| gres.devices(plugin_id));
    CgroupLimits { job, part }
}

/// Returns the limits of a batch script or extern step, which are those of its job.
pub(super) fn of_whole_job(
    local: &LocalNode<'_>,
    body: &CredentialBody,
    in_job: usize,
) -> CgroupLimits {
    let job = of_job(local, body, in_job);
    CgroupLimits { part: job.clone(), job }
}

fn of_job(local: &LocalNode<'_>, body: &CredentialBody, in_job: usize) -> Bounds {
    let rules = local.cgroup;
    let mut bounds = Bounds::default();
    let memory = job_memory_mb(body, in_job);
    rules.conf.hold_memory(&mut bounds, memory, local.node.real_memory_mib);
    if rules.conf.constrain_cores {
        bounds.cpus = cpus::granted_cpus(local, body, in_job, false);
    }
    bounds.closed_devices = denied_files(rules, |id| Grant::of_job(body, in_job).devices(id));
    bounds
}

/// Returns the job's memory on a node. slurmctld's batch credential lists only the batch host's.
pub(super) fn job_memory_mb(body: &CredentialBody, in_job: usize) -> u64 {
    let own = u32::try_from(in_job).ok().and_then(|at| body.job_mem_alloc.at(at));
    own.or_else(|| body.job_mem_alloc.at(0)).unwrap_or(0)
}

/// Returns the files that no allocated device has. MIG instances share the file of their GPU.
fn denied_files(rules: &CgroupRules, devices: impl Fn(u32) -> Vec<u32>) -> Vec<String> {
    if !rules.conf.constrain_devices {
        return Vec::new();
    }
    let is_allocated = |file: &&DeviceFile| devices(file.plugin_id).contains(&file.number);
    let (own, others): (Vec<_>, Vec<_>) = rules.devices.iter().partition(is_allocated);
    let others = others.into_iter().filter(|file| own.iter().all(|it| it.path != file.path));
    others.map(|file| file.path.clone()).collect()
}

#[cfg(test)]
mod tests {
    use flurm_wire::launch_fields::gres_plugin_id;

    use super::*;

    #[test]
    fn unallocated_device_files_are_denied() {
        let text =
            "Name=gpu Type=b File=/dev/b[0-1]\nName=gpu Type=a File=/dev/a0\nName=net Count=2\n";
        let slurm = "GresTypes=gpu,net\nNodeName=n1 Gres=gpu:a:1,gpu:b:2,net:2";
        let devices = crate::launch::gres::of_text(text, slurm, 0).unwrap().files;
        let short: Vec<(u32, &str)> =
            devices.iter().map(|file| (file.number, file.path.as_str())).collect();
        assert_eq!(short, [(0, "/dev/a0"), (1, "/dev/b0"), (2, "/dev/b1")]);
        let text = "ConstrainDevices=yes".to_owned();
        let conf = CgroupConf::parse(&|_| Ok(text.clone()), "cgroup.conf").unwrap();
        let rules = CgroupRules { conf, devices };
        let gpu = gres_plugin_id("gpu");
        let has = |own: &'static [u32]| move |id| if id == gpu { own.to_vec() } else { Vec::new() };
        assert_eq!(denied_files(&rules, has(&[1])), ["/dev/a0", "/dev/b1"]);
        assert_eq!(denied_files(&rules, has(&[0, 1, 2])), [""; 0]);
        let free = CgroupRules { conf: CgroupConf::default(), ..rules };
        assert_eq!(denied_files(&free, has(&[])), [""; 0]);
    }
}
