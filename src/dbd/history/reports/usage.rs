//! The rolled-up usage behind sreport. A start or an end of 0 stands for that of yesterday.

use std::collections::{BTreeMap, BTreeSet};

use flurm_store::{StoreError, Table, Tx};
use flurm_wire::UnixTime;
use flurm_wire::dbd::{
    AccountingRecord, Association, Cluster, ClusterAccounting, DbdMessage, Tres, Usage, WcKey,
};

use super::{Scope, is_hidden};
use crate::history::denied;
use crate::history::period::{HOUR_S, Period, seconds};
use crate::history::rows::{self, AssociationUsage, ClusterUsage, Range, Record, WcKeyUsage};
use crate::history::terms::Numbers;
use crate::{Catalog, Context, Refusal, private};

type ById = BTreeMap<u32, Vec<AccountingRecord>>;
type Reply = Result<DbdMessage, Refusal>;

/// Records in a reply beyond which its periods are merged.
const RECORDS_MAX: usize = 500_000;

/// Allocated seconds by ID, start of the period, QOS and TRES.
///
/// A long window that is not aligned to days has a record for each hour and each ancestor. If those
/// are too many, they become one period. sreport adds the periods up, so it prints the same.
#[derive(Default)]
struct Sums {
    seconds: BTreeMap<(u32, i64, u32, u32), u64>,
    /// The start of the only period, once they are merged.
    merged: Option<i64>,
}

impl Sums {
    fn add(&mut self, (id, start, qos, tres): (u32, i64, u32, u32), seconds: u64) {
        let sum = self.seconds.entry((id, self.merged.unwrap_or(start), qos, tres)).or_default();
        *sum = sum.saturating_add(seconds);
        if self.merged.is_none() && self.seconds.len() > RECORDS_MAX {
            self.merged = self.seconds.keys().map(|key| key.1).min();
            for (key, seconds) in std::mem::take(&mut self.seconds) {
                self.add(key, seconds);
            }
        }
    }
}

/// Returns the rows of the longest period that the window is aligned to.
fn range(cx: &Context, table: &'static Table, cluster: &str, start: i64, end: i64) -> Range {
    let (zone, now) = (&cx.settings.zone, seconds(cx.now));
    let bound = |time: i64, default_day: i64| match seconds(UnixTime(time)) {
        0 => Period::Day.shift(zone, now, default_day),
        time => Period::Hour.start(zone, time),
    };
    let start = bound(start, -1);
    let end = bound(end, 0).max(start + HOUR_S);
    let fits = |period: &Period| {
        end <= now && period.start(zone, start) == start && period.start(zone, end) == end
    };
    let period = [Period::Month, Period::Day].into_iter().find(fits).unwrap_or(Period::Hour);
    Range::of(table, vec![cluster.to_lowercase().into(), period.name().into()]).between(start, end)
}

/// Returns a function that names a TRES.
fn tres_names(catalog: &Catalog) -> impl Fn(u32) -> Tres {
    let known: BTreeMap<u32, Tres> =
        catalog.tres().into_iter().map(|tres| (tres.id, tres)).collect();
    move |id| Tres { id, count: 0, ..known.get(&id).cloned().unwrap_or_default() }
}

fn records(catalog: &Catalog, ids: &[u32], sums: Sums) -> ById {
    let named = tres_names(catalog);
    let mut found: ById = ids.iter().map(|id| (*id, Vec::new())).collect();
    for ((id, start, id_alt, tres), alloc_secs) in sums.seconds {
        let (tres_rec, period_start) = (named(tres), UnixTime(start));
        found.entry(id).or_default().push(AccountingRecord {
            alloc_secs,
            tres_rec,
            id,
            id_alt,
            period_start,
        });
    }
    found
}

/// Sums the subtrees of `ids`; with `qos`, separately for each of these QOS.
fn subtree_usage(
    catalog: &Catalog,
    tx: &mut dyn Tx,
    cluster: &str,
    ids: &[u32],
    qos: Option<&[u32]>,
    range: Range,
) -> Result<ById, StoreError> {
    let mut ancestors = BTreeMap::<u32, Vec<u32>>::new();
    for id in ids {
        for descendant in catalog.association_subtree(cluster, *id) {
            ancestors.entry(descendant).or_default().push(*id);
        }
    }
    let qos = qos.map(BTreeSet::from_iter);
    let mut sums = Sums::default();
    rows::each(tx, [range], |row: AssociationUsage| {
        let qos_id = match &qos {
            None => 0,
            Some(wanted) if wanted.is_empty() || wanted.contains(&row.qos_id) => row.qos_id,
            Some(_) => return,
        };
        for id in ancestors.get(&row.assoc_id).into_iter().flatten() {
            sums.add((*id, row.time_start, qos_id, row.tres_id), row.allocated);
        }
    })?;
    Ok(records(catalog, ids, sums))
}

/// Returns the usage of associations, each with that of its descendants.
pub fn association_usage(
    cx: &Context,
    catalog: &Catalog,
    tx: &mut dyn Tx,
    cluster: &str,
    ids: &[u32],
    start: i64,
    end: i64,
) -> Result<ById, StoreError> {
    let range = range(cx, AssociationUsage::TABLE, cluster, start, end);
    subtree_usage(catalog, tx, cluster, ids, None, range)
}

