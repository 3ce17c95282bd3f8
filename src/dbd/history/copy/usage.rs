//! Copies of rolled-up usage. It cannot be computed again, because its jobs may have been purged.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Zone;
use flurm_base::calendar::DAY_S;
use flurm_store::{StoreError, Tx};
use flurm_wire::dbd::{Association, ClusterAccounting, WcKey};

use crate::history::period::{HOUR_S, Period, seconds};
use crate::history::rows::{
    self, AssociationUsage, ClusterUsage, Event, Progress, Range, Record, WcKeyUsage,
};

/// The last hours of a copy, which are rolled up again if a late record changes them. Controllers
/// hold records back during the switch, while slurmdbd may still roll up.
const OPEN_HOURS: i64 = 6;

/// Seconds by association, start of the period, TRES and QOS.
type Sums = BTreeMap<(u32, i64, u32, u32), i128>;

/// One of slurmdbd's three sets of usage tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resolution(Period);

/// The usage of some periods, as slurmdbd lists it.
#[derive(Clone, Debug, Default)]
pub struct UsageReplies {
    /// The cluster's. Only the periods that occur here are stored.
    pub cluster: Vec<ClusterAccounting>,
    /// All associations, each with the usage of its descendants.
    pub associations: Vec<Association>,
    /// The same by QOS; empty before 24.11.
    pub by_qos: Vec<Association>,
    /// All wckeys.
    pub wckeys: Vec<WcKey>,
}

impl UsageReplies {
    /// The number of records, which decides the length of the next window.
    pub fn records(&self) -> usize {
        let lists = self.associations.iter().chain(&self.by_qos).map(|it| &it.accounting_list);
        lists.chain(self.wckeys.iter().map(|it| &it.accounting_list)).flatten().map(Vec::len).sum()
    }
}

impl Resolution {
    /// Hourly usage.
    pub const HOUR: Self = Self(Period::Hour);
    /// Daily usage.
    pub const DAY: Self = Self(Period::Day);
    /// Monthly usage.
    pub const MONTH: Self = Self(Period::Month);

    /// Returns the start of the period that contains `time`.
    pub fn start(self, zone: &Zone, time: i64) -> i64 {
        self.0.start(zone, time)
    }

    /// Returns the end of the period that contains `time`.
    pub fn end(self, zone: &Zone, time: i64) -> i64 {
        self.0.end(zone, time)
    }

    /// Returns the start of a query for the periods in `from..until`. slurmdbd chooses the tables
    /// by the alignment of the window, so it may have to begin earlier.
    pub fn query_start(self, zone: &Zone, from: i64, until: i64) -> i64 {
        let begins = |period: Period, time| period.start(zone, time) == time;
        let mut start = from;
        while match self.0 {
            Period::Hour => begins(Period::Day, start) && begins(Period::Day, until),
            Period::Day => {
                until - start < DAY_S
                    || begins(Period::Month, start) && begins(Period::Month, until)
            }
            Period::Month => false,
        } {
            start = self.0.start(zone, start - 1);
        }
        start
    }

    /// Whether a query for days or months got hours, because slurmdbd has another time zone.
    pub fn is_misaligned(self, records: &[ClusterAccounting]) -> bool {
        let mut starts: Vec<i64> = records.iter().map(|it| it.period_start.0).collect();
        starts.sort_unstable();
        starts.dedup();
        self != Self::HOUR && starts.windows(3).any(|three| three[2] - three[0] == 2 * HOUR_S)
    }

