//! Signed frames between clusters, on the controllers' Slurm port.
//!
//! A request's body is an [`Exchange`]. A reply's is a status byte, then an `Exchange` or the text
//! of an error.

use std::time::Duration;

use flurm_model::Exchange;
use flurm_rt::{Env, Net};
use flurm_wire::header::flags;
use flurm_wire::{Header, Release, frame};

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
const NOT_FLURM: &str = "a federation cannot include a cluster that runs slurmctld";
const OK: u8 = 0;
const FAILED: u8 = 1;

/// The body of a reply.
pub(super) fn reply_body(reply: &Result<Exchange, String>) -> Vec<u8> {
    match reply {
        Ok(exchange) => [&[OK], &exchange.encode()[..]].concat(),
        Err(text) => [&[FAILED], text.as_bytes()].concat(),
    }
}

async fn signed<E: Env>(controller: &Controller<E>, body: &[u8]) -> Result<Vec<u8>, String> {
    let auth = controller.setup().storage_auth();
    let block = auth.sign(FRAME_RELEASE, MSG_TYPE, body, UID_ANY).await;
    let block = block.map_err(|error| format!("could not sign: {error}"))?;
    let mut header = Header::new(FRAME_RELEASE, MSG_TYPE);
    header.flags |= flags::GLOBAL_AUTH_KEY;
    Ok(frame::build(header, Some(&block), body))
}

/// Checks that a verified frame comes from a controller.
pub(super) fn check_sender<E: Env>(
    controller: &Controller<E>,
    sender: &Verified,
) -> Result<(), String> {
    let uid = sender.identity.uid;
    match controller.setup().auth().is_slurm_user(uid) {
        false => Err(format!("uid {uid} is neither root nor this cluster's SlurmUser")),
        true if sender.replayed => Err("replayed credential".to_owned()),
        true => Ok(()),
    }
}

pub(super) async fn send_reply<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    body: &[u8],
) -> Result<(), String> {
    let bytes = signed(controller, body).await?;
    write_frame::<E, _>(stream, &bytes, CALL_MAX).await.map_err(|error| error.to_string())
}

/// Calls one controller of a peer, and verifies its reply.
pub(super) async fn call<E: Env>(
    controller: &Controller<E>,
    (host, port): &(String, u16),
    request: &Exchange,
) -> Result<Exchange, String> {
    let addr = controller.setup().resolve(host, *port).await?;
    let bytes = signed(controller, &request.encode()).await?;
    let reply = exchange_frame(controller.env(), addr, &bytes, CALL_MAX).await;
    let reply = reply.map_err(|error| match error {
        RpcError::NoReply(text) => format!("{text}; {NOT_FLURM}"),
        other => other.to_string(),
    })?;
    let reply = frame::split(&reply).ok().filter(|frame| frame.header.msg_type == MSG_TYPE);
    let reply =
        reply.ok_or_else(|| format!("{addr} refused the call; check the keys; {NOT_FLURM}"))?;
    let auth = controller.setup().storage_auth();
    let sender = auth.verify(reply.auth.as_ref(), MSG_TYPE, reply.body).await;
    check_sender(controller, &sender.map_err(|error| format!("reply of {addr}: {error}"))?)?;
    match reply.body {
        [OK, body @ ..] => {
            Exchange::decode(body).map_err(|error| format!("reply of {addr}: {error}"))
        }
        body => {
            Err(String::from_utf8_lossy(body.get(1..).unwrap_or_default()).escape_debug().collect())
        }
    }
}
