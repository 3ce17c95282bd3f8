//! Limits the connections of a Slurm port and their memory, so that idle or slow ones cannot keep
//! requests out.
//!
//! A connection counts as a session only while it does not wait for its client. Otherwise it costs
//! a file descriptor, and it is closed early if descriptors run short.
//!
//! Each connection may buffer [`FREE_BYTES`]. More takes a reservation in one of two [`Budget`]s: one
//! for long heads, by address, and one for requests with a valid credential, by user.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use flurm_rt::{Addr, AsyncRuntime, Env, Peer, Select2};

use crate::auth::Claim;
use crate::net::budget::{Budget, Owner, Reservation};
use crate::net::frame_io::{FRAME_MAX, FrameError};

/// Bytes that a connection buffers without a reservation. An ordinary head has less than 1 KiB.
pub(crate) const FREE_BYTES: usize = 4 << 10;
/// Budget for heads beyond [`FREE_BYTES`]. One address gets half of it.
const HEAD_BUDGET: usize = 64 << 20;
/// A byte of a head is charged this many times, for the copies that decoding and verification make.
const HEAD_COPIES: usize = 4;
/// Budget for requests with a valid credential. One user gets [`FRAME_MAX`] of it.
const REQUEST_BUDGET: usize = 4 * FRAME_MAX;
/// Time for which a connection may hold a contended reservation without progress.
const STALL_MAX: Duration = Duration::from_secs(1);
/// That time is counted in ticks, so that a pause of this daemon is not blamed on the client.
const STALL_TICKS: u32 = 5;
/// Maximum number of connections of a port, however high the limit of open files is.
const CONNECTIONS_MAX: usize = 16_384;
/// Maximum number of HTTP requests in progress. They also get at most a quarter of the descriptors.
const HTTP_MAX: usize = 1_024;
/// Time that a connection has for its request while the port is crowded with idle ones.
const CROWDED_WAIT: Duration = Duration::from_millis(500);

/// The connections of the listeners that share a pool of descriptors.
pub(crate) struct Connections {
    sessions_max: usize,
    open_max: usize,
    open: AtomicUsize,
    sessions: AtomicUsize,
    http: AtomicUsize,
    heads: Budget,
    requests: Budget,
}

/// An accepted connection; it is counted until this value is dropped.
pub(crate) struct Connection {
    all: Arc<Connections>,
    is_session: bool,
    is_http: bool,
    address: Owner,
    reservations: Vec<Reservation>,
}

impl Connections {
    /// `descriptors` is the pool's share of the open files.
    pub(crate) fn new(sessions_max: usize, descriptors: usize) -> Arc<Self> {
        let (open, sessions, http) = Default::default();
        let open_max = descriptors.min(CONNECTIONS_MAX);
        let heads = Budget::new(HEAD_BUDGET, HEAD_BUDGET / 2, open_max);
        let requests = Budget::new(REQUEST_BUDGET, FRAME_MAX, open_max.div_ceil(8));
        Arc::new(Self { sessions_max, open_max, open, sessions, http, heads, requests })
    }

    /// The most connections that may be open.
    pub(crate) fn capacity(&self) -> usize {
        self.open_max
    }

    /// Returns the numbers of connections and of sessions among them.
    fn counts(&self) -> (usize, usize) {
        (self.open.load(Ordering::Relaxed), self.sessions.load(Ordering::Relaxed))
    }

    /// Whether further connections must wait in the listen backlog.
    pub(crate) fn is_full(&self) -> bool {
        let (open, sessions) = self.counts();
        open >= self.open_max || sessions >= self.sessions_max
    }

    /// Whether most descriptors are held by connections that have sent no request.
    fn is_crowded(&self) -> bool {
        let (open, sessions) = self.counts();
        open.saturating_sub(sessions) > self.open_max / 2
    }

    /// Counts a connection that was just accepted.
    pub(crate) fn add(self: &Arc<Self>, peer: &Peer) -> Connection {
        self.open.fetch_add(1, Ordering::Relaxed);
        let address = Owner::Address(match &peer.addr {
            Addr::Ip(addr) => Some(addr.ip()),
            Addr::Local(_) => None,
        });
        let (all, reservations) = (Arc::clone(self), Vec::new());
        Connection { all, is_session: false, is_http: false, address, reservations }
    }
}

