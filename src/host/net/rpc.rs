//! RPC client used between controllers, node daemons and step daemons.

use std::net::SocketAddr;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{Addr, AsyncRuntime, Env, Net};
use flurm_wire::messages::ReturnCode;
use flurm_wire::{Errno, Header, Message, Release, frame, names};

use crate::auth::current::AuthCell;
use crate::auth::munge::UID_ANY;
pub(crate) use crate::net::controllers::Controllers;
use crate::net::frame_io::{FRAME_MAX, read_frame_up_to, write_frame};

/// A controller does not know whether a change has committed. Nodes retry, as after no reply.
pub(crate) const OUTCOME_UNKNOWN: Errno = Errno::SLURMCTLD_COMMUNICATIONS_RECEIVE_ERROR;

/// Connect timeout (`TCPTimeout`'s default).
static CONNECT_MAX: Knob<Duration> = Knob::new(
    "host.rpc.connect_max",
    Duration::from_secs(2),
    Duration::from_millis(500),
    Duration::from_secs(5),
);

/// `ENOMEM`, `ENFILE`, `EMFILE`, `EADDRNOTAVAIL`, `ENETDOWN` and `ENOBUFS`: errors of `connect`
/// that say nothing about the peer.
const LOCAL_ERRNOS: [i32; 6] = [12, 23, 24, 99, 100, 105];

/// Size limit of a reply from srun or salloc: a return code and a credential. Any user can choose
/// the program that listens there, and its reply is not authenticated.
const CLIENT_REPLY_MAX: usize = 64 << 10;

/// Failure of an RPC.
#[derive(Debug, thiserror::Error)]
pub enum RpcError {
    /// The request was never sent: the peer has not acted on it.
    #[error("not sent: {0}")]
    NotSent(String),
    /// The connection was refused, so nothing was sent. If the peer was a client, it has exited and
    /// its port may be reused.
    #[error("not sent: {0}")]
    NobodyListens(String),
    /// The request was sent, and no reply came: the peer may have acted on it.
    #[error("no reply: {0}")]
    NoReply(String),
    /// The request was never sent because of a failure on this machine, such as an unreachable
    /// munged. This says nothing about the peer.
    #[error("not sent: {0}")]
    Local(String),
}

/// Signs and sends RPCs.
#[derive(Clone)]
pub struct Rpc<E: Env> {
    env: E,
    auth: AuthCell<E>,
}

impl<E: Env> Rpc<E> {
    /// Signs with `auth`.
    pub(crate) fn new(env: E, auth: AuthCell<E>) -> Self {
        Self { env, auth }
    }

    pub(super) fn env(&self) -> &E {
        &self.env
    }

    /// Sends one request in the node protocol's release and waits for its reply.
    pub async fn call(
        &self,
        addr: SocketAddr,
        message: &Message,
        reader: u32,
        wait: Duration,
    ) -> Result<Message, RpcError> {
        self.call_in(Release::NEWEST, addr, message, reader, wait).await
    }

    /// Like [`Self::call`], in the protocol release of a listening client.
    pub async fn call_in(
        &self,
        release: Release,
        addr: SocketAddr,
        message: &Message,
        reader: u32,
        wait: Duration,
    ) -> Result<Message, RpcError> {
        let bytes = self.signed(release, message, reader).await?;
        exchange(&self.env, addr, &bytes, wait).await
    }

    /// Like [`Self::call_in`], for the port of a user's srun or salloc.
    pub(crate) async fn call_client(
        &self,
        release: Release,
        addr: SocketAddr,
        message: &Message,
        wait: Duration,
    ) -> Result<Message, RpcError> {
        self.open_in(release, addr, message, wait).await.map(|(reply, _)| reply)
    }

    /// Like [`Self::call_client`], but also returns the open connection.
    pub(crate) async fn open_in(
        &self,
        release: Release,
        addr: SocketAddr,
        message: &Message,
        wait: Duration,
    ) -> Result<(Message, <E::Net as Net>::Stream), RpcError> {
        let bytes = self.signed(release, message, UID_ANY).await?;
        let (reply, stream) = open(&self.env, addr, &bytes, CLIENT_REPLY_MAX, wait).await?;
        // Other messages, also those nested in the header, can decode to many times their size.
        let codes = [names::RESPONSE_SLURM_RC, names::RESPONSE_SLURM_RC_MSG];
        let head = frame::split_request(&reply, reply.len());
        if !head.is_ok_and(|head| codes.contains(&head.header.msg_type)) {
            return Err(RpcError::NoReply(format!("{addr}: the reply is no return code")));
        }
        Ok((read(addr, &reply)?, stream))
    }

