//! `flurm whatif`: replays a recorded workload under other configurations.

pub(crate) mod error;
mod log;
mod sacct;
mod sacct_rows;
mod sacct_values;
mod swf;
#[cfg(test)]
mod tests;
mod text;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use flurm_base::{Span, calendar};
use flurm_conf::associations;
use flurm_ctld::explain::duration;
use flurm_model::Config;
use flurm_sched::{CompletedJob, QueueMetrics, RecordedJob, ReplayOutcome, measure, replay};

use self::error::WhatifError;
use crate::conf_files;
use crate::conf_files::InvalidConf;

/// Maximum size of an input file. A million jobs need about a tenth of it.
const RECORD_BYTES_MAX: u64 = 1 << 30;

/// A recorded workload.
#[derive(Default)]
struct Workload {
    jobs: Vec<RecordedJob>,
    /// CPUs of each job in the recording.
    cpus: Vec<u32>,
    /// UIDs by user name.
    uids: BTreeMap<String, u32>,
    /// Number of jobs skipped because they never ran.
    skipped: usize,
    /// Number of jobs skipped because they were still running.
    unfinished: usize,
}

/// One column of the table.
struct Column {
    name: String,
    measures: QueueMetrics,
    refused: usize,
    waiting: usize,
    /// Counts of rejected and never-started jobs, by reason.
    why: BTreeMap<String, usize>,
}

/// Replays `record` under each configuration and returns the comparison table.
///
/// # Errors
/// The record or a configuration is unreadable or invalid.
pub fn run(record: &Path, confs: &[PathBuf]) -> Result<String, String> {
    let named = |text: String| format!("{}: {text}", record.display());
    let workload = if record.is_dir() { log::read(record) } else { read_table(record) };
    let workload = workload.map_err(|error| named(error.to_string()))?;
    if workload.jobs.is_empty() {
        return Err(named(String::from("contains no job that ran")));
    }
    let mut columns = vec![as_recorded(&workload)];
    for path in confs {
        let column = simulate(&workload, path);
        columns.push(column.map_err(|text| format!("{}: {text}", path.display()))?);
    }
    Ok(table(&workload, &columns))
}

/// Reads an SWF trace or `sacct` output.
fn read_table(path: &Path) -> Result<Workload, WhatifError> {
    let size = std::fs::metadata(path)?.len();
    if size > RECORD_BYTES_MAX {
        return Err(WhatifError::TooLong);
    }
    parse(&std::fs::read(path)?)
}

fn parse(bytes: &[u8]) -> Result<Workload, WhatifError> {
    let text = text::decode(bytes)?;
    if swf::is_trace(&text) { swf::parse(&text) } else { sacct::parse(&text) }
}

fn as_recorded(workload: &Workload) -> Column {
    let served = workload
        .jobs
        .iter()
        .zip(&workload.cpus)
        .filter_map(|(job, cpus)| job.started.map(|started| served(job, started, *cpus)));
    let served: Vec<CompletedJob> = served.collect();
    let name = String::from("as recorded");
    Column { name, measures: measure(&served, 0), refused: 0, waiting: 0, why: BTreeMap::new() }
}

fn served(job: &RecordedJob, started: flurm_base::Time, cpus: u32) -> CompletedJob {
    CompletedJob { uid: job.spec.uid, arrived: job.arrived, started, ran: job.ran, cpus }
}

fn simulate(workload: &Workload, path: &Path) -> Result<Column, WhatifError> {
    let config = config(path, &workload.uids)?;
    let fates = replay(&config, &workload.jobs).map_err(WhatifError::Replay)?;
    let (mut ran, mut refused, mut waiting) = (Vec::new(), 0, 0);
    let mut why: BTreeMap<String, usize> = BTreeMap::new();
    for (job, outcome) in workload.jobs.iter().zip(fates) {
        let text = match outcome {
            ReplayOutcome::Started(started, cpus) => {
                ran.push(served(job, started, cpus));
                continue;
            }
            ReplayOutcome::Refused(text) => {
                refused += 1;
                text
            }
            ReplayOutcome::Waits(text) => {
                waiting += 1;
                text
            }
        };
        *why.entry(text).or_default() += 1;
    }
    let cpus = config.nodes.iter().map(|node| u64::from(node.cpus)).sum();
    let name =
        path.file_name().map_or_else(String::new, |name| name.to_string_lossy().into_owned());
    Ok(Column { name, measures: measure(&ran, cpus), refused, waiting, why })
}

/// Builds the configuration as a controller would replicate it.
fn config(path: &Path, uids: &BTreeMap<String, u32>) -> Result<Config, WhatifError> {
    let conf = conf_files::slurm_conf(path).map_err(InvalidConf::from)?;
    // The UID of SlurmUser is irrelevant to a replay.
    let mut config = flurm_ctld::cluster_config(&conf, 0);
    let file = path.with_file_name("associations.conf");
    if file.exists() {
        let parsed = associations::parse(&conf_files::load, &file.to_string_lossy());
        let parsed = parsed.map_err(InvalidConf::from)?;
        config.settings.licenses.extend(parsed.associations.resources.iter().cloned());
        config.settings.accounting.source = flurm_model::AssociationSource::File;
        config.settings.accounting.associations = parsed.associations;
        config.settings.accounting.uids = uids.clone();
    }
    Ok(config)
}

fn table(workload: &Workload, columns: &[Column]) -> String {
    let first = workload.jobs.iter().map(|job| job.arrived).min().unwrap_or_default();
    let seconds = |value: f64| duration(Span::secs(value.round() as u64));
    let whole = |value: u64| duration(Span::secs(value));
    let percent = |column: &Column| match column.measures.utilisation {
        0.0 => String::from("-"),
        part => format!("{:.1} %", part * 100.0),
    };
    type Cell<'c> = &'c dyn Fn(&Column) -> String;
    let rows: [(&str, Cell<'_>); 11] = [
        ("", &|column| column.name.clone()),
        ("jobs that ran", &|column| column.measures.jobs.to_string()),
        ("refused", &|column| column.refused.to_string()),
        ("never started", &|column| column.waiting.to_string()),
        ("waiting, mean", &|column| seconds(column.measures.wait_mean_s)),
        ("waiting, median", &|column| whole(column.measures.wait_median_s)),
        ("waiting, 95 %", &|column| whole(column.measures.wait_95_s)),
        ("waiting, longest", &|column| whole(column.measures.wait_max_s)),
        ("slowdown, mean", &|column| format!("{:.2}", column.measures.slowdown_mean)),
        ("CPUs in use", &percent),
        ("fairness", &|column| format!("{:.2}", column.measures.fairness)),
    ];
    let begin = calendar::text(first);
    let begin = begin.split('.').next().unwrap_or_default();
    let mut text = format!("{} jobs since {begin}", workload.jobs.len());
    if workload.skipped > 0 {
        text.push_str(&format!(", without {} that never ran", workload.skipped));
    }
    if workload.unfinished > 0 {
        text.push_str(&format!(", without {} still running", workload.unfinished));
    }
    let unknown = workload.jobs.iter().filter(|job| job.started.is_none()).count();
    if unknown > 0 {
        text.push_str(&format!("; {unknown} have no recorded wait"));
    }
    text.push('\n');
    for (name, cell) in rows {
        text.push_str(&format!("{name:<17}"));
        for column in columns {
            text.push_str(&format!(" {:>16}", cell(column)));
        }
        text.push('\n');
    }
    for column in columns {
        for (why, count) in &column.why {
            text.push_str(&format!("{}: {count} times: {why}\n", column.name));
        }
    }
    text
}
