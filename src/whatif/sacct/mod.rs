//! Reads the jobs in the output of `sacct -P` from any cluster. Columns are identified by the header.

mod command_line;
mod readings;
mod requests;
mod rows;
pub(super) mod values;

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{Span, Time};
use flurm_model::{JobSpec, PartitionName, job_spec};
use flurm_sched::RecordedJob;

use self::command_line::CommandLine;
pub(super) use self::rows::Header;
use self::rows::Row;
use self::values::{duration, limit, time};
use super::Selection;
use super::error::WhatifError;
use super::workload::{Record, Workload};

/// First synthetic UID for users without a `UID` value.
const UID_FIRST: u32 = 100_000;
/// Columns that give the CPUs, in order of preference.
const CPUS: [&str; 5] = ["ReqCPUS", "AllocCPUS", "NCPUS", "ReqTRES", "AllocTRES"];
/// Columns that make a replay more faithful, each with those that can stand in for it.
const HELPFUL: [&[&str]; 13] = [
    &["JobID"],
    &["User", "UID"],
    &["Account"],
    &["QOS"],
    &["Partition"],
    &["Eligible"],
    &["Elapsed", "ElapsedRaw"],
    &["Timelimit", "TimelimitRaw"],
    &["Constraints"],
    &["ReqTRES"],
    &["AllocTRES"],
    &["NodeList"],
    &["SubmitLine"],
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
        let place = || format!("line {number}");
        match header.row(line, &mut lines).map(|row| row.filter(|row| !is_step(&header, row))) {
            Ok(Some(row)) => reader.add(&row, place)?,
            Ok(None) => continue,
            Err(error) => reader.workload.add_unreadable(|| format!("{}: {error}", place())),
        }
        has_jobs = true;
    }
    let is_missing = |names: &&[&str]| names.iter().all(|name| header.position(name).is_none());
    reader.workload.missing_columns =
        HELPFUL.into_iter().filter(is_missing).map(|it| it[0]).collect();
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

    /// Adds a row's job, or notes why it is unreadable under the name `place`.
    pub(super) fn add(
        &mut self,
        row: &Row<'_>,
        place: impl Fn() -> String,
    ) -> Result<(), WhatifError> {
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
        if let Err(error) = self.add_job(row) {
            self.workload.add_unreadable(|| format!("{}: {error}", place()));
        }
        Ok(())
    }

    fn add_job(&mut self, row: &Row<'_>) -> Result<(), WhatifError> {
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
        let mut record = record(row, submit);
        let component = record.component.map_or(0, |(_, offset)| offset as usize);
        let line = CommandLine::parse(row.get("SubmitLine").unwrap_or_default(), component);
        record.allocated = requests::add_resources(&mut spec, row, &line)?;
        record.throttle = line.get("array").and_then(|it| it.rsplit_once('%')?.1.parse().ok());
        requests::add_options(&mut spec, row, &line);
        self.workload.add(RecordedJob { arrived, started: Some(started), ran, spec }, record);
        Ok(())
    }
}

fn record(row: &Row<'_>, submitted: Time) -> Record {
    let pair = |separator| {
        let (job, part) = row.get("JobID")?.split_once(separator)?;
        job.parse().ok().zip(part.parse().ok())
    };
    let (task, component) = (pair('_'), pair('+'));
    let id = ["JobIDRaw", "JobID"].into_iter().find_map(|column| row.get(column)?.parse().ok());
    Record {
        submitted,
        id: id.or(component.and_then(|(first, offset): (u32, u32)| first.checked_add(offset))),
        task,
        component,
        nodes: row.get("NodeList").unwrap_or_default().to_owned(),
        is_rebuilt: true,
        is_reserved: row
            .get("Reservation")
            .or(row.get("ReservationId"))
            .is_some_and(|it| it != "0"),
        ..Record::default()
    }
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
    let uid = value(row, "UID", |text| text.parse::<u32>().ok())?;
    let user = text("User").or(text("UID")).unwrap_or_default();
    let next = UID_FIRST + u32::try_from(uids.len()).unwrap_or(0);
    let uid = *uids.entry(user.clone()).or_insert(uid.unwrap_or(next));
    let names = row.get("Partition").unwrap_or_default().split(',').filter(|name| !name.is_empty());
    let raw_limit = value(row, "TimelimitRaw", |text| limit(text, |text| text.parse().ok()))?;
    let minutes = |text: &str| u32::try_from(duration(text)?.div_ceil(60)).ok();
    Ok(job_spec! {
        name: text("JobName").unwrap_or_default(),
        uid,
        gid: uid,
        user_name: Some(user),
        account: text("Account"),
        qos: text("QOS"),
        partitions: names.map(PartitionName::from).collect(),
        time_limit: value(row, "Timelimit", |text| limit(text, minutes))?.or(raw_limit).flatten(),
        ..JobSpec::default()
    })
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
