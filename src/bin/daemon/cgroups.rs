//! Sets up the node daemon's cgroups from cgroup.conf.

use std::path::{Path, PathBuf};

use flurm_base::BoxError;
use flurm_conf::{CgroupConf, InvalidConf};
use flurm_rt::Env;
use flurm_rt_tokio::{CgroupSettings, Constraints, Tokio};

use super::error::DaemonError;
use super::startup;
use crate::conf_files;

/// Creates the cgroups for jobs and step daemons. Call it before the first process is started.
///
/// # Errors
/// The cgroups cannot be created, or a configured limit cannot be enforced. The latter is only logged
/// by an unprivileged daemon, and by a reloaded one, which must keep serving its running jobs.
pub fn set_up(env: &Tokio, slurm_conf: &Path, is_reloaded: bool) -> Result<(), BoxError> {
    let settings = read(slurm_conf)?;
    env.proc().set_up_cgroups(&settings)?;
    env.proc().log_containment();
    let reasons = env.proc().unenforceable(settings.constraints);
    if reasons.is_empty() {
        return Ok(());
    }
    let text = format!("cannot enforce the limits of cgroup.conf: {}", reasons.join("; "));
    if startup::own_uid() != 0 {
        tracing::warn!("{text}; jobs of this unprivileged daemon run without them");
    } else if is_reloaded {
        tracing::error!("{text}; new jobs will fail to launch");
    } else {
        return Err(text.into());
    }
    Ok(())
}

fn read(slurm_conf: &Path) -> Result<CgroupSettings, DaemonError> {
    let conf = conf_files::slurm_conf(slurm_conf).map_err(InvalidConf::from)?;
    let path = slurm_conf.with_file_name("cgroup.conf");
    if !conf_files::is_present(&path) {
        return Ok(CgroupSettings::default());
    }
    let cgroup = CgroupConf::parse(&conf_files::load, &path.to_string_lossy());
    let cgroup = cgroup.map_err(InvalidConf::from)?;
    let constrains = conf.task_plugins.iter().any(|name| name.ends_with("cgroup"));
    Ok(CgroupSettings {
        plugin: cgroup.text("CgroupPlugin").unwrap_or_default().to_owned(),
        mountpoint: cgroup.text("CgroupMountpoint").map(PathBuf::from),
        slice: cgroup.text("CgroupSlice").map(str::to_owned),
        ignore_systemd: cgroup.ignore_systemd,
        ignore_systemd_on_failure: cgroup.ignore_systemd_on_failure,
        enable_controllers: cgroup.enable_controllers,
        constraints: Constraints {
            memory: constrains && cgroup.constrain_ram,
            swap: constrains && cgroup.constrain_swap,
            cores: constrains && cgroup.constrain_cores,
            devices: constrains && cgroup.constrain_devices,
        },
    })
}
