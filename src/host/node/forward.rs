//! Tree forwarding. srun, scancel and sbcast contact `TreeWidth` nodes, each of which forwards the
//! request to the rest of its subtree.
//!
//! The caller's credential and body are forwarded unchanged. The reply has an entry for every node
//! of the subtree, including unreachable ones. Source: `common/forward.c`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use flurm_base::Hostlist;
use flurm_base::hostlist::compress;
use flurm_rt::{Addr, AsyncRuntime, Env, Peer};
use flurm_wire::header::{Forward, Returned};
use flurm_wire::{Errno, Frame, Header, Message, WireAddr, frame};

use crate::auth::addresses::wire_addr;
use crate::net::peer_addresses::PeerAddresses;
use crate::net::rpc::{RpcError, exchange_frame};
use crate::node::state::NodeDaemon;

/// Maximum number of nodes that one request is forwarded to.
const NODES_MAX: usize = 1 << 16;
/// Upper bound on a subtree's timeout.
const REPLY_TIMEOUT: Duration = Duration::from_secs(600);

type Task<E> = <<E as Env>::Rt as AsyncRuntime>::JoinHandle<Vec<Returned>>;

/// Forwarded requests in flight, one per subtree.
pub(crate) struct Branches<E: Env>(Vec<Task<E>>);

impl<E: Env> Branches<E> {
    /// Waits for the replies of all nodes.
    pub(crate) async fn answers(self) -> Vec<Returned> {
        let mut answers = Vec::new();
        for task in self.0 {
            answers.extend(task.await.unwrap_or_default());
        }
        answers
    }
}

/// A request being forwarded.
struct Request<E: Env> {
    daemon: NodeDaemon<E>,
    header: Header,
    forward: Forward,
    auth: Vec<u8>,
    body: Vec<u8>,
    addresses: PeerAddresses<E>,
}

/// Starts forwarding a request if its header asks for that.
pub(crate) fn start<E: Env>(daemon: &NodeDaemon<E>, frame: &Frame<'_>, peer: &Peer) -> Branches<E> {
    let Some(forward) = &frame.header.forward else { return Branches(Vec::new()) };
    let names = Hostlist::parse(forward.nodelist.as_deref().unwrap_or_default());
    let names: Vec<String> = match &names {
        Ok(names) => distinct(names.iter().take(NODES_MAX)),
        Err(error) => {
            tracing::warn!("could not forward a request: invalid node list: {error}");
            Vec::new()
        }
    };
    let orig_addr = match (frame.header.orig_addr, &peer.addr) {
        // A loopback address means this host, whose real address the next node sees by itself.
        (WireAddr::Unspecified, Addr::Ip(from)) if !from.ip().to_canonical().is_loopback() => {
            wire_addr(*from)
        }
        (given, _) => given,
    };
    let width = match forward.tree_width {
        0 => daemon.setup().conf().tree_width,
        width => width,
    };
    let request = Arc::new(Request {
        daemon: daemon.clone(),
        header: Header { forward: None, orig_addr, ..frame.header.clone() },
        forward: Forward { tree_width: width, ..forward.clone() },
        auth: frame.auth_bytes.to_vec(),
        body: frame.body.to_vec(),
        addresses: PeerAddresses::new(forward.nodelist.clone()),
    });
    let branches = split(names, usize::from(width));
    Branches(
        branches.into_iter().map(|names| E::Rt::spawn(branch(request.clone(), names))).collect(),
    )
}

/// Removes repeated names. Any user may ask for forwarding, and must not be able to direct more
/// than one connection at each node.
fn distinct(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    names.filter(|name| seen.insert(name.clone())).collect()
}

/// Splits `names` into at most `width` subtrees of similar size.
fn split(names: Vec<String>, width: usize) -> Vec<Vec<String>> {
    let size = names.len().div_ceil(width.max(1)).max(1);
    names.chunks(size).map(<[String]>::to_vec).collect()
}

/// Forwards to a subtree through its first node. If that is unreachable, contacts the others in
/// parallel so that timeouts do not add up.
async fn branch<E: Env>(request: Arc<Request<E>>, names: Vec<String>) -> Vec<Returned> {
    let Some((first, rest)) = names.split_first() else { return Vec::new() };
    match request.call(first, rest).await {
        Ok(answers) => answers,
        Err(RpcError::NotSent(text) | RpcError::NobodyListens(text) | RpcError::Local(text)) => {
            tracing::info!("could not forward a request to {first}: {text}");
            let rest = if flurm_base::planted::is("host_drops_subtrees") { &[] } else { rest };
            let others: Vec<Task<E>> = rest
                .iter()
                .map(|name| {
                    let (request, name) = (request.clone(), name.clone());
                    E::Rt::spawn(async move {
                        let requested = request.call(&name, &[]).await;
                        requested.unwrap_or_else(|_| vec![failed(&name)])
                    })
                })
                .collect();
            let mut answers = Branches::<E>(others).answers().await;
            answers.push(failed(first));
            answers
        }
        Err(RpcError::NoReply(text)) => {
            tracing::info!("no reply from {first} to a forwarded request: {text}");
            names.iter().map(|name| failed(name)).collect()
        }
    }
}

