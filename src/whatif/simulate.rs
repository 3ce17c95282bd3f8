//! Replays a workload under one slurm.conf.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flurm_base::Time;
use flurm_conf::associations::{self, Associations};
use flurm_conf::{Conf, InvalidConf};
use flurm_model::{AssociationSource, Cluster, Config, GresPart, Memory, NodeName};
use flurm_sched::{
    CompletedJob, QueueMetrics, RecordedJob, Replay, ReplayOutcome, ReplayStep, measure,
};

use super::error::WhatifError;
use super::fit::Hardware;
use super::progress::Progress;
use super::workload::{Resources, Workload};

/// A configuration to try.
#[derive(Clone)]
pub(super) struct Site {
    pub(super) name: String,
    path: PathBuf,
    pub(super) conf: Conf,
    associations: Option<Associations>,
    /// The nodes of the configuration under which the jobs ran.
    current_nodes: Arc<BTreeSet<NodeName>>,
}

/// The outcomes of the jobs under one configuration.
#[derive(Clone, Default)]
pub(super) struct Column {
    pub(super) name: String,
    /// Parallel to the workload's jobs.
    pub(super) served: Vec<Option<CompletedJob>>,
    /// The allocated TRES of each job, limited to `AccountingStorageTRES`.
    pub(super) allocated: Vec<Resources>,
    /// The cluster's CPUs; 0 if unknown.
    cpus: u64,
    /// The jobs that did not run: their index, whether they were refused, and why.
    pub(super) failures: Vec<(usize, bool, String)>,
}

impl Column {
    pub(super) fn as_recorded(workload: &Workload) -> Self {
        let served = |(at, job): (usize, &RecordedJob)| {
            Some(completed(job, job.arrived, job.started?, workload.cpus(at)))
        };
        Self {
            name: String::from("as recorded"),
            served: workload.jobs.iter().enumerate().map(served).collect(),
            allocated: workload.records.iter().map(|record| record.allocated.clone()).collect(),
            ..Self::default()
        }
    }

    /// The number of jobs from index `first` on that were refused, or else that never started.
    pub(super) fn failed(&self, first: usize, is_refused: bool) -> usize {
        self.failures.iter().filter(|it| it.0 >= first && it.1 == is_refused).count()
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
    /// Reads several configurations, the current one first.
    pub(super) fn read_all(paths: &[PathBuf]) -> Result<Vec<Self>, WhatifError> {
        let read = |path: &PathBuf| Self::read(path).map_err(|error| error.in_file(path));
        let mut sites: Vec<Self> = paths.iter().map(read).collect::<Result<_, _>>()?;
        let nodes = sites.iter().take(1).flat_map(|site| site.config(&BTreeMap::new()).nodes);
        let nodes = Arc::new(BTreeSet::from_iter(nodes.map(|node| node.name)));
        sites.iter_mut().for_each(|site| site.current_nodes = Arc::clone(&nodes));
        Ok(sites)
    }

    /// Reads slurm.conf, and the associations.conf beside it.
    fn read(path: &Path) -> Result<Self, WhatifError> {
        let conf =
            flurm_conf::parse(&crate::load, &path.to_string_lossy()).map_err(InvalidConf::from)?;
        let file = Some(path.with_file_name("associations.conf")).filter(|file| file.exists());
        let parsed = file.map(|file| associations::parse(&crate::load, &file.to_string_lossy()));
        let associations = parsed.transpose().map_err(InvalidConf::from)?.map(|it| it.associations);
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Self { name, path: path.to_owned(), conf, associations, current_nodes: Arc::default() })
    }

