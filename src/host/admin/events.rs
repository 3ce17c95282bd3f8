//! Reads the event stream by long polling, from whichever controller can serve it.
//!
//! Each poll is a separate request, with its own authentication and a bounded reply.

use std::time::Duration;

use flurm_query::events::{Cursor, Event, EventsError, Filter, Since};
use flurm_rt::Env;
use flurm_wire::Errno;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::{CallError, Client, Endpoint, Request};

/// How long a controller holds a poll for which it has no event.
pub(crate) const POLL_WAIT: Duration = Duration::from_secs(3);
/// Timeout of a poll. It adds time for the controller to confirm its quorum and catch up.
const POLL_TIMEOUT: Duration = Duration::from_secs(8);
/// Timeout for asking all controllers how far back their events reach.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Rounds in which a refused cursor is offered again, because some controller could not judge it.
const DOUBTS_MAX: u32 = 3;

/// The kind of a [`Poll`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// No events, only the cursor at which they would begin.
    Probe,
    /// The next events that have occurred.
    Read,
    /// The same, but waits some seconds if there are none.
    Wait,
}

/// A request for events. The reply is a `Result` of [`Page`] and [`EventsError`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Poll {
    /// Where to begin.
    pub since: Since,
    /// Which events to return.
    pub filter: Filter,
    /// Whether to wait.
    pub mode: Mode,
}

/// Consecutive events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// Those that match the filter and that the reader may see.
    pub events: Vec<Event>,
    /// Where the next page begins. It also advances past events that were left out.
    pub cursor: Cursor,
    /// Whether no later event has occurred yet.
    pub is_last: bool,
}

/// A reader that keeps its place when it moves to another controller.
pub struct Follower<'a, E: Env> {
    client: &'a Client<E>,
    /// The one in use is first.
    controllers: Vec<Endpoint>,
    since: Since,
    filter: Filter,
    doubts: u32,
}

impl<'a, E: Env> Follower<'a, E> {
    /// Chooses a controller that responds and, of those, the one with the oldest events.
    pub async fn new(client: &'a Client<E>, since: Since, filter: Filter) -> Self {
        let probe = Poll { since: Since::Oldest, filter: Filter::default(), mode: Mode::Probe };
        let request = Request::Events(probe);
        let probes =
            client.controllers().iter().map(|to| client.call::<Reply>(to, &request, PROBE_TIMEOUT));
        let oldest = join_all(probes).await.into_iter().map(|page| Some(page.ok()?.ok()?.cursor));
        let mut ranked: Vec<_> = oldest.zip(client.controllers()).collect();
        ranked.sort_by_key(|(oldest, _)| (oldest.is_none(), *oldest));
        let controllers = ranked.into_iter().map(|(_, controller)| controller.clone()).collect();
        Self { client, controllers, since, filter, doubts: 0 }
    }

    /// Returns the next page, trying each controller once. With `wait`, an empty page takes some
    /// seconds.
    ///
    /// # Errors
    /// After [`EventsError::Unavailable`] or [`EventsError::Busy`], a later call may succeed, and
    /// then misses nothing. The other errors are final.
    pub async fn next(&mut self, wait: bool) -> Result<Page, EventsError> {
        // Without a cursor, events that occur during a poll that fails would be lost.
        let has_cursor = matches!(self.since, Since::Cursor(_));
        let mode = if wait && has_cursor { Mode::Wait } else { Mode::Read };
        let request =
            Request::Events(Poll { since: self.since, filter: self.filter.clone(), mode });
        let mut round = Round::default();
        for _ in 0..self.controllers.len() {
            let controller = &self.controllers[0];
            match self.client.call::<Reply>(controller, &request, POLL_TIMEOUT).await {
                Ok(Ok(page)) => {
                    (self.since, self.doubts) = (Since::Cursor(page.cursor), 0);
                    return Ok(page);
                }
                Ok(Err(error @ EventsError::Invalid(_))) => return Err(error),
                Ok(Err(error)) => round.refused(&controller.name, error),
                Err(error) => round.failed(&controller.name, &error),
            }
            self.controllers.rotate_left(1);
        }
        Err(round.verdict(&mut self.doubts))
    }
}

/// A controller's reply to a poll.
type Reply = Result<Page, EventsError>;

/// The failures of one poll at every controller.
#[derive(Default)]
struct Round {
    causes: Vec<String>,
    /// A controller's refusal of the cursor.
    bad_cursor: Option<EventsError>,
    /// Some controller runs, but has not judged the cursor.
    is_undecided: bool,
    is_busy: bool,
    /// The number of controllers that rejected the credential.
    rejections: usize,
}

impl Round {
    fn refused(&mut self, name: &str, error: EventsError) {
        self.causes.push(format!("{name}: {error}"));
        self.is_busy |= matches!(error, EventsError::Busy(_));
        match error {
            EventsError::Expired(_) | EventsError::Foreign(_) => self.bad_cursor = Some(error),
            _ => self.is_undecided = true,
        }
    }

    fn failed(&mut self, name: &str, error: &CallError) {
        self.causes.push(format!("{name}: {error}"));
        self.is_undecided |= matches!(error, CallError::NoReply(_));
        let rejected = Errno::SLURM_PROTOCOL_AUTHENTICATION_ERROR.to_string();
        self.rejections += usize::from(*error == CallError::Refused(rejected));
    }

    fn verdict(self, doubts: &mut u32) -> EventsError {
        let text = format!("no controller serves events ({})", self.causes.join("; "));
        *doubts += u32::from(self.bad_cursor.is_some());
        match self.bad_cursor {
            Some(error) if !self.is_undecided || *doubts > DOUBTS_MAX => error,
            // A minority may be misconfigured; a majority means an expired token or an old key.
            _ if self.rejections * 2 > self.causes.len() => EventsError::Unauthorized(format!(
                "{text}; renew SLURM_JWT if it is set, or else check this host's key and clock"
            )),
            _ if self.is_busy => EventsError::Busy(text),
            _ => EventsError::Unavailable(text),
        }
    }
}
