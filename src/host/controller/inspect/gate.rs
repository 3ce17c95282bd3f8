//! Limits the load that queries put on a controller.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::Span;
use flurm_ctld::inspect::{ErrorKind, QueryError, Resource};
use flurm_rt::{AsyncRuntime, Clock, Env, Mutex};
use flurm_wire::Release;

use super::blocking::Timer;

/// Most queries in progress on one controller, including those that it has forwarded. On the leader
/// each has a blocking thread.
const QUERIES_MAX: usize = 128;
/// Most of those for one user.
const USER_QUERIES_MAX: usize = 32;
/// Shortest rest that is worth a timer. Shorter ones add up.
const REST_MIN: Span = Span::millis(1);

/// Held during a turn. Guards the monotonic time until which the resource rests.
type Lock<E> = <<E as Env>::Rt as AsyncRuntime>::Mutex<Span>;

/// Admits queries, and gives them turns in the order of their arrival.
pub(crate) struct Gate<E: Env> {
    pub(crate) admission: Admission,
    /// Held while the dashboard reads the accounting storage. Guards the release that it spoke last.
    pub(crate) storage_release: <E::Rt as AsyncRuntime>::Mutex<Option<Release>>,
    state: Lock<E>,
    scheduler: Lock<E>,
}

impl<E: Env> Default for Gate<E> {
    fn default() -> Self {
        let (state, scheduler) = (Mutex::new(Span(0)), Mutex::new(Span(0)));
        Self {
            admission: Admission::default(),
            storage_release: Mutex::new(None),
            state,
            scheduler,
        }
    }
}

impl<E: Env> Gate<E> {
    /// Waits for a turn. Each is followed by a rest of the same length, so all queries together use
    /// a resource at most half of the time.
    pub(super) async fn acquire<'a>(
        &'a self,
        resource: Resource,
        env: &'a E,
        timer: &Timer,
    ) -> Turn<'a, E> {
        let rests_until = match resource {
            Resource::State => self.state.lock().await,
            Resource::Scheduler => self.scheduler.lock().await,
        };
        let rest = Span(rests_until.0.saturating_sub(env.clock().monotonic().0));
        if rest >= REST_MIN {
            timer.sleep(rest).await;
        }
        Turn { rests_until, env, begun: env.clock().monotonic() }
    }
}

pub(super) struct Turn<'a, E: Env> {
    rests_until: <Lock<E> as Mutex<Span>>::Guard<'a>,
    env: &'a E,
    begun: Span,
}

impl<E: Env> Drop for Turn<'_, E> {
    fn drop(&mut self) {
        let took = self.env.clock().monotonic() - self.begun;
        *self.rests_until = self.begun.max(*self.rests_until) + took + took;
    }
}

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
        let mut users = self.0.lock();
        let own = users.get(&uid).copied().unwrap_or(0);
        let busy = |text: String| Err(QueryError::new(ErrorKind::Busy, text + "; try again later"));
        if own >= USER_QUERIES_MAX {
            return busy(format!("uid {uid} already has {USER_QUERIES_MAX} queries in progress"));
        }
        if users.values().sum::<usize>() >= QUERIES_MAX {
            return busy(format!("the controller already has {QUERIES_MAX} queries in progress"));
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
