//! Redirects or relays one connection of a frozen controller.
//!
//! A relay hides the client's address, which `AllocNodes` and the callbacks of srun depend on. So
//! only requests that ignore the address are relayed, and their receiver authenticates them.

use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use ::http::StatusCode;
use flurm_rt::{Addr, AsyncRuntime, Env, Net};
use flurm_wire::{Errno, Header, Message, Release, frame, names};
use futures_util::future::{Either, select};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::Guard;
use crate::auth::munge::UID_ANY;
use crate::auth::settings::Kind;
use crate::http;
use crate::net::frame_io::{FrameError, write_frame};
use crate::net::incoming::Incoming;
use crate::net::sessions::Connection;

/// Timeout for reading a request, for writing its reply, and for holding it until the thaw.
const EXCHANGE_MAX: Duration = Duration::from_secs(10);
/// Timeout for connecting to another controller.
const CONNECT_MAX: Duration = Duration::from_secs(2);

type Stream<E> = <<E as Env>::Net as Net>::Stream;

impl<E: Env> Guard<E> {
    /// Serves a connection to `own`, the `SlurmctldPort` of the controller at `position`.
    pub(super) async fn serve_rpc(
        &self,
        mut connection: Connection,
        mut stream: Stream<E>,
        position: usize,
        own: SocketAddr,
    ) {
        let read = Incoming::read_head::<E>(&mut connection, &mut stream, EXCHANGE_MAX);
        let mut request = match read.await {
            Ok(request) => request,
            Err(FrameError::TooLong(start))
                if http::is_method(start) && http::is_enabled(&self.setup.conf()) =>
            {
                let text = "this controller does not respond\n";
                let response = http::Response::text(StatusCode::SERVICE_UNAVAILABLE, text);
                return http::serve::<E, _>(connection, stream, start, |_| async { response })
                    .await;
            }
            Err(_) => return,
        };
        connection.end_session();
        let Ok(head) = request.frame() else { return };
        let (release, kind) = (head.header.release, head.auth.as_ref().map(Kind::of));
        let targets = match head.header.msg_type {
            // `flurm` means this very controller, which may only be slow.
            crate::admin::MSG_TYPE => {
                let thawed = connection.unless_stalled::<E, _>(self.running.opened());
                let Ok(Some(())) = E::Rt::timeout(EXCHANGE_MAX, thawed).await else { return };
                vec![own]
            }
            // slurmd reads no reply to this report, and slurmdbd knows only one controller.
            names::MESSAGE_EPILOG_COMPLETE
            | names::REQUEST_PERSIST_INIT
            | names::ACCOUNTING_UPDATE_MSG => self.others(own.port()),
            _ => {
                drop(head);
                request.discard::<E>(&mut connection, &mut stream).await;
                let Some(reply) = self.standby(position, release, kind).await else { return };
                // The client may have given up.
                let _ = write_frame::<E, _>(&mut stream, &reply, EXCHANGE_MAX).await;
                return;
            }
        };
        drop(head);
        self.relay(connection, stream, request, targets).await;
    }

    /// Relays a connection to the accounting port, so that it needs no `AccountingStorageBackupHost`.
    pub(super) async fn serve_accounting(
        &self,
        mut connection: Connection,
        mut stream: Stream<E>,
        port: u16,
    ) {
        let read = Incoming::read_head::<E>(&mut connection, &mut stream, EXCHANGE_MAX);
        let Ok(request) = read.await else { return };
        connection.end_session();
        self.relay(connection, stream, request, self.others(port)).await;
    }

    /// That port of the controllers that have a quorum.
    fn others(&self, port: u16) -> Vec<SocketAddr> {
        self.ready().iter().flatten().map(|addr| SocketAddr::new(addr.ip(), port)).collect()
    }

    /// Builds the reply that sends a client to the next controller.
    async fn standby(
        &self,
        position: usize,
        release: Release,
        kind: Option<Kind>,
    ) -> Option<Vec<u8>> {
        // Older clients go on to the backups only with the first code, and sleep after the second.
        let errno = match position {
            0 => Errno::ESLURM_IN_STANDBY_USE_BACKUP,
            _ => Errno::ESLURM_IN_STANDBY_MODE,
        };
        let message = Message::from(errno);
        let (msg_type, body) = (message.msg_type(), message.to_bytes(release));
        let mut block = None;
        // 22.05 has no unsigned replies.
        if release < Release::V23_02 {
            let auth = self.setup.auth();
            let kind = kind.filter(|kind| *kind == Kind::Jwt).unwrap_or(auth.settings().primary);
            block = Some(auth.sign_as(kind, release, msg_type, &body, UID_ANY).await.ok()?);
        }
        Some(frame::build(Header::new(release, msg_type), block.as_ref(), &body))
    }

    async fn connect(&self, targets: Vec<SocketAddr>, request: Incoming) -> Option<Stream<E>> {
        let received = request.received();
        for target in targets {
            let target = Addr::Ip(target);
            let connect = self.setup.env().net().connect_and_send(&target, &received);
            if let Ok(Ok(server)) = E::Rt::timeout(CONNECT_MAX, connect).await {
                return Some(server);
            }
        }
        None
    }

    /// Relays to the first of `targets` that listens, until that closes the connection.
    async fn relay(
        &self,
        mut connection: Connection,
        client: Stream<E>,
        request: Incoming,
        targets: Vec<SocketAddr>,
    ) {
        let Some(server) = self.connect(targets, request).await else { return };
        connection.release();
        let (mut from_client, mut to_client) = tokio::io::split(client);
        let (from_server, mut to_server) = tokio::io::split(server);
        let requests = async {
            let copied = tokio::io::copy(&mut from_client, &mut to_server).await;
            to_server.shutdown().await.and(copied)
        };
        let replies = async {
            // The server has authenticated a client if it replies and stays connected.
            // The bytes stay together, because Slurm takes a length prefix with a single read.
            let mut from_server = BufReader::new(from_server);
            connection.unless_displaced::<E, _>(from_server.fill_buf()).await?.ok()?;
            tokio::io::copy_buf(&mut from_server, &mut to_client).await.ok()
        };
        if let Either::Left((_, replies)) = select(pin!(requests), pin!(replies)).await {
            replies.await;
        }
    }
}