impl Connection {
    /// Waits for room for `bytes` more of a head.
    pub(crate) async fn reserve_head<E: Env>(&mut self, bytes: usize) -> Result<(), FrameError> {
        let reservation = self.all.heads.reserve(self.address, bytes * HEAD_COPIES);
        let reservation = reservation.ok_or(FrameError::Busy)?;
        self.unless_stalled::<E, _>(reservation.granted()).await.ok_or(FrameError::Busy)?;
        self.reservations.push(reservation);
        Ok(())
    }

    /// Waits for room for a whole request of `bytes`, which replaces that of its head.
    pub(super) async fn reserve_request<E: Env>(
        &mut self,
        claim: &Claim,
        bytes: usize,
    ) -> Result<(), FrameError> {
        // Whoever replays a credential must not spend its owner's share.
        let owner = if claim.is_replayed() { self.address } else { Owner::User(claim.uid()) };
        let reservation = self.all.requests.reserve(owner, bytes).ok_or(FrameError::Busy)?;
        self.unless_stalled::<E, _>(reservation.granted()).await.ok_or(FrameError::Busy)?;
        self.reservations = vec![reservation];
        Ok(())
    }

    /// Returns the reserved bytes to the port before the connection ends.
    pub(crate) fn release(&mut self) {
        self.reservations.clear();
    }

    /// Waits for `step`; `None` if that takes long while others need the connection's reservation
    /// or descriptor.
    pub(crate) async fn unless_stalled<E: Env, T: Send>(
        &self,
        step: impl Future<Output = T> + Send,
    ) -> Option<T> {
        let is_in_the_way =
            || self.all.is_crowded() || self.reservations.iter().any(Reservation::is_contended);
        let stalled = async {
            let mut ticks = 0;
            while ticks < STALL_TICKS || !is_in_the_way() {
                E::Rt::sleep(STALL_MAX / STALL_TICKS).await;
                ticks += 1;
            }
        };
        match E::Rt::select2(Box::pin(step), Box::pin(stalled)).await {
            Select2::First(result) => Some(result),
            Select2::Second(()) => None,
        }
    }

    pub(super) fn begin_session(&mut self) {
        let was_session = std::mem::replace(&mut self.is_session, true);
        self.all.sessions.fetch_add(usize::from(!was_session), Ordering::Relaxed);
    }

    /// Stops counting the connection as a session, because it waits or has a limit of its own.
    pub(crate) fn end_session(&mut self) {
        let was_session = std::mem::take(&mut self.is_session);
        self.all.sessions.fetch_sub(usize::from(was_session), Ordering::Relaxed);
    }

    /// Waits for `read`; `None` if the connection must give way because the port is crowded.
    pub(crate) async fn unless_displaced<E: Env, T: Send>(
        &self,
        read: impl Future<Output = T> + Send,
    ) -> Option<T> {
        let displaced = async {
            E::Rt::sleep(CROWDED_WAIT).await;
            while !self.all.is_crowded() {
                E::Rt::sleep(CROWDED_WAIT).await;
            }
        };
        match E::Rt::select2(Box::pin(read), Box::pin(displaced)).await {
            Select2::First(result) => Some(result),
            Select2::Second(()) => None,
        }
    }

    /// Counts the connection as an HTTP request, and returns whether that is within the limit.
    /// HTTP requests are no sessions, so they cannot keep RPCs out.
    pub(crate) fn count_as_http(&mut self) -> bool {
        self.is_http = true;
        self.all.http.fetch_add(1, Ordering::Relaxed) < HTTP_MAX.min(self.all.open_max / 4)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.all.sessions.fetch_sub(usize::from(self.is_session), Ordering::Relaxed);
        self.all.http.fetch_sub(usize::from(self.is_http), Ordering::Relaxed);
        self.all.open.fetch_sub(1, Ordering::Relaxed);
    }
}
