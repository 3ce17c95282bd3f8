//! Batched linearizable reads: one ReadIndex round serves all reads queued before it started.

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_rt::{AsyncRuntime, Env, Mpsc, MpscReceiver, Oneshot, OneshotSender, TryRecvError};
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::raft::linearizable_read::LinearizerOption;

use crate::error::ReadError;
use crate::machine::StateMachine;
use crate::transport::link::{StopWatch, stopped};
use crate::transport::server::Raft;

/// Reads waiting for the next round.
static WAITING_MAX: Knob<usize> = Knob::new("raft.reader.waiting_max", 4096, 1, 8192);

type Outcome = Result<u64, ReadError>;
type Promise<E> = <<<E as Env>::Rt as AsyncRuntime>::Oneshot as Oneshot>::Sender<Outcome>;
type Queue<E> = <<<E as Env>::Rt as AsyncRuntime>::Mpsc as Mpsc>::Receiver<Promise<E>>;
/// Sending end of the read queue.
pub(crate) type Reads<E> = <<<E as Env>::Rt as AsyncRuntime>::Mpsc as Mpsc>::Sender<Promise<E>>;

/// Starts the task that confirms reads.
pub(crate) fn start<E: Env, S: StateMachine>(
    raft: Raft<E, S>,
    wait: Span,
    mut stop: StopWatch<E>,
) -> Reads<E> {
    let (sender, queue) = <E::Rt as AsyncRuntime>::Mpsc::channel(WAITING_MAX.get());
    drop(E::Rt::spawn(async move {
        let stopping = Box::pin(stopped::<E>(&mut stop));
        let serving = Box::pin(serve::<E, S>(raft, wait, queue));
        // Either branch drops the queue, which wakes the pending readers.
        E::Rt::select2(stopping, serving).await;
    }));
    sender
}

async fn serve<E: Env, S: StateMachine>(raft: Raft<E, S>, wait: Span, mut queue: Queue<E>) {
    while let Some(first) = queue.recv().await {
        let mut waiting = vec![first];
        while waiting.len() < WAITING_MAX.get() {
            match queue.try_recv() {
                Ok(promise) => waiting.push(promise),
                Err(TryRecvError::Empty | TryRecvError::Disconnected) => break,
            }
        }
        let round = Box::pin(confirm(&raft, wait));
        let outcome =
            E::Rt::timeout(wait.duration(), round).await.unwrap_or(Err(ReadError::NoQuorum));
        for promise in waiting {
            // The caller may have timed out.
            drop(promise.send(outcome.clone()));
        }
    }
}

async fn confirm<E: Env, S: StateMachine>(raft: &Raft<E, S>, wait: Span) -> Outcome {
    let zero = std::time::Duration::ZERO;
    let option = LinearizerOption::new(Some(zero), true).with_wait_timeout(wait.duration());
    let linearizer = match raft.get_read_linearizer(option).await {
        Ok(linearizer) => linearizer,
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
            let leader = forward.leader_id.filter(|id| id != raft.node_id());
            return Err(ReadError::NotLeader { leader });
        }
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
            return Err(ReadError::NoQuorum);
        }
        Err(RaftError::Fatal(_)) => return Err(ReadError::Stopped),
    };
    let state = linearizer.await_ready(raft).await.map_err(|_| ReadError::Stopped)?;
    Ok(state.read_log_id().index())
}
