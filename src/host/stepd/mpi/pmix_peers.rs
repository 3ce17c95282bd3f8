//! Sends a step's PMIx messages to its other nodes, through their node daemons.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use flurm_base::Span;
use flurm_node::pmix::relay::{self, Piece};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::messages::ForwardData;
use flurm_wire::{Errno, Mem, Message};
use futures_util::future::{BoxFuture, try_join_all};

use super::error::MpiError;
use crate::net::peer_addresses::PeerAddresses;
use crate::net::rpc::{RpcError, return_code};
use crate::setup::Setup;

/// Timeout of an RPC to another node.
const SEND_TIMEOUT: Duration = Duration::from_secs(20);
/// Initial retry delay; doubles up to [`RETRY_PAUSE_MAX`].
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Maximum retry delay.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The nodes of a step.
pub(super) struct Peers<E: Env> {
    setup: Setup<E>,
    /// The job and step IDs under which all nodes know the step.
    pub(super) world: (u32, u32),
    names: Vec<String>,
    own: u32,
    addresses: PeerAddresses<E>,
    /// `PMIxTimeout`: how long another node may be out of reach. Its step may start later.
    timeout: Span,
    /// The number of messages that were sent in pieces.
    sent: AtomicU64,
    /// Whether the step has ended here, so that nothing is sent again.
    pub(super) is_over: AtomicBool,
}

impl<E: Env> Peers<E> {
    pub(super) fn new(
        setup: Setup<E>,
        world: (u32, u32),
        (names, own): (Vec<String>, u32),
        timeout: Span,
    ) -> Self {
        let addresses = PeerAddresses::retrying(names.join(","));
        let (sent, is_over) = Default::default();
        Self { setup, world, names, own, addresses, timeout, sent, is_over }
    }

    /// Sends an encoded message to `nodes`.
    pub(super) fn send<'a>(
        &'a self,
        nodes: &'a [u32],
        bytes: &'a [u8],
    ) -> BoxFuture<'a, Result<(), MpiError>> {
        Box::pin(async move {
            if relay::is_direct(bytes.len(), nodes.len()) {
                try_join_all(nodes.iter().map(|node| self.send_whole(*node, bytes))).await?;
            } else {
                let subtrees: Vec<_> = relay::subtrees(nodes).collect();
                try_join_all(subtrees.iter().map(|it| self.send_pieces(it.0, it.1, bytes))).await?;
            }
            Ok(())
        })
    }

    async fn send_whole(&self, node: u32, bytes: &[u8]) -> Result<(), MpiError> {
        let (job, step) = self.world;
        self.deliver(node, flurm_node::pmix::address(job, step), bytes.to_vec()).await
    }

    async fn send_pieces(&self, node: u32, subtree: &[u32], bytes: &[u8]) -> Result<(), MpiError> {
        let id = (self.own, self.sent.fetch_add(1, Ordering::Relaxed));
        for piece in Piece::split(id, bytes, subtree) {
            self.deliver(node, relay::address(self.world.0, self.world.1), piece).await?;
        }
        Ok(())
    }

    async fn deliver(&self, node: u32, address: String, bytes: Vec<u8>) -> Result<(), MpiError> {
        let message =
            Message::RequestForwardData(ForwardData { address: Some(address), data: Mem(bytes) });
        let clock = self.setup.env().clock();
        let (deadline, mut pause) = (clock.monotonic() + self.timeout, RETRY_PAUSE);
        loop {
            match self.call(node, &message).await {
                Err(error @ MpiError::NodeRefused { errno: Errno::ESLURM_NOT_SUPPORTED, .. }) => {
                    return Err(error);
                }
                Err(_) if clock.monotonic() < deadline && !self.is_over.load(Ordering::Relaxed) => {
                }
                result => return result,
            }
            E::Rt::sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }

    async fn call(&self, node: u32, message: &Message) -> Result<(), MpiError> {
        let setup = &self.setup;
        let name = self.names.get(node as usize).ok_or(MpiError::NoSuchNode)?;
        let call =
            async |addr| setup.rpc().call(addr, message, setup.slurmd_uid(), SEND_TIMEOUT).await;
        let mut reply = None;
        if let Some((host, port)) = setup.listed_address(name)
            && let Ok(addr) = setup.resolver().resolve(&host, port).await
        {
            reply = Some(call(addr).await);
        }
        // The controllers know dynamic and cloud nodes, and addresses that scontrol has set.
        if matches!(reply, None | Some(Err(RpcError::NotSent(_) | RpcError::NobodyListens(_))))
            && let Some(addr) = self.addresses.of(setup, name).await
        {
            reply = Some(call(addr).await);
        }
        let reply = reply.ok_or_else(|| MpiError::UnknownNode(name.clone()))?;
        match return_code(&reply?) {
            Ok(Errno::SLURM_SUCCESS) => Ok(()),
            Ok(errno) => Err(MpiError::NodeRefused { name: name.clone(), errno }),
            Err(error) => Err(MpiError::NodeReply { name: name.clone(), source: error }),
        }
    }
}
