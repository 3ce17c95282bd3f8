//! The bounded table of [`Receipt`]s. A user who fills it loses their own oldest ones.

use std::sync::Arc;

use flurm_base::{RequestKey, Span, Time};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::{Receipt, RequestId};
use crate::Reply;

/// How long a receipt is kept: twice the default lifetime of a credential.
pub(super) const AGE_MAX: Span = Span::secs(600);
/// Size limit of one user's receipts, which is about 50,000 ordinary ones.
pub(super) const USER_BYTES_MAX: usize = 16 << 20;
/// Size limit of all receipts. Beyond it, the user with the most loses one.
pub(super) const BYTES_MAX: usize = 128 << 20;
/// Approximate memory of an empty receipt, with its index entries.
const RECEIPT_BYTES: usize = 224;
/// The most that one command adds to the age of the receipts. A new leader whose clock is far ahead
/// must not expire them just before the retries arrive.
pub(super) const CLOCK_STEP_MAX: Span = Span::secs(60);
/// Number of receipts that one command expires.
const EXPIRED_MAX: usize = 1_024;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Receipts {
    by_request: OrdMap<RequestId, Arc<Receipt>>,
    /// Each key and the `clock` at its opening, by UID and sequence number.
    by_user: OrdMap<(u32, u64), (RequestKey, Span)>,
    user_bytes: OrdMap<u32, usize>,
    bytes: usize,
    sequence: u64,
    /// The sum of the bounded steps between the commands' timestamps.
    clock: Span,
    last_timestamp: Time,
}

impl Receipts {
    pub(super) fn get(&self, request: RequestId) -> Option<&Arc<Receipt>> {
        self.by_request.get(&request)
    }

    /// Adds the receipt of a request that has none.
    pub(super) fn open(&mut self, at: Time, request: RequestId, plan: &[u8]) {
        if flurm_base::planted::is("model_keeps_no_receipts") {
            return;
        }
        self.advance(at);
        self.expire_user(request.uid, EXPIRED_MAX);
        let bytes = RECEIPT_BYTES + plan.len();
        let receipt = Receipt { plan: plan.into(), bytes, ..Receipt::default() };
        self.by_request.insert(request, Arc::new(receipt));
        self.sequence = self.sequence.wrapping_add(1);
        self.by_user.insert((request.uid, self.sequence), (request.key, self.clock));
        self.charge(request.uid, bytes);
    }

    /// Adds a reply to a receipt, unless that has been evicted.
    pub(super) fn record(&mut self, request: RequestId, index: u32, reply: &Reply) {
        if let Some(receipt) = self.by_request.get_mut(&request) {
            let added = Arc::make_mut(receipt).record(index, reply);
            self.charge(request.uid, added);
        }
    }

    /// Removes receipts that are older than [`AGE_MAX`].
    pub(crate) fn expire(&mut self, at: Time) {
        // The table must keep its default value in the cluster versions that do not store it.
        if self.by_request.is_empty() {
            return;
        }
        self.advance(at);
        let mut left = EXPIRED_MAX;
        for (uid, _) in self.user_bytes.clone() {
            left -= self.expire_user(uid, left);
        }
    }

    fn advance(&mut self, at: Time) {
        self.clock = self.clock + at.since(self.last_timestamp).min(CLOCK_STEP_MAX);
        self.last_timestamp = at;
    }

    /// Expires at most `most` receipts of a user, and returns their number.
    fn expire_user(&mut self, uid: u32, most: usize) -> usize {
        let is_expired = |(_, (_, opened)): &(_, &(_, Span))| *opened + AGE_MAX <= self.clock;
        let own = self.by_user.range((uid, 0)..=(uid, u64::MAX));
        let count = own.take_while(is_expired).take(most).count();
        (0..count).filter_map(|_| self.remove_oldest(uid)).count()
    }

    fn charge(&mut self, uid: u32, bytes: usize) {
        *self.user_bytes.entry(uid).or_default() += bytes;
        self.bytes += bytes;
        while self.over_limit(uid).and_then(|uid| self.remove_oldest(uid)).is_some() {}
    }

    /// The user who must lose a receipt after those of `uid` have grown.
    fn over_limit(&self, uid: u32) -> Option<u32> {
        if self.user_bytes.get(&uid).is_some_and(|bytes| *bytes > USER_BYTES_MAX) {
            return Some(uid);
        }
        let users = (self.bytes > BYTES_MAX).then(|| self.user_bytes.iter())?;
        users.max_by_key(|(user, bytes)| (**bytes, **user == uid)).map(|(user, _)| *user)
    }

    fn remove_oldest(&mut self, uid: u32) -> Option<()> {
        let (&place, &(key, _)) = self.by_user.range((uid, 0)..=(uid, u64::MAX)).next()?;
        self.by_user.remove(&place);
        let freed = self.by_request.remove(&RequestId { uid, key })?.bytes;
        self.bytes = self.bytes.saturating_sub(freed);
        match self.user_bytes.get(&uid)?.saturating_sub(freed) {
            0 => self.user_bytes.remove(&uid),
            left => self.user_bytes.insert(uid, left),
        };
        Some(())
    }
}
