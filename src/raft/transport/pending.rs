//! Inbound connections that have not authenticated yet.
//!
//! Their number is bounded, but a new connection is never turned away: it displaces the oldest
//! one of the largest group, where a group is a source address and whether a `Hello` arrived. So
//! idle or slow connections displace each other, and not a peer that is making progress.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use flurm_base::sync::Mutex;
use flurm_rt::{Addr, AsyncRuntime, Oneshot};

type Sender<R> = <<R as AsyncRuntime>::Oneshot as Oneshot>::Sender<()>;
type Receiver<R> = <<R as AsyncRuntime>::Oneshot as Oneshot>::Receiver<()>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    source: Option<IpAddr>,
    sent_hello: bool,
}

struct Entry<R: AsyncRuntime> {
    group: Group,
    /// Dropping it tells the connection's task to close.
    keep: Sender<R>,
    /// Completes when the [`Ticket`] is dropped.
    closed: Receiver<R>,
}

/// Connections by order of arrival.
type Entries<R> = BTreeMap<u64, Entry<R>>;

/// The unauthenticated connections of one listener.
pub(crate) struct Pending<R: AsyncRuntime> {
    entries: Arc<Mutex<Entries<R>>>,
    arrivals: u64,
    max: usize,
}

impl<R: AsyncRuntime> Pending<R> {
    pub(crate) fn new(max: usize) -> Self {
        Self { entries: Arc::default(), arrivals: 0, max }
    }

    /// Registers a connection. At the limit, first waits until a displaced one has closed, so that
    /// the limit also bounds file descriptors.
    pub(crate) async fn admit(&mut self, from: &Addr) -> Ticket<R> {
        if let Some(Entry { keep, closed, .. }) = self.displace() {
            drop(keep);
            drop(closed.await);
        }
        let source = match from {
            Addr::Ip(addr) => Some(addr.ip()),
            Addr::Local(_) => None,
        };
        let (keep, displaced) = R::Oneshot::channel();
        let (open, closed) = R::Oneshot::channel();
        self.arrivals += 1;
        let entry = Entry { group: Group { source, sent_hello: false }, keep, closed };
        self.entries.lock().insert(self.arrivals, entry);
        let place = Place { entries: Arc::clone(&self.entries), arrival: self.arrivals };
        Ticket { place, displaced, _open: open }
    }

    fn displace(&self) -> Option<Entry<R>> {
        let mut entries = self.entries.lock();
        if entries.len() < self.max {
            return None;
        }
        let mut sizes = BTreeMap::<Group, usize>::new();
        for entry in entries.values() {
            *sizes.entry(entry.group).or_default() += 1;
        }
        let (&oldest, _) = entries
            .iter()
            .max_by_key(|(arrival, entry)| (sizes[&entry.group], Reverse(**arrival)))?;
        entries.remove(&oldest)
    }
}

/// Held until the connection has authenticated or is closed.
pub(crate) struct Ticket<R: AsyncRuntime> {
    pub(crate) place: Place<R>,
    /// Completes when the connection must close.
    pub(crate) displaced: Receiver<R>,
    _open: Sender<R>,
}

/// A connection's entry in [`Pending`], removed on drop.
pub(crate) struct Place<R: AsyncRuntime> {
    entries: Arc<Mutex<Entries<R>>>,
    arrival: u64,
}

impl<R: AsyncRuntime> Place<R> {
    /// Records that a valid `Hello` arrived.
    pub(crate) fn sent_hello(&self) {
        if let Some(entry) = self.entries.lock().get_mut(&self.arrival) {
            entry.group.sent_hello = true;
        }
    }
}

impl<R: AsyncRuntime> Drop for Place<R> {
    fn drop(&mut self) {
        self.entries.lock().remove(&self.arrival);
    }
}
