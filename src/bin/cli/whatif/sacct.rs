//! Reads the jobs in the output of `sacct -P` from any cluster. Columns are identified by the header.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{Span, Time};
use flurm_model::{JobSpec, Limit, PartitionName, Size};
use flurm_sched::RecordedJob;

use super::error::WhatifError;
use super::sacct_rows::{Header, Row};
use super::sacct_values::{count, duration, memory, time, tres};
use super::{Origin, Selection, Workload, sacct_requests};

/// First synthetic UID for users without a `UID` value.
const UID_FIRST: u32 = 100_000;
/// Columns that give the CPUs, in order of preference.
const CPUS: [&str; 5] = ["ReqCPUS", "AllocCPUS", "NCPUS", "ReqTRES", "AllocTRES"];
/// Columns that affect a replay.
const USED: [&str; 23] = [
    "Account",
    "AllocCPUS",
    "AllocTRES",
    "Cluster",
    "Elapsed",
    "ElapsedRaw",
    "Eligible",
    "End",
    "JobID",
    "JobIDRaw",
    "NCPUS",
    "NNodes",
    "Partition",
    "QOS",
    "ReqCPUS",
    "ReqMem",
    "ReqTRES",
    "Start",
    "Submit",
    "Timelimit",
    "TimelimitRaw",
    "UID",
    "User",
];
/// States that a job can reach without starting.
const UNSTARTED: [&str; 4] = ["CANCELLED", "DEADLINE", "PENDING", "REVOKED"];

/// Reads every job that ran and ended.
pub(super) fn parse(text: &str, selection: &Selection) -> Result<Workload, WhatifError> {
    let mut lines = (1..).zip(text.lines()).peekable();
    let header = Header::find(&mut lines)?;
    if CPUS.iter().all(|column| header.position(column).is_none()) {
        return Err(WhatifError::NoCpuColumn);
    }
    let mut reader = Reader::new(selection);
    let mut has_jobs = false;
    while let Some((number, line)) = lines.next() {
        let row = header.row(line, &mut lines, &USED);
        let read = row.and_then(|row| match row.filter(|row| !is_step(&header, row)) {
            Some(row) => {
                has_jobs = true;
                reader.add(&row)
            }
            None => Ok(()),
        });
        read.map_err(|error| WhatifError::Line { number, source: Box::new(error) })?;
    }
    has_jobs.then_some(reader.workload).ok_or(WhatifError::NoJobRows)
}

/// Without an ID, steps are recognized by the cells that only jobs have.
fn is_step(header: &Header, row: &Row<'_>) -> bool {
    match job_id(row) {
        Some(id) => id.contains('.'),
        None => {
            let present = |column: &&str| header.position(column).is_some();
            let of_jobs = ["User", "Partition", "Timelimit"].into_iter().find(present);
            of_jobs.is_some_and(|column| row.get(column).is_none())
        }
    }
}

fn job_id<'a>(row: &'a Row<'_>) -> Option<&'a str> {
    row.get("JobID").or(row.get("JobIDRaw"))
}

/// Collects the jobs of rows.
pub(super) struct Reader<'s> {
    selection: &'s Selection,
    pub(super) workload: Workload,
    cluster: Option<String>,
    /// IDs with submit and start times. Exports of adjacent periods both list the jobs that span them.
    seen: BTreeSet<(String, Time, Option<Time>)>,
}

impl<'s> Reader<'s> {
    pub(super) fn new(selection: &'s Selection) -> Self {
        Self { selection, workload: Workload::default(), cluster: None, seen: BTreeSet::new() }
    }

    pub(super) fn add(&mut self, row: &Row<'_>) -> Result<(), WhatifError> {
        if let Some(cluster) = row.get("Cluster") {
            self.workload.names_clusters = true;
            if self.selection.cluster.as_ref().is_some_and(|own| !own.eq_ignore_ascii_case(cluster))
            {
                return Ok(());
            }
            let first = self.cluster.get_or_insert_with(|| cluster.to_owned());
            if first != cluster {
                return Err(WhatifError::SeveralClusters {
                    first: first.clone(),
                    cluster: cluster.to_owned(),
                });
            }
        }
        let submit = time_in(row, "Submit")?.ok_or(WhatifError::NoSubmit)?;
        if Some(submit) < self.selection.since {
            return Ok(());
        }
        let (start, end) = (time_in(row, "Start")?, time_in(row, "End")?);
        if job_id(row).is_some_and(|id| !self.seen.insert((id.to_owned(), submit, start))) {
            return Ok(());
        }
        let Some(started) = start.filter(|start| has_run(row, Some(*start) == end)) else {
            self.workload.skipped += 1;
            return Ok(());
        };
        let Some(end) = end else {
            self.workload.unfinished += 1;
            return Ok(());
        };
        let arrived = time_in(row, "Eligible")?.unwrap_or(submit).max(submit).min(started);
        let (ran, mut spec) = (run_time(row, started, end)?, spec(row, &mut self.workload.uids)?);
        sacct_requests::add(&mut spec, row);
        let (cpus, job) =
            (spec.size.cpus_min, RecordedJob { arrived, started: Some(started), ran, spec });
        self.workload.add(job, cpus, origin(row, submit));
        Ok(())
    }
}

