//! The calls between the clusters of a federation; see docs/decisions/federation.md.

pub(crate) mod error;
mod link;
mod receive;
pub(crate) mod storage;
mod transport;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use flurm_base::knob::Knob;
use flurm_base::sync::Mutex;
use flurm_base::{JobId, Span};
use flurm_model::{Cluster, Exchange, FederationAct, Operation, Position, Reply, Storage};
use flurm_rt::{Clock, Env};

use self::error::LinkError;
pub(crate) use self::receive::{RELEASE, serve, serve_peer};
pub(crate) use self::transport::MSG_TYPE;
use crate::controller::state::{Controller, ProposeFailure};
use crate::task::detach;

/// How long a sibling keeps a grant for a job that it does not start.
static GRANT_MAX: Knob<Span> =
    Knob::new("host.federation.grant_max", Span::secs(5), Span::millis(200), Span::secs(10));

/// When each peer last called or answered this controller, in monotonic time.
pub(crate) type Contacts = Mutex<BTreeMap<u8, Span>>;

/// The leader's tasks for the federation.
#[derive(Default)]
pub(crate) struct FederationTasks {
    /// A link holds the strong reference while it runs.
    links: BTreeMap<u8, Weak<()>>,
    /// When each unused grant was first seen.
    grants: BTreeMap<(JobId, u32), Span>,
    leaving: Weak<()>,
}

impl FederationTasks {
    /// Starts missing links, and returns grants that have stayed unused.
    pub(crate) fn poll<E: Env>(&mut self, controller: &Controller<E>, term: u64) {
        let replica = controller.locked();
        let cluster = replica.cluster();
        let Some(federation) = cluster.federation() else { return };
        if cluster.settings().recording.storage != Storage::External {
            if self.leaving.strong_count() == 0 {
                tracing::warn!(
                    "leaving federation {}, which needs slurmdbd or flurmdbd",
                    federation.name
                );
                self.leaving = commit_later(controller, FederationAct::Membership(None));
            }
            return;
        }
        for peer in federation.peers() {
            let link = self.links.entry(peer).or_default();
            if link.strong_count() == 0 {
                let (running, controller) = (Arc::new(()), controller.clone());
                *link = Arc::downgrade(&running);
                detach::<E>(async move {
                    Box::pin(link::run(&controller, term, peer)).await;
                    drop(running);
                });
            }
        }
        let now = controller.env().clock().monotonic();
        let since = |grant| (grant, self.grants.get(&grant).copied().unwrap_or(now));
        let (due, fresh): (BTreeMap<_, _>, _) = cluster
            .unused_grants()
            .map(since)
            .partition(|(_, since)| *since + GRANT_MAX.get() <= now);
        self.grants = fresh;
        if !due.is_empty() {
            commit_later(controller, FederationAct::ReturnGrants(due.into_keys().collect()));
        }
    }
}

/// Commits in the background. The result can be upgraded until that has ended.
fn commit_later<E: Env>(controller: &Controller<E>, act: FederationAct) -> Weak<()> {
    let (running, controller) = (Arc::new(()), controller.clone());
    let handle = Arc::downgrade(&running);
    detach::<E>(async move {
        // The next poll finds the act due again.
        let _failure = commit(&controller, act).await;
        drop(running);
    });
    handle
}

async fn commit<E: Env>(
    controller: &Controller<E>,
    act: FederationAct,
) -> Result<Reply, ProposeFailure> {
    let at = controller.env().clock().wall();
    controller.propose(&Operation::OfFederation { act: Box::new(act) }.at(at)).await
}

/// The message for `peer`, which has applied this cluster's records up to `position`.
fn exchange_for<E: Env>(
    controller: &Controller<E>,
    cluster: &Cluster,
    peer: u8,
    position: Option<Position>,
) -> Option<Exchange> {
    let federation = cluster.federation()?;
    let named = |id: u8| Some((id, federation.members.get(&id)?.name.clone()));
    let own = crate::admin::controllers(&controller.setup().conf(), None);
    Some(Exchange {
        federation: federation.name.clone(),
        from: named(federation.own)?,
        to: named(peer)?,
        controllers: own.into_iter().map(|one| (one.host, one.port)).collect(),
        batch: cluster.batch_for(peer, position),
        questions: Vec::new(),
    })
}

/// Returns the sender's ID, if the two clusters agree on who they are.
fn sender_of(cluster: &Cluster, message: &Exchange) -> Result<u8, LinkError> {
    let own = &cluster.settings().cluster_name;
    let federation = cluster.federation().filter(|it| it.name == message.federation);
    let federation = federation.ok_or_else(|| LinkError::OtherFederation {
        own: own.clone(),
        federation: message.federation.clone(),
    })?;
    let (from, to) = (&message.from, &message.to);
    if to.0 != federation.own || federation.id_of(&to.1) != Some(to.0) {
        return Err(LinkError::OtherRecipient { own: own.clone(), id: to.0, name: to.1.clone() });
    }
    if from.0 == federation.own || federation.id_of(&from.1) != Some(from.0) {
        return Err(LinkError::UnknownSibling {
            own: own.clone(),
            id: from.0,
            name: from.1.clone(),
        });
    }
    Ok(from.0)
}
