//! Limits the number of concurrent readers, in total and for each user.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use flurm_base::sync::Mutex;
use flurm_query::events::EventsError;

/// Readers of one controller.
const READERS_MAX: usize = 256;
/// Readers of one user.
const USER_READERS_MAX: usize = 16;
/// Readers of root or SlurmUser. They are admitted even if other users have reached the total.
const PRIVILEGED_READERS_MAX: usize = 64;

/// The number of readers by UID. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Readers(Arc<Mutex<BTreeMap<u32, usize>>>);

/// Counts one reader until it is dropped.
pub(super) struct Permit {
    readers: Readers,
    uid: u32,
}

impl Readers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u32, usize>> {
        self.0.lock()
    }

    pub(super) fn admit(&self, uid: u32, is_privileged: bool) -> Result<Permit, EventsError> {
        let mut counts = self.lock();
        let own_max = if is_privileged { PRIVILEGED_READERS_MAX } else { USER_READERS_MAX };
        if counts.get(&uid).is_some_and(|own| *own >= own_max) {
            let text = format!("uid {uid} already has {own_max} event readers; stop one");
            return Err(EventsError::Busy(text));
        }
        if !is_privileged && counts.values().sum::<usize>() >= READERS_MAX {
            let text = format!("this controller already has {READERS_MAX} event readers");
            return Err(EventsError::Busy(text));
        }
        *counts.entry(uid).or_default() += 1;
        Ok(Permit { readers: self.clone(), uid })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut counts = self.readers.lock();
        if let Some(count) = counts.remove(&self.uid).filter(|count| *count > 1) {
            counts.insert(self.uid, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_cannot_exclude_root_or_exceed_their_share() {
        let readers = Readers::default();
        let tries = (1000..1100).flat_map(|uid| [uid; 20]);
        let mut permits: Vec<Permit> =
            tries.filter_map(|uid| readers.admit(uid, false).ok()).collect();
        assert_eq!(permits.len(), READERS_MAX);
        assert_eq!(readers.lock()[&1000], USER_READERS_MAX);
        assert!(readers.admit(0, true).is_ok());
        permits.pop();
        assert!(readers.admit(2000, false).is_ok());
        permits.clear();
        assert!(readers.lock().is_empty());
    }
}