    pub(super) fn named(self, name: String) -> Self {
        Self { name, ..self }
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

    /// Says so if it has other defaults or limits of memory than `current`, which do not apply to allocations.
    pub(super) fn memory_caveat(&self, current: &Self) -> Option<String> {
        let settings = |site: &Self| -> BTreeSet<[Option<Memory>; 2]> {
            let Config { settings, partitions, .. } = site.config(&BTreeMap::new());
            let own = partitions.iter().map(|it| [it.memory_default, it.memory_max]);
            own.chain([[settings.memory_default, settings.memory_max]])
                .filter(|it| *it != [None; 2])
                .collect()
        };
        (settings(self) != settings(current)).then(|| {
            format!(
                "{}: DefMemPer and MaxMemPer are ignored, because jobs get their recorded memory",
                self.name
            )
        })
    }

    /// The GRES and licenses that accounting does not track.
    pub(super) fn untracked_tres(&self) -> BTreeSet<String> {
        let config = self.config(&BTreeMap::new());
        let parts =
            config.nodes.iter().flat_map(|node| GresPart::of_node(node.gres.as_deref(), None));
        let licenses = config.settings.licenses.iter().map(|(name, _)| format!("license/{name}"));
        let names =
            BTreeSet::from_iter(parts.map(|part| format!("gres/{}", part.name)).chain(licenses));
        names.into_iter().filter(|name| !config.settings.accounting.tres.contains(name)).collect()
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
    fn replay(
        &self,
        workload: &Workload,
        count: usize,
        progress: &Progress,
    ) -> Result<Column, WhatifError> {
        let mut config = self.config(&workload.uids);
        if workload.has_allocations() {
            // The allocations are the result of these limits.
            config.settings.memory_max = None;
            config.partitions.iter_mut().for_each(|partition| partition.memory_max = None);
        }
        let policy =
            |cluster: &Cluster, now| flurm_ctld::scheduling_policy(&self.conf, cluster, now);
        let hardware = OnceCell::new();
        let prepare = |cluster: &Cluster, at: usize, spec| {
            let hardware = hardware.get_or_init(|| Hardware::of(cluster, &self.current_nodes));
            hardware.fit(cluster, &workload.records[at], spec)
        };
        let submitted = Vec::from_iter(workload.records.iter().map(|record| record.submitted));
        let mut replay = Replay::new(&config, &workload.jobs[..count]);
        (replay.policy, replay.prerequisites) = (&policy, &workload.prerequisites);
        (replay.cleanup, replay.hetjobs) = (workload.cleanup, &workload.hetjobs);
        (replay.prepare, replay.submitted) = (&prepare, &submitted);
        let (mut allocated, mut done) = (vec![Resources::default(); count], 0);
        let tracked = &config.settings.accounting.tres;
        let replayed = replay.run(&mut |step: &ReplayStep<'_>| {
            step.started.iter().for_each(|(at, _)| allocated[*at] = Resources::default());
            for (at, job) in
                step.started.iter().filter_map(|(at, id)| Some((*at, step.cluster.job(*id)?)))
            {
                allocated[at] += Resources::held_by(job);
                let recorded = &workload.records[at].allocated.gres;
                let is_known = |name: &String| {
                    tracked.contains(name) || recorded.iter().any(|it| it.contains_key(name))
                };
                allocated[at]
                    .gres
                    .iter_mut()
                    .for_each(|gres| gres.retain(|name, _| is_known(name)));
            }
            progress.advance(step.count - std::mem::replace(&mut done, step.count));
        });
        let replayed = replayed.map_err(|it| WhatifError::Replay(it.text).in_file(&self.path))?;
        let cpus = config.nodes.iter().map(|node| u64::from(node.cpus)).sum();
        let mut column = Column { name: self.name.clone(), cpus, allocated, ..Column::default() };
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

/// The number of replays that run at once.
pub(super) fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

/// Replays the first `count` jobs under each configuration, in parallel.
pub(super) fn replay_all(
    sites: &[Site],
    workload: &Workload,
    count: usize,
    progress: &Progress,
) -> Result<Vec<Column>, WhatifError> {
    let together = |sites: &[Site]| {
        std::thread::scope(|scope| {
            let start = |site: &Site| {
                let site = site.clone();
                scope.spawn(move || site.replay(workload, count, progress))
            };
            let running = Vec::from_iter(sites.iter().map(start));
            let ended = running.into_iter().map(|thread| thread.join());
            Vec::from_iter(
                ended.map(|it| it.unwrap_or_else(|panic| std::panic::resume_unwind(panic))),
            )
        })
    };
    sites.chunks(threads()).flat_map(together).collect()
}
