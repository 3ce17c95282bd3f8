//! Serves the event stream: to `flurm events` by long polling, and as server-sent events.
//!
//! Any controller with a quorum serves it from its own [`flurm_query::events::EventLog`]. A reader
//! owns only a cursor and one page, so a slow one holds nothing up; its cursor expires instead.

mod readers;
pub(crate) mod sse;
mod subscription;

use std::time::Duration;

use flurm_query::events::EventsError;
use flurm_rt::{Env, Net};

use crate::admin::events::{Mode, POLL_WAIT, Page, Poll};
use crate::admin::{json, send_reply};
use crate::auth::Verified;
use crate::controller::state::Controller;
use subscription::Subscription;

pub(crate) use readers::Readers;

/// Answers one poll of `flurm events`.
pub(crate) async fn serve<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    poll: Poll,
    caller: &Verified,
) {
    // The subscription counts against the reader's limit until the reply is written.
    let mut opened = Subscription::open(controller, caller, poll.since, &poll.filter).await;
    let page: Result<Page, EventsError> = match (&mut opened, poll.mode) {
        (Err(error), _) => Err(error.clone()),
        (Ok(subscription), Mode::Probe) => subscription.probe(),
        (Ok(subscription), Mode::Read) => subscription.next(Duration::ZERO).await,
        (Ok(subscription), Mode::Wait) => subscription.next(POLL_WAIT).await,
    };
    send_reply::<E>(stream, &json(page)).await;
}
