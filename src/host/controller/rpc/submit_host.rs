//! Identifies the host that a request came from, and verifies it for `AllocNodes`.

use std::borrow::Cow;
use std::net::IpAddr;

use flurm_ctld::submit_host::{self, Candidate};
use flurm_raft::Member;
use flurm_rt::{Addr, Env};
use flurm_wire::Message;
use futures_util::future::join_all;

use crate::controller::state::Controller;

/// Returns the address of a client in a form that every controller can use; empty if it has none.
///
/// A client on this host connects over loopback if the host's name resolves to it, as on Debian. If
/// other hosts may lead, such a client is given that name.
pub(super) fn sender<E: Env>(controller: &Controller<E>, addr: &Addr) -> String {
    let Addr::Ip(addr) = addr else { return String::new() };
    if addr.ip().to_canonical().is_loopback() {
        let files = controller.setup().files();
        let is_remote = |one: &Member| one.is_resolved() && !one.addr.ip().is_loopback();
        let own = files.flurm.peers.get(controller.position());
        if let Some(own) = own.filter(|_| files.members().iter().any(is_remote)) {
            return own.addr.clone();
        }
    }
    addr.ip().to_string()
}

/// Returns the request, which came from the [`sender`] `peer`, with a submit host that can be trusted.
pub(super) async fn verified<'a, E: Env>(
    controller: &Controller<E>,
    peer: &str,
    message: &'a Message,
) -> Cow<'a, Message> {
    if !submit_host::is_needed(message, controller.locked().cluster()) {
        return named(controller, peer, message).await;
    }
    let mut message = message.clone();
    let mut found = None;
    let addr = match peer {
        "" => None,
        host => controller.setup().resolver().resolve(host, 0).await.ok().map(|addr| addr.ip()),
    };
    if let Some(addr) = addr {
        let candidates = submit_host::candidates(&mut message, addr, controller.locked().cluster());
        found = first_at(controller, candidates, addr).await;
    }
    submit_host::set(&mut message, found.as_deref(), peer, controller.locked().cluster());
    Cow::Owned(message)
}

/// Gives a request without a submit host the name of its sender, which is shown as `AllocNode`.
async fn named<'a, E: Env>(
    controller: &Controller<E>,
    peer: &str,
    message: &'a Message,
) -> Cow<'a, Message> {
    if peer.is_empty() || !submit_host::is_missing(message) {
        return Cow::Borrowed(message);
    }
    let name = match peer.parse() {
        Ok(address) => controller.setup().resolver().short_name(address).await,
        Err(_) => peer.to_owned(),
    };
    let mut message = message.clone();
    submit_host::set(&mut message, None, &name, controller.locked().cluster());
    Cow::Owned(message)
}

/// Returns the name of the first candidate that is at `peer`. One that does not resolve is not.
async fn first_at<E: Env>(
    controller: &Controller<E>,
    candidates: Vec<Candidate>,
    peer: IpAddr,
) -> Option<String> {
    let resolver = controller.setup().resolver();
    // The first is usually right, and then need not wait for the lookups of the others.
    let (first, others) = candidates.split_at_checked(1)?;
    for some in [first, others] {
        let lookups: Vec<_> = some.iter().map(|one| resolver.resolve(&one.host, 0)).collect();
        for (candidate, found) in some.iter().zip(join_all(lookups).await) {
            match found {
                Ok(addr) if candidate.is_at(addr.ip(), peer) => {
                    return Some(candidate.name.clone());
                }
                Ok(_) => {}
                Err(error) => tracing::debug!("AllocNodes: {error}"),
            }
        }
    }
    None
}