impl<E: Env> Request<E> {
    /// Sends the request to `name`, which forwards it to `rest`. Returns all their replies.
    async fn call(&self, name: &str, rest: &[String]) -> Result<Vec<Returned>, RpcError> {
        let forward = (!rest.is_empty()).then(|| Forward {
            count: u16::try_from(rest.len()).unwrap_or(u16::MAX),
            nodelist: Some(compress(rest.iter().map(String::as_str))),
            tree_depth: self.forward.tree_depth.saturating_sub(1),
            ..self.forward.clone()
        });
        let header = Header { forward, ..self.header.clone() };
        let bytes = frame::build_raw(&header, &self.auth, &self.body);
        let reply = self.exchange(name, &bytes, self.timeout(rest.len())).await?;
        let lost = |error: &dyn std::fmt::Display| RpcError::NoReply(error.to_string());
        let reply = frame::split(&reply).map_err(|error| lost(&error))?;
        let message = reply.message().map_err(|error| lost(&error))?;
        let own = Returned { error: 0, node_name: Some(name.to_owned()), message };
        let mut answers = reply.header.returned;
        let replied: BTreeSet<Option<&str>> =
            answers.iter().map(|answer| answer.node_name.as_deref()).collect();
        let missing = rest.iter().filter(|name| !replied.contains(&Some(name.as_str())));
        let missing: Vec<Returned> = missing.map(|name| failed(name)).collect();
        answers.push(own);
        answers.extend(missing);
        Ok(answers)
    }

    /// Sends `bytes` to the node's address in slurm.conf. If it has none or nothing listens there,
    /// uses the address that the controllers know.
    async fn exchange(
        &self,
        name: &str,
        bytes: &[u8],
        wait: Duration,
    ) -> Result<Vec<u8>, RpcError> {
        let (env, setup) = (self.daemon.env(), self.daemon.setup());
        let listed = match setup.listed_address(name) {
            Some((host, port)) => {
                setup.resolve(&host, port).await.map_err(|error| error.to_string())
            }
            None => Err(format!("no address for node {name}")),
        };
        let unsent = match &listed {
            Ok(addr) => match exchange_frame(env, *addr, bytes, wait).await {
                Err(error @ (RpcError::NotSent(_) | RpcError::NobodyListens(_))) => error,
                reply => return reply,
            },
            Err(text) => RpcError::NotSent(text.clone()),
        };
        match self.addresses.of(setup, name).await.filter(|addr| listed != Ok(*addr)) {
            Some(addr) => exchange_frame(env, addr, bytes, wait).await,
            None => Err(unsent),
        }
    }

    /// Returns the timeout for a subtree with `below` nodes under its root.
    fn timeout(&self, below: usize) -> Duration {
        let each = match self.forward.timeout_ms {
            0 => self.daemon.setup().conf().times.message_timeout.duration(),
            timeout => Duration::from_millis(timeout.into()),
        };
        let levels = 2 + below / usize::from(self.forward.tree_width.max(1));
        each.saturating_mul(u32::try_from(levels).unwrap_or(u32::MAX)).min(REPLY_TIMEOUT)
    }
}

/// Returns the entry for an unreachable node.
fn failed(name: &str) -> Returned {
    Returned {
        error: Errno::SLURM_COMMUNICATIONS_CONNECTION_ERROR.0,
        node_name: Some(name.to_owned()),
        message: Message::ResponseForwardFailed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_contacted_once() {
        assert_eq!(distinct(["n2", "n1", "n2"].map(String::from).into_iter()), ["n2", "n1"]);
    }

    #[test]
    fn subtrees_respect_the_width_and_cover_all_nodes() {
        let names: Vec<String> = (1..=7).map(|number| format!("n{number}")).collect();
        let sizes = |width| split(names.clone(), width).iter().map(Vec::len).collect::<Vec<_>>();
        assert_eq!(sizes(3), [3, 3, 1]);
        assert_eq!(sizes(50), [1; 7]);
        assert_eq!(sizes(1), [7]);
        assert_eq!(split(names.clone(), 2).concat(), names);
        assert!(split(Vec::new(), 2).is_empty());
    }
}
