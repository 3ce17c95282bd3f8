//! The leader's calls to one other cluster: one at a time, when there is news and at intervals.

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_model::{Cluster, FederationAct, Position, Question};
use flurm_rt::{AsyncRuntime, Clock, Env, Select2};

use super::error::LinkError;
use super::receive::{self, CONTROLLERS_MAX, QUESTIONS_MAX};
use super::{commit, exchange_for, sender_of, transport};
use crate::controller::rpc::decide;
use crate::controller::state::Controller;

/// Interval between calls without news, and between questions about dependencies.
static INTERVAL: Knob<Span> =
    Knob::new("host.federation.interval", Span::secs(1), Span::millis(200), Span::secs(2));
/// Silence after which a peer is unreachable.
static SILENCE_MAX: Knob<Span> =
    Knob::new("host.federation.silence_max", Span::secs(5), Span::secs(3), Span::secs(10));
/// Pause after a call that failed or achieved nothing.
const RETRY_DELAY: Span = Span::millis(100);

type Endpoint = (String, u16);

struct Link<'a, E: Env> {
    controller: &'a Controller<E>,
    peer: u8,
    name: String,
    /// How far the peer has applied this cluster's records; `None` before its first reply.
    position: Option<Position>,
    /// Whether its last reply was ahead of what the call acknowledged. The records of its own calls
    /// are acknowledged in the replies to those.
    must_follow_up: bool,
    /// The controller that answered last, or else how many have failed since.
    answered: Option<Endpoint>,
    failures: usize,
    /// Where the next questions begin, if one call cannot hold all.
    question_next: usize,
}

fn name_of(cluster: &Cluster, peer: u8) -> Option<&str> {
    cluster.peer(peer)?;
    Some(&cluster.federation()?.members.get(&peer)?.name)
}

/// Runs until `term` ends or the peer leaves.
pub(super) async fn run<E: Env>(controller: &Controller<E>, term: u64, peer: u8) {
    let clock = controller.env().clock();
    let name = name_of(controller.locked().cluster(), peer).map(str::to_owned);
    let Some(name) = name else { return };
    controller.local().contacts.lock().insert(peer, clock.monotonic());
    let mut link = Link {
        controller,
        peer,
        name,
        position: None,
        must_follow_up: false,
        answered: None,
        failures: 0,
        question_next: 0,
    };
    let (mut watch, mut due) = (controller.raft().watch(), Span(0));
    while controller.leading() == Some(term) && link.is_member() {
        let _ = watch.current();
        let now = clock.monotonic();
        let (is_due, had_news) = (due <= now, link.has_news());
        if !is_due && !had_news {
            let pause = E::Rt::sleep((due - now).duration());
            match E::Rt::select2(Box::pin(watch.changed()), Box::pin(pause)).await {
                Select2::First(false) => return,
                Select2::First(true) | Select2::Second(()) => continue,
            }
        }
        if is_due {
            due = now + INTERVAL.get();
        }
        let before = link.progress();
        let pause = match link.call(is_due).await {
            Ok(()) if !had_news || link.progress() != before || !link.has_news() => continue,
            Ok(()) => RETRY_DELAY,
            Err(error) => link.fail(&error.to_string()).await,
        };
        E::Rt::sleep(pause.duration()).await;
    }
}

