//! Limits the number of queries in progress, for each user and in all.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_query::inspect::{ErrorKind, QueryError};

/// Most queries in progress on one controller, including those that it has forwarded. On the leader
/// each has a blocking thread.
const QUERIES_MAX: usize = 128;
/// Most of those for one user.
const USER_QUERIES_MAX: usize = 32;

/// The number of queries in progress, by uid.
#[derive(Clone, Default)]
pub(crate) struct Admission(Arc<flurm_base::sync::Mutex<BTreeMap<u32, usize>>>);

/// Counts one query as in progress until it is dropped.
pub(crate) struct Admitted {
    admission: Admission,
    uid: u32,
}

impl Admission {
    pub(crate) fn admit(&self, uid: u32) -> Result<Arc<Admitted>, QueryError> {
        self.admit_within(uid, USER_QUERIES_MAX)
    }

    /// Like [`Self::admit`], with another limit for each user.
    pub(crate) fn admit_within(&self, uid: u32, most: usize) -> Result<Arc<Admitted>, QueryError> {
        let mut users = self.0.lock();
        let own = users.get(&uid).copied().unwrap_or(0);
        let busy = |text: String| Err(QueryError::new(ErrorKind::Busy, text + "; try again later"));
        if own >= most {
            return busy(format!("uid {uid} already has {most} queries in progress"));
        }
        if users.values().sum::<usize>() >= QUERIES_MAX {
            return busy(format!("the daemon already has {QUERIES_MAX} queries in progress"));
        }
        users.insert(uid, own + 1);
        Ok(Arc::new(Admitted { admission: self.clone(), uid }))
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut users = self.admission.0.lock();
        match users.get_mut(&self.uid) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(users.remove(&self.uid)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_cannot_take_all_places() {
        let admission = Admission::default();
        let fill = |uid| std::iter::from_fn(|| admission.admit(uid).ok()).collect::<Vec<_>>();
        let mut held: Vec<_> = (1..=5).map(fill).collect();
        assert_eq!(held.iter().map(Vec::len).collect::<Vec<_>>(), [32, 32, 32, 32, 0]);
        assert_eq!(admission.admit(5).err().map(|error| error.kind), Some(ErrorKind::Busy));
        held[0].pop();
        assert_eq!(fill(5).len(), 1);
        drop(held);
        assert!(admission.0.lock().is_empty());
    }
}
