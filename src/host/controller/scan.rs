//! Reads that take time in proportion to the jobs, the nodes or the outstanding orders.

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_model::Cluster;
use flurm_rt::{AsyncRuntime, Clock, Env};

use crate::controller::state::Controller;

/// Number of records that may be read under the replica's lock.
static INLINE_MAX: Knob<usize> = Knob::new("host.scan.inline_max", 512, 1, 512);
/// Repeated scans may take one part in this many of the time.
const DUTY_DIVISOR: u64 = 8;
/// How far scans may run ahead of their share, so that short ones never wait.
const BURST: Span = Span::millis(8);
/// Longest pause between two scans.
const PAUSE_MAX: Span = Span::secs(1);
/// The cost that a scan on a thread is charged for the thread, and for the copies that `apply` makes
/// of a shared state.
const THREAD_COST: Span = Span::millis(1);

/// Calls `read` with the current state: under the replica's lock if `size` is small, and otherwise
/// on a blocking thread. Returns `None` if that thread could not run.
pub(crate) async fn scan<E: Env, T: Send + 'static>(
    controller: &Controller<E>,
    size: fn(&Cluster) -> usize,
    read: impl FnOnce(&Cluster) -> T + Send + 'static,
) -> Option<T> {
    Pace::default().scan(controller, size, read).await
}

/// Limits the CPU time of a scan that is due after every change of the state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pace {
    /// The monotonic time at which the scans so far are within their share.
    settled: Span,
}

impl Pace {
    /// Returns the time until the next scan may begin.
    pub(crate) fn wait(self, now: Span) -> Span {
        self.settled - BURST - now
    }

    /// Like [`scan`], and charges the time that it takes.
    pub(crate) async fn scan<E: Env, T: Send + 'static>(
        &mut self,
        controller: &Controller<E>,
        size: fn(&Cluster) -> usize,
        read: impl FnOnce(&Cluster) -> T + Send + 'static,
    ) -> Option<T> {
        let clock = controller.env().clock();
        let cluster = {
            let replica = controller.locked();
            if size(replica.cluster()) <= INLINE_MAX.get() {
                let began = clock.monotonic();
                let found = read(replica.cluster());
                let ended = clock.monotonic();
                self.charge(ended - began, ended);
                return Some(found);
            }
            replica.frozen()
        };
        let timer = controller.clone();
        let work = move || {
            let began = timer.env().clock().monotonic();
            (read(&cluster), timer.env().clock().monotonic() - began)
        };
        let done = E::Rt::spawn_blocking(work).await;
        let (found, took) =
            done.inspect_err(|error| tracing::error!("could not scan the state: {error}")).ok()?;
        self.charge(took + THREAD_COST, clock.monotonic());
        Some(found)
    }

    fn charge(&mut self, took: Span, now: Span) {
        let share = Span(took.0.saturating_mul(DUTY_DIVISOR));
        self.settled = (self.settled.max(now - took) + share).min(now + PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of scans in ten seconds, if one is due every 100 microseconds.
    fn scans(took: Span) -> u64 {
        let (mut pace, mut now, mut count) = (Pace::default(), Span(0), 0);
        while now < Span::secs(10) {
            now = now + took;
            pace.charge(took, now);
            now = now + pace.wait(now).max(Span(100));
            count += 1;
        }
        count
    }

    #[test]
    fn short_scans_never_wait_and_long_ones_keep_to_their_share() {
        assert_eq!(scans(Span(0)), 100_000);
        assert_eq!(scans(Span(10)), 10_000_000_u64.div_ceil(110));
        assert!((124..=127).contains(&scans(Span::millis(10))));
        assert_eq!(scans(Span::secs(1)), 6, "the pause is capped");
    }
}
