//! Keeps other requests from changing nodes between the decision and the commit of `flurm node`.
//!
//! The replicated commands carry no conditions. A leader has applied all entries of earlier terms,
//! so excluding its own concurrent requests makes a condition hold at the commit.

use std::time::Duration;

use flurm_ctld::requests;
use flurm_rt::Env;
use flurm_wire::Message;
use futures_util::lock::{Mutex, MutexGuard};

use crate::drain::{Active, Drain};

/// How long the exclusive lock waits for requests in progress.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// A readers-writer lock.
#[derive(Default)]
pub(crate) struct NodeLock {
    entry: Mutex<()>,
    sharers: Drain,
}

impl NodeLock {
    /// Takes the shared lock if `message` can change a node's reason, address or daemon.
    pub(crate) async fn share_for(&self, message: &Message) -> Option<Active> {
        if !requests::changes_nodes(message) {
            return None;
        }
        let _entry = self.entry.lock().await;
        Some(self.sharers.enter())
    }

    /// Takes the exclusive lock; `None` if earlier requests do not finish in time.
    pub(crate) async fn exclude<E: Env>(&self) -> Option<MutexGuard<'_, ()>> {
        let entry = self.entry.lock().await;
        self.sharers.idle_within::<E>(WAIT_MAX).await.then_some(entry)
    }
}
