//! Hourly, daily and monthly usage.
//!
//! The usage of an hour is a function of the stored records alone, and a record that changes an
//! hour which was rolled up marks it as stale. The result therefore does not depend on when or how
//! often [`roll_up`] runs.

mod changes;
mod deferred;
mod hour;
mod piece;

use flurm_base::Zone;
use flurm_base::calendar::DAY_S;
use flurm_store::{StoreError, Tx};

pub(super) use changes::Changes;
pub use deferred::{DeferredHour, HourUsage, RollupPiece, roll_up_or_defer};

use self::piece::Rollup;
use super::period::{Period, TIME_MAX, seconds};
use super::rows::{self, Progress, Range, Record};
use crate::{Catalog, Context};

/// Older hours are never rolled up, which bounds the work that a wrong time causes.
const LOOKBACK_S: i64 = 3653 * DAY_S;
/// Longer repetitions begin at most once an hour, so that a stream of them cannot occupy the store.
const LONG_REDO_S: i64 = 7 * DAY_S;

/// Does one bounded piece of the rollups that are due, and returns whether more remains.
pub fn roll_up(cx: &Context, _catalog: &Catalog, tx: &mut dyn Tx) -> Result<bool, StoreError> {
    let zone = &cx.settings.zone;
    let hour = Period::Hour.start(zone, seconds(cx.now)).max(0);
    let mut due = due(tx, hour)?.into_iter();
    let Some(mut progress) = due.next() else { return Ok(false) };
    step(zone, tx, &mut progress, hour)?;
    Ok(due.next().is_some() || is_due(&progress, hour))
}

/// Completes the rollups of `cluster` before `time` and makes them final.
pub(super) fn finalize(
    zone: &Zone,
    tx: &mut dyn Tx,
    cluster: &str,
    time: i64,
) -> Result<(), StoreError> {
    let (mut progress, _) = load(zone, tx, cluster, time)?;
    while settled_until(&progress) < time {
        progress.long_redo_hour = 0;
        let hour = progress.rolled_until.max(Period::Hour.end(zone, time - 1));
        step(zone, tx, &mut progress, hour)?;
    }
    progress.final_until = progress.final_until.max(time);
    progress.put(tx)
}

/// Marks an interval for a repetition that begins at once.
///
/// If it has an end in the future, the hours up to there are rolled up provisionally, as slurmdbd
/// does. That is the only way to see the usage of the current hour.
pub(super) fn repeat(
    cx: &Context,
    tx: &mut dyn Tx,
    cluster: &str,
    interval: (i64, i64),
) -> Result<(), StoreError> {
    let (zone, now) = (&cx.settings.zone, seconds(cx.now));
    let (mut progress, _) = load(zone, tx, cluster, now)?;
    mark(&mut progress, zone, now, interval);
    progress.long_redo_hour = 0;
    if interval.1 != TIME_MAX {
        let mut from = Period::Hour.start(zone, now).max(progress.final_until);
        let until = Period::Hour.start(zone, interval.1.min(now + DAY_S));
        while from < until {
            from = Rollup { zone, tx, cluster }.roll_hours(from, until)?;
        }
    }
    progress.put(tx)
}

/// Returns the time before which the usage of a cluster is up to date.
pub(super) fn settled_until(progress: &Progress) -> i64 {
    let pending =
        [(progress.stale_from, progress.stale_until), (progress.redo_from, progress.redo_until)];
    let pending = pending.into_iter().filter(|(from, until)| from < until);
    pending.fold(progress.rolled_until, |time, (from, _)| time.min(from))
}

/// Returns the progress of a cluster, and its stored value. A new cluster begins at `now`, and its
/// earlier records count as late ones.
pub(super) fn load(
    zone: &Zone,
    tx: &mut dyn Tx,
    cluster: &str,
    now: i64,
) -> Result<(Progress, Option<Progress>), StoreError> {
    let stored = Progress::get(tx, &[cluster.into()])?;
    let rolled_until = Period::Hour.start(zone, now).max(0);
    let new = || Progress { cluster: cluster.to_owned(), rolled_until, ..Progress::default() };
    Ok((stored.clone().unwrap_or_else(new), stored))
}

