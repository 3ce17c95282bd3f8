//! Reads the event stream with cursors, for the oracle `events_are_exact`.

use std::time::Duration;

use flurm_ctld::Identity;
use flurm_host::Caller;
use flurm_host::admin::events::{Follower, Mode, Page, Poll};
use flurm_host::admin::{Client, Request};
use flurm_query::events::{EventsError, Filter, Since};
use serde::{Deserialize, Serialize};

use super::lifecycle::local;
use super::{ClientContext, Workload, one_client, pause, percent};
use crate::spec::SpanRange;
use crate::system::CONF;
use crate::world::env::SimEnv;
use crate::world::history::Effect;
use crate::world::{self, Nanos, TaskFuture};

/// Observation of a [`Reading`]: the subject is its JSON, and the value the client's ID.
pub(crate) const EVENTS_READ: &str = "events read";
const REPLY_MAX: Duration = Duration::from_secs(8);

/// One request for events, and its result.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Reading {
    /// When the request was sent.
    pub(crate) asked: Nanos,
    pub(crate) since: Since,
    pub(crate) result: Result<Page, EventsError>,
}

/// Follows the events until the run ends.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FollowEvents {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Interval between requests. Long ones let cursors expire.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Sends each request to a random controller, instead of failing over like `flurm events`.
    #[serde(default)]
    roams: bool,
    /// Percent of a roaming client's pages after which it begins again with the oldest event.
    #[serde(default)]
    rewind_percent: u8,
}

impl FollowEvents {
    async fn follow(self, ctx: &mut ClientContext, client: &Client<SimEnv>) {
        let mut since = Since::Now;
        let mut follower = Follower::new(client, since, Filter::default()).await;
        loop {
            let requested = world::with(|w| w.now());
            let result = follower.next(true).await;
            since = record(ctx, Reading { asked: requested, since, result });
            if since == Since::Oldest {
                follower = Follower::new(client, since, Filter::default()).await;
            }
            ctx.pause(self.pause).await;
        }
    }

    async fn roam(self, ctx: &mut ClientContext, client: &Client<SimEnv>) {
        let mut since = Since::Oldest;
        loop {
            ctx.pause(self.pause).await;
            let controllers = client.controllers();
            let to = &controllers[ctx.rng.below(controllers.len() as u64) as usize];
            let poll = Poll { since, filter: Filter::default(), mode: Mode::Read };
            let requested = world::with(|w| w.now());
            if let Ok(result) = client.call(to, &Request::Events(poll), REPLY_MAX).await {
                since = record(ctx, Reading { asked: requested, since, result });
            }
            if percent(&mut ctx.rng, self.rewind_percent) {
                since = Since::Oldest;
            }
        }
    }
}

/// Records a reading, and returns where the next one begins.
fn record(ctx: &ClientContext, reading: Reading) -> Since {
    let next = match reading.result {
        Err(EventsError::Unavailable(_)) => return reading.since,
        Err(EventsError::Expired(_)) => {
            flurm_base::sometimes!("an event cursor expired");
            Since::Oldest
        }
        Err(_) => Since::Oldest,
        Ok(ref page) => Since::Cursor(page.cursor),
    };
    let who = serde_json::to_string(&reading).expect("a reading can be written as JSON");
    ctx.tell(Effect::Observed { who, what: EVENTS_READ.to_owned(), value: ctx.client.into() });
    next
}

impl Workload for FollowEvents {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn ends(&self) -> bool {
        false
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let this = *self;
        local::task(async move {
            let env = SimEnv::new(world::current().expect("a task belongs to a process"));
            let own = Identity { uid: 0, gid: 0 }.into();
            let caller = Caller { own, jwt: None, sockets: Vec::new() };
            let client = Client::new(env, CONF.as_ref(), caller).await;
            let client = client.expect("slurm.conf is valid");
            match this.roams {
                true => this.roam(&mut ctx, &client).await,
                false => this.follow(&mut ctx, &client).await,
            }
        })
    }
}
