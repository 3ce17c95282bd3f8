//! The links to all peers, kept in step with the membership.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use flurm_base::sync::Mutex;
use flurm_rt::Env;

use crate::config::{Config, Member};
use crate::transport::handshake::{Handshake, Lane};
use crate::transport::link::{Link, StopWatch, Target};
use crate::transport::server::frame_bytes_max;
use crate::types::StoredMembership;

const LANES: [Lane; 3] = [Lane::Control, Lane::Log, Lane::Bulk];

/// Starts one link.
type Start<E> = Box<dyn Fn(u64, SocketAddr, Lane) -> Link<E> + Send + Sync>;

/// The links to one member.
struct Held<E: Env> {
    addr: SocketAddr,
    lanes: BTreeMap<Lane, Link<E>>,
}

struct Shared<E: Env> {
    own_id: u64,
    start: Start<E>,
    held: Mutex<BTreeMap<u64, Held<E>>>,
    /// The addresses in the last membership.
    logged: Mutex<BTreeMap<u64, SocketAddr>>,
}

/// Cloneable handle to the links to all peers.
#[derive(Clone)]
pub(crate) struct Links<E: Env> {
    shared: Arc<Shared<E>>,
}

impl<E: Env> Links<E> {
    /// Starts links to the configured members.
    pub(crate) fn start<H: Handshake>(
        env: &E,
        config: &Arc<Config>,
        hook: &Arc<H>,
        stop: &StopWatch<E>,
    ) -> Self {
        let (env, config) = (env.clone(), Arc::clone(config));
        let (hook, stop) = (Arc::clone(hook), stop.clone());
        let own_id = config.id;
        let members: Vec<Member> = config.members.clone();
        let start: Start<E> = Box::new(move |peer, addr, lane| {
            let target = Target {
                cluster: config.cluster.clone(),
                own_id,
                peer,
                addr,
                lane,
                frame_bytes_max: frame_bytes_max(&config),
                waiting_max: config.limits.requests_max,
            };
            Link::start(env.clone(), target, Arc::clone(&hook), stop.clone())
        });
        let (held, logged) = (Mutex::default(), Mutex::default());
        let shared = Shared { own_id, start, held, logged };
        let links = Self { shared: Arc::new(shared) };
        for member in members {
            links.reach(member.id, member.addr);
        }
        links
    }

    /// This member.
    pub(crate) fn own_id(&self) -> u64 {
        self.shared.own_id
    }

    /// The link to a peer, `None` when it is not a peer.
    pub(crate) fn link(&self, peer: u64, lane: Lane) -> Option<Link<E>> {
        self.shared.held.lock().get(&peer).and_then(|held| held.lanes.get(&lane)).cloned()
    }

    /// The ids of all peers.
    pub(crate) fn peers(&self) -> Vec<u64> {
        self.shared.held.lock().keys().copied().collect()
    }

    /// Whether a peer is connected at the moment.
    pub(crate) fn reaches(&self, peer: u64) -> bool {
        self.link(peer, Lane::Control).is_some_and(|link| link.is_connected())
    }

    /// Starts links to `peer`, replacing any to a different address.
    fn reach(&self, peer: u64, addr: SocketAddr) {
        if peer == self.shared.own_id {
            return;
        }
        let mut held = self.shared.held.lock();
        if held.get(&peer).is_some_and(|held| held.addr == addr) {
            return;
        }
        // An unresolved member counts as a peer, but has no links and displaces no address.
        if addr.port() == 0 {
            held.entry(peer).or_insert(Held { addr, lanes: BTreeMap::new() });
            return;
        }
        let start = |lane| (lane, (self.shared.start)(peer, addr, lane));
        held.insert(peer, Held { addr, lanes: LANES.into_iter().map(start).collect() });
    }

    /// Connects to another address of `peer`, if it is a peer.
    pub(crate) fn relocate(&self, peer: u64, addr: SocketAddr) {
        let is_peer = self.shared.held.lock().contains_key(&peer);
        if is_peer {
            self.reach(peer, addr);
        }
    }

    /// Starts links to `peer` unless it already has some.
    pub(crate) fn meet(&self, peer: u64, addr: SocketAddr) {
        if self.link(peer, Lane::Control).is_none() {
            self.reach(peer, addr);
        }
    }

    /// Updates the links to match a membership from the log. The first membership only adds peers,
    /// because the configuration may have newer addresses. For the same reason, a later one moves
    /// only the peers whose address it changes.
    pub(crate) fn follow(&self, members: &StoredMembership, is_first: bool) {
        let known: BTreeMap<u64, SocketAddr> =
            members.nodes().filter_map(|(id, info)| Some((*id, info.addr.parse().ok()?))).collect();
        if known.is_empty() {
            return;
        }
        let mut logged = self.shared.logged.lock();
        let before = std::mem::replace(&mut *logged, known.clone());
        drop(logged);
        for (id, addr) in &known {
            // A member whose own name resolves to loopback records an address that only it can use.
            let is_remote =
                self.shared.held.lock().get(id).is_some_and(|held| !held.addr.ip().is_loopback());
            let keeps_address =
                is_first || before.get(id) == Some(addr) || is_remote && addr.ip().is_loopback();
            if keeps_address { self.meet(*id, *addr) } else { self.reach(*id, *addr) }
        }
        if is_first {
            return;
        }
        // A link stops when its last handle is dropped.
        self.shared.held.lock().retain(|id, _| known.contains_key(id));
    }
}
