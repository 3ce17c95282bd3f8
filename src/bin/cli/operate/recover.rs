//! `flurm recover` and `flurm restore`, which run on the host of a stopped controller.

use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::process::ExitCode;

use clap::Args;
use flurm_conf::InvalidConf;
use flurm_host::admin::Client;
use flurm_host::admin::health::{self, Health};
use flurm_host::controller::recovery::{Begun, Stopped};
use flurm_model::Cluster;
use flurm_rt::{Clock, Env, Fs, OpenMode};
use flurm_rt_tokio::{SystemClock, Tokio};

use super::error::OperateError;
use super::{time_text, with_client};
use crate::conf_files;
use crate::daemon::{drop_privileges, startup};

/// The options of both commands.
#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    /// The controller whose data directory is written (default: the hostname).
    #[arg(long, value_name = "NAME")]
    host: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long, short = 'y')]
    yes: bool,
    /// The next job ID (default: skip a million for each day since the state last changed).
    #[arg(long, value_name = "ID")]
    next_job_id: Option<u32>,
}

/// Rebuilds the cluster from this controller's own data directory.
pub(in crate::cli) fn recover(
    conf: &Path,
    options: &Options,
    skipped: &[u64],
) -> Result<ExitCode, OperateError> {
    with_client(conf, async |client| {
        let (stopped, others) = open(client, conf, options).await?;
        let replayed = stopped.replay(skipped).await.map_err(OperateError::recovery)?;
        let (name, index) = (stopped.name(), replayed.last_index);
        println!("{name} has the log up to index {index}.");
        if replayed.uncommitted > 0 {
            let count = replayed.uncommitted;
            println!("Its last {count} command(s) may not have been committed; they are kept.");
        }
        if replayed.dropped > 0 {
            let count = replayed.dropped;
            println!(
                "{count} later entries are dropped: it led without a quorum and never committed them."
            );
        }
        skipped.iter().for_each(|index| println!("Log entry {index} is set aside."));
        replayed.halted.iter().for_each(|reason| println!("Warning: it had halted: {reason}"));
        for other in &others.controllers {
            let own = (replayed.cluster.epoch(), index);
            if other.status.as_ref().is_some_and(|it| own < (it.epoch, it.last_log)) {
                let other = &other.endpoint.name;
                println!("Warning: {other} has a later log; recovering from it would lose less.");
            }
        }
        let job_id_next = confirm(&replayed.cluster, options.next_job_id, options.yes)?;
        Ok(finish(
            &stopped,
            &stopped
                .recover(replayed.cluster, job_id_next)
                .await
                .map_err(OperateError::recovery)?,
        ))
    })
}

/// Rebuilds the cluster from a backup.
pub(in crate::cli) fn restore(
    conf: &Path,
    options: &Options,
    path: &Path,
) -> Result<ExitCode, OperateError> {
    let failed = |error| OperateError::Backup { path: path.to_path_buf(), source: Box::new(error) };
    with_client(conf, async |client| {
        // Before privileges are dropped: only its owner can read it.
        let file = client.env().fs().open(path, OpenMode::Read).await;
        let file = file.map_err(|error| failed(error.into()))?;
        let (stopped, _) = open(client, conf, options).await?;
        let (header, cluster) =
            stopped.read_backup(&file).await.map_err(OperateError::recovery).map_err(failed)?;
        let accounting = if header.accounting_schema.is_some() { "with" } else { "without" };
        println!("The backup was taken at {}, {accounting} accounting.", time_text(header.taken));
        // An empty data directory loses nothing.
        let is_empty = std::fs::read_dir(stopped.folder()).is_ok_and(|mut it| it.next().is_none());
        let job_id_next = confirm(&cluster, options.next_job_id, options.yes || is_empty)?;
        Ok(finish(
            &stopped,
            &stopped
                .restore(&file, (header, cluster), job_id_next)
                .await
                .map_err(OperateError::recovery)?,
        ))
    })
}

/// Checks that no cluster is serving, becomes SlurmUser and locks the data directory.
async fn open(
    client: &Client<Tokio>,
    conf: &Path,
    options: &Options,
) -> Result<(Stopped<Tokio>, Health), OperateError> {
    let health = health::survey(client).await;
    if health.quorum {
        return Err(OperateError::Serving);
    }
    let slurm_conf = conf_files::slurm_conf(conf).map_err(InvalidConf::from)?;
    drop_privileges(&slurm_conf.slurm_user).await?;
    let stopped = Stopped::open(Tokio::new(), conf, &startup::own(), options.host.as_deref()).await;
    Ok((stopped.map_err(OperateError::recovery)?, health))
}

/// Says what may be lost and asks whether to go on. Returns the next job ID.
fn confirm(cluster: &Cluster, next: Option<u32>, yes: bool) -> Result<u32, OperateError> {
    let settings = cluster.settings();
    let next = next.unwrap_or_else(|| cluster.job_id_after_gap(SystemClock.wall()));
    if !(settings.job_id_first..=settings.job_id_max).contains(&next) {
        return Err(OperateError::JobIdOutOfRange(next));
    }
    let updated = cluster.updated();
    println!(
        "The state has {} jobs ({} pending, {} running), and last changed at {}.\n\
         Whatever was acknowledged after that may be lost: newer jobs are terminated and \
         forgotten,\nand jobs that have since run or were cancelled may run again.\n\
         A new epoch fences the other controllers. Job IDs continue at {next} instead of {}.",
        cluster.jobs_count(),
        cluster.pending_count(),
        cluster.running_count(),
        time_text(updated.jobs.max(updated.nodes).max(updated.config)),
        cluster.job_id_next(),
    );
    let mut answer = String::new();
    if !yes && io::stdin().is_terminal() {
        print!("Continue? [y/N] ");
        let requested = io::stdout().flush().and_then(|()| io::stdin().read_line(&mut answer));
        requested?;
    }
    match yes || ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
        true => Ok(next),
        false => Err(OperateError::Unconfirmed),
    }
}

fn finish(stopped: &Stopped<Tokio>, begun: &Begun) -> ExitCode {
    println!(
        "Epoch {} has begun. The former files are in {}.\n\
         Start flurmctld on {}. Then run `flurm rejoin` on the other controllers, and start them.",
        begun.epoch,
        begun.former_files.display(),
        stopped.name()
    );
    ExitCode::SUCCESS
}
