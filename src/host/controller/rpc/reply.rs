//! Signs a reply and writes it to the client.

use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{Env, Net};
use flurm_wire::messages::ReturnCode;
use flurm_wire::{AuthBlock, Errno, Header, Message, Release, frame};

use crate::auth::munge::UID_ANY;
use crate::auth::settings::Kind;
use crate::controller::state::Controller;
use crate::log_target::CONTROLLER_RPC;
use crate::net::frame_io::write_frame;

/// Timeout for writing a reply.
static REPLY_MAX: Knob<Duration> = Knob::new(
    "host.session.reply_max",
    Duration::from_secs(30),
    Duration::from_secs(2),
    Duration::from_secs(60),
);

/// A reply, encoded for the client's release.
pub(crate) struct Response {
    msg_type: u16,
    body: Vec<u8>,
}

impl Response {
    pub(crate) fn encoded(msg_type: u16, body: Vec<u8>) -> Self {
        Self { msg_type, body }
    }

    pub(crate) fn of(message: &Message, release: Release) -> Self {
        Self::encoded(message.msg_type(), message.to_bytes(release))
    }

    /// Returns the message type and the body in one buffer, for a peer that forwarded the request.
    pub(crate) fn into_parts(self) -> (u16, Vec<u8>) {
        (self.msg_type, self.body)
    }
}

/// The recipient of a reply, which determines how it is signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recipient {
    /// An unauthenticated peer: sign with the daemon's own auth type.
    Unknown,
    /// The auth type and uid of the request's credential.
    User(Kind, u32),
    /// The same for the accounting daemon, whose munged may be another.
    Storage(Kind, u32),
}

pub(super) async fn send<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    release: Release,
    response: Response,
    recipient: Recipient,
) {
    let (msg_type, body) = (response.msg_type, &response.body[..]);
    // Clients of 22.05 require signed replies; later ones accept them unsigned, as slurmctld sends
    // them.
    let signed = release < Release::V23_02;
    let mut auth: Option<AuthBlock> = None;
    if signed {
        let signer = controller.setup().auth();
        let block = match recipient {
            Recipient::Unknown => signer.sign(release, msg_type, body, UID_ANY).await,
            Recipient::User(kind, uid) => signer.sign_as(kind, release, msg_type, body, uid).await,
            Recipient::Storage(kind, uid) => {
                controller.setup().storage_auth().sign_as(kind, release, msg_type, body, uid).await
            }
        };
        match block {
            Ok(block) => auth = Some(block),
            Err(error) => {
                tracing::error!(target: CONTROLLER_RPC, "could not sign a reply: {error}");
                return;
            }
        }
    }
    let bytes = frame::build(Header::new(release, msg_type), auth.as_ref(), body);
    if let Err(error) = write_frame::<E, _>(stream, &bytes, REPLY_MAX.get()).await {
        tracing::debug!(target: CONTROLLER_RPC, "could not send a reply: {error}");
    }
}

pub(super) fn code(errno: Errno) -> Message {
    Message::ResponseSlurmRc(ReturnCode { return_code: errno.0 })
}
