//! Renews this node's lease, and kills the attempt's processes if it runs out. Step daemons do the
//! latter too, so that either daemon may be dead or frozen.

use std::time::Duration;

use flurm_base::{Span, planted};
use flurm_model::{LeaseTerms, Witness};
use flurm_node::ledger::Phase;
use flurm_rt::{AsyncRuntime, Clock, Container, Env};
use futures_util::future::{join, join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::{Key, holder_of, is_live, report, save, tokens, with};
use crate::admin::CallError;
use crate::admin::lease::{LeaseAction, LeaseReport, Renewal, call_witness, renew_with_token};
use crate::node::job::attempts;
use crate::node::state::NodeDaemon;
use crate::task::detach;

/// Interval of polls, and the first delay after a refused renewal.
const POLL_INTERVAL: Span = Span::millis(20);
/// Renewals in progress at one witness. Their timeout is less than as many intervals.
const RENEWALS_MAX: usize = 4;

/// Holds the lease until the attempt has ended here.
pub(super) async fn hold<E: Env>(daemon: &NodeDaemon<E>, key: Key, terms: &LeaseTerms) {
    let renewals = (0..terms.witnesses.len()).map(|nth| renew(daemon, key, terms, nth));
    join(enforce(daemon, key, terms), join_all(renewals)).await;
}

fn remaining<E: Env>(daemon: &NodeDaemon<E>, key: Key) -> Option<Span> {
    with(daemon, key, |it, now| it.lease.holder.remaining(now))?
}

/// Renews the lease at one witness, so that a witness that hangs delays no other. Renewals overlap,
/// so that one that hangs delays no later one.
async fn renew<E: Env>(daemon: &NodeDaemon<E>, key: Key, terms: &LeaseTerms, nth: usize) {
    let (clock, interval) = (daemon.env().clock(), terms.renewal_interval());
    let (mut renewals, mut retry) = (FuturesUnordered::new(), POLL_INTERVAL);
    while is_live(daemon, key) {
        if remaining(daemon, key).is_some() && renewals.len() < RENEWALS_MAX {
            renewals.push(renew_once(daemon, key, terms, nth));
        }
        let sent = clock.monotonic();
        let mut due = sent + interval;
        while let Ok(Some(is_granted)) =
            E::Rt::timeout((due - clock.monotonic()).duration(), renewals.next()).await
        {
            retry = if is_granted { interval } else { (retry + retry).min(interval) };
            due = sent + retry;
        }
        E::Rt::sleep((due - clock.monotonic()).duration()).await;
    }
    renewals.count().await;
    // A witness that misses this asks the leader.
    let release = (&holder_of(key, &daemon.conf().name), LeaseAction::Release);
    let _: Result<(), _> =
        call_witness(daemon.setup(), &terms.witnesses[nth], release, timeout(terms)).await;
}

fn timeout(terms: &LeaseTerms) -> Duration {
    Span(terms.duration.0 / 3).duration()
}

/// Returns whether the witness has granted the lease.
async fn renew_once<E: Env>(
    daemon: &NodeDaemon<E>,
    key: Key,
    terms: &LeaseTerms,
    nth: usize,
) -> bool {
    let sent = daemon.env().clock().monotonic();
    let answer = request_grant(daemon, key, &terms.witnesses[nth], timeout(terms)).await;
    let answer = answer
        .inspect_err(|error| tracing::debug!(job = key.0.0, "could not renew the lease: {error}"));
    let Ok(is_granted) = answer else { return false };
    if with(daemon, key, |it, _| it.lease.holder.on_answer(nth, sent, is_granted)) == Some(true)
        && let Err(error) = save(daemon, key).await
    {
        tracing::warn!(job = key.0.0, "could not record the lease: {error}");
    }
    is_granted
}

/// Sends a renewal with the witness's token, which it fetches first if necessary.
async fn request_grant<E: Env>(
    daemon: &NodeDaemon<E>,
    key: Key,
    witness: &Witness,
    wait: Duration,
) -> Result<bool, CallError> {
    let (setup, holder) = (daemon.setup(), holder_of(key, &daemon.conf().name));
    let known = with(daemon, key, |it, _| it.tokens.received.get(&witness.node).copied());
    if let Some(token) = known.flatten().filter(|_| !planted::is("host_signs_every_renewal")) {
        let renewal = Renewal { holder: holder.clone(), token };
        match renew_with_token(setup, witness, &renewal, wait).await {
            Err(CallError::Refused(_)) => {}
            answer => return answer,
        }
    }
    match call_witness(setup, witness, (&holder, LeaseAction::IssueToken), wait).await {
        Ok(Some(token)) => {
            with(daemon, key, |it, _| it.tokens.received.insert(witness.node.clone(), token));
            tokens::save(daemon, key);
            renew_with_token(setup, witness, &Renewal { holder, token }, wait).await
        }
        Ok(None) => Ok(false),
        Err(error) => Err(error),
    }
}

async fn enforce<E: Env>(daemon: &NodeDaemon<E>, key: Key, terms: &LeaseTerms) {
    let is_enforced =
        || is_live(daemon, key) && with(daemon, key, |it, _| it.is_enforced) == Some(true);
    while let Some(left) = remaining(daemon, key).filter(|_| is_enforced()) {
        daemon.env().sleep_through_suspend(left.min(terms.renewal_interval())).await;
    }
    if !is_enforced() {
        return;
    }
    flurm_base::sometimes!("a node lost its lease");
    tracing::warn!(job = key.0.0, "the lease has expired; killing attempt {}", key.1);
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
