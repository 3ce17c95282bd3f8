//! The replica's read lock, with a check against taking it twice.
//!
//! A waiting writer blocks new readers. A thread that locks twice therefore deadlocks with `apply`,
//! but only if an entry commits in between, which no simulation and few tests ever see. So debug
//! and simulation builds panic at every nested lock.

use std::cell::Cell;
use std::ops::Deref;
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use crate::controller::replica::Replica;

const IS_CHECKED: bool = cfg!(debug_assertions) || flurm_base::planted::possible();

thread_local! {
    static IS_HELD: Cell<bool> = const { Cell::new(false) };
}

/// Shared access to the replica.
pub(crate) struct ReplicaGuard<'a>(RwLockReadGuard<'a, Replica>);

impl<'a> ReplicaGuard<'a> {
    #[track_caller]
    pub(super) fn new(lock: &'a RwLock<Replica>) -> Self {
        assert!(!(IS_CHECKED && IS_HELD.replace(true)), "this thread already holds the replica");
        // A poisoned lock means that applying panicked, which stops this replica anyway.
        Self(lock.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Deref for ReplicaGuard<'_> {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        &self.0
    }
}

impl Drop for ReplicaGuard<'_> {
    fn drop(&mut self) {
        if IS_CHECKED {
            IS_HELD.set(false);
        }
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "already holds the replica")]
    fn a_nested_lock_panics() {
        let lock = RwLock::default();
        drop((ReplicaGuard::new(&lock), ReplicaGuard::new(&lock)));
    }
}
