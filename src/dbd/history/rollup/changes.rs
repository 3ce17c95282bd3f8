//! The hours whose usage a batch of reports changes.

use std::collections::BTreeMap;

use flurm_base::planted;
use flurm_store::{StoreError, Tx};

use crate::Context;
use crate::history::period::seconds;
use crate::history::rows::{Job, Record};
use crate::history::tres;

type Interval = (i64, i64);

/// Collects the times at which old and new rows differ in what the rollup reads.
#[derive(Debug, Default)]
pub(in crate::history) struct Changes {
    hull: Option<Interval>,
    /// Steps in the number of waiting CPUs, by reservation and time. When a task leaves its array,
    /// its wait moves to a new record, and the steps cancel out.
    waiting: BTreeMap<(u32, i64), i128>,
}

impl Changes {
    fn mark(&mut self, (from, until): Interval) {
        if from < until {
            let (first, last) = self.hull.unwrap_or((from, until));
            self.hull = Some((first.min(from), last.max(until)));
        }
    }

    /// Notes that a row changed only in its interval.
    pub(in crate::history) fn interval(&mut self, old: Option<Interval>, new: Option<Interval>) {
        self.replace(old, new, true);
    }

    /// Notes a change of a row; `is_alike` if its usage per second is the same.
    pub(in crate::history) fn replace(
        &mut self,
        old: Option<Interval>,
        new: Option<Interval>,
        is_alike: bool,
    ) {
        match old.zip(new).filter(|_| is_alike) {
            Some((old, new)) => {
                self.mark((old.0.min(new.0), old.0.max(new.0)));
                self.mark((old.1.min(new.1), old.1.max(new.1)));
            }
            None => old.into_iter().chain(new).for_each(|interval| self.mark(interval)),
        }
    }

    pub(in crate::history) fn job(&mut self, old: Option<&Job>, new: &Job) {
        let payer = |job: &Job| (job.assoc_id, job.qos_id, job.wckey_id, job.reservation_id);
        let is_alike =
            old.is_some_and(|old| payer(old) == payer(new) && timed_tres(old).eq(timed_tres(new)));
        self.replace(old.and_then(Job::run), new.run(), is_alike);
        let energy = |job: &Job| {
            let joules = tres::count(&job.tres_allocated, tres::ENERGY);
            (joules != 0 && job.time_start != 0 && job.time_end != 0)
                .then_some((job.time_end, joules))
        };
        if !is_alike || old.and_then(energy) != energy(new) {
            for (end, _) in old.into_iter().chain([new]).filter_map(energy) {
                self.mark((end - 1, end));
            }
        }
        for (job, sign) in old.map(|old| (old, -1)).into_iter().chain([(new, 1)]) {
            if let Some((from, until)) = job.wait() {
                let cpus = sign * job.waiting_cpus();
                *self.waiting.entry((job.reservation_id, from)).or_default() += cpus;
                *self.waiting.entry((job.reservation_id, until)).or_default() -= cpus;
            }
        }
    }

    /// Marks the changed hours that were rolled up already.
    pub(in crate::history) fn save(
        mut self,
        cx: &Context,
        tx: &mut dyn Tx,
        cluster: &str,
    ) -> Result<(), StoreError> {
        // The steps of a reservation sum to 0, so the total differs between its first and last one.
        let steps = std::mem::take(&mut self.waiting).into_iter().filter(|(_, step)| *step != 0);
        let times: Vec<i64> = steps.map(|((_, time), _)| time).collect();
        if let (Some(from), Some(until)) = (times.iter().min(), times.iter().max()) {
            self.mark((*from, *until));
        }
        let Some(hull) = self.hull else { return Ok(()) };
        let (zone, now) = (&cx.settings.zone, seconds(cx.now));
        let (mut progress, stored) = super::load(zone, tx, cluster, now)?;
        if !planted::is("dbd_ignores_late_records") {
            super::mark(&mut progress, zone, now, hull);
        }
        if stored.as_ref() == Some(&progress) { Ok(()) } else { progress.put(tx) }
    }
}

/// Returns the TRES that are counted per second.
fn timed_tres(job: &Job) -> impl Iterator<Item = (u32, u64)> + '_ {
    tres::parse(&job.tres_allocated).filter(|(id, _)| *id != tres::ENERGY)
}