    /// Builds the frame that [`Self::call`] would send.
    pub(crate) async fn sign(&self, message: &Message, reader: u32) -> Result<Vec<u8>, RpcError> {
        self.signed(Release::NEWEST, message, reader).await
    }

    async fn signed(
        &self,
        release: Release,
        message: &Message,
        reader: u32,
    ) -> Result<Vec<u8>, RpcError> {
        let body = message.to_bytes(release);
        let msg_type = message.msg_type();
        let auth = self.auth.now().sign(release, msg_type, &body, reader).await;
        flurm_base::sometimes!(auth.is_err(), "a daemon could not sign a request");
        let auth = auth.map_err(|error| RpcError::Local(error.to_string()))?;
        Ok(frame::build(Header::new(release, msg_type), Some(&auth), &body))
    }
}

/// Sends a frame to a daemon and waits for its reply.
pub(crate) async fn exchange<E: Env>(
    env: &E,
    addr: SocketAddr,
    bytes: &[u8],
    wait: Duration,
) -> Result<Message, RpcError> {
    read(addr, &exchange_frame(env, addr, bytes, wait).await?)
}

/// Decodes a reply frame.
fn read(addr: SocketAddr, reply: &[u8]) -> Result<Message, RpcError> {
    let lost = |error: &dyn std::fmt::Display| RpcError::NoReply(format!("{addr}: {error}"));
    let reply = frame::split(reply).map(|frame| frame.message());
    reply.map_err(|error| lost(&error))?.map_err(|error| lost(&error))
}

/// Like [`exchange`], but returns the undecoded reply frame.
pub(crate) async fn exchange_frame<E: Env>(
    env: &E,
    addr: SocketAddr,
    bytes: &[u8],
    wait: Duration,
) -> Result<Vec<u8>, RpcError> {
    open_with_frame(env, addr, bytes, wait).await.map(|(reply, _)| reply)
}

/// Like [`exchange_frame`], but also returns the open connection.
pub(crate) async fn open_with_frame<E: Env>(
    env: &E,
    addr: SocketAddr,
    bytes: &[u8],
    wait: Duration,
) -> Result<(Vec<u8>, <E::Net as Net>::Stream), RpcError> {
    open(env, addr, bytes, FRAME_MAX, wait).await
}

async fn open<E: Env>(
    env: &E,
    addr: SocketAddr,
    bytes: &[u8],
    reply_max: usize,
    wait: Duration,
) -> Result<(Vec<u8>, <E::Net as Net>::Stream), RpcError> {
    let target = Addr::Ip(addr);
    let connect = env.net().connect(&target);
    let mut stream = match E::Rt::timeout(CONNECT_MAX.get(), connect).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
            return Err(RpcError::NobodyListens(format!("{addr}: {error}")));
        }
        Ok(Err(error)) if error.raw_os_error().is_some_and(|it| LOCAL_ERRNOS.contains(&it)) => {
            return Err(RpcError::Local(format!("{addr}: {error}")));
        }
        Ok(Err(error)) => return Err(RpcError::NotSent(format!("{addr}: {error}"))),
        Err(_) => return Err(RpcError::NotSent(format!("{addr}: connection timed out"))),
    };
    let lost = |error: &dyn std::fmt::Display| RpcError::NoReply(format!("{addr}: {error}"));
    write_frame::<E, _>(&mut stream, bytes, wait).await.map_err(|error| lost(&error))?;
    let reply = read_frame_up_to::<E, _>(&mut stream, reply_max, wait).await;
    let reply = reply.map_err(|error| lost(&error))?;
    Ok((reply, stream))
}

/// Extracts the return code; any other reply type is an error.
pub(crate) fn return_code(reply: &Message) -> Result<Errno, RpcError> {
    match reply {
        Message::ResponseSlurmRc(ReturnCode { return_code }) => Ok(Errno(*return_code)),
        Message::ResponseSlurmRcMsg(answer) => Ok(Errno(answer.return_code)),
        other => Err(RpcError::NoReply(format!("unexpected reply {}", other.name()))),
    }
}

pub(crate) fn is_standby(reply: &Message) -> bool {
    let code = return_code(reply).unwrap_or(Errno::SLURM_SUCCESS);
    let waits = [
        Errno::ESLURM_IN_STANDBY_MODE,
        Errno::ESLURM_IN_STANDBY_USE_BACKUP,
        OUTCOME_UNKNOWN,
        Errno::SLURMCTLD_COMMUNICATIONS_BACKOFF,
    ];
    waits.contains(&code)
}
