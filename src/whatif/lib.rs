//! `flurm whatif`: replays a recorded workload under other configurations.

mod error;
mod fidelity;
mod fit;
mod html;
mod json;
mod log;
mod plot;
mod progress;
mod report;
mod sacct;
mod simulate;
mod store;
#[cfg(test)]
mod tests;
mod text;
mod tune;
mod workload;

use std::path::PathBuf;

use clap::{Args, value_parser};
use flurm_base::{Span, Time};
use flurm_sched::SwfTrace;

pub use self::error::WhatifError;
use self::fidelity::Fidelity;
use self::progress::Progress;
use self::report::Report;
use self::simulate::{Column, Site, replay_all};
use self::workload::{Record, Workload};

/// Maximum size of a text file. A million jobs need about a tenth of it.
const RECORD_BYTES_MAX: u64 = 1 << 30;

/// The command line.
#[derive(Debug, Default, Args)]
pub struct Options {
    /// An accounting.db, flurmdbd's slurmdbd.conf, a controller's data directory, the output of
    /// `sacct -P`, or an SWF trace.
    record: PathBuf,
    /// slurm.conf files to compare, the current one first (default: as for --conf).
    #[arg(value_name = "FILE")]
    pub confs: Vec<PathBuf>,
    /// Search for better SchedulerParameters, and check them on the later jobs. Changes nothing.
    #[arg(long)]
    tune: bool,
    /// Also write a self-contained report with plots.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// List each job's start and resources in the JSON.
    #[arg(long, requires = "json")]
    each_job: bool,
    /// How long nodes are COMPLETING after a job (default: measured in a data directory, else 0).
    #[arg(long, value_name = "SECONDS", value_parser = value_parser!(u64).range(..=86_400))]
    cleanup: Option<u64>,
    #[command(flatten)]
    selection: Selection,
}

/// The jobs to replay.
#[derive(Debug, Default, Args)]
struct Selection {
    /// Only the jobs of this cluster, if accounting has several.
    #[arg(short = 'M', long, value_name = "NAME")]
    cluster: Option<String>,
    /// Only the jobs that were submitted from this day on (YYYY-MM-DD, in UTC).
    #[arg(long, value_name = "DATE", value_parser = day)]
    since: Option<Time>,
}

fn day(text: &str) -> Result<Time, &'static str> {
    sacct::values::time(&format!("{text}T00:00:00")).ok_or("expected YYYY-MM-DD")
}

/// The [`flurm_conf::Loader`] for the real file system.
fn load(path: &str) -> std::io::Result<String> {
    flurm_conf::read_text(std::fs::File::open(path)?)
}

impl Options {
    /// Replays the record under each configuration, and returns the comparison.
    ///
    /// # Errors
    /// The record or a configuration is unreadable or invalid.
    pub fn run(&self) -> Result<String, WhatifError> {
        let workload = self.load().map_err(|error| error.in_file(&self.record))?;
        let sites = Site::read_all(&self.confs)?;
        let mut report = if self.tune {
            tune::run(&workload, &sites)?
        } else {
            let count = workload.jobs.len();
            let mut columns =
                replay_all(&sites, &workload, count, &Progress::new(count * sites.len()))?;
            let current = sites.first().zip(columns.first());
            let fidelity = current.map(|(site, column)| Fidelity::of(&workload, site, column));
            columns.insert(0, Column::as_recorded(&workload));
            Report::new(&workload, columns, 0, fidelity.unwrap_or_default())
        };
        report.notes.extend(sites.iter().filter_map(Site::caveat));
        let others = sites.iter().skip(1).filter(|_| workload.has_allocations());
        report.notes.extend(others.filter_map(|site| site.memory_caveat(&sites[0])));
        if let Some(path) = &self.html {
            let written = std::fs::write(path, html::page(&report));
            written.map_err(|error| WhatifError::Io(error).in_file(path))?;
        }
        Ok(match self.json {
            true => format!("{:#}\n", json::report(&workload, &report, self.each_job)),
            false => report.text(),
        })
    }

    fn load(&self) -> Result<Workload, WhatifError> {
        let (path, selection) = (&self.record, &self.selection);
        let mut workload = if path.is_dir() {
            log::read(path)?
        } else if let Some((location, tls)) = store::location(path)? {
            store::read(location, tls, selection)?
        } else if std::fs::metadata(path)?.len() > RECORD_BYTES_MAX {
            return Err(WhatifError::TooLong);
        } else {
            parse(&std::fs::read(path)?, selection)?
        };
        if selection.cluster.is_some() && !workload.names_clusters {
            return Err(WhatifError::NoClusters);
        }
        workload.finish(selection.since);
        workload.cleanup = self.cleanup.map_or(workload.cleanup, Span::secs);
        match workload.unreadable.1.first() {
            _ if !workload.jobs.is_empty() => Ok(workload),
            Some(cause) => Err(WhatifError::Unreadable(cause.clone())),
            None => Err(WhatifError::Empty),
        }
    }
}

/// Reads an SWF trace or `sacct` output.
fn parse(bytes: &[u8], selection: &Selection) -> Result<Workload, WhatifError> {
    let text = text::decode(bytes)?;
    if !SwfTrace::matches(&text) {
        return sacct::parse(&text, selection);
    }
    let (trace, errors) = SwfTrace::parse_valid_lines(&text);
    let mut workload = Workload { skipped: trace.skipped, ..Workload::default() };
    errors.iter().for_each(|error| workload.add_unreadable(|| error.to_string()));
    for job in trace.jobs {
        let record = Record { submitted: job.arrived, ..Record::default() };
        workload.add(job, record);
    }
    Ok(workload)
}
