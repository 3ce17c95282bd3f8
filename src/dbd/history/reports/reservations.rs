//! `sacctmgr show reservation` and `sreport reservation`.

use std::collections::BTreeMap;

use flurm_store::{StoreError, Tx};
use flurm_wire::UnixTime;
use flurm_wire::dbd::{ReservationCond, ReservationRecord, Tres};

use super::{Found, Scope, is_hidden};
use crate::history::period::{Period, or_open, overlap, seconds};
use crate::history::rows::{self, Job, Range, Record, Reservation, ReservationUsage};
use crate::history::terms::{self, Names, Nodes, Numbers};
use crate::history::{denied, tres};
use crate::{Context, private};

pub(super) fn reservations(scope: Scope, cond: &ReservationCond) -> Found<ReservationRecord> {
    let Scope { cx, catalog, tx } = scope;
    if is_hidden(cx, catalog, private::RESERVATIONS) {
        return Err(denied());
    }
    let (ids, names) = (Numbers::new(&cond.id_list), Names::new(&cond.name_list));
    let (nodes, start) = (Nodes::new(cond.nodes.as_deref())?, seconds(cond.time_start));
    let end = match seconds(cond.time_end) {
        0 if start != 0 => seconds(cx.now) + 1,
        end => or_open(end),
    };
    let accepts = |row: &Reservation| {
        row.time_start < end
            && or_open(row.time_end) >= start
            && ids.accepts(row.reservation_id)
            && names.accepts(&row.name)
            && nodes.accepts(&row.nodes)
    };
    let mut clusters = terms::clusters(catalog, &cond.cluster_list);
    clusters.sort();
    let mut found = Vec::new();
    for cluster in clusters {
        let ranges = Reservation::by_end(&cluster).overlapping(start, end);
        let mut rows = rows::select(tx, ranges, accepts)?;
        rows.sort_by(|one, other| {
            (one.time_start, &one.name).cmp(&(other.time_start, &other.name))
        });
        let used = allocated(cx, tx, if cond.with_usage == 0 { &[] } else { &rows })?;
        for (at, row) in rows.into_iter().enumerate() {
            let record = |(id, alloc_secs): (&u32, &u64)| Tres {
                id: *id,
                alloc_secs: *alloc_secs,
                ..Tres::default()
            };
            found.push(ReservationRecord {
                tres_list: used.get(&at).map(|sums| sums.iter().map(record).collect()),
                unused_wall: unused_wall(tx, &row)?,
                assocs: Some(row.assoc_ids),
                cluster: Some(row.cluster),
                comment: row.comment,
                flags: row.flags,
                id: row.reservation_id,
                name: Some(row.name),
                nodes: Some(row.nodes),
                node_inx: Some(row.node_indexes),
                time_end: UnixTime(row.time_end),
                time_force: UnixTime(row.time_forced),
                time_start: UnixTime(row.time_start),
                time_start_prev: UnixTime(0),
                tres_str: Some(row.tres),
            });
        }
    }
    Ok(found)
}

/// Returns the TRES-seconds of the jobs in each of `rows`, by its position.
fn allocated(
    cx: &Context,
    tx: &mut dyn Tx,
    rows: &[Reservation],
) -> Result<BTreeMap<usize, BTreeMap<u32, u64>>, StoreError> {
    let mut sums = BTreeMap::<usize, BTreeMap<u32, u64>>::new();
    let Some(first) = rows.first() else { return Ok(sums) };
    let interval = |row: &Reservation| (row.time_start, or_open(row.time_end).min(seconds(cx.now)));
    let end = rows.iter().map(|row| interval(row).1).max().unwrap_or_default();
    let ranges = Job::by_end(&first.cluster).overlapping(first.time_start, end);
    rows::each(tx, ranges, |job: Job| {
        let Some(run) = job.run().filter(|_| job.reservation_id != 0) else { return };
        let own =
            rows.iter().enumerate().filter(|(_, row)| row.reservation_id == job.reservation_id);
        for (at, row) in own {
            let seconds = overlap(run, interval(row)).cast_unsigned();
            for (id, count) in tres::parse(&job.tres_allocated).filter(|_| seconds != 0) {
                let sum = sums.entry(at).or_default().entry(id).or_default();
                *sum = sum.saturating_add(count.saturating_mul(seconds));
            }
        }
    })?;
    Ok(sums)
}

/// Returns the seconds in which a reservation was unused, up to the last rollup.
fn unused_wall(tx: &mut dyn Tx, row: &Reservation) -> Result<f64, StoreError> {
    let (cluster, period) = (row.cluster.as_str().into(), Period::Hour.name().into());
    let prefix = vec![cluster, period, row.reservation_id.into(), row.time_start.into()];
    let mut microseconds = 0.0;
    let hours = Range::indexed(ReservationUsage::TABLE, "by_reservation", prefix);
    rows::each(tx, [hours], |hour: ReservationUsage| {
        microseconds += hour.unused_microseconds as f64
    })?;
    Ok(microseconds / 1e6)
}
