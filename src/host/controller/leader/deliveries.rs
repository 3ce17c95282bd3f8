//! Which orders are in flight, backing off or ready to be sent.
//!
//! A scan of the outstanding orders fills the queues of ready ones. Between scans the queues are
//! drained as room appears, so an order costs the same however many are outstanding.
//!
//! Orders to nodes that do not respond have their own limit, so they cannot hold up the others.

use std::collections::{BTreeMap, VecDeque};

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_model::JobProgram;
use flurm_model::{NodeName, Order};

/// Maximum number of orders in flight to silent nodes, and of other orders that are not yet slow.
static ORDERS_MAX: Knob<usize> = Knob::new("host.launcher.orders_max", 256, 1, 1024);
/// Time after which an order in flight counts as slow.
const SLOW_AFTER: Span = Span::secs(1);
/// Maximum number of orders in flight, slow ones included, as a multiple of [`ORDERS_MAX`].
const SLOW_PER_SLOT: usize = 8;
/// Initial retry delay; doubles up to [`RETRY_MAX`].
static RETRY_MIN: Knob<Span> =
    Knob::new("host.launcher.retry_min", Span::millis(100), Span::millis(1), Span::secs(2));
/// Maximum retry delay.
static RETRY_MAX: Knob<Span> =
    Knob::new("host.launcher.retry_max", Span::secs(5), Span::millis(200), Span::secs(20));

/// An order in flight.
#[derive(Clone, Copy)]
struct Flight {
    since: Span,
    /// Whether it went to a node that was silent.
    is_silent: bool,
    failures: u32,
}

/// An order that has failed.
#[derive(Clone, Copy)]
struct Backoff {
    until: Span,
    failures: u32,
}

/// Delivery state of all orders during one term. Times are monotonic.
#[derive(Default)]
pub(super) struct Deliveries {
    in_flight: BTreeMap<Order, Flight>,
    failed: BTreeMap<Order, Backoff>,
    /// The orders for nodes that respond, and for silent ones.
    ready: [VecDeque<Order>; 2],
    /// The earliest end of a back-off that the last scan has not seen pass.
    retry_at: Option<Span>,
}

impl Deliveries {
    /// Queues those of the `outstanding` orders that are neither in flight nor backing off.
    pub(super) fn refill(
        &mut self,
        outstanding: Vec<Order>,
        now: Span,
        is_silent: &dyn Fn(&NodeName) -> bool,
    ) {
        let mut failed = std::mem::take(&mut self.failed);
        (self.ready, self.retry_at) = Default::default();
        for order in outstanding {
            if let Some((key, backoff)) = failed.remove_entry(&order) {
                self.failed.insert(key, backoff);
                if now < backoff.until {
                    self.retry_by(backoff.until);
                    continue;
                }
            }
            if !self.in_flight.contains_key(&order) {
                self.ready[usize::from(targets(&order).iter().any(is_silent))].push_back(order);
            }
        }
    }

    /// Puts as many ready orders in flight as there is room for, and returns each with its number of
    /// failures. `pool` is [`flurm_rt::Net::connections_max`].
    pub(super) fn start(
        &mut self,
        now: Span,
        pool: usize,
        is_outstanding: &dyn Fn(&Order) -> bool,
    ) -> Vec<(Order, u32)> {
        let mut started = Vec::new();
        for is_silent in [false, true] {
            let queue = usize::from(is_silent);
            let mut room =
                if self.ready[queue].is_empty() { 0 } else { self.room(is_silent, now, pool) };
            while room > 0
                && let Some(order) = self.ready[queue].pop_front()
            {
                if self.must_wait(&order) || !is_outstanding(&order) {
                    continue;
                }
                let failures = self.failed.remove(&order).map_or(0, |backoff| backoff.failures);
                self.in_flight.insert(order.clone(), Flight { since: now, is_silent, failures });
                started.push((order, failures));
                room -= 1;
            }
        }
        started
    }

    /// Whether an order is in flight, or is an `EpilogSlurmctld` whose job's prolog is still being killed.
    fn must_wait(&self, order: &Order) -> bool {
        let prolog = match *order {
            Order::Program { job, attempt, .. } => {
                Some(Order::Program { job, attempt, program: JobProgram::Prolog })
            }
            _ => None,
        };
        self.in_flight.contains_key(order)
            || prolog.is_some_and(|it| self.in_flight.contains_key(&it))
    }