impl<E: Env> Link<'_, E> {
    fn is_member(&self) -> bool {
        name_of(self.controller.locked().cluster(), self.peer) == Some(&self.name)
    }

    fn received(&self) -> Position {
        let replica = self.controller.locked();
        replica.cluster().peer(self.peer).map(|peer| peer.position).unwrap_or_default()
    }

    fn progress(&self) -> (Option<Position>, bool, Position) {
        (self.position, self.must_follow_up, self.received())
    }

    fn has_news(&self) -> bool {
        let clock = self.controller.locked().cluster().federation_clock();
        self.must_follow_up || self.position != Some(clock)
    }

    /// The controller that answered last, or else the registered one and the others in turn.
    fn endpoint(&self, cluster: &Cluster) -> Option<Endpoint> {
        let member = cluster.federation()?.members.get(&self.peer)?;
        let registered = (member.port != 0).then(|| (member.host.clone(), member.port));
        let known = cluster.peer(self.peer)?.controllers.iter().cloned();
        let others = known.filter(|one| Some(one) != registered.as_ref());
        let all: Vec<Endpoint> = registered.clone().into_iter().chain(others).collect();
        self.answered.clone().or_else(|| all.get(self.failures.checked_rem(all.len())?).cloned())
    }

    async fn questions(&mut self) -> Vec<Question> {
        let (cluster, peer) = (self.controller.cluster(), self.peer);
        let is_long = decide::is_many(cluster.pending_count());
        let all = decide::run::<E, _>(is_long, move || cluster.questions_for(peer)).await;
        let all = all.unwrap_or_default();
        let first = if self.question_next < all.len() { self.question_next } else { 0 };
        self.question_next = first + QUESTIONS_MAX;
        all.into_iter().skip(first).take(QUESTIONS_MAX).collect()
    }

    async fn call(&mut self, asks: bool) -> Result<(), LinkError> {
        let (controller, peer) = (self.controller, self.peer);
        let questions = if asks { self.questions().await } else { Vec::new() };
        let (endpoint, request) = {
            let cluster = controller.cluster();
            (self.endpoint(&cluster), exchange_for(controller, &cluster, peer, self.position))
        };
        let (endpoint, mut request) = endpoint.zip(request).ok_or(LinkError::NotRegistered)?;
        request.questions = questions;
        let reply = transport::call(controller, &endpoint, &request).await?;
        if sender_of(controller.locked().cluster(), &reply)? != peer {
            return Err(LinkError::OtherCluster(reply.from.1.clone()));
        }
        controller.local().contacts.lock().insert(peer, controller.env().clock().monotonic());
        (self.answered, self.failures) = (Some(endpoint.clone()), 0);
        self.position = Some(reply.batch.received);
        self.must_follow_up = reply.batch.clock != request.batch.received;
        let others = reply.controllers.into_iter().filter(|one| *one != endpoint);
        let controllers = std::iter::once(endpoint.clone()).chain(others).take(CONTROLLERS_MAX);
        self.record(Some(controllers.collect()), "").await;
        // What does not commit is sent again.
        let _failure = receive::apply(controller, peer, reply.batch).await;
        let pairs = request.questions.into_iter().zip(reply.questions);
        let answers: Vec<_> = pairs.filter(|(requested, result)| requested != result).collect();
        if !answers.is_empty() {
            let _failure = commit(controller, FederationAct::Answers { peer, answers }).await;
        }
        Ok(())
    }

    /// Handles a failed call, and returns the pause before the next.
    async fn fail(&mut self, text: &str) -> Span {
        tracing::debug!("call to cluster {} failed: {text}", self.name);
        self.failures += usize::from(self.answered.take().is_none());
        let received =
            self.controller.local().contacts.lock().get(&self.peer).copied().unwrap_or(Span(0));
        if received + SILENCE_MAX.get() <= self.controller.env().clock().monotonic() {
            self.record(None, text).await;
        }
        Span(RETRY_DELAY.0.saturating_mul(self.failures.max(1) as u64)).min(INTERVAL.get())
    }

    /// Commits where the peer answers, or that it does not, if that is news.
    async fn record(&self, controllers: Option<Vec<Endpoint>>, cause: &str) {
        let known = self.controller.locked().cluster().peer(self.peer).cloned();
        let Some(known) = known else { return };
        match &controllers {
            None if known.is_down => return,
            None => {
                tracing::warn!("cluster {} of the federation is unreachable: {cause}", self.name)
            }
            Some(list) if !known.is_down && *list == known.controllers => return,
            Some(list) => tracing::info!("cluster {} answers at {}", self.name, list[0].0),
        }
        // The next call tries again.
        let _failure =
            commit(self.controller, FederationAct::Link { peer: self.peer, controllers }).await;
    }
}
