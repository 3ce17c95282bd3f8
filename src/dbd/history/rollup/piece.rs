//! The reading of records and the writing of usage for one piece of a rollup.

use std::collections::BTreeMap;

use flurm_base::Zone;
use flurm_store::{Row, StoreError, Table, Tx, Value};

use super::hour::Hour;
use crate::history::period::{Period, or_open};
use crate::history::rows::{
    self, Event, Job, PAGE_ROWS, Range, Record, Reservation, Suspension, USAGE_TABLES,
};

/// A piece extends to the end of its day if it has fewer jobs than this, and else is one hour.
const DAY_JOBS_MAX: usize = if cfg!(test) { 8 } else { 2048 };

/// The rollups of one cluster, within a transaction.
pub(super) struct Rollup<'a> {
    pub(super) zone: &'a Zone,
    pub(super) tx: &'a mut dyn Tx,
    pub(super) cluster: &'a str,
}

impl Rollup<'_> {
    /// Rolls up one or more hours of one day from `from` on, and returns where it stopped.
    pub(super) fn roll_hours(&mut self, from: i64, until: i64) -> Result<i64, StoreError> {
        let (hours, end) = self.read_hours(from, until)?;
        self.save_hours(hours)?;
        Ok(end)
    }

    /// Whether the rollup of the hour at `from` reads more than `count` jobs.
    pub(super) fn has_more_jobs(&mut self, from: i64, count: usize) -> Result<bool, StoreError> {
        let (mut missing, end) = (count.saturating_add(1), Period::Hour.end(self.zone, from));
        for mut range in Job::by_end(self.cluster).overlapping(from, end) {
            missing -= range.keys::<u32>(self.tx, "job_id", missing)?.len();
        }
        Ok(missing == 0)
    }

    /// Sums the hours of [`Self::roll_hours`], and returns them with their end.
    pub(super) fn read_hours(
        &mut self,
        from: i64,
        until: i64,
    ) -> Result<(Vec<Hour>, i64), StoreError> {
        let (zone, tx, cluster) = (self.zone, &mut *self.tx, self.cluster);
        let first_end = Period::Hour.end(zone, from);
        let mut until = until.min(Period::Day.end(zone, from)).max(first_end);
        let mut ranges = Job::by_end(cluster).overlapping(from, until);
        let mut jobs = Vec::new();
        if until > first_end {
            let rows = rows::first_rows(tx, ranges.clone(), DAY_JOBS_MAX)?;
            if rows.len() < DAY_JOBS_MAX {
                jobs = rows.into_iter().map(Job::from_row).collect::<Result<_, _>>()?;
                ranges.clear();
            } else {
                until = first_end;
                ranges = Job::by_end(cluster).overlapping(from, until);
            }
        }
        let touches = |start: i64, end: i64| start < until && or_open(end) > from;
        let events = Event::by_end(cluster).overlapping(from, until);
        let mut events =
            rows::select(tx, events, |row: &Event| touches(row.time_start, row.time_end))?;
        events.sort_by_key(|event| event.time_start);
        let reservations = Reservation::by_end(cluster).overlapping(from, until);
        let reservations = rows::select(tx, reservations, |row: &Reservation| {
            touches(row.time_start, row.time_end)
        })?;

        let (mut hours, mut start) = (Vec::new(), from);
        while start < until {
            let end = Period::Hour.end(zone, start);
            hours.push(Hour::new((start, end), &events, &reservations));
            start = end;
        }
        add_jobs(tx, &mut hours, &jobs)?;
        for mut range in ranges {
            while !range.is_done() {
                let jobs = range.page(tx)?;
                add_jobs(tx, &mut hours, &jobs)?;
            }
        }
        Ok((hours, start))
    }

    /// Replaces the stored usage of `hours`.
    pub(super) fn save_hours(&mut self, hours: Vec<Hour>) -> Result<(), StoreError> {
        for hour in hours {
            clear(self.tx, self.cluster, Period::Hour, hour.start())?;
            hour.save(self.tx, self.cluster)?;
        }
        Ok(())
    }

    /// Sums the day and the month that contain `time`, if their hours end by `until`.
    pub(super) fn roll_periods(&mut self, time: i64, until: i64) -> Result<(), StoreError> {
        let (zone, tx, cluster) = (self.zone, &mut *self.tx, self.cluster);
        for (period, part) in [(Period::Day, Period::Hour), (Period::Month, Period::Day)] {
            let (start, end) = (period.start(zone, time).max(0), period.end(zone, time));
            if end > until {
                break;
            }
            clear(tx, cluster, period, start)?;
            for table in USAGE_TABLES {
                let parts = Range::of(table, vec![cluster.into(), part.name().into()]);
                for (ids, sums) in sum(tx, table, parts.between(start, end))? {
                    let key =
                        [cluster.into(), period.name().into(), start.into()].into_iter().chain(ids);
                    tx.put(table, key.chain(sums.into_iter().map(Value::Int)).collect())?;
                }
            }
        }
        Ok(())
    }
}

fn add_jobs(tx: &mut dyn Tx, hours: &mut [Hour], jobs: &[Job]) -> Result<(), StoreError> {
    let suspensions = Suspension::of(tx, jobs)?;
    for job in jobs {
        let own = suspensions.get(&(job.job_id, job.time_submit)).map_or(&[][..], Vec::as_slice);
        hours.iter_mut().for_each(|hour| hour.add_job(job, own));
    }
    Ok(())
}

/// Sums rows of usage by the key columns that follow the time.
fn sum(
    tx: &mut dyn Tx,
    table: &Table,
    mut range: Range,
) -> Result<BTreeMap<Row, Vec<i64>>, StoreError> {
    let columns = &table.columns[table.key..];
    let mut sums = BTreeMap::<Row, Vec<i64>>::new();
    while !range.is_done() {
        for row in range.rows(tx, PAGE_ROWS)? {
            let ids = row[3..table.key].to_vec();
            let totals = sums.entry(ids).or_insert_with(|| vec![0; columns.len()]);
            for ((total, value), column) in totals.iter_mut().zip(&row[table.key..]).zip(columns) {
                let value = value.int().unwrap_or_default();
                let is_count = column.name == "tres_count";
                *total = if is_count { value.max(*total) } else { total.saturating_add(value) };
            }
        }
    }
    Ok(sums)
}

fn clear(tx: &mut dyn Tx, cluster: &str, period: Period, start: i64) -> Result<(), StoreError> {
    let prefix = [cluster.into(), period.name().into(), start.into()];
    USAGE_TABLES.into_iter().try_for_each(|table| tx.delete(table, &prefix))
}