fn mark(progress: &mut Progress, zone: &Zone, now: i64, (from, until): (i64, i64)) {
    let from = Period::Hour.start(zone, from.max(now - LOOKBACK_S)).max(progress.final_until);
    let until = until.min(progress.rolled_until);
    if from >= until {
        return;
    }
    if progress.stale_from >= progress.stale_until {
        (progress.stale_from, progress.stale_until) = (from, until);
    }
    progress.stale_from = progress.stale_from.min(from);
    progress.stale_until = progress.stale_until.max(Period::Hour.end(zone, until - 1));
}

fn is_long(progress: &Progress) -> bool {
    progress.stale_until - progress.stale_from > LONG_REDO_S
}

fn is_due(progress: &Progress, hour: i64) -> bool {
    let is_stale = progress.stale_from < progress.stale_until;
    progress.rolled_until != hour
        || progress.redo_from < progress.redo_until
        || is_stale && !(is_long(progress) && progress.long_redo_hour == hour)
}

/// Returns the clusters that have a rollup to do before `hour`.
fn due(tx: &mut dyn Tx, hour: i64) -> Result<Vec<Progress>, StoreError> {
    rows::select(tx, [Range::of(Progress::TABLE, Vec::new())], |it| is_due(it, hour))
}

/// Returns the start of the first hour that has never been rolled up and is not too old for it.
fn first_new_hour(zone: &Zone, progress: &Progress, hour: i64) -> i64 {
    let from = progress.rolled_until.max(Period::Hour.start(zone, hour - LOOKBACK_S));
    from.max(progress.final_until.min(hour))
}

/// Begins to repeat the stale hours, unless a repetition is in progress.
fn begin_redo(progress: &mut Progress, hour: i64) {
    if progress.redo_from >= progress.redo_until {
        if is_long(progress) {
            progress.long_redo_hour = hour;
        }
        progress.redo_from = std::mem::take(&mut progress.stale_from);
        progress.redo_until = std::mem::take(&mut progress.stale_until);
    }
}

/// Notes that the repetition has reached `end`, and sums the day and the month if they are complete.
fn advance_redo(
    rollup: &mut Rollup,
    progress: &mut Progress,
    hour: i64,
    end: i64,
) -> Result<(), StoreError> {
    let (from, until) = (progress.redo_from, progress.redo_until.min(hour));
    let is_last = end >= until;
    rollup.roll_periods(from, if is_last { hour } else { end })?;
    (progress.redo_from, progress.redo_until) = if is_last { (0, 0) } else { (end, until) };
    Ok(())
}

/// Rolls up one piece before `hour`. New hours come first, so that late records cannot delay them.
fn step(
    zone: &Zone,
    tx: &mut dyn Tx,
    progress: &mut Progress,
    hour: i64,
) -> Result<(), StoreError> {
    let cluster = progress.cluster.clone();
    let mut rollup = Rollup { zone, tx, cluster: &cluster };
    if progress.rolled_until > hour {
        // The clock was set back.
        progress.rolled_until = hour;
    } else if progress.rolled_until < hour {
        let from = first_new_hour(zone, progress, hour);
        let end = if from < hour { rollup.roll_hours(from, hour)? } else { hour };
        rollup.roll_periods(from, end)?;
        progress.rolled_until = end;
    } else {
        begin_redo(progress, hour);
        let (from, until) = (progress.redo_from, progress.redo_until.min(hour));
        let end = if from < until { rollup.roll_hours(from, until)? } else { from };
        advance_redo(&mut rollup, progress, hour, end)?;
    }
    progress.put(tx)
}
