//! The choice of the rows that a purge removes.

use std::collections::BTreeSet;

use flurm_base::{Zone, hex};
use flurm_store::{Row, StoreError, Table, Tx};
use flurm_wire::dbd::ArchiveCond;
use flurm_wire::{Errno, NO_VAL};

use super::{Batch, Edit, file};
use crate::history::period::{self, Period, seconds};
use crate::history::rows::{
    self, Event, Job, Range, Record, Reservation, Step, Suspension, Text, TextKind, TextUse,
    Transaction, USAGE_TABLES,
};
use crate::history::{denied, rollup, terms};
use crate::{Catalog, Context, Refusal};

/// Rows of one table in a batch.
const BATCH_ROWS: usize = if cfg!(test) { 4 } else { 10_000 };
/// A batch of jobs ends with the job that brings it to this many steps and suspensions.
const BATCH_STEPS: u64 = 40_000;
/// A batch of texts ends with the text that brings it to this size.
const BATCH_TEXT_BYTES: usize = 16 << 20;
/// Parts of an age (slurmdb.h, `SLURMDB_PURGE_*`).
const COUNT: u32 = 0xffff;
const UNITS: [(u32, Period); 3] =
    [(1 << 16, Period::Hour), (1 << 17, Period::Day), (1 << 18, Period::Month)];
const ARCHIVE: u32 = 1 << 19;

type Tables = Vec<(&'static Table, Vec<Row>)>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Events,
    Reservations,
    Suspensions,
    Steps,
    Jobs,
    Texts(TextKind),
    Usage,
    Transactions,
}

/// Returns the next batch that `cond` purges, with a file if its ages say so; `None` when done.
///
/// Records are purged only from hours that have been rolled up.
pub fn next_batch(
    cx: &Context,
    catalog: &Catalog,
    tx: &mut dyn Tx,
    cond: &ArchiveCond,
) -> Result<Option<Batch>, Refusal> {
    if !catalog.is_administrator(cx.caller) {
        return Err(denied());
    }
    if cond.archive_script.as_ref().is_some_and(|script| !script.is_empty()) {
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, "archive scripts are not supported"));
    }
    let (zone, now) = (&cx.settings.zone, seconds(cx.now));
    let mut ages = Vec::new();
    for (kind, age) in kinds(cond).into_iter().filter(|(_, age)| is_set(*age)) {
        let unit = UNITS.iter().find(|(bit, _)| age & bit != 0);
        let (_, unit) =
            unit.ok_or_else(|| Refusal::new(Errno::SLURM_ERROR, "a purge age has no unit"))?;
        ages.push((kind, unit.shift(zone, now, -i64::from(age & COUNT)), age & ARCHIVE != 0));
    }
    // Steps and suspensions leave with their job.
    let archives_parts =
        ages.iter().any(|age| matches!(age, (Kind::Steps | Kind::Suspensions, _, true)));
    for cluster in terms::clusters(catalog, &cond.job_cond.cluster_list) {
        let settled = rollup::settled_until(&rollup::load(zone, tx, &cluster, now)?.0);
        for (kind, before, is_archived) in ages.iter().copied() {
            let is_counted = !matches!(kind, Kind::Steps | Kind::Texts(_) | Kind::Transactions);
            let before = if kind == Kind::Transactions { before } else { before.min(settled) };
            let mut tables = select(zone, tx, &cluster, kind, before)?;
            tables.retain(|(_, rows)| !rows.is_empty());
            if !tables.is_empty() {
                let edit = Edit {
                    horizon: is_counted.then(|| (cluster.clone(), horizon(zone, &tables, before))),
                    zone: zone.clone(),
                    deletions: tables.iter().map(keys).collect(),
                    insertions: Vec::new(),
                };
                let is_archived = is_archived || kind == Kind::Jobs && archives_parts;
                let file = is_archived.then(|| named_file(zone, &cluster, before, tables));
                return Ok(Some(Batch { file, edit }));
            }
        }
    }
    Ok(None)
}

const fn is_set(age: u32) -> bool {
    age != NO_VAL && age & !ARCHIVE != 0
}

fn kinds(cond: &ArchiveCond) -> [(Kind, u32); 9] {
    let or_job = |age| if is_set(age) { age } else { cond.purge_job };
    [
        (Kind::Events, cond.purge_event),
        (Kind::Reservations, cond.purge_resv),
        (Kind::Jobs, cond.purge_job),
        (Kind::Suspensions, cond.purge_suspend),
        (Kind::Steps, cond.purge_step),
        (Kind::Texts(TextKind::Script), or_job(cond.purge_jobscript)),
        (Kind::Texts(TextKind::Environment), or_job(cond.purge_jobenv)),
        (Kind::Usage, cond.purge_usage),
        (Kind::Transactions, cond.purge_txn),
    ]
}