fn origin(row: &Row<'_>, submitted: Time) -> Origin {
    let task = |id: &str| {
        let (array, task) = id.split_once('_')?;
        array.parse().ok().zip(task.parse().ok())
    };
    let id = ["JobIDRaw", "JobID"].into_iter().find_map(|column| row.get(column)?.parse().ok());
    Origin { submitted, id, task: row.get("JobID").and_then(task) }
}

/// Older releases give a job that is cancelled while pending the same `Start` and `End`.
fn has_run(row: &Row<'_>, ends_at_start: bool) -> bool {
    let state = row.get("State").map(str::to_uppercase);
    match (row.get("NodeList"), state) {
        (Some(nodes), _) => !nodes.eq_ignore_ascii_case("None assigned"),
        (None, Some(state)) if ends_at_start => {
            !UNSTARTED.iter().any(|word| state.starts_with(word))
        }
        (None, _) => !ends_at_start,
    }
}

/// Prefers `Elapsed`, which excludes suspensions and is unaffected by daylight saving time.
fn run_time(row: &Row<'_>, start: Time, end: Time) -> Result<Span, WhatifError> {
    let raw = value(row, "ElapsedRaw", |text| text.parse::<u32>().ok())?;
    if let Some(seconds) = raw.map(u64::from).or(value(row, "Elapsed", duration)?) {
        return Ok(Span::secs(seconds));
    }
    // Local time goes back an hour when daylight saving time ends.
    let end = if end < start { end + Span::secs(3_600) } else { end };
    if end < start { Err(WhatifError::EndBeforeStart) } else { Ok(end.since(start)) }
}

fn spec(row: &Row<'_>, uids: &mut BTreeMap<String, u32>) -> Result<JobSpec, WhatifError> {
    let text = |column| row.get(column).map(str::to_owned);
    let of_tres =
        |name| row.get("ReqTRES").or(row.get("AllocTRES")).and_then(|list| tres(list, name));
    let uid = value(row, "UID", |text| text.parse::<u32>().ok())?;
    let user = text("User").or(text("UID")).unwrap_or_default();
    let next = UID_FIRST + u32::try_from(uids.len()).unwrap_or(0);
    let uid = *uids.entry(user.clone()).or_insert(uid.unwrap_or(next));
    let mut cpus = of_tres("cpu").and_then(count);
    for column in ["NCPUS", "AllocCPUS", "ReqCPUS"] {
        cpus = value(row, column, count)?.filter(|cpus| *cpus > 0).or(cpus);
    }
    let cpus = cpus.ok_or(WhatifError::NoCpus)?.max(1);
    let nodes =
        value(row, "NNodes", count)?.or(of_tres("node").and_then(count)).unwrap_or(1).max(1);
    let requested = value(row, "ReqMem", |text| memory(text, nodes))?.flatten();
    let size = Size {
        tasks: Some(cpus),
        cpus_min: cpus,
        nodes_min: nodes,
        memory: requested.or(of_tres("mem").and_then(|text| memory(text, nodes)).flatten()),
        ..Size::default()
    };
    let names = row.get("Partition").unwrap_or_default().split(',').filter(|name| !name.is_empty());
    let raw_limit = value(row, "TimelimitRaw", |text| limit(text, |text| text.parse().ok()))?;
    let minutes = |text: &str| u32::try_from(duration(text)?.div_ceil(60)).ok();
    Ok(JobSpec {
        name: text("JobName").unwrap_or_default(),
        uid,
        gid: uid,
        user_name: Some(user),
        account: text("Account"),
        qos: text("QOS"),
        partitions: names.map(PartitionName::from).collect(),
        time_limit: value(row, "Timelimit", |text| limit(text, minutes))?.or(raw_limit).flatten(),
        size,
        ..JobSpec::default()
    })
}

/// Parses a time limit. The inner `None` leaves it to the partition.
fn limit(text: &str, minutes: impl Fn(&str) -> Option<u32>) -> Option<Option<Limit>> {
    match ["UNLIMITED", "Partition_Limit", "INVALID"]
        .iter()
        .any(|word| word.eq_ignore_ascii_case(text))
    {
        true => Some(None),
        false => minutes(text).map(|minutes| (minutes > 0).then_some(Limit::Max(minutes))),
    }
}

/// Parses a cell; `None` if it has no value.
fn value<T>(
    row: &Row<'_>,
    column: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, WhatifError> {
    let parsed = |text| {
        parse(text).ok_or_else(|| WhatifError::InvalidValue {
            column: column.to_owned(),
            value: text.to_owned(),
        })
    };
    row.get(column).map(parsed).transpose()
}

fn time_in(row: &Row<'_>, column: &str) -> Result<Option<Time>, WhatifError> {
    let hint = |error| WhatifError::TimeFormat(Box::new(error));
    value(row, column, time).map_err(hint)
}
