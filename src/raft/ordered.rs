//! The seam between a host and whoever orders its commands.
//!
//! A host knows [`OrderedLog`] only. In production that is a [`Node`]; a simulation may order
//! commands by other means, as long as it promises what [`crate`] promises.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, RwLock};

use flurm_base::Span;
use flurm_rt::Env;

use crate::config::{Config, Member};
use crate::error::{ForwardError, ProposeError, ReadError, StartError};
use crate::machine::StateMachine;
use crate::membership::plan::Steered;
use crate::node::{Node, Reply};
use crate::status::{Leader, Status, StatusWatch};
use crate::transport::handshake::Handshake;
use crate::transport::server::ForwardHandler;

/// An answer that is waited for.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// An ordered log of opaque commands, as one member of its cluster sees it.
///
/// An object rather than a type parameter: each call waits for disks and peers, so its indirection
/// costs nothing, and every component that uses a log stays generic over [`Env`] alone.
pub trait OrderedLog<E: Env>: Send + Sync + 'static {
    /// Proposes a command and waits until it is committed and applied here.
    fn propose(&self, command: Vec<u8>) -> Pending<'_, Result<Reply, ProposeError>>;

    /// Waits until a read from the state machine is linearizable; the index up to which it is.
    fn read_barrier(&self) -> Pending<'_, Result<u64, ReadError>>;

    /// The leader, as far as known here.
    fn leader(&self) -> Option<Leader>;

    /// The newest status.
    fn status(&self) -> Status;

    /// The term this member leads, once it has applied all that earlier leaders acknowledged.
    fn leading(&self) -> Option<u64>;

    /// Follows the status.
    fn watch(&self) -> StatusWatch<E>;

    /// Says who answers requests that other members forward here. Until then they are refused.
    fn on_forward(&self, handler: ForwardHandler);

    /// Sends a request to another member's forward handler and waits for the answer.
    fn forward(
        &self,
        peer: u64,
        request: Vec<u8>,
        wait: Span,
    ) -> Pending<'_, Result<Vec<u8>, ForwardError>>;

    /// Whether another member is connected at the moment.
    fn reaches(&self, peer: u64) -> bool;

    /// Whether the members may become these, as far as this member can tell; else why not.
    fn may_become(&self, wanted: &[Member]) -> Result<(), String>;

    /// Brings the members one step nearer to these, while this member leads.
    fn steer(&self, wanted: Vec<Member>) -> Pending<'_, Steered>;

    /// Says that this member's configuration does not name it: it asks, and stops once it has left.
    fn doubt_membership(&self);

    /// Stops taking part. Idempotent.
    fn shutdown(&self) -> Pending<'_, ()>;
}

/// A way to agree: makes this process a member.
pub trait Consensus<E: Env>: Send + Sync + 'static {
    /// Restores the state machine (which must be in its first state) and takes part.
    fn start<S: StateMachine, H: Handshake>(
        &self,
        env: E,
        config: Config,
        machine: Arc<RwLock<S>>,
        handshake: H,
    ) -> impl Future<Output = Result<Arc<dyn OrderedLog<E>>, StartError>> + Send;
}

/// Agrees by Raft, among the members of the configuration.
#[derive(Clone, Copy, Debug)]
pub struct Replicated;

impl<E: Env> Consensus<E> for Replicated {
    async fn start<S: StateMachine, H: Handshake>(
        &self,
        env: E,
        config: Config,
        machine: Arc<RwLock<S>>,
        handshake: H,
    ) -> Result<Arc<dyn OrderedLog<E>>, StartError> {
        let node = Node::start(env, config, machine, handshake).await?;
        Ok(Arc::new(node))
    }
}

impl<E: Env, S: StateMachine> OrderedLog<E> for Node<E, S> {
    fn propose(&self, command: Vec<u8>) -> Pending<'_, Result<Reply, ProposeError>> {
        Box::pin(Node::propose(self, command))
    }

    fn read_barrier(&self) -> Pending<'_, Result<u64, ReadError>> {
        Box::pin(Node::read_barrier(self))
    }

    fn leader(&self) -> Option<Leader> {
        Node::leader(self)
    }

    fn status(&self) -> Status {
        Node::status(self)
    }

    fn leading(&self) -> Option<u64> {
        Node::leading(self)
    }

    fn watch(&self) -> StatusWatch<E> {
        Node::watch(self)
    }

    fn on_forward(&self, handler: ForwardHandler) {
        self.set_forward_handler(handler);
    }

    fn forward(
        &self,
        peer: u64,
        request: Vec<u8>,
        wait: Span,
    ) -> Pending<'_, Result<Vec<u8>, ForwardError>> {
        Box::pin(Node::forward(self, peer, request, wait))
    }

    fn reaches(&self, peer: u64) -> bool {
        Node::reaches(self, peer)
    }

    fn may_become(&self, wanted: &[Member]) -> Result<(), String> {
        Node::may_become(self, wanted)
    }

    fn steer(&self, wanted: Vec<Member>) -> Pending<'_, Steered> {
        Box::pin(async move { Node::steer(self, &wanted).await })
    }

    fn doubt_membership(&self) {
        Node::doubt_membership(self);
    }

    fn shutdown(&self) -> Pending<'_, ()> {
        Box::pin(Node::shutdown(self))
    }
}
