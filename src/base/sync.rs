//! Locks that ignore poisoning.
//!
//! A daemon contains the panic of one request or task. With the standard locks, that panic would
//! spread to every later user of the lock.

use std::sync::{self, MutexGuard, PoisonError, RwLockReadGuard, RwLockWriteGuard};

/// A [`std::sync::Mutex`] that stays usable after a panic.
#[derive(Debug, Default)]
pub struct Mutex<T>(sync::Mutex<T>);

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(value: T) -> Self {
        Self(sync::Mutex::new(value))
    }

    /// Blocks until the lock is free.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Borrows the value without locking.
    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A [`std::sync::RwLock`] that stays usable after a panic.
#[derive(Debug, Default)]
pub struct RwLock<T>(sync::RwLock<T>);

impl<T> RwLock<T> {
    /// Creates an unlocked lock.
    pub const fn new(value: T) -> Self {
        Self(sync::RwLock::new(value))
    }

    /// Blocks until there is no writer.
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks until there is no reader or writer.
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Like [`Self::read`]; `None` if a writer has panicked.
    pub fn read_intact(&self) -> Option<RwLockReadGuard<'_, T>> {
        self.0.read().ok()
    }

    /// Like [`Self::write`]; `None` if a writer has panicked.
    pub fn write_intact(&self) -> Option<RwLockWriteGuard<'_, T>> {
        self.0.write().ok()
    }

    /// Whether a writer has panicked, and may have left the value half changed.
    pub fn is_poisoned(&self) -> bool {
        self.0.is_poisoned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locks_are_usable_after_a_panic() {
        let (mutex, shared) = (Mutex::new(1), RwLock::new(2));
        let outcome = std::panic::catch_unwind(|| {
            let _guards = (mutex.lock(), shared.write());
            panic!("with both locks held");
        });
        assert!(outcome.is_err() && shared.is_poisoned());
        assert_eq!((*mutex.lock(), *shared.read()), (1, 2));
    }
}