    /// Compares the usage of a cluster, by the start of its periods, with the stored one. Returns
    /// the periods that differ, each with whether it was stored.
    pub fn differences(
        self,
        tx: &mut dyn Tx,
        cluster: &str,
        listed: &BTreeMap<i64, Vec<ClusterAccounting>>,
    ) -> Result<BTreeMap<i64, bool>, StoreError> {
        let Some((first, last)) = listed.keys().next().zip(listed.keys().next_back()) else {
            return Ok(BTreeMap::new());
        };
        let range = Range::of(ClusterUsage::TABLE, vec![cluster.into(), self.0.name().into()]);
        let mut stored = BTreeMap::<i64, Vec<ClusterUsage>>::new();
        rows::each(tx, [range.between(*first, last + 1)], |row: ClusterUsage| {
            stored.entry(row.time_start).or_default().push(row);
        })?;
        let differs = |(start, records): (&i64, &Vec<ClusterAccounting>)| {
            let mut rows: Vec<_> = records.iter().map(|it| self.cluster_row(cluster, it)).collect();
            rows.sort_by_key(|row| row.tres_id);
            let old = stored.get(start);
            (old != Some(&rows)).then_some((*start, old.is_some()))
        };
        Ok(listed.iter().filter_map(differs).collect())
    }

    fn cluster_row(self, cluster: &str, it: &ClusterAccounting) -> ClusterUsage {
        ClusterUsage {
            cluster: cluster.into(),
            period: self.0.name().into(),
            time_start: seconds(it.period_start),
            tres_id: it.tres_rec.id,
            tres_count: it.tres_rec.count,
            allocated: it.alloc_secs,
            down: it.down_secs,
            planned_down: it.pdown_secs,
            idle: it.idle_secs,
            planned: it.plan_secs,
            overcommitted: it.over_secs,
        }
    }

    /// Replaces the usage of some periods. Returns the number of sums that were less than those of
    /// their descendants, and count as 0.
    pub fn put(
        self,
        tx: &mut dyn Tx,
        cluster: &str,
        replies: &UsageReplies,
    ) -> Result<usize, StoreError> {
        let (sums, mut inconsistent) = (association_sums(replies), 0);
        let of_wckeys = || replies.wckeys.iter().flat_map(|it| it.accounting_list.iter().flatten());
        let of_cluster: BTreeSet<i64> =
            replies.cluster.iter().map(|it| it.period_start.0).collect();
        // A cluster's first hour starts at its registration; its associations' starts on the hour.
        let is_wanted = |start: i64| of_cluster.range(start..start + HOUR_S).next().is_some();
        let others = sums.keys().map(|key| key.1).chain(of_wckeys().map(|it| it.period_start.0));
        let mut starts = of_cluster.clone();
        starts.extend(others.filter(|start| is_wanted(*start)));
        let names = || (cluster.to_owned(), self.0.name().to_owned());
        for table in [ClusterUsage::TABLE, AssociationUsage::TABLE, WcKeyUsage::TABLE] {
            for start in &starts {
                tx.delete(table, &[cluster.into(), self.0.name().into(), (*start).into()])?;
            }
        }
        replies.cluster.iter().try_for_each(|it| self.cluster_row(cluster, it).put(tx))?;
        for ((assoc_id, time_start, tres_id, qos_id), sum) in sums {
            inconsistent += usize::from(sum < 0 && is_wanted(time_start));
            if sum > 0 && is_wanted(time_start) {
                let ((cluster, period), allocated) = (names(), sum as u64);
                AssociationUsage {
                    cluster,
                    period,
                    time_start,
                    assoc_id,
                    qos_id,
                    tres_id,
                    allocated,
                }
                .put(tx)?;
            }
        }
        for it in of_wckeys() {
            let (time_start, allocated) = (it.period_start.0, it.alloc_secs);
            if allocated != 0 && is_wanted(time_start) {
                let ((cluster, period), wckey_id, tres_id) = (names(), it.id, it.tres_rec.id);
                WcKeyUsage { cluster, period, time_start, wckey_id, tres_id, allocated }.put(tx)?;
            }
        }
        Ok(inconsistent)
    }
}

/// Returns each association's own usage. What slurmdbd has not attributed to a QOS gets QOS 0.
fn association_sums(replies: &UsageReplies) -> Sums {
    let mut sums = own_usage(&replies.associations, false);
    for ((id, start, tres, qos), seconds) in own_usage(&replies.by_qos, true) {
        let rest = sums.entry((id, start, tres, 0)).or_default();
        let part = seconds.min(*rest).max(0);
        *rest -= part;
        *sums.entry((id, start, tres, qos)).or_default() += part;
    }
    sums
}

