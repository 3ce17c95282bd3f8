//! The controllers' addresses of the nodes that a request is forwarded to, or that a step spans.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use flurm_rt::{AsyncRuntime, Env, Mutex};
use flurm_wire::Message;
use flurm_wire::messages::NodeAddrs;

use crate::setup::Setup;

/// Timeout of the query, well within the timeout of the forwarded request.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

type Known = Option<BTreeMap<String, SocketAddr>>;

/// Asks the controllers on first use, for all the nodes, and keeps their first answer.
pub(crate) struct PeerAddresses<E: Env> {
    nodes: Option<String>,
    /// Whether a failed query is repeated at the next use.
    retries: bool,
    known: <E::Rt as AsyncRuntime>::Mutex<Known>,
}

impl<E: Env> PeerAddresses<E> {
    /// `nodes` is a host list.
    pub(crate) fn new(nodes: Option<String>) -> Self {
        Self { nodes, retries: false, known: Mutex::new(None) }
    }

    /// Like [`Self::new`], for a user that outlives an outage of the controllers.
    pub(crate) fn retrying(nodes: String) -> Self {
        Self { retries: true, ..Self::new(Some(nodes)) }
    }

    pub(crate) async fn of(&self, setup: &Setup<E>, name: &str) -> Option<SocketAddr> {
        let mut known = self.known.lock().await;
        if known.is_none() {
            let answer = E::Rt::timeout(QUERY_TIMEOUT, Box::pin(self.query(setup))).await;
            *known = answer.ok().flatten().or_else(|| (!self.retries).then(BTreeMap::new));
        }
        known.as_ref()?.get(name).copied()
    }

    async fn query(&self, setup: &Setup<E>) -> Known {
        let query =
            NodeAddrs { node_addrs: Vec::new(), node_cnt: 0, node_list: self.nodes.clone() };
        let reply = setup.controllers().call(&Message::RequestNodeAliasAddrs(query)).await;
        let Ok(Message::ResponseNodeAliasAddrs(answer)) = reply else { return None };
        setup.auth().read_addresses(&answer.net_cred?).await
    }
}
