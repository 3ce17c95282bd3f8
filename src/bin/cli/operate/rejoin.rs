//! `flurm rejoin`.

use std::path::Path;
use std::process::ExitCode;

use flurm_conf::InvalidConf;
use flurm_host::admin::health;
use flurm_host::controller::recovery::Stopped;
use flurm_rt_tokio::Tokio;

use super::error::OperateError;
use super::with_client;
use crate::conf_files;
use crate::daemon::{drop_privileges, startup};

/// Sets the state of a stopped controller aside, if the others can replace it.
pub(in crate::cli) fn run(conf: &Path, host: Option<&str>) -> Result<ExitCode, OperateError> {
    let slurm_conf = conf_files::slurm_conf(conf).map_err(InvalidConf::from)?;
    with_client(conf, async |client| {
        if !health::survey(client).await.quorum {
            return Err(OperateError::NoQuorumToJoin);
        }
        drop_privileges(&slurm_conf.slurm_user).await?;
        let stopped = Stopped::open(Tokio::new(), conf, &startup::own(), host).await;
        let stopped = stopped.map_err(OperateError::recovery)?;
        let former = stopped.set_aside().await?;
        println!(
            "The former state of {} is in {}.\nStart flurmctld; it copies the state from the leader.",
            stopped.name(),
            former.display()
        );
        Ok(ExitCode::SUCCESS)
    })
}
