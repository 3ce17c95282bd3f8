//! Fails and fences the nodes whose [leases](flurm_model::LeaseTerms) have run out.
//!
//! Witnesses repeat their reports until the matter is settled, so an inquiry keeps no state and a
//! failover loses nothing. Every conclusion rests on the witnesses' clocks: a slow leader is only late.

use std::collections::BTreeSet;

use flurm_base::sync::Mutex;
use flurm_base::{Span, planted};
use flurm_model::{ClusterAct, LeaseHolder, LeaseTerms, NodeAllocationState, NodeName, Operation};
use flurm_rt::{AsyncRuntime, Clock, Env, Net};
use flurm_wire::Message;
use flurm_wire::launch_fields::{lease_entry, lease_of};
use futures_util::future::{join, join_all};

use crate::admin::lease::{LeaseAction, LeaseReport, call_witness};
use crate::controller::orders::{OrderError, call_node, commit};
use crate::controller::state::Controller;
use crate::log_target::NODE_PING;
use crate::net::rpc::RpcError;
use crate::task::detach;

/// Maximum number of concurrent inquiries. Each uses up to four connections.
const CHECKS_MAX: usize = 256;
/// The longest that an inquiry waits for the end of a revoked lease, before it leaves that to the next.
const WAIT_MAX: Span = Span::secs(15);

/// The holders into which an inquiry is in progress.
#[derive(Default)]
pub(crate) struct LeaseChecks(Mutex<BTreeSet<LeaseHolder>>);

struct LeaseCheck<'a, E: Env> {
    controller: &'a Controller<E>,
    holder: &'a LeaseHolder,
    terms: LeaseTerms,
}

impl<E: Env> Drop for LeaseCheck<'_, E> {
    fn drop(&mut self) {
        self.controller.local().lease_checks.0.lock().remove(self.holder);
    }
}

/// Acts on a node daemon's report. Returns whether no further one is needed.
pub(crate) async fn on_report<E: Env>(
    controller: &Controller<E>,
    holder: &LeaseHolder,
    report: LeaseReport,
) -> bool {
    let is_settled = || controller.locked().cluster().open_lease(holder).is_none();
    if is_settled() {
        return true;
    }
    if report == LeaseReport::Lost {
        return act(controller, ClusterAct::LeaseLost(holder.clone())).await.is_ok();
    }
    if let Some(check) = LeaseCheck::begin(controller, holder)
        && let Err(error) = check.run().await
    {
        tracing::debug!(target: NODE_PING, "could not check the lease of {}: {error}", holder.node);
    }
    is_settled()
}

/// Fences a node that has exceeded `SlurmdTimeout`, in the background. It may still reach its witnesses.
pub(super) fn fence_lost<E: Env>(controller: &Controller<E>, holder: LeaseHolder) {
    let controller = controller.clone();
    detach::<E>(async move {
        if let Some(check) = LeaseCheck::begin(&controller, &holder)
            && let Err(error) = check.fence().await
        {
            tracing::debug!(target: NODE_PING, "could not fence {}: {error}", holder.node);
        }
    });
}

/// Replaces the names of witnesses in a prolog launch by addresses. Nodes may never have looked each
/// other up, and a job must not need a name service to keep running.
pub(super) async fn resolve_witnesses<E: Env>(
    controller: &Controller<E>,
    node: &NodeName,
    spank_job_env: &mut [String],
) -> Result<(), OrderError> {
    let terms_of = |entry: &String| LeaseTerms::parse(lease_of(std::slice::from_ref(entry))?);
    let found = spank_job_env.iter_mut().find_map(|entry| Some((terms_of(entry)?, entry)));
    let Some((mut terms, entry)) = found else { return Ok(()) };
    let resolver = controller.setup().resolver();
    let resolve =
        async |host: &str| resolver.resolve(host, 0).await.map_err(OrderError::Unresolved);
    let own = controller.locked().cluster().node(node).map(|it| it.conf.address.clone());
    let own = resolve(&own.ok_or_else(|| OrderError::UnknownNode(node.clone()))?).await?.ip();
    for witness in terms.witnesses.iter_mut().filter(|it| !it.address.is_empty()) {
        let address = resolve(&witness.address).await?.ip();
        // The name of the leader's own host may resolve to an address that only it can use.
        if !address.is_loopback() || own.is_loopback() {
            witness.address = address.to_string();
        }
    }
    *entry = lease_entry(&terms.text());
    Ok(())
}

async fn act<E: Env>(controller: &Controller<E>, act: ClusterAct) -> Result<(), OrderError> {
    commit(controller, &Operation::OfCluster { act }.at(controller.env().clock().wall())).await
}