fn keys((table, rows): &(&'static Table, Vec<Row>)) -> (String, Vec<Row>) {
    (table.name.into(), rows.iter().map(|row| row[..table.key].to_vec()).collect())
}

/// Returns the end of the last hour in whose usage the rows count.
fn horizon(zone: &Zone, tables: &Tables, before: i64) -> i64 {
    let (table, rows) = &tables[0];
    let column = table.columns.iter().position(|column| column.name == "time_end");
    let last = column.and_then(|at| rows.iter().filter_map(|row| row[at].int()).max());
    last.map_or(before, |end| Period::Hour.end(zone, end - 1))
}

/// The name ends with a part of the checksum, so that batches never overwrite each other.
fn named_file(zone: &Zone, cluster: &str, before: i64, tables: Tables) -> (String, Vec<u8>) {
    let table = tables[0].0.name;
    let bytes = file::encode(tables);
    let cluster = cluster.replace(|letter: char| !letter.is_alphanumeric() && letter != '-', "_");
    let (time, checksum) = (period::text(zone, before), hex::encode(&bytes[bytes.len() - 8..]));
    (format!("{cluster}_{table}_archive_{time}_{checksum}"), bytes)
}

fn select(
    zone: &Zone,
    tx: &mut dyn Tx,
    cluster: &str,
    kind: Kind,
    before: i64,
) -> Result<Tables, StoreError> {
    let ended =
        |table| vec![Range::indexed(table, "by_end", vec![cluster.into()]).between(1, before)];
    let (table, ranges) = match kind {
        Kind::Jobs => return jobs(tx, cluster, before),
        Kind::Texts(kind) => return texts(tx, cluster, kind, before),
        Kind::Usage => return usage(zone, tx, cluster, before),
        Kind::Events => (Event::TABLE, Event::by_end(cluster).ended_before(before)),
        Kind::Reservations => {
            (Reservation::TABLE, Reservation::by_end(cluster).ended_before(before))
        }
        Kind::Suspensions => (Suspension::TABLE, ended(Suspension::TABLE)),
        Kind::Steps => (Step::TABLE, ended(Step::TABLE)),
        Kind::Transactions => {
            let all = Range::indexed(Transaction::TABLE, "by_time", Vec::new());
            (Transaction::TABLE, vec![all.between(0, before)])
        }
    };
    Ok(vec![(table, rows::first_rows(tx, ranges, BATCH_ROWS)?)])
}

fn jobs(tx: &mut dyn Tx, cluster: &str, before: i64) -> Result<Tables, StoreError> {
    let (mut jobs, mut parts) = (Vec::new(), 0);
    for row in rows::first_rows(tx, Job::by_end(cluster).ended_before(before), BATCH_ROWS)? {
        let job = Job::from_row(row)?;
        parts += u64::from(job.step_count) + u64::from(job.suspension_count);
        jobs.push(job);
        if parts >= BATCH_STEPS {
            break;
        }
    }
    let attempts: BTreeSet<_> = jobs.iter().map(|job| (job.job_id, job.time_submit)).collect();
    let ids: BTreeSet<u32> = jobs.iter().map(|job| job.job_id).collect();
    let mut steps = Step::get_many(tx, &Job::prefixes(cluster, ids))?;
    steps.retain(|step| attempts.contains(&(step.job_id, step.job_time_submit)));
    let suspensions = Suspension::of(tx, &jobs)?;
    Ok(vec![
        (Job::TABLE, jobs.iter().map(Job::to_row).collect()),
        (Step::TABLE, steps.iter().map(Step::to_row).collect()),
        (Suspension::TABLE, suspensions.values().flatten().map(Suspension::to_row).collect()),
    ])
}

/// Selects the texts whose jobs have all ended before `before`.
fn texts(
    tx: &mut dyn Tx,
    cluster: &str,
    kind: TextKind,
    before: i64,
) -> Result<Tables, StoreError> {
    let prefix = vec![cluster.into(), kind.name().into()];
    let mut range = Range::indexed(TextUse::TABLE, "by_use", prefix).between(0, before);
    if rows::first_rows(tx, [range.clone()], 1)?.is_empty() {
        return Ok(Vec::new());
    }
    let mut needed = BTreeSet::new();
    rows::each(tx, [Job::unfinished(cluster)], |job: Job| {
        needed.extend(job.hash(kind).map(str::to_owned))
    })?;
    let (mut texts, mut uses, mut size) = (Vec::new(), Vec::new(), 0);
    while !range.is_done() && uses.len() < BATCH_ROWS && size < BATCH_TEXT_BYTES {
        for old in range.page::<TextUse>(tx)? {
            if size < BATCH_TEXT_BYTES && !needed.contains(&old.hash) {
                let text = Text::get(tx, &kind.key(cluster, &old.hash))?;
                size += text.as_ref().map_or(0, |text| text.content.len());
                texts.extend(text.as_ref().map(Text::to_row));
                uses.push(old.to_row());
            }
        }
    }
    Ok(vec![(Text::TABLE, texts), (TextUse::TABLE, uses)])
}

/// Selects usage. Hours leave by whole days and days by whole months, because a late record has
/// the day and the month summed again.
fn usage(zone: &Zone, tx: &mut dyn Tx, cluster: &str, before: i64) -> Result<Tables, StoreError> {
    let (day, month) = (Period::Day.start(zone, before), Period::Month.start(zone, before));
    let limits = [(Period::Hour, day), (Period::Day, month), (Period::Month, month)];
    let old_rows = |table| {
        let ranges = limits.map(|(period, limit)| {
            Range::of(table, vec![cluster.into(), period.name().into()]).between(0, limit)
        });
        Ok((table, rows::first_rows(tx, ranges, BATCH_ROWS)?))
    };
    USAGE_TABLES.into_iter().map(old_rows).collect()
}
