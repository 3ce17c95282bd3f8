//! What jobs and their parts are held to on this node, where `TaskPlugin` names task/cgroup and
//! cgroup.conf(5) wants it: memory, cores, device files.

use std::path::Path;

use flurm_base::{Bounds, CgroupLimits};
use flurm_conf::{CgroupConf, Conf};
use flurm_rt::{Container, Env, Proc};
use flurm_wire::records::CredentialBody;

use crate::conf_files::read_cgroup_conf;
use crate::node::NodeDaemon;
use crate::node::resources::binding;
use crate::node::resources::gres::{self, DeviceFile, NodeGres};

/// The rules of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rules {
    conf: CgroupConf,
    devices: Vec<DeviceFile>,
}

impl Rules {
    /// Whether jobs see only their own devices, so that these count from 0 for them.
    pub(crate) fn closes_devices(&self) -> bool {
        self.conf.constrain_devices
    }
}

/// Reads the rules; there are none without task/cgroup.
pub(crate) async fn load<E: Env>(
    env: &E,
    conf_path: &Path,
    conf: &Conf,
    gres: &NodeGres,
) -> Result<Rules, String> {
    if !conf.text("TaskPlugin").split(',').any(|name| name.trim().ends_with("cgroup")) {
        return Ok(Rules::default());
    }
    let cgroup = read_cgroup_conf(env, conf_path).await?;
    for warning in &cgroup.warnings {
        tracing::warn!("{warning}");
    }
    let devices = if cgroup.constrain_devices { gres.files.clone() } else { Vec::new() };
    Ok(Rules { conf: (*cgroup).clone(), devices })
}

/// What a batch script and its job are held to.
pub(crate) fn of_batch<E: Env>(daemon: &NodeDaemon<E>, body: &CredentialBody) -> CgroupLimits {
    // The script runs on the first node of its job.
    of_extern_step(daemon, body, 0)
}

/// What a step and its job are held to, which have these places among their nodes.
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
        closed(&rules, |plugin_id| gres::devices_of_step(body, in_job, plugin_id));
    CgroupLimits { job, part }
}

/// What is started outside of steps is held to what its job has.
pub(crate) fn of_extern_step<E: Env>(
    daemon: &NodeDaemon<E>,
    body: &CredentialBody,
    in_job: usize,
) -> CgroupLimits {
    let job = of_job(daemon, body, in_job);
    let devices = |plugin_id| gres::devices_of_job(body, in_job, plugin_id);
    let part = Bounds { closed_devices: closed(&daemon.rules(), devices), ..job.clone() };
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

/// The files of devices that somebody does not have.
fn closed(rules: &Rules, devices: impl Fn(u32) -> Vec<u32>) -> Vec<String> {
    if !rules.conf.constrain_devices {
        return Vec::new();
    }
    let others = rules.devices.iter();
    let others = others.filter(|file| !devices(file.plugin_id).contains(&file.number));
    others.map(|file| file.path.clone()).collect()
}

/// Holds a part of a job, and the job as a whole, before anything is started there. What the machine
/// cannot hold is said in the log, and the job runs all the same.
pub(crate) async fn hold<E: Env>(env: &E, scope: &str, part: &str, holds: &CgroupLimits) {
    // The part first: while it is there nobody clears its job's container away.
    for (name, bounds) in [(part, &holds.part), (scope, &holds.job)] {
        if bounds.is_none() {
            continue;
        }
        let held = match env.proc().container(name).await {
            Ok(container) => container.hold(bounds).await,
            Err(error) => Err(error),
        };
        if let Err(error) = held {
            tracing::warn!("{name} is not held to what it was given: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use flurm_wire::launch_fields::gres_plugin_id;

    use super::*;

    #[test]
    fn files_of_devices_that_others_have_are_closed() {
        let text =
            "Name=gpu Type=b File=/dev/b[0-1]\nName=gpu Type=a File=/dev/a0\nName=net Count=2\n";
        let slurm = "GresTypes=gpu,net\nNodeName=n1 Gres=gpu:a:1,gpu:b:2,net:2";
        let devices = gres::of_text(text, slurm, 0).unwrap().files;
        let short: Vec<(u32, &str)> =
            devices.iter().map(|file| (file.number, file.path.as_str())).collect();
        assert_eq!(short, [(0, "/dev/a0"), (1, "/dev/b0"), (2, "/dev/b1")]);
        let text = "ConstrainDevices=yes".to_owned();
        let conf = CgroupConf::parse(&|_| Ok(text.clone()), "cgroup.conf").unwrap();
        let rules = Rules { conf, devices };
        let gpu = gres_plugin_id("gpu");
        let has = |own: &'static [u32]| move |id| if id == gpu { own.to_vec() } else { Vec::new() };
        assert_eq!(closed(&rules, has(&[1])), ["/dev/a0", "/dev/b1"]);
        assert_eq!(closed(&rules, has(&[0, 1, 2])), [""; 0]);
        let free = Rules { conf: CgroupConf::default(), ..rules };
        assert_eq!(closed(&free, has(&[])), [""; 0]);
    }
}
