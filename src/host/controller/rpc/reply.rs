//! Signs a reply and writes it to the client.

use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_ctld::listing::Listing;
use flurm_rt::{AsyncRuntime, Env, Net};
use flurm_wire::hash::{HashKind, hash_block, k12_block};
use flurm_wire::header::flags;
use flurm_wire::messages::ReturnCode;
use flurm_wire::{AuthBlock, Errno, Header, Message, Release, frame};

use super::error::HandlerError;
use crate::auth::munge::UID_ANY;
use crate::auth::settings::Kind;
use crate::controller::rpc::read::listing::Permit;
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

/// Timeout for writing one chunk of a listing.
const CHUNK_MAX: Duration = Duration::from_secs(10);
/// Timeout for writing a whole listing.
const LISTING_MAX: Duration = Duration::from_secs(120);

/// A reply, encoded for the client's release.
pub(crate) struct Response {
    msg_type: u16,
    body: Body,
}

enum Body {
    Whole(Vec<u8>),
    /// Sent in chunks; the turn ends after the last.
    Streamed {
        listing: Arc<Listing>,
        _permit: Option<Permit>,
    },
}

impl Response {
    pub(crate) fn encoded(msg_type: u16, body: Vec<u8>) -> Self {
        Self { msg_type, body: Body::Whole(body) }
    }

    pub(crate) fn of(message: &Message, release: Release) -> Self {
        Self::encoded(message.msg_type(), message.to_bytes(release))
    }

    /// Replaces a plain return code with another.
    pub(super) fn replace_code(self, from: Errno, to: Errno, release: Release) -> Self {
        let from = code(from);
        let has_body = matches!(&self.body, Body::Whole(body) if *body == from.to_bytes(release));
        if has_body && self.msg_type == from.msg_type() {
            Self::of(&code(to), release)
        } else {
            self
        }
    }

    pub(super) fn listing(listing: Listing, permit: Option<Permit>) -> Self {
        let msg_type = listing.msg_type();
        let body = match listing.is_short() {
            true => Body::Whole(listing.to_bytes()),
            false => Body::Streamed { listing: Arc::new(listing), _permit: permit },
        };
        Self { msg_type, body }
    }

    /// Returns the message type and the body in one buffer, for a peer that forwarded the request.
    pub(crate) fn into_parts(self) -> (u16, Vec<u8>) {
        match self.body {
            Body::Whole(body) => (self.msg_type, body),
            Body::Streamed { listing, .. } => (self.msg_type, listing.to_bytes()),
        }
    }
}

/// The recipient of a reply, which determines how it is signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recipient {
    /// An unauthenticated peer: sign with the daemon's own auth type.
    Unknown,
    /// The auth type and uid of the request's credential.
    User(Kind, u32),
    /// The same for a request signed with the accounting daemon's key, whose munged may be another.
    Storage(Kind, u32),
    /// The same for a client of another cluster, whose accounting key is this cluster's own key.
    OtherCluster(Kind, u32),
}

pub(super) async fn send<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    release: Release,
    response: Response,
    recipient: Recipient,
) {
    // Clients of 22.05 require signed replies; later ones accept them unsigned, as slurmctld sends
    // them.
    let mut auth = None;
    if release < Release::V23_02 {
        match sign(controller, &response, recipient).await {
            Ok(block) => auth = Some(block),
            Err(error) => {
                tracing::error!(target: CONTROLLER_RPC, "could not sign a reply: {error}");
                return;
            }
        }
    }
    let mut header = Header::new(release, response.msg_type);
    if matches!(recipient, Recipient::Storage(..) | Recipient::OtherCluster(..)) {
        header.flags |= flags::GLOBAL_AUTH_KEY;
    }
    let written = match &response.body {
        Body::Whole(body) => {
            let bytes = frame::build(header, auth.as_ref(), body);
            write_frame::<E, _>(stream, &bytes, REPLY_MAX.get()).await
        }
        Body::Streamed { listing, .. } => {
            let write = Box::pin(write_listing::<E>(stream, header, auth, listing));
            E::Rt::timeout(LISTING_MAX, write).await.unwrap_or(Err(io::ErrorKind::TimedOut.into()))
        }
    };
    if let Err(error) = written {
        tracing::debug!(target: CONTROLLER_RPC, "could not send a reply: {error}");
    }
}

/// Signs a reply for a client of 22.05, which supports only KangarooTwelve.
async fn sign<E: Env>(
    controller: &Controller<E>,
    response: &Response,
    recipient: Recipient,
) -> Result<AuthBlock, HandlerError> {
    let setup = controller.setup();
    let (auth, kind, reader) = match recipient {
        Recipient::Unknown => (setup.auth(), setup.auth().settings().primary, UID_ANY),
        Recipient::User(kind, uid) | Recipient::OtherCluster(kind, uid) => {
            (setup.auth(), kind, uid)
        }
        Recipient::Storage(kind, uid) => (setup.storage_auth(), kind, uid),
    };
    let payload = match &response.body {
        _ if matches!(kind, Kind::None | Kind::Jwt) => Vec::new(),
        Body::Whole(body) => hash_block(HashKind::K12, body, response.msg_type),
        Body::Streamed { listing, .. } => {
            let listing = Arc::clone(listing);
            let hash = move || k12_block(listing.chunks(), listing.msg_type());
            E::Rt::spawn_blocking(hash).await?
        }
    };
    Ok(auth.sign_payload(kind, || payload, reader).await?)
}

async fn write_listing<E: Env>(
    stream: &mut <E::Net as Net>::Stream,
    header: Header,
    auth: Option<AuthBlock>,
    listing: &Listing,
) -> io::Result<()> {
    let mut chunks = listing.chunks();
    let first = chunks.next().unwrap_or_default();
    let start = frame::build_start(header, auth.as_ref(), &first, listing.length());
    drop(first);
    for chunk in std::iter::once(start).chain(chunks) {
        write_frame::<E, _>(stream, &chunk, CHUNK_MAX).await?;
        // The socket of a fast reader never blocks.
        yield_now().await;
    }
    Ok(())
}

/// Lets the other tasks of this worker run.
async fn yield_now() {
    let mut has_yielded = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

pub(crate) fn code(errno: Errno) -> Message {
    Message::ResponseSlurmRc(ReturnCode { return_code: errno.0 })
}
