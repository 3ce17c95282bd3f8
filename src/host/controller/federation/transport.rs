//! Signed frames between clusters, on the controllers' Slurm port.
//!
//! A request's body is an [`Exchange`]. A reply's is a status byte, then an `Exchange` or the text
//! of an error.

use std::time::Duration;

use flurm_model::Exchange;
use flurm_rt::{Env, Net};
use flurm_wire::header::flags;
use flurm_wire::{Header, Release, frame};

use super::error::LinkError;
use crate::auth::Verified;
use crate::auth::munge::UID_ANY;
use crate::controller::state::Controller;
use crate::net::frame_io::write_frame;
use crate::net::rpc::{RpcError, exchange_frame};

/// A message type that Slurm does not have.
pub(crate) const MSG_TYPE: u16 = 0xF101;
/// The frames' layout, which FLURM clusters of all releases read.
const FRAME_RELEASE: Release = Release::V24_11;
/// Timeout of a call. The receiver's admission of a batch takes at most a part of it.
pub(super) const CALL_MAX: Duration = Duration::from_secs(5);
pub(super) const NOT_FLURM: &str = "a federation cannot include a cluster that runs slurmctld";
const OK: u8 = 0;
const FAILED: u8 = 1;

/// The body of a reply.
pub(super) fn reply_body(reply: &Result<Exchange, LinkError>) -> Vec<u8> {
    match reply {
        Ok(exchange) => [&[OK], &exchange.encode()[..]].concat(),
        Err(error) => [&[FAILED], error.to_string().as_bytes()].concat(),
    }
}

async fn signed<E: Env>(controller: &Controller<E>, body: &[u8]) -> Result<Vec<u8>, LinkError> {
    let auth = controller.setup().storage_auth();
    let block = auth.sign(FRAME_RELEASE, MSG_TYPE, body, UID_ANY).await;
    let block = block.map_err(LinkError::Sign)?;
    let mut header = Header::new(FRAME_RELEASE, MSG_TYPE);
    header.flags |= flags::GLOBAL_AUTH_KEY;
    Ok(frame::build(header, Some(&block), body))
}

/// Checks that a verified frame comes from a controller.
pub(super) fn check_sender<E: Env>(
    controller: &Controller<E>,
    sender: &Verified,
) -> Result<(), LinkError> {
    let uid = sender.identity.uid;
    match controller.setup().auth().is_slurm_user(uid) {
        false => Err(LinkError::UntrustedSender(uid)),
        true if sender.replayed => Err(LinkError::Replayed),
        true => Ok(()),
    }
}

pub(super) async fn send_reply<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    body: &[u8],
) -> Result<(), LinkError> {
    let bytes = signed(controller, body).await?;
    Ok(write_frame::<E, _>(stream, &bytes, CALL_MAX).await?)
}

/// Calls one controller of a peer, and verifies its reply.
pub(super) async fn call<E: Env>(
    controller: &Controller<E>,
    (host, port): &(String, u16),
    request: &Exchange,
) -> Result<Exchange, LinkError> {
    let addr = controller.setup().resolver().resolve(host, *port).await?;
    let bytes = signed(controller, &request.encode()).await?;
    let reply = exchange_frame(controller.env(), addr, &bytes, CALL_MAX).await;
    let reply = reply.map_err(|error| match error {
        RpcError::NoReply(text) => LinkError::NoReply(text),
        other => other.into(),
    })?;
    let reply = frame::split(&reply).ok().filter(|frame| frame.header.msg_type == MSG_TYPE);
    let reply = reply.ok_or(LinkError::Rejected(addr))?;
    let auth = controller.setup().storage_auth();
    let sender = auth.verify(reply.auth.as_ref(), MSG_TYPE, reply.body).await;
    check_sender(
        controller,
        &sender.map_err(|error| LinkError::ReplyCredential { addr, refusal: error })?,
    )?;
    match reply.body {
        [OK, body @ ..] => {
            Exchange::decode(body).map_err(|source| LinkError::ReplyBody { addr, source })
        }
        body => {
            let text = String::from_utf8_lossy(body.get(1..).unwrap_or_default());
            Err(LinkError::Remote(text.escape_debug().collect()))
        }
    }
}
