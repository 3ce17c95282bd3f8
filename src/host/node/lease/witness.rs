//! Grants and revokes the leases of other nodes, and reports those that are overdue.

use flurm_base::Span;
use flurm_model::{LeaseHolder, LeaseTerms, NodeName};
use flurm_node::ledger::Phase;
use flurm_rt::{AsyncRuntime, Clock, Env};

use super::{Key, holder_of, is_live, report, save, tokens, with};
use crate::admin::lease::{LeaseAction, LeaseReport, Renewal};
use crate::admin::{Json, json};
use crate::node::state::NodeDaemon;

/// Reports about one holder after which they slow down to one for each duration of the lease.
const QUICK_REPORTS: u32 = 30;
const NO_WITNESS: &str = "this node is not a witness of that lease holder";

/// Answers a request about a lease of which `witness` is one.
pub(in crate::node) async fn serve<E: Env>(
    daemon: &NodeDaemon<E>,
    holder: &LeaseHolder,
    witness: &NodeName,
    action: LeaseAction,
) -> Json {
    let (key, node) = ((holder.job, holder.attempt), &holder.node);
    if witness.as_str() != daemon.conf().name {
        return Err(format!("this is node {}", daemon.conf().name));
    }
    match action {
        LeaseAction::Renew => grant(daemon, holder).await,
        LeaseAction::IssueToken => json(tokens::issue(daemon, key)),
        LeaseAction::Release => json(with(daemon, key, |it, _| it.lease.witness.close(node))),
        LeaseAction::Query => json(age(daemon, key, node).ok_or(NO_WITNESS)?.0),
        LeaseAction::Revoke => {
            if with(daemon, key, |it, _| it.lease.witness.revoke(node)).is_some() {
                save(daemon, key).await.map_err(|error| error.to_string())?;
            } else if may_register(daemon, key) {
                return Err("the attempt has not been terminated here".to_owned());
            }
            json(age(daemon, key, node).ok_or(NO_WITNESS)?.0)
        }
    }
}

/// Answers a request that has no credential.
pub(in crate::node) async fn serve_unsigned<E: Env>(daemon: &NodeDaemon<E>, body: &[u8]) -> Json {
    let is_valid = |Renewal { holder, token }: &Renewal| {
        with(daemon, (holder.job, holder.attempt), |it, _| it.tokens.issued) == Some(Some(*token))
    };
    let renewal = serde_json::from_slice(body).ok().filter(is_valid);
    grant(daemon, &renewal.ok_or("the request has no credential or valid token")?.holder).await
}

async fn grant<E: Env>(daemon: &NodeDaemon<E>, holder: &LeaseHolder) -> Json {
    let key = (holder.job, holder.attempt);
    if flurm_base::planted::is("host_grants_only_with_a_leader") {
        let runs = crate::node::job::steps::is_allocated(&daemon.attempt(key.0, key.1)).await;
        runs.ok_or("no controller responds")?;
    }
    json(with(daemon, key, |it, now| it.lease.witness.grant(&holder.node, now)) == Some(true))
}

/// The time since the last grant. Without an entry, this run has granted nothing that still matters.
fn age<E: Env>(daemon: &NodeDaemon<E>, key: Key, node: &NodeName) -> Option<Span> {
    let known = with(daemon, key, |it, now| it.lease.witness.age(node, now));
    let uptime = daemon.env().clock().monotonic() - daemon.leases().started;
    known.unwrap_or(Some(uptime))
}

/// Whether the ledger would accept a prolog launch that is still on its way.
fn may_register<E: Env>(daemon: &NodeDaemon<E>, (job, attempt): Key) -> bool {
    let newest = daemon.ledger().newest(job);
    newest.is_none_or(|(known, phase)| {
        known < attempt || known == attempt && phase == Phase::Launched
    })
}

/// Watches one holder until it and this node are done with the attempt.
pub(super) async fn watch<E: Env>(
    daemon: &NodeDaemon<E>,
    key: Key,
    terms: &LeaseTerms,
    node: &NodeName,
) {
    let (holder, interval) = (holder_of(key, node), terms.renewal_interval());
    let (mut position, mut reports) = (0, 0);
    loop {
        let is_watched = with(daemon, key, |it, _| it.lease.witness.watches(node)) == Some(true);
        if !is_watched && !is_live(daemon, key) {
            return;
        }
        let left = terms.duration - age(daemon, key, node).unwrap_or_default();
        let mut pause = left.min(interval);
        if !is_watched {
            pause = interval;
        } else if left > Span(0) {
            reports = 0;
        } else {
            if reports == 0 {
                tracing::info!(job = key.0.0, "{node} has not renewed its lease");
            }
            reports += 1;
            if report(daemon, &mut position, (&holder, LeaseReport::Overdue), terms).await {
                with(daemon, key, |it, _| it.lease.witness.close(node));
            }
            pause = if reports < QUICK_REPORTS { Span(interval.0 / 2) } else { terms.duration };
        }
        E::Rt::sleep(pause.duration()).await;
    }
}
