//! The cost of transactions that are not committed yet. Each holds its expansion in memory, and a
//! user can have hundreds of connections.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::sync::Mutex;

use super::{Allowance, Meter};
use crate::Refusal;

/// The open transactions of one server. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct OpenTransactions(Arc<Mutex<Totals>>);

#[derive(Debug, Default)]
struct Totals {
    users: BTreeMap<u32, usize>,
    /// The sum over the users who draw on the shared allowance.
    shared: usize,
}

impl Totals {
    fn meter(&self, uid: u32, allowance: &Allowance) -> Meter {
        allowance.meter(self.users.get(&uid).copied().unwrap_or(0), self.shared)
    }
}

/// The cost of one request, which counts as open until this is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    open: OpenTransactions,
    uid: u32,
    own: usize,
    shared: usize,
}

impl OpenTransactions {
    /// Returns the meter for a user's next request.
    pub(crate) fn meter(&self, uid: u32, allowance: &Allowance) -> Meter {
        self.0.lock().meter(uid, allowance).for_draft()
    }

    /// Reserves `bytes`, unless concurrent requests have taken them since [`Self::meter`].
    pub(crate) fn reserve(
        &self,
        uid: u32,
        allowance: &Allowance,
        bytes: usize,
    ) -> Result<Reservation, Refusal> {
        let mut totals = self.0.lock();
        totals.meter(uid, allowance).charge(bytes)?;
        let shared = if allowance.is_shared() { bytes } else { 0 };
        *totals.users.entry(uid).or_default() += bytes;
        totals.shared += shared;
        Ok(Reservation { open: self.clone(), uid, own: bytes, shared })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut totals = self.open.0.lock();
        totals.shared -= self.shared;
        let left = totals.users.remove(&self.uid).unwrap_or(0) - self.own;
        totals.users.extend((left > 0).then_some((self.uid, left)));
    }
}
