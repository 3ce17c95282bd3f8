//! The order in which reservations were created, since cluster version 22.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{CLUSTER_VERSION_LIMITS, Cluster, Reservation};

/// The serial numbers of reservations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Order {
    last: u64,
    numbers: BTreeMap<String, u64>,
}

impl Cluster {
    /// All reservations, oldest first.
    pub fn reservations_by_age(&self) -> Vec<&Reservation> {
        let mut all: Vec<&Reservation> = self.reservations.values().collect();
        all.sort_by_key(|one| self.reservation_order.numbers.get(&one.name));
        all
    }

    /// The number of reservations that were ever created.
    pub fn reservations_created(&self) -> u64 {
        self.reservation_order.last
    }

    /// Numbers a new reservation, and forgets the deleted ones.
    pub(super) fn number_reservation(&mut self, name: &str) {
        if self.version() >= CLUSTER_VERSION_LIMITS {
            let order = &mut *self.reservation_order;
            order.numbers.retain(|name, _| self.reservations.contains_key(name));
            order.last = order.last.saturating_add(1);
            order.numbers.insert(name.to_owned(), order.last);
        }
    }
}
