//! Finds the daemons whose configuration files differ from the configuration in force.

mod compare;
mod report;

use std::time::Duration;

use flurm_base::Span;
use flurm_rt::{AsyncRuntime, Clock, Env};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

pub use self::compare::Reference;
pub use self::report::FilesReport;
pub(crate) use self::report::{ReportCache, of_daemon};
use super::health::Health;
use super::{CallError, Client, Daemons, Endpoint, RefusalCode, Request};
use crate::Setup;

/// The time for each of the two rounds of an ordinary survey: the controllers, and the nodes.
pub const ROUND_MAX: Span = Span::secs(2);
/// Requests in progress at once.
const WINDOW: usize = 64;
const LIST_WAIT: Duration = Duration::from_secs(5);

/// Signs the requests of a survey.
pub(crate) enum Sender<'a, E: Env> {
    Tool(&'a Client<E>),
    /// Uses the keys that it has loaded, which the files may have replaced.
    Daemon(&'a Setup<E>),
}

/// The reports of the daemons that replied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// The name of the leader.
    pub leader: String,
    /// The controllers, by name.
    pub controllers: Vec<(String, FilesReport)>,
    /// The nodes, by name.
    pub nodes: Vec<(String, FilesReport)>,
    /// The number of nodes that had not replied when the time was up.
    pub unchecked_nodes: usize,
    /// Whether a controller is of a release without this request.
    has_older_controller: bool,
}

type Reply = (String, Result<FilesReport, CallError>);

impl<E: Env> Sender<'_, E> {
    async fn ask(&self, to: &Endpoint, wait: Duration) -> Reply {
        let reply = match self {
            Self::Tool(client) => client.call(to, &Request::Files, wait).await,
            Self::Daemon(setup) => super::client::call_as(setup, to, &Request::Files, wait).await,
        };
        (to.name.clone(), reply)
    }

    /// Returns the replies that arrive within `limit`, sorted by name.
    async fn ask_all(&self, daemons: &[Endpoint], limit: Span) -> Vec<Reply> {
        let clock = match self {
            Self::Tool(client) => client.env().clock(),
            Self::Daemon(setup) => setup.env().clock(),
        };
        let deadline = clock.monotonic() + limit;
        let (mut unasked, mut replies) = (daemons.iter(), Vec::new());
        let mut window = FuturesUnordered::new();
        loop {
            for daemon in unasked.by_ref().take(WINDOW - window.len()) {
                window.push(self.ask(daemon, limit.duration()));
            }
            let left = Span(deadline.0.saturating_sub(clock.monotonic().0));
            match E::Rt::timeout(left.duration(), window.next()).await {
                Ok(Some(reply)) if left.0 > 0 => replies.push(reply),
                _ => break,
            }
        }
        replies.sort_by(|one: &Reply, other: &Reply| one.0.cmp(&other.0));
        replies
    }
}

fn reports(replies: Vec<Reply>) -> impl Iterator<Item = (String, FilesReport)> {
    replies.into_iter().filter_map(|(name, reply)| Some((name, reply.ok()?)))
}

impl Survey {
    /// Asks the controllers that `health` shows as responding, and the nodes for at most `limit`.
    pub async fn take<E: Env>(client: &Client<E>, health: &Health, limit: Span) -> Self {
        let Some(leader) = &health.leader else { return Self::default() };
        let responding = health.controllers.iter().filter(|member| member.responding);
        let controllers: Vec<Endpoint> = responding.map(|it| it.endpoint.clone()).collect();
        let (mut survey, sender) = (Self::led_by(leader), Sender::Tool(client));
        survey.add_controllers(&sender, &controllers).await;
        if let Some(endpoint) = controllers.iter().find(|endpoint| endpoint.name == *leader) {
            // `PrivateData` may hide the nodes.
            let listed = client.call::<Daemons>(endpoint, &Request::Daemons, LIST_WAIT).await;
            survey.add_nodes(&sender, &listed.unwrap_or_default().nodes, limit).await;
        }
        survey
    }

    pub(crate) fn led_by(leader: &str) -> Self {
        Self { leader: leader.to_owned(), ..Self::default() }
    }

    pub(crate) async fn add_controllers<E: Env>(
        &mut self,
        sender: &Sender<'_, E>,
        all: &[Endpoint],
    ) {
        let replies = sender.ask_all(all, ROUND_MAX).await;
        self.has_older_controller = replies.iter().any(|(_, reply)| match reply {
            Err(CallError::Refused(text)) => RefusalCode::decode(text).is_some(),
            _ => false,
        });
        self.controllers.extend(reports(replies));
    }

    /// Follows [`Self::add_controllers`], because the leader's settings may exempt the nodes.
    pub(crate) async fn add_nodes<E: Env>(
        &mut self,
        sender: &Sender<'_, E>,
        all: &[Endpoint],
        limit: Span,
    ) {
        if self.of_leader().is_some_and(|leader| !leader.exempts_nodes) {
            let replies = sender.ask_all(all, limit).await;
            self.unchecked_nodes = all.len() - replies.len();
            self.nodes.extend(reports(replies));
        }
    }

    /// The leader's report.
    pub fn of_leader(&self) -> Option<&FilesReport> {
        self.controllers.iter().find(|(name, _)| *name == self.leader).map(|(_, report)| report)
    }
}
