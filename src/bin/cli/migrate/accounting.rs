//! `flurm migrate accounting`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;
use flurm_conf::{DbdConf, InvalidConf};
use flurm_host::dbd::migration::{self, Progress};
use flurm_rt_tokio::Tokio;

use super::error::MigrateError;
use crate::conf_files;
use crate::daemon::{drop_privileges, startup};

/// Time between two lines about an unfinished part.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The options of the command.
#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    /// flurmdbd's configuration file, which names the target database.
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
    /// slurmdbd's host (default: AccountingStorageHost).
    #[arg(long)]
    host: Option<String>,
    /// slurmdbd's port (default: AccountingStoragePort).
    #[arg(long)]
    port: Option<u16>,
    /// Finish the copy and make it writable. slurmdbd must be on another port than the controllers use.
    #[arg(long = "final")]
    is_final: bool,
    /// Read again what earlier runs have copied.
    #[arg(long)]
    rescan: bool,
}

pub(super) fn run(conf: &Path, options: &Options) -> Result<ExitCode, MigrateError> {
    let target = DbdConf::parse(&conf_files::load, &options.to.to_string_lossy());
    let target = target.map_err(InvalidConf::from)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let omissions = runtime?.block_on(async {
        // flurmdbd must be able to open the files of an SQLite database.
        drop_privileges(&target.text("SlurmUser").unwrap_or("root".into())).await?;
        let copy = migration::Options {
            slurm_conf: conf,
            target: &target,
            host: options.host.as_deref(),
            port: options.port,
            is_final: options.is_final,
            rescans: options.rescan,
            own: startup::own(),
        };
        let mut printed = None;
        migration::run(Tokio::new(), &copy, &mut |progress| print(progress, &mut printed))
            .await
            .map_err(|error| MigrateError::Accounting(error.into()))
    })?;
    omissions.iter().for_each(|omission| println!("Not copied: {omission}."));
    match options.is_final {
        true => println!("The copy is finished. Stop slurmdbd and start flurmdbd."),
        false => println!("The copy is up to date. It stays read-only until a run with --final."),
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the result of a part, and now and then its progress. `printed` is the last time of that.
fn print(progress: Progress<'_>, printed: &mut Option<Instant>) {
    let Progress { cluster, subject, count, percent } = progress;
    let place = if cluster.is_empty() { String::new() } else { format!(" of cluster {cluster}") };
    if percent == 100 {
        println!("Copied {count} {subject}{place}.");
        *printed = None;
    } else if printed.is_none_or(|at| at.elapsed() >= PROGRESS_INTERVAL) {
        eprintln!("Copying {subject}{place}: {count} so far, {percent}%");
        *printed = Some(Instant::now());
    }
}