    /// Records the end of a try. An order that is not `done` backs off.
    pub(super) fn finish(&mut self, order: Order, is_done: bool, now: Span) {
        let flight = self.in_flight.remove(&order);
        let Some(Flight { failures, .. }) = flight.filter(|_| !is_done) else { return };
        let pause = Span(RETRY_MIN.get().0.saturating_mul(1 << failures.min(10)));
        let until = now + pause.min(RETRY_MAX.get());
        self.failed.insert(order, Backoff { until, failures: failures.saturating_add(1) });
        self.retry_by(until);
    }

    /// When [`Self::refill`] has to run for the next retry.
    pub(super) fn retry_at(&self) -> Option<Span> {
        self.retry_at
    }

    fn retry_by(&mut self, at: Span) {
        self.retry_at = Some(self.retry_at.map_or(at, |other| other.min(at)));
    }

    fn room(&self, is_silent: bool, now: Span, pool: usize) -> usize {
        let max = ORDERS_MAX.get().min(pool.div_ceil(2));
        let same_class = || self.in_flight.values().filter(|flight| flight.is_silent == is_silent);
        if is_silent {
            return max.saturating_sub(same_class().count());
        }
        let recent = same_class().filter(|flight| now < flight.since + SLOW_AFTER).count();
        let with_slow = (max * SLOW_PER_SLOT).min(pool.saturating_mul(2));
        max.saturating_sub(recent).min(with_slow.saturating_sub(same_class().count()))
    }
}

/// The nodes that an order is sent to.
fn targets(order: &Order) -> &[NodeName] {
    match order {
        Order::Launch { node, .. }
        | Order::Prepare { node, .. }
        | Order::Terminate { node, .. }
        | Order::EndOrphan { node, .. }
        | Order::Suspend { node, .. } => std::slice::from_ref(node),
        Order::Signal { nodes, .. } | Order::SignalStep { nodes, .. } => nodes,
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use flurm_base::{AttemptId, JobId};

    use super::*;

    fn launches(node: &str, count: usize) -> Vec<Order> {
        let launch =
            |job| Order::Launch { job: JobId(job), attempt: AttemptId(1), node: node.into() };
        (1..).map(launch).take(count).collect()
    }

    fn start(deliveries: &mut Deliveries, now: Span) -> Vec<(Order, u32)> {
        deliveries.start(now, usize::MAX, &|_| true)
    }

    #[test]
    fn orders_to_hung_nodes_leave_room_for_others() {
        let (mut deliveries, max) = (Deliveries::default(), ORDERS_MAX.get());
        let orders = [launches("hung", 2 * max), launches("n1", 2 * max)].concat();
        deliveries.refill(orders, Span(0), &|node| node.as_str() == "hung");
        assert_eq!(start(&mut deliveries, Span(0)).len(), 2 * max);
        assert_eq!(start(&mut deliveries, Span(0)), []);
        let late = start(&mut deliveries, SLOW_AFTER);
        assert_eq!(late.len(), max);
        assert!(late.iter().all(|(order, _)| targets(order)[0].as_str() == "n1"));
    }

    #[test]
    fn one_scan_serves_a_backlog_without_its_obsolete_orders() {
        let (mut deliveries, orders) = (Deliveries::default(), launches("n1", 5_000));
        deliveries.refill(orders.clone(), Span(0), &|_| false);
        let mut sent = Vec::new();
        while let started = deliveries.start(Span(0), usize::MAX, &|order| *order != orders[0])
            && !started.is_empty()
        {
            for (order, _) in started {
                sent.push(order.clone());
                deliveries.finish(order, true, Span(0));
            }
        }
        assert_eq!(sent, orders[1..]);
    }

    #[test]
    fn a_failed_order_backs_off_and_is_never_in_flight_twice() {
        let (mut deliveries, orders) = (Deliveries::default(), launches("n1", 1));
        let mut now = Span(0);
        for failures in 0..3 {
            deliveries.refill(orders.clone(), now, &|_| false);
            assert_eq!(start(&mut deliveries, now), [(orders[0].clone(), failures)]);
            deliveries.refill(orders.clone(), now, &|_| false);
            assert_eq!(start(&mut deliveries, now), []);
            deliveries.finish(orders[0].clone(), false, now);
            deliveries.refill(orders.clone(), now, &|_| false);
            assert_eq!(start(&mut deliveries, now), []);
            now = now + Span(RETRY_MIN.get().0 << failures);
            assert_eq!(deliveries.retry_at(), Some(now));
        }
        deliveries.refill(Vec::new(), now, &|_| false);
        assert!(deliveries.failed.is_empty() && deliveries.retry_at().is_none());
    }
}
