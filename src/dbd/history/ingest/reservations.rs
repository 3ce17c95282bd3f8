//! Reports of reservations.

use flurm_store::StoreError;
use flurm_wire::NO_VAL64;
use flurm_wire::dbd::ReservationRecord;

use super::{Batch, invalid, update};
use crate::history::period::{or_open, seconds};
use crate::history::rows::{Range, Record, Reservation, length_class};
use crate::{Catalog, Refusal};

impl Batch<'_> {
    /// Returns the row with the report's ID and start time.
    fn reservation(&mut self, report: &ReservationRecord) -> Result<Option<Reservation>, Refusal> {
        let start = seconds(report.time_start);
        if report.id == 0 || start == 0 {
            return Err(invalid("a reservation needs an ID and a start time"));
        }
        let key = [self.cluster.as_str().into(), report.id.into(), start.into()];
        Ok(Reservation::get(self.tx, &key)?)
    }

    pub(super) fn add_reservation(
        &mut self,
        catalog: &Catalog,
        report: &ReservationRecord,
    ) -> Result<(), Refusal> {
        let stored = self.reservation(report)?;
        let blank = || Reservation { cluster: self.cluster.clone(), ..Reservation::default() };
        let row = updated(catalog, stored.clone().unwrap_or_else(blank), report);
        Ok(self.put_reservation(stored.as_ref(), Some(row))?)
    }

    /// Changes a reservation that has not begun. One that has begun is ended and continued in a
    /// new row, so that its past stays as it was.
    pub(super) fn modify_reservation(
        &mut self,
        catalog: &Catalog,
        report: &ReservationRecord,
    ) -> Result<(), Refusal> {
        let same = self.reservation(report)?;
        let (start, previous) = (seconds(report.time_start), seconds(report.time_start_prev));
        let range =
            Range::of(Reservation::TABLE, vec![self.cluster.as_str().into(), report.id.into()]);
        let before = if previous == 0 || previous == start {
            None
        } else if previous < start {
            range.between(previous, start).last::<Reservation>(self.tx)?
        } else {
            range.between(previous, previous + 1).last(self.tx)?
        };
        let before = before.filter(|row| row.is_deleted == 0);
        let blank = || Reservation { cluster: self.cluster.clone(), ..Reservation::default() };
        let row = updated(catalog, same.clone().or(before.clone()).unwrap_or_else(blank), report);
        if let Some(before) = before {
            let has_begun = before.time_start <= seconds(self.cx.now) && before.time_start < start;
            let time_end = or_open(before.time_end).min(start);
            let past = has_begun.then(|| Reservation { time_end, ..before.clone() });
            self.put_reservation(Some(&before), past)?;
        }
        Ok(self.put_reservation(same.as_ref(), Some(row))?)
    }

    /// Ends a reservation at `time_start_prev`, or forgets it if it had not begun by then.
    pub(super) fn remove_reservation(&mut self, report: &ReservationRecord) -> Result<(), Refusal> {
        let Some(stored) = self.reservation(report)? else { return Ok(()) };
        let time = seconds(report.time_start_prev);
        let time_end = or_open(stored.time_end).min(time);
        let past = Reservation { time_end, is_deleted: 1, ..stored.clone() };
        Ok(self.put_reservation(Some(&stored), (stored.time_start <= time).then_some(past))?)
    }

    fn put_reservation(
        &mut self,
        stored: Option<&Reservation>,
        mut row: Option<Reservation>,
    ) -> Result<(), StoreError> {
        if let Some(row) = &mut row {
            row.length_class = length_class(row.time_start, row.time_end);
        }
        let interval = |row: &Reservation| (row.time_start, or_open(row.time_end));
        let is_alike = stored.zip(row.as_ref()).is_some_and(|(old, new)| {
            (old.flags, &old.nodes, &old.tres, &old.assoc_ids, &old.qos_ids)
                == (new.flags, &new.nodes, &new.tres, &new.assoc_ids, &new.qos_ids)
        });
        self.changes.replace(stored.map(interval), row.as_ref().map(interval), is_alike);
        match row {
            Some(row) => row.put(self.tx),
            None => stored.map_or(Ok(()), |stored| stored.delete(self.tx)),
        }
    }
}

fn updated(catalog: &Catalog, mut row: Reservation, report: &ReservationRecord) -> Reservation {
    row.reservation_id = report.id;
    row.time_start = seconds(report.time_start);
    row.is_deleted = 0;
    if report.time_end.0 != 0 {
        row.time_end = seconds(report.time_end);
    }
    if report.time_force.0 != 0 {
        row.time_forced = seconds(report.time_force);
    }
    if report.flags != NO_VAL64 {
        row.flags = report.flags;
    }
    if let Some(assocs) = &report.assocs {
        // Negative IDs are excluded associations, which are not charged.
        let ids: Vec<u32> = assocs.split(',').filter_map(|id| id.parse().ok()).collect();
        let list = |ids: &mut dyn Iterator<Item = u32>| {
            ids.map(|id| id.to_string()).collect::<Vec<_>>().join(",")
        };
        row.assoc_ids = list(&mut ids.iter().copied());
        row.qos_ids = list(&mut ids.iter().map(|id| catalog.default_qos(&row.cluster, *id)));
    }
    update(&mut row.name, report.name.as_ref());
    update(&mut row.nodes, report.nodes.as_ref());
    update(&mut row.node_indexes, report.node_inx.as_ref());
    update(&mut row.tres, report.tres_str.as_ref());
    update(&mut row.comment, report.comment.as_ref());
    row
}
