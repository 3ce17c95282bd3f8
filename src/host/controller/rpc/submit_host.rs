//! Verifies the submit host of a request, for the `AllocNodes` of partitions.

use std::borrow::Cow;
use std::net::IpAddr;

use flurm_ctld::submit_host::{self, Candidate};
use flurm_rt::Env;
use flurm_wire::Message;
use futures_util::future::join_all;

use crate::controller::state::Controller;

/// Returns the request, which came from the address `peer`, with a submit host that can be trusted.
pub(super) async fn verified<'a, E: Env>(
    controller: &Controller<E>,
    peer: &str,
    message: &'a Message,
) -> Cow<'a, Message> {
    if !submit_host::is_needed(message, controller.replica().cluster()) {
        return Cow::Borrowed(message);
    }
    let mut message = message.clone();
    let mut found = None;
    if let Ok(addr) = peer.parse::<IpAddr>() {
        let candidates =
            submit_host::candidates(&mut message, addr, controller.replica().cluster());
        found = first_at(controller, candidates, addr).await;
    }
    submit_host::set(&mut message, found.as_deref(), peer, controller.replica().cluster());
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
