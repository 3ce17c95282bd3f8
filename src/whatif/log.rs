//! Extracts a workload from a controller's Raft log, without modifying its data directory.

use std::collections::BTreeMap;
use std::path::Path;

use flurm_base::{JobId, Span, Time};
use flurm_host::controller::recovery::discarded_entries;
use flurm_model::{Cluster, Command, Event, Job, Limit};
use flurm_raft::{Archive, Archived};
use flurm_sched::RecordedJob;

use super::error::WhatifError;
use super::workload::{Record, Resources, Workload};

/// Files larger than this many bytes are skipped.
const FILE_BYTES_MAX: u64 = 4 << 30;

/// Reads every job that started.
pub(super) fn read(dir: &Path) -> Result<Workload, WhatifError> {
    let archive = Archive::read(&files(dir)?).map_err(WhatifError::Log)?;
    let mut cluster = match &archive.snapshot {
        Some(snapshot) => Cluster::restore(&snapshot.data).map_err(WhatifError::Snapshot)?,
        None => Cluster::default(),
    };
    let from = archive.snapshot.as_ref().map_or(0, |snapshot| snapshot.index + 1);
    let first = archive.entries.iter().map(|entry| entry.index).find(|index| *index >= from);
    if first.is_some_and(|first| first > from) {
        return Err(WhatifError::EntryMissing(from));
    }
    let mut collector = Collector::default();
    let committed = archive.committed.unwrap_or(0);
    let discarded = discarded_entries(&archive.entries);
    for entry in archive.entries {
        let Archived::Command(bytes) = entry.what else { continue };
        if entry.index < from || committed < entry.index || discarded.contains(&entry.index) {
            continue;
        }
        let command = Command::decode(&bytes)
            .map_err(|source| WhatifError::Undecodable { index: entry.index, source })?;
        for event in cluster.apply(&command).events {
            if let Event::JobEnded(job, _) = event {
                cluster.job(job).into_iter().for_each(|job| collector.note(job, job.end));
                let end =
                    cluster.job(job).filter(|job| job.start.is_some()).and_then(|job| job.end);
                collector.cleanups.extend(end.map(|end| cluster.updated().jobs.since(end)));
            }
        }
    }
    // Jobs that are still running are cut off at the latest job event.
    let last = cluster.jobs().filter_map(|job| job.end.max(job.start).max(Some(job.submit))).max();
    cluster.jobs().for_each(|job| collector.note(job, job.end.or(last)));
    Ok(collector.workload())
}

fn files(dir: &Path) -> Result<BTreeMap<String, Vec<u8>>, WhatifError> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        let is_reserve = entry.file_name() == flurm_raft::RESERVE_FILE;
        if metadata.is_file() && !is_reserve && metadata.len() <= FILE_BYTES_MAX {
            let bytes = std::fs::read(entry.path())?;
            files.insert(entry.file_name().to_string_lossy().into_owned(), bytes);
        }
    }
    Ok(files)
}

/// The last attempt of each job.
#[derive(Default)]
struct Collector {
    jobs: BTreeMap<JobId, (RecordedJob, Record)>,
    /// The time from each job's end until its last node was free.
    cleanups: Vec<Span>,
    never_ran: BTreeMap<JobId, ()>,
    uids: BTreeMap<String, u32>,
}

impl Collector {
    fn note(&mut self, job: &Job, end: Option<Time>) {
        let Some((start, end)) = job.start.zip(end) else {
            self.never_ran.insert(job.id, ());
            return;
        };
        self.never_ran.remove(&job.id);
        let mut spec = (*job.spec).clone();
        spec.partitions = job.partitions.to_vec();
        spec.time_limit = Some(job.time_limit).filter(|limit| *limit != Limit::Unlimited);
        // Scripts are large and not needed for replay.
        spec.batch = None;
        if let Some(name) = &spec.user_name {
            self.uids.insert(name.clone(), spec.uid);
        }
        let arrived = job.eligible.unwrap_or(job.submit).max(job.submit).min(start);
        let ran = if end > start { end.since(start) } else { Span(0) };
        let record = Record {
            submitted: job.submit,
            id: Some(job.id.0),
            task: job.array.as_ref().and_then(|array| Some((array.job.0, array.task?))),
            throttle: job.array.as_ref().and_then(|array| Some(array.running_max? as usize)),
            component: job.het.as_ref().map(|het| (het.leader.0, het.offset)),
            allocated: job.allocation.as_ref().map(|_| Resources::held_by(job)).unwrap_or_default(),
            is_reserved: spec.requests.reservation.is_some(),
            ..Record::default()
        };
        self.jobs
            .insert(job.id, (RecordedJob { arrived, started: Some(start), ran, spec }, record));
    }

    fn workload(mut self) -> Workload {
        self.cleanups.sort_unstable();
        let median = self.cleanups.get(self.cleanups.len() / 2).map_or(0, |span| span.as_secs());
        let (skipped, cleanup) = (self.never_ran.len(), Span::secs(median));
        let mut workload = Workload { uids: self.uids, skipped, cleanup, ..Workload::default() };
        self.jobs.into_values().for_each(|(job, record)| workload.add(job, record));
        workload
    }
}
