//! Replays a workload under one slurm.conf.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use flurm_base::Time;
use flurm_conf::Conf;
use flurm_conf::associations::{self, Associations};
use flurm_model::{AssociationSource, Cluster, Config};
use flurm_sched::{CompletedJob, QueueMetrics, RecordedJob, Replay, ReplayOutcome, measure};

use super::Workload;
use super::error::WhatifError;
use crate::cli::console::text::escaped;
use crate::conf_files::{self, InvalidConf};

/// A configuration to try.
#[derive(Clone)]
pub(super) struct Site {
    pub(super) name: String,
    path: PathBuf,
    pub(super) conf: Conf,
    associations: Option<Associations>,
}

/// The outcomes of the jobs under one configuration.
#[derive(Clone, Default)]
pub(super) struct Column {
    pub(super) name: String,
    /// Parallel to the workload's jobs.
    pub(super) served: Vec<Option<CompletedJob>>,
    /// The cluster's CPUs; 0 if unknown.
    cpus: u64,
    /// The jobs that did not run: their index, whether they were refused, and why.
    pub(super) failures: Vec<(usize, bool, String)>,
}

impl Column {
    pub(super) fn as_recorded(workload: &Workload) -> Self {
        let served = workload.jobs.iter().zip(&workload.cpus);
        let served =
            served.map(|(job, cpus)| Some(completed(job, job.arrived, job.started?, *cpus)));
        Self { name: String::from("as recorded"), served: served.collect(), ..Self::default() }
    }

    /// The metrics of the jobs with these indexes.
    pub(super) fn measure(&self, jobs: impl IntoIterator<Item = usize>) -> QueueMetrics {
        measure(&Vec::from_iter(jobs.into_iter().filter_map(|at| self.served[at])), self.cpus)
    }
}

fn completed(job: &RecordedJob, arrived: Time, started: Time, cpus: u32) -> CompletedJob {
    CompletedJob { uid: job.spec.uid, arrived, started, ran: job.ran, cpus }
}

impl Site {
    /// Reads slurm.conf, and the associations.conf beside it.
    pub(super) fn read(path: &Path) -> Result<Self, WhatifError> {
        let conf = conf_files::slurm_conf(path).map_err(InvalidConf::from)?;
        let file = Some(path.with_file_name("associations.conf")).filter(|file| file.exists());
        let parsed =
            file.map(|file| associations::parse(&conf_files::load, &file.to_string_lossy()));
        let associations = parsed.transpose().map_err(InvalidConf::from)?.map(|it| it.associations);
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Self { name, path: path.to_owned(), conf, associations })
    }

    /// Names the policies that a replay cannot apply.
    pub(super) fn caveat(&self) -> Option<String> {
        let is_enforced = !matches!(self.conf.text("AccountingStorageEnforce"), "" | "0" | "none");
        let has_shares =
            self.conf.number("PriorityWeightFairshare").is_some_and(|weight| weight > 0);
        (self.associations.is_none() && (is_enforced || has_shares)).then(|| {
            format!(
                "{}: limits and shares are ignored, because no associations.conf is beside it",
                self.name
            )
        })
    }

    /// Builds the configuration as a controller would replicate it.
    fn config(&self, uids: &BTreeMap<String, u32>) -> Config {
        // The UID of SlurmUser is irrelevant to a replay.
        let mut config = flurm_ctld::cluster_config(&self.conf, 0);
        let accounting = &mut config.settings.accounting;
        match &self.associations {
            Some(associations) => {
                config.settings.licenses.extend(associations.resources.iter().cloned());
                accounting.source = AssociationSource::File;
                (accounting.associations, accounting.uids) = (associations.clone(), uids.clone());
            }
            None => accounting.enforce = 0,
        }
        config
    }

    /// Replays the first `count` jobs.
    pub(super) fn replay(&self, workload: &Workload, count: usize) -> Result<Column, WhatifError> {
        let config = self.config(&workload.uids);
        let policy =
            |cluster: &Cluster, now| flurm_ctld::scheduling_policy(&self.conf, cluster, now);
        let mut replay = Replay::new(&config, &workload.jobs[..count]);
        (replay.policy, replay.prerequisites) = (&policy, &workload.prerequisites);
        replay.cleanup = workload.cleanup;
        let mut progress = Progress::new();
        let replayed = replay.run(&mut |step| progress.show(&self.name, step.count, count));
        let replayed = replayed.map_err(|it| WhatifError::Replay(it.text).in_file(&self.path))?;
        let cpus = config.nodes.iter().map(|node| u64::from(node.cpus)).sum();
        let mut column = Column { name: self.name.clone(), cpus, ..Column::default() };
        for (at, (outcome, arrived)) in
            replayed.outcomes.into_iter().zip(replayed.arrivals).enumerate()
        {
            let (job, mut served) = (&workload.jobs[at], None);
            match outcome {
                ReplayOutcome::Started(start, cpus) => {
                    served = Some(completed(job, arrived, start, cpus))
                }
                ReplayOutcome::Refused(text) => column.failures.push((at, true, text)),
                ReplayOutcome::Waits(text) => column.failures.push((at, false, text)),
            }
            column.served.push(served);
        }
        Ok(column)
    }
}

/// Reports on standard error: in place on a terminal, and otherwise in a line every few seconds.
struct Progress {
    last: Instant,
    is_terminal: bool,
}

impl Progress {
    fn new() -> Self {
        Self { last: Instant::now(), is_terminal: std::io::stderr().is_terminal() }
    }

    fn show(&mut self, name: &str, done: usize, all: usize) {
        let (pause_ms, end) = if self.is_terminal { (200, "\x1b[K\r") } else { (5_000, "\n") };
        if self.last.elapsed() >= Duration::from_millis(pause_ms) {
            self.last = Instant::now();
            drop(write!(std::io::stderr(), "{}: {done} of {all} jobs{end}", escaped(name)));
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_terminal {
            drop(write!(std::io::stderr(), "\x1b[K"));
        }
    }
}
