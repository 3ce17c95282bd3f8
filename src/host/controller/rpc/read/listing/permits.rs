//! Limits the large listings that are being built or sent.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::sync::Mutex;

/// Most listings in progress for one user.
const USER_LISTINGS_MAX: usize = 8;
/// Number of listings in progress beyond which each user gets only one.
const LISTINGS_MAX: usize = 64;

/// The number of listings in progress, by uid.
#[derive(Clone, Default)]
pub(super) struct Permits(Arc<Mutex<BTreeMap<u32, usize>>>);

/// Counts a listing as in progress until it is dropped.
pub(in crate::controller::rpc) struct Permit {
    permits: Permits,
    uid: u32,
}

impl Permits {
    /// A user's first listing is always admitted, so stalled readers delay only their own user.
    pub(super) fn try_take(&self, uid: u32) -> Option<Permit> {
        let mut users = self.0.lock();
        let own = users.get(&uid).copied().unwrap_or(0);
        if own >= USER_LISTINGS_MAX || own > 0 && users.values().sum::<usize>() >= LISTINGS_MAX {
            return None;
        }
        users.insert(uid, own + 1);
        Some(Permit { permits: self.clone(), uid })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut users = self.permits.0.lock();
        match users.get_mut(&self.uid) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = users.remove(&self.uid),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_users_cannot_take_a_users_first_turn() {
        let permits = Permits::default();
        let fill = |uid| std::iter::from_fn(|| permits.try_take(uid)).collect::<Vec<_>>();
        let mut held: Vec<_> = (1..=10).map(fill).collect();
        assert_eq!(held.iter().map(Vec::len).collect::<Vec<_>>(), [8, 8, 8, 8, 8, 8, 8, 8, 1, 1]);
        held[0].clear();
        assert_eq!(fill(9).len(), 6);
        drop(held);
        assert!(permits.0.lock().is_empty());
    }
}
