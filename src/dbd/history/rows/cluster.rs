//! The tables of events, reservations and transactions.

use super::record::record;
use super::{Range, Record};

record! {
    /// An interval in which a node was unavailable or, without a node, in which the cluster had
    /// certain resources.
    Event in "events", key 3, index "by_end" ["cluster", "length_class", "time_end"] => {
        cluster: String,
        node: String,
        time_start: i64,
        time_end: i64,
        length_class: u8,
        state: u32,
        reason: String,
        reason_uid: u32,
        tres: String,
        cluster_nodes: String,
        instance_id: String,
        instance_type: String,
        extra: String,
    }
}

impl Event {
    /// The events of `cluster` by length class and end time.
    pub(crate) fn by_end(cluster: &str) -> Range {
        Range::indexed(Self::TABLE, "by_end", vec![cluster.into()])
    }

    /// The events of a node by start time; those of the cluster if `node` is empty.
    pub(crate) fn of_node(cluster: &str, node: &str) -> Range {
        Range::of(Self::TABLE, vec![cluster.into(), node.into()])
    }
}

record! {
    /// An interval in which a reservation stayed the same.
    Reservation in "reservations", key 3,
    index "by_end" ["cluster", "length_class", "time_end"] => {
        cluster: String,
        reservation_id: u32,
        time_start: i64,
        time_end: i64,
        length_class: u8,
        time_forced: i64,
        is_deleted: u8,
        flags: u64,
        name: String,
        nodes: String,
        node_indexes: String,
        tres: String,
        /// IDs of the associations that are charged for unused time.
        assoc_ids: String,
        /// Their default QOS, in the same order.
        qos_ids: String,
        comment: Option<String>,
    }
}

impl Reservation {
    /// The reservations of `cluster` by length class and end time.
    pub(crate) fn by_end(cluster: &str) -> Range {
        Range::indexed(Self::TABLE, "by_end", vec![cluster.into()])
    }
}

record! {
    /// A change made with sacctmgr.
    Transaction in "transactions", key 1, index "by_time" ["time_made"] => {
        id: u32,
        time_made: i64,
        action: u16,
        actor: String,
        target: String,
        info: String,
        clusters: String,
        accounts: String,
        users: String,
    }
}

record! {
    /// The last ID of a kind, which outlives the purge of the rows; or a number of an allowance.
    Counter in "history_counters", key 1 => {
        name: String,
        last_id: u32,
    }
}
