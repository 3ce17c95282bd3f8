//! The queue of a task's stdin.
//!
//! By default every task receives a copy of srun's input, and most never read theirs. The queue lets
//! the other tasks go on.

use std::sync::Arc;

use flurm_rt::{AsyncRuntime, Env, Mpsc, MpscReceiver, MpscSender};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use crate::task::detach;

/// Messages, of up to 1 KiB, by which one task may lag behind the others. slurmstepd allows 1,024.
const QUEUED_MAX: usize = 16 * 1024;

type MpscOf<E> = <<E as Env>::Rt as AsyncRuntime>::Mpsc;

/// Dropping it gives the task end of file after the queued data.
pub(crate) struct TaskInput<E: Env>(<MpscOf<E> as Mpsc>::Sender<Arc<[u8]>>);

impl<E: Env> TaskInput<E> {
    /// Starts writing to `pipe` in the background.
    pub(crate) fn start(mut pipe: impl AsyncWrite + Unpin + Send + 'static) -> Self {
        let (sender, mut queue) = MpscOf::<E>::channel::<Arc<[u8]>>(QUEUED_MAX);
        detach::<E>(async move {
            while let Some(bytes) = queue.recv().await {
                if pipe.write_all(&bytes).await.is_err() {
                    return;
                }
            }
        });
        Self(sender)
    }

    /// Queues data, and waits while the queue is full. Returns `false` if the task closed its stdin.
    pub(crate) async fn push(&self, bytes: Arc<[u8]>) -> bool {
        self.0.send(bytes).await.is_ok()
    }
}
