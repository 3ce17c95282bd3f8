//! Limits the connections of a Slurm port, so that idle ones cannot keep requests out.
//!
//! A connection counts as a session only once its request has arrived. Until then it costs a file
//! descriptor, and it is closed early if descriptors run short.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use flurm_rt::{AsyncRuntime, Env, Select2};
use tokio::io::AsyncRead;

use crate::net::frame_io::{FrameError, read_frame};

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
}

/// An accepted connection; it is counted until this value is dropped.
pub(crate) struct Connection {
    all: Arc<Connections>,
    is_session: bool,
    is_http: bool,
}

impl Connections {
    /// `descriptors` is the pool's share of the open files.
    pub(crate) fn new(sessions_max: usize, descriptors: usize) -> Arc<Self> {
        let (open, sessions, http) = Default::default();
        let open_max = descriptors.min(CONNECTIONS_MAX);
        Arc::new(Self { sessions_max, open_max, open, sessions, http })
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
    pub(crate) fn add(self: &Arc<Self>) -> Connection {
        self.open.fetch_add(1, Ordering::Relaxed);
        Connection { all: Arc::clone(self), is_session: false, is_http: false }
    }
}

impl Connection {
    /// Reads the request like [`read_frame`], and counts the connection as a session.
    pub(crate) async fn read_request<E: Env, S: AsyncRead + Unpin + Send>(
        &mut self,
        stream: &mut S,
        within: Duration,
    ) -> Result<Vec<u8>, FrameError> {
        let read = read_frame::<E, _>(stream, within);
        let bytes = self.unless_displaced::<E, _>(read).await.ok_or(FrameError::Late)??;
        self.all.sessions.fetch_add(1, Ordering::Relaxed);
        self.is_session = true;
        Ok(bytes)
    }

    /// Stops counting the connection as a session, because its request has a limit of its own.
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
