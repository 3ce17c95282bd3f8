//! Decides when, and from which peers, a damaged or failing store is replaced.

use std::time::Duration;

use flurm_base::Span;
use flurm_dbd::replication::Cursor;
use flurm_rt::{AsyncRuntime, Clock, Env, WatchReceiver};

use super::replacement::{self, Reason};
use super::{Outage, health};
use crate::controller::state::Controller;

/// The pause after an attempt, in addition to its own duration.
const PAUSE_MIN: Span = Span::secs(2);
/// How long peers may take to store the entries that this store has.
const CATCH_UP_WAIT: Duration = Duration::from_millis(500);

/// The state of the repairs, which run between the applier's transactions.
#[derive(Default)]
pub(super) struct Repair {
    /// The store's last known cursor. It has counted toward trimming, so a copy must reach it.
    reached: Cursor,
    /// The earliest time of the next attempt, on the monotonic clock.
    due: Span,
    outage: Outage,
}

impl Repair {
    /// Tries each healthy peer if a repair is due. Returns whether the store may have changed.
    pub(super) async fn poll<E: Env>(&mut self, controller: &Controller<E>) -> bool {
        let (accounting, clock) = (controller.accounting(), controller.env().clock());
        self.reached = accounting.progress.borrow_watched().cursor.unwrap_or(self.reached);
        let began = clock.monotonic();
        if began < self.due
            || !accounting.symptoms.needs_replacement()
            || !accounting.stands_aside()
            || flurm_base::planted::is("host_keeps_a_damaged_store")
        {
            return false;
        }
        accounting.publish(|progress| progress.cursor = None);
        self.attempt(controller).await;
        self.due = clock.monotonic() + (clock.monotonic() - began) + PAUSE_MIN;
        true
    }

    async fn attempt<E: Env>(&mut self, controller: &Controller<E>) {
        let mut donors = health::healthy_peers(controller).await;
        if donors.iter().any(|(_, cursor)| *cursor < self.reached) {
            E::Rt::sleep(CATCH_UP_WAIT).await;
            donors = health::healthy_peers(controller).await;
        }
        donors.retain(|(_, cursor)| *cursor >= self.reached);
        donors.sort_by_key(|(_, cursor)| std::cmp::Reverse(*cursor));
        let is_damaged = controller.accounting().symptoms.is_damaged();
        let reason = if is_damaged { Reason::Damaged } else { Reason::Failing };
        for (donor, _) in donors {
            match Box::pin(replacement::run(controller, donor, reason)).await {
                Ok(()) => {
                    flurm_base::sometimes!("a sick accounting store was replaced");
                    self.outage = Outage::default();
                    return;
                }
                Err(error) => self.outage.fail("replacing the accounting store", error.to_string()),
            }
        }
    }
}