impl<'a, E: Env> LeaseCheck<'a, E> {
    fn begin(controller: &'a Controller<E>, holder: &'a LeaseHolder) -> Option<Self> {
        let cluster = controller.cluster();
        let terms = cluster.lease_terms(cluster.open_lease(holder)?.0, &holder.node)?;
        let most = CHECKS_MAX.min(controller.env().net().connections_max().div_ceil(16));
        let mut running = controller.local().lease_checks.0.lock();
        (running.len() < most && running.insert(holder.clone())).then(|| Self {
            controller,
            holder,
            terms,
        })
    }

    /// Whether the attempt should run on the holder, and whether that has yet to get its first lease.
    fn status(&self) -> (bool, bool) {
        let replica = self.controller.locked();
        replica.cluster().open_lease(self.holder).map_or((false, false), |(job, state)| {
            (state == NodeAllocationState::Held, job.unready.contains(&self.holder.node))
        })
    }

    async fn run(&self) -> Result<(), OrderError> {
        let (controller, holder) = (self.controller, self.holder);
        let (runs, is_unready) = self.status();
        let (granted, is_silent) =
            join(self.last_grant(LeaseAction::Query), self.is_silent()).await;
        if is_unready && !self.status().1 {
            // It got its first lease while the ping was waiting.
            return Ok(());
        }
        let now = controller.env().clock().monotonic();
        // A node that answers may just not be enrolled yet, or be about to confirm the end.
        let has_failed = is_silent || runs && !is_unready;
        if !has_failed || granted.is_none_or(|(_, age)| age < self.terms.duration) {
            return Ok(());
        }
        let responds =
            controller.locked().cluster().node(&holder.node).is_some_and(|it| it.is_responding());
        if is_silent && responds {
            let (at, node) = (controller.env().clock().wall(), holder.node.clone());
            commit(controller, &Operation::NodeNotResponding { node }.at(at)).await?;
        }
        if runs {
            let ago = granted.map(|(at, _)| (now - at).as_secs()).unwrap_or_default();
            tracing::warn!(target: NODE_PING, job = holder.job.0, "{} has not renewed its lease for {ago} s", holder.node);
            act(controller, ClusterAct::LeaseLost(holder.clone())).await?;
        }
        if is_silent { self.fence().await } else { Ok(()) }
    }

    /// Revokes the lease of an attempt whose end is committed, and frees the holder once it is over.
    async fn fence(&self) -> Result<(), OrderError> {
        let is_lenient = planted::is("host_fences_without_revoking");
        let action = if is_lenient { LeaseAction::Query } else { LeaseAction::Revoke };
        if self.status().0 {
            return Ok(());
        }
        let Some((granted, _)) = self.last_grant(action).await else {
            flurm_base::sometimes!("too few witnesses answered to revoke a lease");
            return Ok(());
        };
        let clock = self.controller.env().clock();
        let over = granted + self.terms.fence_delay();
        if WAIT_MAX < over - clock.monotonic() {
            return Ok(());
        }
        while clock.monotonic() < over {
            E::Rt::sleep((over - clock.monotonic()).duration()).await;
        }
        tracing::info!(target: NODE_PING, job = self.holder.job.0, "the lease of {} has expired", self.holder.node);
        act(self.controller, ClusterAct::LeaseFenced(self.holder.clone())).await
    }

    /// Asks all witnesses. Returns a time since which a revocation quorum has granted nothing, and the
    /// least age that such a quorum has reported; `None` if too few answer.
    async fn last_grant(&self, action: LeaseAction) -> Option<(Span, Span)> {
        let (setup, wait) = (self.controller.setup(), self.terms.renewal_interval().duration());
        let calls = self.terms.witnesses.iter().map(|witness| async move {
            let age = Span(call_witness(setup, witness, (self.holder, action), wait).await.ok()?);
            Some((setup.env().clock().monotonic() - age, age))
        });
        let answers = join_all(calls).await.into_iter().flatten();
        let (mut times, mut ages): (Vec<Span>, Vec<Span>) = answers.unzip();
        times.sort_unstable();
        ages.sort_unstable();
        let nth = self.terms.revocation_quorum() - 1;
        Some((*times.get(nth)?, *ages.iter().rev().nth(nth)?))
    }

    /// Whether the holder fails to answer a ping that was sent.
    async fn is_silent(&self) -> bool {
        let node = &self.holder.node;
        let ping = Box::pin(call_node(self.controller, node, &Message::RequestPing));
        match E::Rt::timeout(self.terms.renewal_interval().duration(), ping).await {
            Ok(Ok(Message::ResponsePingSlurmd(reply))) => {
                reply.node_name.is_some_and(|name| name != node.as_str())
            }
            Ok(Ok(_) | Err(OrderError::Rpc(RpcError::Local(_)) | OrderError::Unresolved(_))) => {
                false
            }
            Ok(Err(_)) | Err(_) => true,
        }
    }
}
