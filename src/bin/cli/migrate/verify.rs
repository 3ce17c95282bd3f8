//! `flurm migrate verify`.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use clap::Args;
use flurm_conf::{Conf, InvalidConf};
use flurm_migrate::verify::{self, Difference, Interval, Records, View, Window};
use flurm_rt::Clock;
use flurm_rt_tokio::SystemClock;
use serde::{Deserialize, Serialize};

use super::error::MigrateError;
use super::report::printable;
use crate::cli::operate::time_text;
use crate::conf_files;

/// Differences that are printed for each view.
const LISTED_MAX: usize = 50;
/// Variables that change the output of Slurm's commands.
const OPTION_VARIABLES: [&str; 7] =
    ["SQUEUE_", "SINFO_", "SACCT_", "SREPORT_", "SSHARE_", "SCONTROL_", "SLURM_CLUSTERS"];

/// The options of the command.
#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    /// The listing from before the step.
    file: PathBuf,
    /// Write FILE, instead of comparing with it.
    #[arg(long)]
    record: bool,
    /// Days of history and usage to record.
    #[arg(long, value_name = "N", default_value_t = 7, requires = "record")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=3653))]
    days: u32,
}

/// The contents of the file.
#[derive(Serialize, Deserialize)]
struct Recording {
    cluster: String,
    /// In Unix time.
    taken: u32,
    days: u32,
    views: BTreeMap<String, Records>,
}

pub(super) fn run(path: &Path, options: &Options) -> Result<ExitCode, MigrateError> {
    let conf = conf_files::slurm_conf(path).map_err(InvalidConf::from)?;
    let failed = |source| MigrateError::File { path: options.file.clone(), source };
    if options.record {
        let recording = record(path, &conf, options.days)?;
        let bytes = serde_json::to_vec(&recording).expect("a recording can be written as JSON");
        let mut open = std::fs::OpenOptions::new();
        let file = open.write(true).create(true).truncate(true).mode(0o600).open(&options.file);
        file.and_then(|mut file| file.write_all(&bytes)).map_err(failed)?;
        recording.views.iter().for_each(|(name, all)| println!("Recorded {} {name}.", all.len()));
        return Ok(ExitCode::SUCCESS);
    }
    let recording: Recording =
        serde_json::from_slice(&std::fs::read(&options.file).map_err(failed)?)
            .map_err(|source| MigrateError::NotARecording { path: options.file.clone(), source })?;
    if recording.cluster != conf.cluster_name {
        return Err(MigrateError::OtherCluster(options.file.clone(), recording.cluster));
    }
    let differences = compare(path, &conf, &recording)?;
    let taken = time_text(flurm_base::Time::from_secs(recording.taken.into()));
    match differences {
        0 => println!("Everything that was recorded at {taken} agrees."),
        count => println!("{count} difference(s) since {taken}."),
    }
    Ok(if differences == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn has_storage(conf: &Conf) -> bool {
    conf.accounting_storage_type.ends_with("slurmdbd")
}

fn record(path: &Path, conf: &Conf, days: u32) -> Result<Recording, MigrateError> {
    let taken = u32::try_from(SystemClock.wall().secs()).unwrap_or(0);
    let of_storage = View::OF_STORAGE.into_iter().filter(|_| has_storage(conf));
    let mut views = BTreeMap::new();
    for view in View::OF_CONTROLLER.into_iter().chain(of_storage) {
        views.insert(view.name().to_owned(), list(path, view, Window::before(taken.into(), days))?);
    }
    Ok(Recording { cluster: conf.cluster_name.clone(), taken, days, views })
}

/// Prints the differences, and returns their number.
fn compare(path: &Path, conf: &Conf, recording: &Recording) -> Result<usize, MigrateError> {
    let window = Window::before(recording.taken.into(), recording.days);
    let mut count = 0;
    for view in View::OF_CONTROLLER.into_iter().chain(View::OF_STORAGE) {
        let Some(before) = recording.views.get(view.name()) else { continue };
        let after = list(path, view, window)?;
        let usage_left = usage_left(conf, SystemClock.wall().secs() - window.until);
        let mut interval = Interval { usage_left, ..Interval::default() };
        if view == View::JOBS && has_storage(conf) {
            interval.ended = list(path, View::ENDED, window)?;
        }
        let differences = verify::compare(view, before, &after, &interval);
        println!("{} {}: {} difference(s)", before.len(), view.name(), differences.len());
        differences.iter().take(LISTED_MAX).for_each(|one| println!("  {}", describe(one)));
        if differences.len() > LISTED_MAX {
            println!("  and {} more", differences.len() - LISTED_MAX);
        }
        count += differences.len();
    }
    Ok(count)
}

/// The first listing can be one `PriorityCalcPeriod` behind, and the import another.
fn usage_left(conf: &Conf, elapsed_s: i64) -> f64 {
    let seconds = |key| conf.number(key).unwrap_or(0) as f64;
    match seconds("PriorityDecayHalfLife") {
        0.0 => 1.0,
        half_life => {
            0.5_f64.powf((elapsed_s as f64 + 2.0 * seconds("PriorityCalcPeriod")) / half_life)
        }
    }
}

fn describe(difference: &Difference) -> String {
    printable(&match &difference.field {
        Some((field, before, after)) => {
            format!("{}: {field} was {before:?}, and is {after:?}", difference.record)
        }
        None => format!("{}: no longer listed", difference.record),
    })
}

fn list(conf: &Path, view: View, window: Window) -> Result<Records, MigrateError> {
    let words = view.command(window);
    let failed = |cause: String| MigrateError::Client { program: words[0].clone(), cause };
    let mut command = Command::new(&words[0]);
    for (name, _) in std::env::vars_os() {
        if OPTION_VARIABLES.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command.args(&words[1..]).env("SLURM_CONF", conf).env("SLURM_TIME_FORMAT", "%s");
    let output =
        command.stdin(Stdio::null()).output().map_err(|error| failed(error.to_string()))?;
    if !output.status.success() {
        let cause = printable(String::from_utf8_lossy(&output.stderr).trim());
        return Err(failed(format!("{}: {cause}", output.status)));
    }
    Ok(view.parse(&String::from_utf8_lossy(&output.stdout)))
}
