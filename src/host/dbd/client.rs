//! A controller's connection to slurmdbd or flurmdbd.

use std::net::SocketAddr;
use std::time::Duration;

use flurm_rt::{Addr, AsyncRuntime, Env, Net};
use flurm_wire::header::flags;
use flurm_wire::persist::{self, PersistInit, persist_types};
use flurm_wire::{DbdMessage, Header, Message, Registry, Release, frame};
use tokio::io::AsyncReadExt;

use super::GREETING;
use super::error::ExchangeError;
use crate::auth::Auth;
use crate::auth::munge::UID_ANY;
use crate::net::frame_io::{read_frame, write_frame};

/// Timeout for connecting and for the handshake.
const OPEN_MAX: Duration = Duration::from_secs(5);
/// Timeout for a reply. slurmdbd takes long to list a large site's associations.
const REPLY_MAX: Duration = Duration::from_secs(120);

/// Why a connection could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("{0}")]
    Unreachable(String),
    /// The server may not know the release.
    #[error("{0}")]
    Refused(String),
}

/// An authenticated persistent connection.
pub(crate) struct Client<E: Env> {
    stream: <E::Net as Net>::Stream,
    pub(crate) release: Release,
    pub(crate) is_flurmdbd: bool,
    reply_max: u32,
}

impl<E: Env> Client<E> {
    /// Applies `keepalivetime`, which enables the other options of `CommunicationParameters` too.
    pub(crate) fn keep_alive(&self, conf: &flurm_conf::Conf) {
        let option = |name| conf.communication_parameters.number(name);
        let Some(time) = option("keepalivetime").or_else(|| conf.number("KeepAliveTime")) else {
            return;
        };
        let interval = option("keepaliveinterval").map(Duration::from_secs);
        let probes = option("keepaliveprobes").map(|it| it.try_into().unwrap_or(u32::MAX));
        let set = E::Net::keep_alive(&self.stream, Duration::from_secs(time), interval, probes);
        if let Err(error) = set {
            tracing::warn!("could not apply the keepalive options: {error}");
        }
    }

    /// Connects as the controller of `cluster`, which listens on `port`.
    pub(crate) async fn open(
        env: &E,
        auth: &Auth<E>,
        addr: SocketAddr,
        release: Release,
        (cluster, port): (&str, u16),
    ) -> Result<Self, OpenError> {
        let unreachable =
            |error: &dyn std::fmt::Display| OpenError::Unreachable(format!("{addr}: {error}"));
        let refused =
            |error: &dyn std::fmt::Display| OpenError::Refused(format!("{addr}: {error}"));
        let (version, cluster_name) = (release.version(), Some(cluster.to_owned()));
        let init = PersistInit { version, cluster_name, persist_type: persist_types::DBD, port };
        let init = Message::RequestPersistInit(init);
        let body = init.to_bytes(release);
        let block = auth
            .sign(release, init.msg_type(), &body, UID_ANY)
            .await
            .map_err(|it| unreachable(&it))?;
        let header = Header::new(release, init.msg_type()).with_flags(flags::DBD_CONNECTION);
        let target = Addr::Ip(addr);
        let stream = E::Rt::timeout(OPEN_MAX, env.net().connect(&target)).await;
        let mut stream =
            stream.map_err(|_| unreachable(&"timed out"))?.map_err(|it| unreachable(&it))?;
        let bytes = frame::build(header, Some(&block), &body);
        write_frame::<E, _>(&mut stream, &bytes, OPEN_MAX).await.map_err(|it| unreachable(&it))?;
        let reply = match read_frame::<E, _>(&mut stream, OPEN_MAX).await {
            Ok(reply) => reply,
            Err(error @ crate::net::frame_io::FrameError::Late) => return Err(unreachable(&error)),
            Err(error) => return Err(refused(&error)),
        };
        match decode(&reply, release).map_err(|it| refused(&it))? {
            DbdMessage::PersistRc(reply) if reply.rc == 0 => {
                let release =
                    Release::from_version(reply.ret_info).map_or(release, |own| own.min(release));
                Ok(Self {
                    stream,
                    release,
                    is_flurmdbd: reply.comment.as_deref() == Some(GREETING),
                    reply_max: frame::REPLY_BYTES_MAX,
                })
            }
            DbdMessage::PersistRc(reply) => Err(refused(&reply.comment.unwrap_or_default())),
            other => Err(refused(&format_args!("unexpected reply {}", other.name()))),
        }
    }

    /// Refuses replies of more than `bytes`.
    pub(crate) fn with_reply_max(self, bytes: u32) -> Self {
        Self { reply_max: bytes, ..self }
    }

    /// Sends a request and returns its reply. After an error the connection is unusable.
    pub(crate) async fn call(&mut self, request: &DbdMessage) -> Result<DbdMessage, ExchangeError> {
        self.call_framed(&persist::build_message(request, self.release)).await
    }

    /// Like [`Self::call`], for a request that is framed already.
    pub(crate) async fn call_framed(
        &mut self,
        request: &[u8],
    ) -> Result<DbdMessage, ExchangeError> {
        write_frame::<E, _>(&mut self.stream, request, REPLY_MAX).await?;
        let reply = E::Rt::timeout(REPLY_MAX, self.read_reply()).await;
        decode(&reply.map_err(|_| ExchangeError::Timeout)??, self.release)
    }

    /// Replies may be larger than the requests that [`read_frame`] is for.
    async fn read_reply(&mut self) -> Result<Vec<u8>, ExchangeError> {
        let mut prefix = [0; 4];
        self.stream.read_exact(&mut prefix).await?;
        // slurmdbd writes the length and the body separately.
        <E::Net as Net>::acknowledge(&self.stream);
        let length = persist::length(prefix, frame::REPLY_BYTES_MAX)?;
        if length > self.reply_max as usize {
            return Err(ExchangeError::TooLarge);
        }
        let mut reply = Vec::new();
        let read = (&mut self.stream).take(length as u64).read_to_end(&mut reply).await;
        match read? == length {
            true => Ok(reply),
            false => Err(ExchangeError::Truncated),
        }
    }

    /// Whether the server has closed the connection.
    pub(crate) fn is_closed(&self) -> bool {
        <E::Net as Net>::hung_up(&self.stream)
    }
}

fn decode(reply: &[u8], release: Release) -> Result<DbdMessage, ExchangeError> {
    let parts = persist::split(reply)?;
    parts.message(release).map_err(ExchangeError::Unreadable)
}
