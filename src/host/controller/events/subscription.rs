//! One reader's place in this controller's events.

use std::time::Duration;

use flurm_base::Span;
use flurm_ctld::Identity;
use flurm_query::events::{Batch, EventsError, Filter, Reader, Selection, Since};
use flurm_rt::{AsyncRuntime, Clock, Env};

use super::readers::Permit;
use crate::admin::events::Page;
use crate::auth::Verified;
use crate::controller::quorum;
use crate::controller::state::Controller;

/// Events that are copied under the replica's lock at a time.
const BATCH_EVENTS: usize = 256;
/// Batches that are searched before other tasks get a turn.
const BATCHES_MAX: usize = 16;
/// A page takes no further batch once it has about this size.
const PAGE_BYTES: usize = 256 << 10;
/// Estimated size of an event without its long texts.
const EVENT_BYTES: usize = 256;
/// Interval between checks for new events, which also gathers them into pages.
const CHECK_PAUSE: Duration = Duration::from_millis(100);
/// Pause in a search through events that do not match.
const SEARCH_PAUSE: Duration = Duration::from_millis(1);
/// How long such a search may go on before the reader is told how far it has come.
const SEARCH_MAX: Span = Span::secs(1);
/// How long this replica may take to apply what the leader has committed.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);

pub(super) struct Subscription<E: Env> {
    controller: Controller<E>,
    identity: Identity,
    user: Option<(String, Vec<u32>)>,
    selection: Selection,
    since: Since,
    _permit: Permit,
}

fn unavailable(text: &str) -> EventsError {
    EventsError::Unavailable(text.to_owned())
}

impl<E: Env> Subscription<E> {
    pub(super) async fn open(
        controller: &Controller<E>,
        caller: &Verified,
        since: Since,
        filter: &Filter,
    ) -> Result<Self, EventsError> {
        let identity = caller.identity;
        let is_privileged = controller.setup().auth().is_slurm_user(identity.uid);
        let readers = controller.locked().observers().event_readers().clone();
        let _permit = readers.admit(identity.uid, is_privileged)?;
        let (controller, selection) = (controller.clone(), filter.validate()?);
        let mut subscription = Self { controller, identity, user: None, selection, since, _permit };
        subscription.renew(caller).await?;
        Ok(subscription)
    }

    /// Waits until this replica has everything that is committed, and looks up the caller.
    ///
    /// A cursor from another controller then cannot be ahead, and a controller that is cut off
    /// sends its readers elsewhere instead of appearing idle.
    pub(super) async fn renew(&mut self, caller: &Verified) -> Result<(), EventsError> {
        let controller = &self.controller;
        let index = quorum::confirm(controller).await;
        let index = index.ok_or_else(|| unavailable("no quorum; see `flurm status`"))?;
        let mut watch = controller.raft().watch();
        let caught_up = watch.until(|status| Some(index) <= status.applied);
        let caught_up = E::Rt::timeout(CATCH_UP_MAX, caught_up).await.ok().flatten();
        caught_up.ok_or_else(|| unavailable("this controller is behind the leader"))?;
        let needs_groups = {
            let replica = controller.locked();
            let settings = replica.cluster().settings();
            settings.mcs.shown && !self.identity.is_operator(settings)
        };
        let uid = self.identity.uid;
        self.user = match &caller.user {
            _ if !needs_groups => None,
            Some(user) => Some((user.name.clone(), user.groups.clone())),
            None => match controller.setup().users().current_user(uid).await {
                Ok(user) => user.map(|user| (user.name, user.groups)),
                Err(error) => {
                    return Err(unavailable(&format!("could not look up uid {uid}: {error}")));
                }
            },
        };
        Ok(())
    }

    /// Returns an empty page whose cursor is where reading would begin.
    pub(super) fn probe(&self) -> Result<Page, EventsError> {
        let Batch { cursor, is_last, .. } = self.read(0)?;
        Ok(Page { events: Vec::new(), cursor, is_last })
    }

    /// Returns the next page. It is empty if no event matches within `wait`.
    pub(super) async fn next(&mut self, wait: Duration) -> Result<Page, EventsError> {
        let began = self.controller.env().clock().monotonic();
        loop {
            if self.controller.is_stopping() {
                return Err(unavailable("this controller is stopping"));
            }
            let page = self.search()?;
            let waited = self.controller.env().clock().monotonic() - began;
            let is_due = waited.duration() >= wait && (page.is_last || waited >= SEARCH_MAX);
            if is_due || !page.events.is_empty() {
                return Ok(page);
            }
            E::Rt::sleep(if page.is_last { CHECK_PAUSE } else { SEARCH_PAUSE }).await;
        }
    }

    /// Fills a page from a bounded number of batches.
    fn search(&mut self) -> Result<Page, EventsError> {
        let (mut events, mut bytes, mut batches) = (Vec::new(), 0, 0);
        loop {
            let batch = self.read(BATCH_EVENTS)?;
            for event in batch.events(&self.selection) {
                let texts = [&event.name, &event.job, &event.nodes, &event.reason];
                bytes += EVENT_BYTES + texts.into_iter().flatten().map(String::len).sum::<usize>();
                events.push(event);
            }
            self.since = Since::Cursor(batch.cursor);
            batches += 1;
            if batch.is_last || bytes >= PAGE_BYTES || batches == BATCHES_MAX {
                return Ok(Page { events, cursor: batch.cursor, is_last: batch.is_last });
            }
        }
    }

    fn read(&self, limit: usize) -> Result<Batch, EventsError> {
        // Read each time, so that a reconfigure applies to open streams.
        let private_data = self.controller.setup().conf().private_data;
        let reader = Reader { identity: self.identity, user: self.user.as_ref(), private_data };
        let applied = self.controller.raft().status().applied.unwrap_or(0);
        let replica = self.controller.locked();
        replica.observers().events().read(self.since, limit, applied, reader, replica.cluster())
    }
}
