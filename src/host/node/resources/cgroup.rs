//! Loads this node's cgroup constraints from cgroup.conf(5).

use std::path::Path;

use flurm_base::{Bounds, CgroupLimits};
use flurm_conf::{CgroupConf, Conf};
use flurm_rt::{Container, Env, Proc};
use flurm_wire::records::CredentialBody;

use crate::conf_files::read_cgroup_conf;
use crate::node::NodeDaemon;
use crate::node::resources::binding;
use crate::node::resources::gres::{self, DeviceFile, NodeGres};

/// A node's cgroup constraints. The default constrains nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CgroupRules {
    conf: CgroupConf,
    devices: Vec<DeviceFile>,
}

impl CgroupRules {
    /// Returns whether `ConstrainDevices` is set. Jobs then number their own devices from 0.
    pub(crate) fn constrains_devices(&self) -> bool {
        self.conf.constrain_devices
    }
}

/// Reads cgroup.conf if task/cgroup is enabled.
pub(crate) async fn load<E: Env>(
    env: &E,
    conf_path: &Path,
    conf: &Conf,
    gres: &NodeGres,
) -> Result<CgroupRules, String> {
    if !conf.text("TaskPlugin").split(',').any(|name| name.trim().ends_with("cgroup")) {
        return Ok(CgroupRules::default());
    }
    let cgroup = read_cgroup_conf(env, conf_path).await?;
    for warning in &cgroup.warnings {
        tracing::warn!("{warning}");
    }
    let devices = if cgroup.constrain_devices { gres.files.clone() } else { Vec::new() };
    Ok(CgroupRules { conf: (*cgroup).clone(), devices })
}

/// Returns the limits of a batch script and its job.
pub(crate) fn of_batch<E: Env>(daemon: &NodeDaemon<E>, body: &CredentialBody) -> CgroupLimits {
    // The script runs on the first node of its job.
    of_extern_step(daemon, body, 0)
}

/// Returns the limits of a step and its job. `in_job` is this node's index in the job.
pub(crate) fn of_step<E: Env>(
    daemon: &NodeDaemon<E>,
    body: &CredentialBody,
    in_job: usize,
    memory_mb: u64,
) -> CgroupLimits {
    let rules = daemon.rules();
    let job = of_job(daemon, body, in_job);
    let mut part = Bounds::default();
    rules.conf.hold_memory(&mut part, memory_mb, daemon.conf().real_memory_mib);
    if rules.conf.constrain_cores {
        part.cpus = binding::granted_cpus(daemon, body, in_job, true);
    }
    part.closed_devices =
        denied_files(&rules, |plugin_id| gres::devices_of_step(body, in_job, plugin_id));
    CgroupLimits { job, part }
}

/// Returns the limits of the extern step, which are those of its job.
pub(crate) fn of_extern_step<E: Env>(
    daemon: &NodeDaemon<E>,
    body: &CredentialBody,
    in_job: usize,
) -> CgroupLimits {
    let job = of_job(daemon, body, in_job);
    let devices = |plugin_id| gres::devices_of_job(body, in_job, plugin_id);
    let part = Bounds { closed_devices: denied_files(&daemon.rules(), devices), ..job.clone() };
    CgroupLimits { job, part }
}

fn of_job<E: Env>(daemon: &NodeDaemon<E>, body: &CredentialBody, in_job: usize) -> Bounds {
    let rules = daemon.rules();
    let mut bounds = Bounds::default();
    let memory = u32::try_from(in_job).ok().and_then(|at| body.job_mem_alloc.at(at)).unwrap_or(0);
    rules.conf.hold_memory(&mut bounds, memory, daemon.conf().real_memory_mib);
    if rules.conf.constrain_cores {
        bounds.cpus = binding::granted_cpus(daemon, body, in_job, false);
    }
    bounds
}

/// Returns the files of the devices that are not allocated.
fn denied_files(rules: &CgroupRules, devices: impl Fn(u32) -> Vec<u32>) -> Vec<String> {
    if !rules.conf.constrain_devices {
        return Vec::new();
    }
    let others = rules.devices.iter();
    let others = others.filter(|file| !devices(file.plugin_id).contains(&file.number));
    others.map(|file| file.path.clone()).collect()
}

/// Applies cgroup limits to a part and to its job (`scope`) before any process starts. A failure is
/// logged and the job runs unconstrained.
pub(crate) async fn hold<E: Env>(env: &E, scope: &str, part: &str, holds: &CgroupLimits) {
    // The part first: its container keeps the job's from being removed.
    for (name, bounds) in [(part, &holds.part), (scope, &holds.job)] {
        if bounds.is_none() {
            continue;
        }
        let held = match env.proc().container(name).await {
            Ok(container) => container.hold(bounds).await,
            Err(error) => Err(error),
        };
        if let Err(error) = held {
            tracing::warn!("could not apply cgroup limits to {name}: {error}");
        }
    }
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
        let devices = gres::of_text(text, slurm, 0).unwrap().files;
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
