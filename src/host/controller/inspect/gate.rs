//! Limits the load that queries put on a controller.

use flurm_base::Span;
use flurm_query::inspect::Resource;
use flurm_rt::{AsyncRuntime, Clock, Env, Mutex};
use flurm_wire::Release;

use super::blocking::Timer;
use crate::admin::admission::Admission;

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