/// Subtracts the usage of each association from the one that contains it.
fn own_usage(associations: &[Association], by_qos: bool) -> Sums {
    let mut ordered: Vec<&Association> = associations.iter().collect();
    ordered.sort_by_key(|it| (&it.lineage, it.lft));
    // As in slurmdbd's query, by which a user contains the same user's partition associations.
    let contains = |outer: &Association, inner: &Association| match &outer.lineage {
        Some(prefix) => inner.lineage.as_ref().is_some_and(|it| it.starts_with(prefix)),
        None => (outer.lft..=outer.rgt).contains(&inner.lft),
    };
    let (mut sums, mut path) = (Sums::new(), Vec::<&Association>::new());
    for association in ordered {
        while path.last().is_some_and(|outer| !contains(outer, association)) {
            path.pop();
        }
        for it in association.accounting_list.iter().flatten() {
            let key =
                |id| (id, it.period_start.0, it.tres_rec.id, if by_qos { it.id_alt } else { 0 });
            *sums.entry(key(association.id)).or_default() += i128::from(it.alloc_secs);
            if let Some(outer) = path.last() {
                *sums.entry(key(outer.id)).or_default() -= i128::from(it.alloc_secs);
            }
        }
        path.push(association);
    }
    sums
}

/// Makes the store's own rollups continue at `rolled_until`, where slurmdbd's end. If there were
/// none, they begin with the cluster's first event.
pub fn hand_over_rollups(
    tx: &mut dyn Tx,
    zone: &Zone,
    cluster: &str,
    rolled_until: Option<i64>,
    now: i64,
) -> Result<(), StoreError> {
    let first = rows::first_rows(tx, [Event::of_node(cluster, "")], 1)?.pop();
    let first = first.map(Event::from_row).transpose()?.map(|event| event.time_start);
    let until = Period::Hour.start(zone, rolled_until.or(first).unwrap_or(now).min(now)).max(0);
    let final_until = rolled_until.map_or(0, |_| Period::Hour.shift(zone, until, -OPEN_HOURS));
    let cluster = cluster.to_owned();
    Progress { cluster, rolled_until: until, final_until, ..Progress::default() }.put(tx)
}

#[cfg(test)]
mod tests {
    use flurm_store::Memory;
    use flurm_wire::UnixTime;
    use flurm_wire::dbd::AccountingRecord;

    use super::*;

    #[test]
    fn usage_of_the_hour_of_registration_is_copied() {
        let record = |hour: i64| AccountingRecord {
            alloc_secs: 60,
            period_start: UnixTime(hour * HOUR_S),
            ..AccountingRecord::default()
        };
        let accounting_list = Some(vec![record(9), record(10), record(11)]);
        let replies = UsageReplies {
            cluster: vec![ClusterAccounting {
                period_start: UnixTime(10 * HOUR_S + 1234),
                ..ClusterAccounting::default()
            }],
            associations: vec![Association {
                accounting_list: accounting_list.clone(),
                ..Association::default()
            }],
            wckeys: vec![WcKey { accounting_list, ..WcKey::default() }],
            ..UsageReplies::default()
        };
        let mut store = Memory::default();
        assert_eq!(Resolution::HOUR.put(&mut store, "c", &replies), Ok(0));
        let all = |table| [Range::of(table, vec!["c".into()])];
        let mut starts = Vec::new();
        let table = AssociationUsage::TABLE;
        rows::each(&mut store, all(table), |it: AssociationUsage| starts.push(it.time_start))
            .unwrap();
        let table = WcKeyUsage::TABLE;
        rows::each(&mut store, all(table), |it: WcKeyUsage| starts.push(it.time_start)).unwrap();
        assert_eq!(starts, [10 * HOUR_S; 2]);
    }
}
