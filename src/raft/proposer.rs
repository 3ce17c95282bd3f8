//! Batches proposals: those that arrive while one batch is replicated form the next.
//!
//! A sync, a message and a thread wake-up cost about the same for one entry as for many. A proposal
//! on an idle member is passed on at once, unless it is deferrable.

use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{AsyncRuntime, Env, Mpsc, MpscReceiver, Oneshot, OneshotSender};
use openraft::raft::ClientWriteResult;
use openraft::raft::responder::Responder;

use crate::machine::StateMachine;
use crate::transport::link::{StopWatch, stopped};
use crate::transport::server::Raft;
use crate::types::{Command, LogId, TC};

/// How long a batch waits for the commit of the one before.
static COMMIT_WAIT: Knob<Duration> = Knob::new(
    "raft.proposer.commit_wait",
    Duration::from_millis(10),
    Duration::from_millis(1),
    Duration::from_millis(50),
);
/// How long deferrable proposals wait for one that is not.
static DEFERRAL_MAX: Knob<Duration> = Knob::new(
    "raft.proposer.deferral_max",
    Duration::from_millis(20),
    Duration::from_millis(1),
    Duration::from_millis(100),
);
/// Maximum number of proposals in a batch.
static BATCH_MAX: Knob<usize> = Knob::new("raft.proposer.batch_max", 4096, 4, 4096);

type Sender<R, T> = <<R as AsyncRuntime>::Oneshot as Oneshot>::Sender<T>;
type Queue<R> = <<R as AsyncRuntime>::Mpsc as Mpsc>::Receiver<Proposal<R>>;
/// Sending end of the proposal queue.
pub(crate) type Proposals<R> = <<R as AsyncRuntime>::Mpsc as Mpsc>::Sender<Proposal<R>>;

/// A command, and the channel for its outcome.
pub(crate) struct Proposal<R: AsyncRuntime> {
    pub(crate) command: Command,
    pub(crate) is_deferrable: bool,
    pub(crate) outcome: Sender<R, ClientWriteResult<TC<R>>>,
}

/// Receives openraft's reports on an entry.
pub(crate) struct Promise<R: AsyncRuntime, T: Send> {
    /// Set for the last entry of a batch, and dropped once it is committed or refused.
    in_flight: Option<Sender<R, ()>>,
    outcome: Sender<R, T>,
}

impl<R: AsyncRuntime, T: Send + 'static> Responder<TC<R>, T> for Promise<R, T> {
    fn on_commit(&mut self, _id: LogId) {
        self.in_flight = None;
    }

    fn on_complete(self, outcome: T) {
        // The caller may have timed out.
        drop(self.outcome.send(outcome));
    }
}

/// Starts the task that passes proposals to openraft.
pub(crate) fn start<E: Env, S: StateMachine>(
    raft: Raft<E, S>,
    capacity: usize,
    mut stop: StopWatch<E>,
) -> Proposals<E::Rt> {
    let (sender, queue) = <E::Rt as AsyncRuntime>::Mpsc::channel(capacity);
    drop(E::Rt::spawn(async move {
        let stopping = Box::pin(stopped::<E>(&mut stop));
        // Either branch drops the queue, which wakes the pending callers.
        E::Rt::select2(stopping, Box::pin(serve::<E, S>(raft, queue))).await;
    }));
    sender
}

async fn serve<E: Env, S: StateMachine>(raft: Raft<E, S>, mut queue: Queue<E::Rt>) {
    while let Some(first) = queue.recv().await {
        let mut batch = vec![first];
        if batch[0].is_deferrable {
            // The batch leaves in either case.
            drop(E::Rt::timeout(DEFERRAL_MAX.get(), gather(&mut queue, &mut batch)).await);
        }
        let room = BATCH_MAX.get() - batch.len();
        batch.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(room));
        let (in_flight, committed) = <E::Rt as AsyncRuntime>::Oneshot::channel::<()>();
        let (mut in_flight, last) = (Some(in_flight), batch.len() - 1);
        // openraft merges consecutive writes into one append.
        for (at, Proposal { command, outcome, .. }) in batch.into_iter().enumerate() {
            let promise = Promise { in_flight: in_flight.take_if(|_| at == last), outcome };
            if raft.client_write_ff(command, Some(promise)).await.is_err() {
                return;
            }
        }
        // Without a quorum nothing commits, and later proposals must still be refused promptly.
        drop(E::Rt::timeout(COMMIT_WAIT.get(), committed).await);
    }
}

/// Adds proposals to `batch` until it is full or ends with one that is not deferrable.
async fn gather<R: AsyncRuntime>(queue: &mut Queue<R>, batch: &mut Vec<Proposal<R>>) {
    while batch.len() < BATCH_MAX.get()
        && batch.last().is_some_and(|last| last.is_deferrable)
        && let Some(next) = queue.recv().await
    {
        batch.push(next);
    }
}
