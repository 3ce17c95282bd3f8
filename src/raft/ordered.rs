//! The interface between the host and consensus.
//!
//! The host depends only on [`OrderedLog`]. Production uses a [`Node`]; a simulation may substitute
//! any implementation with the guarantees listed in [`crate`].

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, RwLock};

use flurm_base::{BoxError, Span};
use flurm_rt::Env;

use crate::applier::ApplyProgress;
use crate::config::{Config, Member};
use crate::error::{ForwardError, ProposeError, ReadError, StartError};
use crate::machine::StateMachine;
use crate::membership::plan::Steered;
use crate::node::{Node, Reply};
use crate::statistics::{Statistics, SyncObserver};
use crate::status::{Leader, MembershipPhase, Status, StatusWatch};
use crate::transport::handshake::Handshake;
use crate::transport::server::ForwardHandler;

/// Boxed future returned by [`OrderedLog`] methods.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// One member's handle to an ordered log of opaque commands.
///
/// Used as a trait object: dynamic dispatch is negligible next to disk and network latency, and
/// components stay generic over [`Env`] alone.
pub trait OrderedLog<E: Env>: Send + Sync + 'static {
    /// Proposes a command and waits until it is committed and applied here.
    fn propose(&self, command: Vec<u8>) -> Pending<'_, Result<Reply, ProposeError>>;

    /// Like [`Self::propose`], for a command that nothing waits for. It may be held back briefly, to
    /// share the sync and the messages of the next one. Proposals stay in order.
    fn propose_deferrable(&self, command: Vec<u8>) -> Pending<'_, Result<Reply, ProposeError>> {
        self.propose(command)
    }

    /// Waits until a read from the state machine is linearizable, and returns the read index.
    fn read_barrier(&self) -> Pending<'_, Result<u64, ReadError>>;

    /// Whether this member leads and a quorum has answered it lately, so that a proposal is likely
    /// to commit. A hint that nothing but efficiency may rely on; `false` by default.
    fn has_recent_quorum(&self) -> bool {
        false
    }

    /// Returns the leader known to this member.
    fn leader(&self) -> Option<Leader>;

    /// Returns the current status.
    fn status(&self) -> Status;

    /// Returns the term if this member is the leader and [`Status::ready`].
    fn leading(&self) -> Option<u64>;

    /// Subscribes to status changes.
    fn watch(&self) -> StatusWatch<E>;

    /// Sets the handler for requests forwarded by peers. They are refused until one is set.
    fn on_forward(&self, handler: ForwardHandler);

    /// Sends a request to another member's forward handler and waits for the answer.
    fn forward(
        &self,
        peer: u64,
        request: Vec<u8>,
        wait: Span,
    ) -> Pending<'_, Result<Vec<u8>, ForwardError>>;

    /// Returns how far a change of the membership has come; stable by default.
    fn membership_phase(&self) -> MembershipPhase {
        MembershipPhase::Stable
    }

    /// Whether another member is connected at the moment.
    fn reaches(&self, peer: u64) -> bool;

    /// Connects to a new address of another member. Does nothing by default.
    fn relocate(&self, _peer: u64, _addr: SocketAddr) {}

    /// Asks voter `to` to take over from this leader. Does nothing by default.
    fn transfer_leadership(&self, _to: u64) -> Pending<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Validates a change of the membership to `wanted`, using this member's view.
    fn may_become(&self, wanted: &[Member]) -> Result<(), BoxError>;

    /// Commits one membership change toward `wanted`. Leader only.
    fn steer(&self, wanted: Vec<Member>) -> Pending<'_, Steered>;

    /// Signals that the configuration omits this member, which stops once its removal is confirmed.
    fn doubt_membership(&self);

    /// Starts a snapshot before one is due. Does nothing by default.
    fn request_snapshot(&self) -> Pending<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Returns the progress of the state machine.
    fn apply_progress(&self) -> ApplyProgress {
        ApplyProgress { applied: self.status().applied.unwrap_or(0), is_restoring: false }
    }

    /// Completes unless this member is stuck; see [`Node::check_liveness`].
    fn check_liveness(&self) -> Pending<'_, ()> {
        Box::pin(async {})
    }

    /// Returns the counters for monitoring; all zero by default.
    fn statistics(&self) -> Statistics {
        Statistics::default()
    }

    /// Sets the observer of log syncs. Only the first call has an effect, and none by default.
    fn on_sync(&self, _observer: SyncObserver) {}

    /// Stops the member. Idempotent.
    fn shutdown(&self) -> Pending<'_, ()>;
}

/// A consensus implementation: a factory for [`OrderedLog`].
pub trait Consensus<E: Env>: Send + Sync + 'static {
    /// Restores `machine` (which must be in its initial state) and joins the cluster.
    fn start<S: StateMachine, H: Handshake>(
        &self,
        env: E,
        config: Config,
        machine: Arc<RwLock<S>>,
        handshake: H,
    ) -> impl Future<Output = Result<Arc<dyn OrderedLog<E>>, StartError>> + Send;
}

/// Raft consensus among the configured members.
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

    fn propose_deferrable(&self, command: Vec<u8>) -> Pending<'_, Result<Reply, ProposeError>> {
        Box::pin(self.enqueue(command, true))
    }

    fn read_barrier(&self) -> Pending<'_, Result<u64, ReadError>> {
        Box::pin(Node::read_barrier(self))
    }

    fn has_recent_quorum(&self) -> bool {
        Node::has_recent_quorum(self)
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

    fn membership_phase(&self) -> MembershipPhase {
        Node::membership_phase(self)
    }

    fn reaches(&self, peer: u64) -> bool {
        Node::reaches(self, peer)
    }

    fn relocate(&self, peer: u64, addr: SocketAddr) {
        Node::relocate(self, peer, addr);
    }

    fn transfer_leadership(&self, to: u64) -> Pending<'_, ()> {
        Box::pin(Node::transfer_leadership(self, to))
    }

    fn may_become(&self, wanted: &[Member]) -> Result<(), BoxError> {
        Ok(Node::may_become(self, wanted)?)
    }

    fn steer(&self, wanted: Vec<Member>) -> Pending<'_, Steered> {
        Box::pin(async move { Node::steer(self, &wanted).await })
    }

    fn doubt_membership(&self) {
        Node::doubt_membership(self);
    }

    fn request_snapshot(&self) -> Pending<'_, ()> {
        Box::pin(Node::request_snapshot(self))
    }

    fn apply_progress(&self) -> ApplyProgress {
        Node::apply_progress(self)
    }

    fn check_liveness(&self) -> Pending<'_, ()> {
        Box::pin(Node::check_liveness(self))
    }

    fn statistics(&self) -> Statistics {
        Node::statistics(self)
    }

    fn on_sync(&self, observer: SyncObserver) {
        Node::on_sync(self, observer);
    }

    fn shutdown(&self) -> Pending<'_, ()> {
        Box::pin(Node::shutdown(self))
    }
}
