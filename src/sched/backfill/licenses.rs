//! Free licenses over time (`bf_licenses`): running jobs until their limits, plus bookings.

use std::collections::BTreeMap;

use flurm_base::license::LicenseList;
use flurm_base::{Span, Time};
use flurm_model::{Cluster, JobSpec};

use crate::Snapshot;
use crate::backfill::timeline::UNLIMITED;
use crate::snapshot::build::leaves_at;

/// Names and counts of licenses.
pub(crate) type LicenseCounts = Vec<(String, u32)>;

/// The changes of each license's free count after the snapshot.
#[derive(Clone)]
pub(crate) struct LicenseTimeline<'a> {
    snapshot: &'a Snapshot,
    changes: BTreeMap<String, BTreeMap<Time, i64>>,
}

impl<'a> LicenseTimeline<'a> {
    /// Builds the timeline of the running jobs.
    pub(crate) fn new(snapshot: &'a Snapshot, cluster: &Cluster) -> Self {
        let mut timeline = Self { snapshot, changes: BTreeMap::new() };
        for job in cluster.holding().filter(|job| !job.licenses.is_empty()) {
            let shares = job.allocation.iter().flat_map(|allocation| &allocation.shares);
            let share = shares.into_iter().find(|share| share.is_open());
            if let Some(end) = share.and_then(|share| leaves_at(cluster, job, share, snapshot.now))
            {
                timeline.change(&job.licenses, end, 1);
            }
        }
        timeline
    }

    /// Takes `licenses` for `length`, starting at `from`.
    pub(crate) fn book(&mut self, licenses: &[(String, u32)], from: Time, length: Span) {
        self.change(licenses, from, -1);
        self.change(licenses, from + length, 1);
    }

    /// Reverts [`Self::book`].
    pub(crate) fn unbook(&mut self, licenses: &[(String, u32)], from: Time, length: Span) {
        self.change(licenses, from, 1);
        self.change(licenses, from + length, -1);
    }

    fn change(&mut self, licenses: &[(String, u32)], at: Time, sign: i64) {
        for (name, count) in licenses {
            let changes = self.changes.entry(name.clone()).or_default();
            *changes.entry(at).or_default() += sign * i64::from(*count);
        }
    }

    /// Whether a job can hold `licenses` from now on without disturbing a booking.
    pub(crate) fn allows(&self, spec: &JobSpec, licenses: &[(String, u32)], length: Span) -> bool {
        let now = self.snapshot.now;
        licenses.iter().all(|license| self.free_from(spec, license, now, length) == Some(now))
    }

    /// The first time from `from` on at which the job gets its licenses, and which ones.
    pub(crate) fn earliest(
        &self,
        spec: &JobSpec,
        mut from: Time,
        length: Span,
    ) -> Option<(Time, LicenseCounts)> {
        let list = LicenseList::parse(spec.requests.licenses.as_deref()?)?;
        if list.any {
            let timed =
                |license| Some((self.free_from(spec, &license, from, length)?, vec![license]));
            return list.items.into_iter().filter_map(timed).min_by_key(|(start, _)| *start);
        }
        loop {
            let later = |from, license| self.free_from(spec, license, from, length);
            match list.items.iter().try_fold(from, later)? {
                start if start == from => return Some((start, list.items)),
                start => from = start,
            }
        }
    }

    /// The first time from `from` on at which `count` licenses stay free for `length`.
    fn free_from(
        &self,
        spec: &JobSpec,
        (name, count): &(String, u32),
        mut from: Time,
        length: Span,
    ) -> Option<Time> {
        let mut surplus =
            i64::from(self.snapshot.licenses.free_for(spec, name)?) - i64::from(*count);
        for (at, change) in self.changes.get(name).into_iter().flatten() {
            if surplus < 0 {
                from = from.max(*at);
            } else if *at >= from + length {
                break;
            }
            surplus += change;
        }
        (surplus >= 0 && from < self.snapshot.now + UNLIMITED).then_some(from)
    }
}