/// Like [`association_usage`], but by QOS, which is in `id_alt`. Empty `qos_ids` stand for all.
#[expect(clippy::too_many_arguments, reason = "those of `association_usage`, and the QOS")]
pub fn qos_usage(
    cx: &Context,
    catalog: &Catalog,
    tx: &mut dyn Tx,
    cluster: &str,
    ids: &[u32],
    qos_ids: &[u32],
    start: i64,
    end: i64,
) -> Result<ById, StoreError> {
    let range = range(cx, AssociationUsage::TABLE, cluster, start, end);
    subtree_usage(catalog, tx, cluster, ids, Some(qos_ids), range)
}

/// Returns the usage of wckeys.
pub fn wckey_usage(
    cx: &Context,
    catalog: &Catalog,
    tx: &mut dyn Tx,
    cluster: &str,
    ids: &[u32],
    start: i64,
    end: i64,
) -> Result<ById, StoreError> {
    let (wanted, mut sums) = (Numbers(Some(ids.iter().copied().collect())), Sums::default());
    rows::each(tx, [range(cx, WcKeyUsage::TABLE, cluster, start, end)], |row: WcKeyUsage| {
        if wanted.accepts(row.wckey_id) {
            sums.add((row.wckey_id, row.time_start, 0, row.tres_id), row.allocated);
        }
    })?;
    Ok(records(catalog, ids, sums))
}

/// Returns the utilization of a cluster.
pub fn cluster_usage(
    cx: &Context,
    catalog: &Catalog,
    tx: &mut dyn Tx,
    cluster: &str,
    start: i64,
    end: i64,
) -> Result<Vec<ClusterAccounting>, StoreError> {
    let (named, mut found) = (tres_names(catalog), Vec::new());
    rows::each(tx, [range(cx, ClusterUsage::TABLE, cluster, start, end)], |row: ClusterUsage| {
        found.push(ClusterAccounting {
            alloc_secs: row.allocated,
            tres_rec: Tres { count: row.tres_count, ..named(row.tres_id) },
            down_secs: row.down,
            idle_secs: row.idle,
            over_secs: row.overcommitted,
            pdown_secs: row.planned_down,
            period_start: UnixTime(row.time_start),
            plan_secs: row.planned,
        });
    })?;
    Ok(found)
}

pub(super) fn of_association(scope: Scope, request: &Usage<Association>) -> Reply {
    let Scope { cx, catalog, tx } = scope;
    let mut reply = request.clone();
    let (cluster, id) = (request.rec.cluster.clone().unwrap_or_default(), request.rec.id);
    // The names in the request are the client's claim; the stored ones decide.
    let is_allowed = || {
        catalog.association(&cluster, id).is_some_and(|stored| {
            stored.user.as_ref() == Some(&cx.caller.name)
                || !cx.settings.disable_coordinators
                    && catalog.coordinated_accounts(cx.caller).contains(&stored.account)
        })
    };
    if is_hidden(cx, catalog, private::USAGE) && !is_allowed() {
        return Err(denied());
    }
    let qos = Numbers::new(&request.rec.qos_list).0.map(Vec::from_iter);
    let range = range(cx, AssociationUsage::TABLE, &cluster, request.start.0, request.end.0);
    reply.rec.accounting_list =
        subtree_usage(catalog, tx, &cluster, &[id], qos.as_deref(), range)?.remove(&id);
    Ok(DbdMessage::DbdGotAssocUsage(Box::new(reply)))
}

pub(super) fn of_wckey(scope: Scope, request: &Usage<WcKey>) -> Reply {
    let Scope { cx, catalog, tx } = scope;
    let mut reply = request.clone();
    let (cluster, id) = (request.rec.cluster.clone().unwrap_or_default(), request.rec.id);
    let name = request.rec.name.as_deref().unwrap_or_default();
    let is_own = catalog.find_wckey(&cluster, &cx.caller.name, name) == Some(id);
    if is_hidden(cx, catalog, private::USAGE) && !is_own {
        return Err(denied());
    }
    reply.rec.accounting_list =
        wckey_usage(cx, catalog, tx, &cluster, &[id], request.start.0, request.end.0)?.remove(&id);
    Ok(DbdMessage::DbdGotWckeyUsage(Box::new(reply)))
}

pub(super) fn of_cluster(scope: Scope, request: &Usage<Cluster>) -> Reply {
    let Scope { cx, catalog, tx } = scope;
    let mut reply = request.clone();
    let cluster = request.rec.name.as_deref().unwrap_or_default();
    reply.rec.accounting_list =
        Some(cluster_usage(cx, catalog, tx, cluster, request.start.0, request.end.0)?);
    Ok(DbdMessage::DbdGotClusterUsage(Box::new(reply)))
}

#[cfg(test)]
mod tests {
    use super::{RECORDS_MAX, Sums};

    #[test]
    fn too_many_periods_are_merged_with_the_same_totals() {
        let (mut sums, hours) = (Sums::default(), RECORDS_MAX as u64 / 2 + 5);
        for hour in 1..=hours.cast_signed() {
            sums.add((1, hour, 0, 1), 2);
            sums.add((2, hour, 0, 1), 3);
        }
        assert_eq!(sums.seconds, [((1, 1, 0, 1), 2 * hours), ((2, 1, 0, 1), 3 * hours)].into());
    }
}
