//! The rollup of an hour with many jobs, which are read outside of a write transaction.
//!
//! Every unfinished job counts towards an hour, so a long queue takes seconds to read. The hour is
//! first recorded as being repeated. A record that changes it later therefore marks it as stale,
//! and after a crash it is still due.

use flurm_base::Zone;
use flurm_store::{StoreError, Tx};

use super::hour::Hour;
use super::piece::Rollup;
use super::{advance_redo, begin_redo, due, first_new_hour, is_due, mark, step};
use crate::Context;
use crate::history::period::{Period, seconds};
use crate::history::rows::{Progress, Record};

/// The result of [`roll_up_or_defer`].
#[derive(Debug, Default)]
pub struct RollupPiece {
    /// Whether more rollups are due, a deferred one included.
    pub has_more: bool,
    /// The hour that was not rolled up because of its size.
    pub deferred: Option<DeferredHour>,
}

/// An hour that is due, and whose jobs have not been read yet.
#[derive(Debug)]
pub struct DeferredHour {
    zone: Zone,
    /// The hour begins at `redo_from`.
    progress: Progress,
}

/// The usage of a [`DeferredHour`].
pub struct HourUsage {
    deferred: DeferredHour,
    hours: Vec<Hour>,
    end: i64,
}

/// Like [`super::roll_up`], but defers an hour for which it would read more than `jobs_max` jobs.
pub fn roll_up_or_defer(
    cx: &Context,
    tx: &mut dyn Tx,
    jobs_max: usize,
) -> Result<RollupPiece, StoreError> {
    let (zone, now) = (&cx.settings.zone, seconds(cx.now));
    let hour = Period::Hour.start(zone, now).max(0);
    let mut due = due(tx, hour)?.into_iter();
    let Some(mut progress) = due.next() else { return Ok(RollupPiece::default()) };
    let is_redo = progress.rolled_until == hour;
    if is_redo {
        begin_redo(&mut progress, hour);
    }
    let from = if is_redo { progress.redo_from } else { first_new_hour(zone, &progress, hour) };
    let mut rollup = Rollup { zone, tx, cluster: &progress.cluster };
    if from >= hour || !rollup.has_more_jobs(from, jobs_max)? {
        step(zone, tx, &mut progress, hour)?;
        let has_more = due.next().is_some() || is_due(&progress, hour);
        return Ok(RollupPiece { has_more, deferred: None });
    }
    if !is_redo {
        // A later piece finds the hour among the repetitions.
        let end = Period::Hour.end(zone, from);
        progress.rolled_until = end;
        match progress.redo_from < progress.redo_until {
            true => mark(&mut progress, zone, now, (from, end)),
            false => (progress.redo_from, progress.redo_until) = (from, end),
        }
    }
    progress.put(tx)?;
    let deferred = is_redo.then(|| DeferredHour { zone: zone.clone(), progress });
    Ok(RollupPiece { has_more: true, deferred })
}

impl DeferredHour {
    /// Sums the hour, in a transaction that began after the one that deferred it was committed.
    pub fn read(self, tx: &mut dyn Tx) -> Result<HourUsage, StoreError> {
        let (cluster, from) = (&self.progress.cluster, self.progress.redo_from);
        let end = Period::Hour.end(&self.zone, from);
        let (hours, end) = Rollup { zone: &self.zone, tx, cluster }.read_hours(from, end)?;
        Ok(HourUsage { deferred: self, hours, end })
    }
}

impl HourUsage {
    /// Stores the usage, unless a purge has rolled up or removed the hour meanwhile.
    ///
    /// The caller must drop it instead if any other rollup has run since the hour was deferred.
    pub fn save(self, tx: &mut dyn Tx) -> Result<(), StoreError> {
        let DeferredHour { zone, progress: before } = self.deferred;
        let place = |it: &Progress| (it.rolled_until, it.redo_from, it.redo_until, it.final_until);
        let stored = Progress::get(tx, &[before.cluster.as_str().into()])?;
        let Some(mut progress) = stored.filter(|now| place(now) == place(&before)) else {
            return Ok(());
        };
        let mut rollup = Rollup { zone: &zone, tx, cluster: &before.cluster };
        rollup.save_hours(self.hours)?;
        advance_redo(&mut rollup, &mut progress, before.rolled_until, self.end)?;
        progress.put(tx)
    }
}
