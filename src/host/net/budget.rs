//! A bound on the memory of a port's requests, shared fairly between their senders.
//!
//! A request reserves its bytes before it reads them, so requests that are partly read cannot block
//! each other. Free bytes go to the sender who would then hold the fewest.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard};

use flurm_base::sync::Mutex;

use crate::notify::Notify;

/// The sender whom bytes are charged to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Address(Option<IpAddr>),
    User(u32),
}

/// Clones share the budget.
#[derive(Clone)]
pub(super) struct Budget(Arc<Mutex<State>>);

/// A reservation's size and serial number.
type Key = (usize, u64);

#[derive(Default)]
struct State {
    free: usize,
    owner_max: usize,
    /// The most reservations of one owner that may wait.
    waiting_max: usize,
    held: BTreeMap<Owner, usize>,
    waiting: BTreeMap<Owner, BTreeMap<Key, Notify>>,
    /// Whether an owner waits who is within `owner_max`.
    is_exhausted: bool,
    serial: u64,
}

/// Bytes of a [`Budget`], or a place in its queue, until this value is dropped.
pub(super) struct Reservation {
    budget: Budget,
    owner: Owner,
    key: Key,
    granted: Notify,
}

impl Budget {
    pub(super) fn new(total: usize, owner_max: usize, waiting_max: usize) -> Self {
        Self(Arc::new(Mutex::new(State {
            free: total,
            owner_max,
            waiting_max,
            ..State::default()
        })))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Queues a reservation; `None` if too many of the owner's wait, unless it is less than half
    /// as large as any of them.
    pub(super) fn reserve(&self, owner: Owner, bytes: usize) -> Option<Reservation> {
        let mut state = self.lock();
        let full = state.waiting.get(&owner).filter(|queue| queue.len() >= state.waiting_max);
        if full.and_then(BTreeMap::first_key_value).is_some_and(|(key, _)| key.0 <= bytes * 2) {
            return None;
        }
        state.serial += 1;
        let (key, granted) = ((bytes, state.serial), Notify::default());
        state.waiting.entry(owner).or_default().insert(key, granted.clone());
        state.grant();
        Some(Reservation { budget: self.clone(), owner, key, granted })
    }
}

impl State {
    fn grant(&mut self) {
        loop {
            let smallest = self.waiting.iter().filter_map(|(owner, queue)| {
                let key = *queue.keys().next()?;
                Some((self.held.get(owner).unwrap_or(&0) + key.0, key, *owner))
            });
            let next = smallest.min().filter(|(share, ..)| *share <= self.owner_max);
            self.is_exhausted = next.is_some();
            let Some((share, key, owner)) = next.filter(|(_, key, _)| key.0 <= self.free) else {
                return;
            };
            self.free -= key.0;
            self.held.insert(owner, share);
            self.dequeue(owner, key).iter().for_each(Notify::notify);
        }
    }

    fn dequeue(&mut self, owner: Owner, key: Key) -> Option<Notify> {
        let queue = self.waiting.get_mut(&owner)?;
        let removed = queue.remove(&key);
        if queue.is_empty() {
            self.waiting.remove(&owner);
        }
        removed
    }
}

impl Reservation {
    /// Waits until the bytes may be used. Completes only once.
    pub(super) async fn granted(&self) {
        self.granted.notified().await;
    }

    /// Whether another reservation waits for these bytes.
    pub(super) fn is_contended(&self) -> bool {
        let state = self.budget.lock();
        state.is_exhausted || state.waiting.contains_key(&self.owner)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut state = self.budget.lock();
        if state.dequeue(self.owner, self.key).is_none() {
            state.free += self.key.0;
            let left = state.held.remove(&self.owner).unwrap_or(0) - self.key.0;
            state.held.extend((left > 0).then_some((self.owner, left)));
        }
        state.grant();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn is_granted(reservation: &Reservation) -> bool {
        reservation.granted().now_or_never().is_some()
    }

    #[test]
    fn an_owner_at_its_limit_delays_only_itself() {
        let budget = Budget::new(100, 50, 1);
        let reserve = |uid, bytes| budget.reserve(Owner::User(uid), bytes);
        let [first, second, other] = [1, 1, 2].map(|uid| reserve(uid, 40).unwrap());
        assert_eq!([&first, &second, &other].map(is_granted), [true, false, true]);
        assert!(first.is_contended() && !other.is_contended());
        assert!(reserve(1, 40).is_none());
        assert!(is_granted(&reserve(1, 10).unwrap()));
        drop(first);
        assert!(is_granted(&second) && !second.is_contended());
    }

    #[test]
    fn freed_bytes_go_to_the_smallest_share_and_none_are_lost() {
        let budget = Budget::new(60, 60, 9);
        let all = [1, 1, 1, 2].map(|uid| budget.reserve(Owner::User(uid), 30).unwrap());
        assert_eq!(all.each_ref().map(is_granted), [true, true, false, false]);
        let [first, second, earlier, later] = all;
        drop(first);
        assert!(is_granted(&later) && !is_granted(&earlier) && later.is_contended());
        drop((earlier, second, later));
        let state = budget.lock();
        assert_eq!((state.free, state.held.len(), state.waiting.len()), (60, 0, 0));
    }
}
