//! Counts a follower's reads: in its own metrics, and in the leader's sdiag statistics.

use std::sync::MutexGuard;
use std::time::Duration;

use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_rt::{AsyncRuntime, Env};
use prometheus_client::metrics::counter::Counter;

use super::index::{PeerRequest, call_leader};
use crate::controller::state::Controller;
use crate::metrics::Page;
use crate::task::detach;

/// How long reads are collected before they are reported.
const REPORT_DELAY: Duration = Duration::from_millis(250);
/// Maximum number of reads in one report.
const REPORT_MAX: usize = 65_536;

/// The message type, the caller's uid and the duration of a read.
pub(super) type Served = (u16, u32, Span);

#[derive(Default)]
pub(super) struct Counts {
    served: Counter,
    forwarded: Counter,
    unreported: Mutex<Vec<Served>>,
}

impl Counts {
    fn unreported(&self) -> MutexGuard<'_, Vec<Served>> {
        self.unreported.lock()
    }

    pub(super) fn forwarded(&self) {
        self.forwarded.inc();
    }

    pub(super) fn add_to(&self, page: &mut Page) {
        let help = "Reads that this controller answered from its own replica as a follower";
        page.counter("flurm_follower_reads", help, self.served.get());
        let help = "Reads that this controller could not answer as a follower, and forwarded";
        page.counter("flurm_follower_reads_forwarded", help, self.forwarded.get());
    }
}

/// Counts a read that this follower has answered.
pub(super) fn served<E: Env>(controller: &Controller<E>, read: Served) {
    let counts = &controller.reads().counts;
    counts.served.inc();
    let mut unreported = counts.unreported();
    let is_first = unreported.is_empty();
    if unreported.len() < REPORT_MAX {
        unreported.push(read);
    }
    drop(unreported);
    if is_first {
        detach::<E>(report(controller.clone()));
    }
}

async fn report<E: Env>(controller: Controller<E>) {
    E::Rt::sleep(REPORT_DELAY).await;
    let reads = std::mem::take(&mut *controller.reads().counts.unreported());
    if controller.leading().is_some() {
        return add_to_sdiag(&controller, &reads);
    }
    // Not retried: the statistics of a leader that fails are lost with it anyway.
    drop(call_leader(&controller, &PeerRequest::Served(reads)).await);
}

pub(super) fn add_to_sdiag<E: Env>(controller: &Controller<E>, reads: &[Served]) {
    let diagnostics = controller.locked().diagnostics().clone();
    let mut diagnostics = diagnostics.lock();
    for (msg_type, uid, took) in reads {
        diagnostics.message(*msg_type, *uid, *took);
    }
}
