//! The bytes that a user may still write: token buckets in the store.

use flurm_store::{StoreError, Tx};

use super::Meter;
use crate::history::{counter, set_counter};
use crate::{Catalog, Context};

/// The allowance of a user or coordinator: about 20,000 new associations.
const USER_BYTES: usize = 16 << 20;
/// The allowance that all of those share.
const SHARED_BYTES: usize = 64 << 20;
/// A transaction up to this cost needs no shared allowance, so others cannot lock a user out.
const SMALL_BYTES: usize = 64 << 10;
/// The allowance of an operator, and the limit of one transaction of root or SlurmUser.
const OPERATOR_BYTES: usize = 256 << 20;
/// The time in which an empty allowance fills.
pub(super) const REFILL_HOURS: u64 = 4;
/// The price of each byte of a user's request: it is decoded, logged and kept in the journal.
const REQUEST_COPIES: usize = 4;

/// A token bucket, stored as its use at the time of the last charge.
#[derive(Debug)]
struct Bucket {
    name: String,
    capacity: usize,
    used: usize,
}

impl Bucket {
    fn load(tx: &mut dyn Tx, owner: &str, capacity: usize, now: u32) -> Result<Self, StoreError> {
        let name = format!("allowance/{owner}");
        let elapsed = now.saturating_sub(counter(tx, &format!("{name}/time"))?);
        let refilled = u64::from(elapsed) * capacity as u64 / (REFILL_HOURS * 3_600);
        let used = u64::from(counter(tx, &name)?).min(capacity as u64).saturating_sub(refilled);
        Ok(Self { name, capacity, used: used as usize })
    }

    fn deduct(&self, tx: &mut dyn Tx, bytes: usize, now: u32) -> Result<(), StoreError> {
        set_counter(tx, &self.name, (self.used + bytes).min(self.capacity) as u32)?;
        set_counter(tx, &format!("{}/time", self.name), now)
    }
}

/// The buckets that a caller draws on.
#[derive(Debug)]
pub(crate) struct Allowance {
    /// `None` for root and SlurmUser.
    own: Option<Bucket>,
    /// `None` for operators.
    shared: Option<Bucket>,
    now: u32,
}

impl Allowance {
    pub(crate) fn load(
        cx: &Context<'_>,
        catalog: &Catalog,
        tx: &mut dyn Tx,
    ) -> Result<Self, StoreError> {
        let now = u32::try_from(cx.now.secs()).unwrap_or(0);
        let (uid, is_operator) = (cx.caller.uid.to_string(), catalog.is_operator(cx.caller));
        let capacity = if is_operator { OPERATOR_BYTES } else { USER_BYTES };
        let own = (!cx.caller.is_daemon).then(|| Bucket::load(tx, &uid, capacity, now));
        let shared = (!is_operator).then(|| Bucket::load(tx, "shared", SHARED_BYTES, now));
        Ok(Self { own: own.transpose()?, shared: shared.transpose()?, now })
    }

    pub(super) const fn is_shared(&self) -> bool {
        self.shared.is_some()
    }

    /// Returns the price of requests of this size. An operator's are limited by size alone.
    pub(crate) const fn request_price(&self, bytes: usize) -> usize {
        if self.is_shared() { REQUEST_COPIES * bytes } else { 0 }
    }

    /// Returns a meter for what is left besides the open transactions of the caller, and those of
    /// all who use the shared allowance.
    pub(crate) fn meter(&self, own_open: usize, shared_open: usize) -> Meter {
        let (capacity, used) =
            self.own.as_ref().map_or((OPERATOR_BYTES, 0), |own| (own.capacity, own.used));
        let shared = self.shared.as_ref().map_or(usize::MAX, |shared| {
            let left = shared.capacity.saturating_sub(shared.used + shared_open);
            left.max(SMALL_BYTES.saturating_sub(own_open))
        });
        Meter::new(capacity.saturating_sub(used + own_open).min(shared), capacity)
    }

    pub(crate) fn deduct(&self, tx: &mut dyn Tx, bytes: usize) -> Result<(), StoreError> {
        if flurm_base::planted::is("dbd_forgets_charges") {
            return Ok(());
        }
        self.own.iter().chain(&self.shared).try_for_each(|it| it.deduct(tx, bytes, self.now))
    }
}
