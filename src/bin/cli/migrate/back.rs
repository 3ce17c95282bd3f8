//! `flurm migrate back`.

use std::io::ErrorKind;
use std::path::Path;
use std::process::ExitCode;

use clap::Args;
use flurm_conf::InvalidConf;
use flurm_host::admin::{Client, backup};
use flurm_host::controller::recovery::{SLURM_JOB_STATE, Stopped};
use flurm_migrate::export::{self, Exported};
use flurm_migrate::slurm_state::{self, read_jobs, read_triggers};
use flurm_model::{Cluster, PartitionState};
use flurm_rt::{Clock, Env, Fs, OpenMode};
use flurm_rt_tokio::{SystemClock, Tokio};

use super::error::MigrateError;
use super::{report, state};
use crate::conf_files;
use crate::daemon::{drop_privileges, startup};

/// Keeps the jobs as they were imported.
const FORMER_JOB_STATE: &str = "job_state.imported";

/// The options of the command.
#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    /// Only list what would be lost, and exit with 1 if anything would.
    #[arg(long)]
    check: bool,
    /// Go on although the things listed as "cannot be carried" will be lost.
    #[arg(long, conflicts_with = "check")]
    accept_losses: bool,
    /// Read the data directory of this stopped controller, if the cluster cannot be started.
    #[arg(long, value_name = "NAME")]
    from_stopped: Option<String>,
}

pub(super) fn run(path: &Path, options: &Options) -> Result<ExitCode, MigrateError> {
    let conf = conf_files::slurm_conf(path).map_err(InvalidConf::from)?;
    let (runtime, location) = (state::runtime()?, &conf.paths.state_save_location);
    runtime.block_on(drop_privileges(&conf.slurm_user))?;
    let file = Path::new(location).join(SLURM_JOB_STATE);
    let failed = |source| MigrateError::File { path: file.clone(), source };
    let bytes = std::fs::read(&file).map_err(|error| match error.kind() {
        ErrorKind::NotFound => MigrateError::NoState(location.clone()),
        _ => failed(error),
    })?;
    let saved = read_jobs(&bytes).map_err(|error| MigrateError::Convert {
        location: location.clone(),
        source: error.into(),
    })?;
    let imported = state::convert(&runtime, path, &conf)?.cluster;
    let cluster = match &options.from_stopped {
        Some(host) => runtime.block_on(of_stopped(path, host))?,
        None => runtime.block_on(of_running(path, Path::new(location)))?,
    };
    let exported = export::convert(&saved, &imported, &cluster, SystemClock.wall());
    println!(
        "slurmctld {} gets {} pending jobs, and the next job ID {}.\n{}",
        saved.header.release,
        exported.pending,
        cluster.job_id_next(),
        report::findings(&exported.findings)
    );
    let has_losses = exported.findings.lost_count() > 0;
    if options.check {
        let verdict = if has_losses { "would need --accept-losses" } else { "is ready" };
        println!("`flurm migrate back` {verdict}.");
        return Ok(if has_losses { ExitCode::FAILURE } else { ExitCode::SUCCESS });
    }
    if options.from_stopped.is_none() {
        check_inactive(&cluster)?;
    }
    if has_losses && !options.accept_losses {
        return Err(MigrateError::LossesGoingBack);
    }
    match std::fs::hard_link(&file, file.with_file_name(FORMER_JOB_STATE)) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(failed(error)),
        _ => {}
    }
    let env = Tokio::new();
    // First, because slurmctld starts with fewer triggers, but not with fewer jobs.
    runtime.block_on(rewrite_triggers(&env, location, &exported))?;
    runtime.block_on(env.fs().replace(&file, &exported.job_state, 0o600)).map_err(failed)?;
    println!("Wrote {}. Stop flurmctld on every controller, and start slurmctld.", file.display());
    Ok(ExitCode::SUCCESS)
}

async fn rewrite_triggers(
    env: &Tokio,
    location: &str,
    exported: &Exported,
) -> Result<(), MigrateError> {
    let path = Path::new(location).join(slurm_state::file::TRIGGERS);
    let failed = |source| MigrateError::File { path: path.clone(), source };
    let bytes = match std::fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        read => read.map_err(failed)?,
    };
    let saved = read_triggers(&bytes).map_err(|error| MigrateError::Convert {
        location: location.to_owned(),
        source: error.into(),
    })?;
    env.fs().replace(&path, &exported.trigger_state(&saved), 0o600).await.map_err(failed)
}

/// A job that FLURM starts after its state was read would run again under Slurm.
fn check_inactive(cluster: &Cluster) -> Result<(), MigrateError> {
    let open = cluster.partitions().filter(|it| it.conf.state != PartitionState::Inactive);
    let open: Vec<&str> = open.map(|partition| partition.conf.name.as_str()).collect();
    if open.is_empty() { Ok(()) } else { Err(MigrateError::PartitionsOpen(open.join(","))) }
}

/// Returns a state with everything that has been acknowledged. Uses a temporary file in `dir`.
async fn of_running(conf: &Path, dir: &Path) -> Result<Cluster, MigrateError> {
    let client = Client::new(Tokio::new(), conf, crate::cli::explain::caller()).await;
    let client = client.map_err(MigrateError::no_flurm_state)?;
    let path = dir.join(format!("backup.{}.partial", std::process::id()));
    let failed = |source| MigrateError::File { path: path.clone(), source };
    let file = client.env().fs().open(&path, OpenMode::CreateNew).await.map_err(failed)?;
    std::fs::remove_file(&path).map_err(failed)?;
    backup::download(&client, &file).await.map_err(MigrateError::no_flurm_state)?;
    Ok(backup::read_state(&file).await.map_err(MigrateError::no_flurm_state)?.1)
}

async fn of_stopped(conf: &Path, host: &str) -> Result<Cluster, MigrateError> {
    let client = Client::new(Tokio::new(), conf, crate::cli::explain::caller()).await;
    let health =
        flurm_host::admin::health::survey(&client.map_err(MigrateError::no_flurm_state)?).await;
    if health.quorum {
        return Err(MigrateError::StillServing);
    }
    let stopped = Stopped::open(Tokio::new(), conf, &startup::own(), Some(host)).await;
    let replayed = stopped.map_err(MigrateError::no_flurm_state)?.replay(&[]).await;
    Ok(replayed.map_err(MigrateError::no_flurm_state)?.cluster)
}
