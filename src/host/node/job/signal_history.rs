//! The signals that this run of the daemon has delivered.
//!
//! Controllers repeat a signal after a timeout or an election, and a daemon that was stopped finds
//! all those copies in its listen queue.

use std::collections::{BTreeMap, VecDeque};
use std::sync::MutexGuard;

use flurm_base::sync::Mutex;
use flurm_wire::Errno;

use crate::net::signal_tag::SignalKey;

/// Number of signals remembered: all that 1,024 jobs and steps can have outstanding.
const REMEMBERED_MAX: usize = 16 << 10;

#[derive(Default)]
struct Replies {
    /// [`Errno::EAGAIN`] while the delivery is in progress.
    by_key: BTreeMap<SignalKey, Errno>,
    /// The completed deliveries, oldest first.
    completed: VecDeque<SignalKey>,
}

/// The replies to recent signals.
#[derive(Default)]
pub(crate) struct SignalHistory(Mutex<Replies>);

/// Records the reply when a delivery ends or is cancelled.
struct Delivery<'a> {
    history: &'a SignalHistory,
    key: SignalKey,
    reply: Errno,
}

impl SignalHistory {
    /// Runs `deliver`, or returns the earlier reply for `key`.
    pub(crate) async fn once(
        &self,
        key: Option<SignalKey>,
        deliver: impl Future<Output = Errno>,
    ) -> Errno {
        let Some(key) = key else { return deliver.await };
        {
            let mut replies = self.lock();
            if let Some(reply) = replies.by_key.get(&key) {
                return *reply;
            }
            replies.by_key.insert(key, Errno::EAGAIN);
        }
        let mut delivery = Delivery { history: self, key, reply: Errno::EAGAIN };
        delivery.reply = deliver.await;
        delivery.reply
    }

    fn lock(&self) -> MutexGuard<'_, Replies> {
        self.0.lock()
    }
}

impl Drop for Delivery<'_> {
    fn drop(&mut self) {
        let mut replies = self.history.lock();
        if self.reply == Errno::EAGAIN {
            replies.by_key.remove(&self.key);
            return;
        }
        replies.by_key.insert(self.key, self.reply);
        replies.completed.push_back(self.key);
        if replies.completed.len() > REMEMBERED_MAX
            && let Some(oldest) = replies.completed.pop_front()
        {
            replies.by_key.remove(&oldest);
        }
    }
}
