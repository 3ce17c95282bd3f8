//! Copies of events, reservations and transactions.

use std::collections::BTreeMap;

use flurm_base::Zone;
use flurm_store::{StoreError, Tx};
use flurm_wire::dbd as wire;

use super::text;
use crate::Catalog;
use crate::history::period::{Period, or_open, overlap, seconds};
use crate::history::rows::{
    Event, Progress, Range, Record, Reservation, ReservationUsage, Transaction, length_class,
};

/// Whether an event has a place in the store. The outages of a controller that
/// `TrackSlurmctldDown` records would count as additional resources of its cluster.
pub fn is_copied(event: &wire::Event) -> bool {
    event.node_name.is_some() || event.state == 0
}

/// Stores events. An instance belongs to the event that ended when its node powered up.
pub fn put_events(
    tx: &mut dyn Tx,
    cluster: &str,
    events: Vec<wire::Event>,
    instances: Vec<wire::Instance>,
) -> Result<(), StoreError> {
    let keyed = |it: wire::Instance| ((it.node_name.clone(), it.time_start.0), it);
    let mut instances: BTreeMap<_, _> = instances.into_iter().map(keyed).collect();
    for it in events {
        let (time_start, time_end) = (seconds(it.period_start), seconds(it.period_end));
        let instance = instances.remove(&(it.node_name.clone(), time_end)).unwrap_or_default();
        let event = Event {
            cluster: cluster.into(),
            node: text(it.node_name),
            time_start,
            time_end,
            length_class: length_class(time_start, time_end),
            state: it.state,
            reason: text(it.reason),
            reason_uid: it.reason_uid,
            tres: text(it.tres_str),
            cluster_nodes: text(it.cluster_nodes),
            instance_id: text(instance.instance_id),
            instance_type: text(instance.instance_type),
            extra: text(instance.extra),
        };
        event.put(tx)?;
    }
    Ok(())
}

/// Replaces the reservations of a cluster whose rollups have been handed over.
pub fn put_reservations(
    catalog: &Catalog,
    tx: &mut dyn Tx,
    zone: &Zone,
    cluster: &str,
    reservations: Vec<wire::ReservationRecord>,
) -> Result<(), StoreError> {
    tx.delete(Reservation::TABLE, &[cluster.into()])?;
    tx.delete(ReservationUsage::TABLE, &[cluster.into()])?;
    let progress = Progress::get(tx, &[cluster.into()])?.unwrap_or_default();
    for it in reservations {
        let (time_start, time_end) = (seconds(it.time_start), seconds(it.time_end));
        // Negative IDs are excluded associations, which are not charged.
        let ids: Vec<u32> = text(it.assocs).split(',').filter_map(|id| id.parse().ok()).collect();
        let list = |number: &dyn Fn(u32) -> u32| {
            ids.iter().map(|id| number(*id).to_string()).collect::<Vec<_>>().join(",")
        };
        let row = Reservation {
            cluster: cluster.into(),
            reservation_id: it.id,
            time_start,
            time_end,
            length_class: length_class(time_start, time_end),
            time_forced: seconds(it.time_force),
            is_deleted: 0,
            flags: it.flags,
            name: text(it.name),
            nodes: text(it.nodes),
            node_indexes: text(it.node_inx),
            tres: text(it.tres_str),
            assoc_ids: list(&|id| id),
            qos_ids: list(&|id| catalog.default_qos(cluster, id)),
            comment: it.comment,
        };
        row.put(tx)?;
        put_unused(tx, zone, &progress, &row, it.unused_wall)?;
    }
    Ok(())
}

/// Stores a reservation's unused time, of which slurmdbd keeps only the sum. Each hour that may be
/// rolled up again gets its share, and one earlier hour the rest.
fn put_unused(
    tx: &mut dyn Tx,
    zone: &Zone,
    progress: &Progress,
    row: &Reservation,
    unused_s: f64,
) -> Result<(), StoreError> {
    let mut left = (row.time_start, or_open(row.time_end).min(progress.rolled_until));
    let mut left_us = (unused_s * 1e6).round() as u64;
    while left.0 < left.1 && left_us != 0 {
        let time_start = Period::Hour.start(zone, left.1 - 1);
        let from = if time_start < progress.final_until { left.0 } else { time_start.max(left.0) };
        let share =
            u128::from(left_us) * overlap((from, left.1), left) as u128 / (left.1 - left.0) as u128;
        let usage = ReservationUsage {
            cluster: row.cluster.clone(),
            period: Period::Hour.name().into(),
            time_start,
            reservation_id: row.reservation_id,
            reservation_start: row.time_start,
            unused_microseconds: share as u64,
        };
        usage.put(tx)?;
        (left.1, left_us) = (from, left_us - share as u64);
    }
    Ok(())
}

/// Stores transactions under their own IDs.
pub fn put_transactions(
    tx: &mut dyn Tx,
    transactions: Vec<wire::Transaction>,
) -> Result<(), StoreError> {
    transactions.into_iter().try_for_each(|it| Transaction::from(it).put(tx))
}

/// Returns the ID and the time of the newest transaction, which identify the source of a copy.
pub fn last_transaction(tx: &mut dyn Tx) -> Result<Option<(u32, i64)>, StoreError> {
    let last = Range::of(Transaction::TABLE, Vec::new()).last::<Transaction>(tx)?;
    Ok(last.map(|row| (row.id, row.time_made)))
}
