//! Serves a socket that every local user can reach, so that idle connections cannot keep others out.
//!
//! At a limit, a new connection displaces the oldest one of the user who has the most.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use flurm_base::Span;
use flurm_rt::{AsyncRuntime, Clock, Env, Listener, Net, Peer};

use crate::notify::Notify;
use crate::task::detach;

/// Age below which a connection is not displaced.
const GRACE: Duration = Duration::from_millis(500);
/// Pause while the socket is full and no connection can be displaced.
const FULL_PAUSE: Duration = Duration::from_millis(10);

/// The most connections that are served at once.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// Further ones wait.
    pub(crate) total: usize,
    /// Further ones are closed, so that they do not delay other users.
    pub(crate) per_user: usize,
}

/// A connection that is being served.
pub(crate) struct Served {
    uid: Option<u32>,
    accepted: Span,
    is_protected: AtomicBool,
    displaced: Notify,
}

impl Served {
    /// Exempts the connection from displacement, because its client has done its part.
    pub(crate) fn protect(&self) {
        self.is_protected.store(true, Ordering::Relaxed);
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Room {
    Free,
    Wait,
    Refuse,
}

/// The connections in order of arrival.
#[derive(Default)]
struct Open(Vec<Weak<Served>>);

impl Open {
    fn make_room(&mut self, limits: Limits, uid: Option<u32>, now: Span) -> Room {
        self.0.retain(|served| served.strong_count() > 0);
        if self.0.len() < limits.per_user.min(limits.total) {
            return Room::Free;
        }
        let open: Vec<Arc<Served>> = self.0.iter().filter_map(Weak::upgrade).collect();
        let mut counts = BTreeMap::from([(uid, 0)]);
        open.iter().for_each(|served| *counts.entry(served.uid).or_default() += 1);
        let is_over_share = counts[&uid] >= limits.per_user;
        if !is_over_share && open.len() < limits.total {
            return Room::Free;
        }
        let candidates = open.iter().rev().filter(|served| {
            !served.is_protected.load(Ordering::Relaxed) && (!is_over_share || served.uid == uid)
        });
        match candidates.max_by_key(|served| counts[&served.uid]) {
            Some(oldest) if (now - oldest.accepted).duration() >= GRACE => {
                oldest.displaced.notify();
                self.0.retain(|served| served.as_ptr() != Arc::as_ptr(oldest));
                Room::Free
            }
            _ if is_over_share => Room::Refuse,
            _ => Room::Wait,
        }
    }

    fn add(&mut self, uid: Option<u32>, accepted: Span) -> Arc<Served> {
        let (is_protected, displaced) = Default::default();
        let served = Arc::new(Served { uid, accepted, is_protected, displaced });
        self.0.push(Arc::downgrade(&served));
        served
    }
}

/// Runs `session` for each connection in a task of its own, until the listener fails.
pub(crate) async fn serve<E: Env, S: Future<Output = ()> + Send + 'static>(
    env: &E,
    limits: Limits,
    mut listener: <E::Net as Net>::Listener,
    session: impl Fn(<E::Net as Net>::Stream, Peer, Arc<Served>) -> S,
) -> io::Error {
    let mut open = Open::default();
    'accept: loop {
        let (stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => return error,
        };
        let uid = peer.credential.map(|credential| credential.uid);
        loop {
            match open.make_room(limits, uid, env.clock().monotonic()) {
                Room::Free => break,
                Room::Wait => E::Rt::sleep(FULL_PAUSE).await,
                Room::Refuse => {
                    tracing::debug!(uid, "refused a connection: the user has too many");
                    continue 'accept;
                }
            }
        }
        let served = open.add(uid, env.clock().monotonic());
        let session = Box::pin(session(stream, peer, served.clone()));
        detach::<E>(async move {
            E::Rt::select2(session, Box::pin(served.displaced.notified())).await;
        });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn the_oldest_idle_connection_of_the_largest_user_is_displaced() {
        let (mut open, limits) = (Open::default(), Limits { total: 4, per_user: 3 });
        let served = [1, 2, 2, 2].map(|uid| open.add(Some(uid), Span(0)));
        served[1].protect();
        assert_eq!(open.make_room(limits, Some(2), Span(0)), Room::Refuse);
        assert_eq!(open.make_room(limits, Some(3), Span(0)), Room::Wait);
        assert_eq!(open.make_room(limits, Some(3), Span::secs(1)), Room::Free);
        let displaced = served.map(|served| served.displaced.notified().now_or_never().is_some());
        assert_eq!(displaced, [false, false, true, false]);
        assert_eq!(open.make_room(limits, Some(2), Span(0)), Room::Free);
    }
}
