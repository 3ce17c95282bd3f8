//! Renews this node's lease, and kills the attempt's processes if it runs out. Step daemons do the
//! latter too, so that either daemon may be dead or frozen.

use std::time::Duration;

use flurm_base::Span;
use flurm_model::LeaseTerms;
use flurm_node::ledger::Phase;
use flurm_rt::{AsyncRuntime, Clock, Container, Env};
use futures_util::future::{join, join_all};

use super::{Key, holder_of, is_live, report, save, with};
use crate::admin::lease::{LeaseAction, LeaseReport, call_witness};
use crate::node::job::attempts;
use crate::node::state::NodeDaemon;
use crate::task::detach;

/// Interval of polls, and the first delay after a refused renewal.
const POLL_INTERVAL: Span = Span::millis(20);

/// Holds the lease until the attempt has ended here.
pub(super) async fn hold<E: Env>(daemon: &NodeDaemon<E>, key: Key, terms: &LeaseTerms) {
    let renewals = (0..terms.witnesses.len()).map(|nth| renew(daemon, key, terms, nth));
    join(enforce(daemon, key, terms), join_all(renewals)).await;
}

fn remaining<E: Env>(daemon: &NodeDaemon<E>, key: Key) -> Option<Span> {
    with(daemon, key, |it, now| it.lease.holder.remaining(now))?
}

/// Renews the lease at one witness, so that a witness that hangs delays no other.
async fn renew<E: Env>(daemon: &NodeDaemon<E>, key: Key, terms: &LeaseTerms, nth: usize) {
    let (holder, witness) = (holder_of(key, &daemon.conf().name), &terms.witnesses[nth]);
    let (clock, interval) = (daemon.env().clock(), terms.renewal_interval());
    let (wait, mut retry) = (Span(terms.duration.0 / 3).duration(), POLL_INTERVAL);
    while is_live(daemon, key) {
        if remaining(daemon, key).is_none() {
            E::Rt::sleep(interval.duration()).await;
            continue;
        }
        let sent = clock.monotonic();
        let answer =
            call_witness(daemon.setup(), witness, (&holder, LeaseAction::Renew), wait).await;
        match &answer {
            Ok(is_granted) => {
                let note =
                    with(daemon, key, |it, _| it.lease.holder.on_answer(nth, sent, *is_granted));
                if note == Some(true)
                    && let Err(error) = save(daemon, key).await
                {
                    tracing::warn!(job = key.0.0, "could not record the lease: {error}");
                }
            }
            Err(error) => tracing::debug!(job = key.0.0, "could not renew the lease: {error}"),
        }
        retry = if answer == Ok(true) { interval } else { (retry + retry).min(interval) };
        E::Rt::sleep((sent + retry - clock.monotonic()).duration()).await;
    }
    // A witness that misses this asks the leader.
    let _: Result<(), _> =
        call_witness(daemon.setup(), witness, (&holder, LeaseAction::Release), wait).await;
}

async fn enforce<E: Env>(daemon: &NodeDaemon<E>, key: Key, terms: &LeaseTerms) {
    let is_enforced =
        || is_live(daemon, key) && with(daemon, key, |it, _| it.is_enforced) == Some(true);
    while let Some(left) = remaining(daemon, key).filter(|_| is_enforced()) {
        E::Rt::sleep(left.min(terms.renewal_interval()).duration()).await;
    }
    if !is_enforced() {
        return;
    }
    flurm_base::sometimes!("a node lost its lease");
    tracing::warn!(job = key.0.0, "the lease has run out; killing attempt {}", key.1);
    // A record that was written too late would show step daemons a valid lease.
    let saver = daemon.clone();
    detach::<E>(async move { drop(save(&saver, key).await) });
    while is_enforced() && kill(daemon, key).await {
        E::Rt::sleep(POLL_INTERVAL.duration()).await;
    }
    let (holder, mut position) = (holder_of(key, &daemon.conf().name), 0);
    while is_enforced() && !report(daemon, &mut position, (&holder, LeaseReport::Lost), terms).await
    {
        E::Rt::sleep(terms.renewal_interval().duration()).await;
    }
}

/// Sends SIGKILL to the attempt's processes. Returns whether any may be left.
async fn kill<E: Env>(daemon: &NodeDaemon<E>, (job, attempt): Key) -> bool {
    let mut is_left = false;
    for part in daemon.attempt(job, attempt).parts().await {
        if let Some(container) = attempts::container(daemon, job, &part.container).await {
            is_left |= !matches!(container.kill().await, Ok(false));
        }
    }
    is_left
}

/// Waits for the first lease, if the attempt needs one. Returns whether processes may start.
pub(crate) async fn await_first<E: Env>(daemon: &NodeDaemon<E>, key: Key) -> bool {
    while let Some(is_acquired) = with(daemon, key, |it, _| it.lease.holder.is_acquired()) {
        let is_launched = daemon.ledger().phase(key.0, key.1) == Some(Phase::Launched);
        let is_valid = is_launched && remaining(daemon, key).is_some();
        if is_acquired || !is_valid {
            return is_valid;
        }
        E::Rt::sleep(POLL_INTERVAL.duration()).await;
    }
    true
}

/// Notes that the attempt's processes are gone, so that its epilog is not killed.
///
/// A loss is reported before the cleanup is, or the failure that it caused would pass for the script's.
pub(crate) async fn end_enforcement<E: Env>(daemon: &NodeDaemon<E>, key: Key) {
    let lost = with(daemon, key, |it, now| {
        it.is_enforced = false;
        it.lease.holder.remaining(now).is_none().then(|| it.lease.terms.clone())
    });
    let Some(terms) = lost.flatten() else { return };
    let (holder, mut position) = (holder_of(key, &daemon.conf().name), 0);
    let reported = async {
        while !report(daemon, &mut position, (&holder, LeaseReport::Lost), &terms).await {
            E::Rt::sleep(terms.renewal_interval().duration()).await;
        }
    };
    let limit: Duration = daemon.setup().conf().times.message_timeout.duration();
    let _late = E::Rt::timeout(limit, Box::pin(reported)).await;
}
