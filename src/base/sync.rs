//! A mutex that ignores poisoning.
//!
//! A daemon contains the panic of one request or task. With the standard mutex, that panic would
//! spread to every later user of the lock.

use std::sync::{self, MutexGuard, PoisonError};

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mutex_is_usable_after_a_panic() {
        let mutex = Mutex::new(1);
        let outcome = std::panic::catch_unwind(|| {
            let _guard = mutex.lock();
            panic!("with the lock held");
        });
        assert!(outcome.is_err());
        assert_eq!(*mutex.lock(), 1);
    }
}
