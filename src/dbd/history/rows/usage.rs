//! The tables of rollups. Every key of usage starts with the cluster, the period and its start.

use flurm_store::Table;

use super::Record;
use super::record::record;

pub(crate) const USAGE_TABLES: [&Table; 4] =
    [AssociationUsage::TABLE, WcKeyUsage::TABLE, ClusterUsage::TABLE, ReservationUsage::TABLE];

record! {
    /// The usage of an association, without that of its descendants.
    AssociationUsage in "association_usage", key 6 => {
        cluster: String,
        period: String,
        time_start: i64,
        assoc_id: u32,
        qos_id: u32,
        tres_id: u32,
        allocated: u64,
    }
}

record! {
    /// The usage of a wckey.
    WcKeyUsage in "wckey_usage", key 5 => {
        cluster: String,
        period: String,
        time_start: i64,
        wckey_id: u32,
        tres_id: u32,
        allocated: u64,
    }
}

record! {
    /// The utilization of a cluster, in TRES-seconds.
    ClusterUsage in "cluster_usage", key 4 => {
        cluster: String,
        period: String,
        time_start: i64,
        tres_id: u32,
        tres_count: u64,
        allocated: u64,
        down: u64,
        planned_down: u64,
        idle: u64,
        planned: u64,
        overcommitted: u64,
    }
}

record! {
    /// The wall time in which a reservation was not used.
    ReservationUsage in "reservation_usage", key 5,
    index "by_reservation" ["cluster", "period", "reservation_id", "reservation_start"] => {
        cluster: String,
        period: String,
        time_start: i64,
        reservation_id: u32,
        reservation_start: i64,
        unused_microseconds: u64,
    }
}

record! {
    /// The state of a cluster's rollups. It is the only row that differs between replicas.
    Progress in "rollup_progress", key 1 => {
        cluster: String,
        /// The end of the last hour that was rolled up.
        rolled_until: i64,
        /// Earlier hours are final, because some of their records were purged.
        final_until: i64,
        /// The hours that late records have changed.
        stale_from: i64,
        stale_until: i64,
        /// The rest of the hours that are being rolled up again.
        redo_from: i64,
        redo_until: i64,
        /// The hour in which the last long repetition began.
        long_redo_hour: i64,
    }
}
