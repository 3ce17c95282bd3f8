//! The [`OrderedLog`] interface of a light member.

use std::future::poll_fn;
use std::path::Path;
use std::rc::Rc;
use std::sync::{Arc, PoisonError, RwLock};
use std::task::Poll;

use flurm_base::{BoxError, Span};
use flurm_raft::{
    Config, Consensus, ForwardError, ForwardHandler, Handshake, Leader, Member, OrderedLog,
    Pending, ProposeError, ReadError, Reply, StartError, StateMachine, Status, StatusWatch,
    Steered,
};
use flurm_rt::{
    AsyncRuntime, Env, Fs, Oneshot, OneshotSender, OpenMode, Watch, WatchReceiver, WatchSender,
};

use super::ensemble::later;
use super::state::{Forwarded, Hooks, Settings};
use crate::engine::SimRt;
use crate::world::env::{ProcessRef, SimEnv};
use crate::world::{self, MICRO, Nanos};

/// The only file in the data directory. Its absence after a restart means the disk was lost.
const MARKER: &str = "member";

type Sender = <<SimRt as AsyncRuntime>::Watch as Watch>::Sender<Status>;
type Receiver = <<SimRt as AsyncRuntime>::Watch as Watch>::Receiver<Status>;

/// The light [`Consensus`] implementation.
#[derive(Clone, Copy, Debug)]
pub struct Light;

/// A state machine and its status channel, bound to a process.
struct Bound<S> {
    place: ProcessRef,
    machine: Arc<RwLock<S>>,
    status: Sender,
}

impl<S: StateMachine> Bound<S> {
    /// Runs `f` in the context of the member's process.
    fn here<R>(&self, f: impl FnOnce(&mut S) -> R) -> R {
        let before = world::set_current(Some(self.place));
        // A panic while applying ends the whole run.
        let result = f(&mut self.machine.write().unwrap_or_else(PoisonError::into_inner));
        world::set_current(before);
        result
    }
}

impl<S: StateMachine> Hooks for Bound<S> {
    fn apply(&self, index: u64, term: u64, command: &[u8]) -> Vec<u8> {
        self.here(|machine| {
            let answer = machine.apply(index, term, command);
            // Light worlds have one release, so every member must be able to apply every entry.
            assert_eq!(machine.failure(), None, "entry {index} stopped a member");
            answer
        })
    }

    fn snapshot(&self) -> Vec<u8> {
        self.here(|machine| machine.snapshot())
    }

    fn restore(&self, index: u64, state: &[u8]) {
        let restored = self.here(|machine| machine.restore(state));
        assert!(restored.is_ok(), "a snapshot cannot be read: {restored:?}");
        self.here(|machine| machine.restored_at(index));
    }

    fn publish(&self, status: Status) {
        // There may be no subscribers.
        let _nobody_may_listen = self.status.send(status);
    }
}

/// Crashes the member when its process is killed.
struct Guard {
    site: usize,
    id: u64,
    number: u64,
}

impl Drop for Guard {
    fn drop(&mut self) {
        let Self { site, id, number } = *self;
        if world::present() {
            super::with(site, |all| all.crash(id, number));
        }
    }
}

/// A member.
struct LightMember {
    site: usize,
    env: SimEnv,
    config: Config,
    number: u64,
    status: Receiver,
}

fn nanos(span: Span) -> Nanos {
    span.0.saturating_mul(MICRO)
}

impl Consensus<SimEnv> for Light {
    async fn start<S: StateMachine, H: Handshake>(
        &self,
        env: SimEnv,
        config: Config,
        machine: Arc<RwLock<S>>,
        _handshake: H,
    ) -> Result<Arc<dyn OrderedLog<SimEnv>>, StartError> {
        config.validate().map_err(StartError::Config)?;
        let disk_is_new = mark_directory(&env, &config.folder).await?;
        let (site, id, place) = (crate::cluster::current_site(), config.id, env.place());
        let (sender, status) =
            <<SimRt as AsyncRuntime>::Watch as Watch>::channel(Status::initial(id));
        let settings = Settings {
            election_min: nanos(config.election_min),
            election_max: nanos(config.election_max),
            snapshot_every: config.snapshot_every,
            keep_behind: config.keep_behind_snapshot,
            read_wait: nanos(config.read_wait),
        };
        let voters = config.members.iter().map(|member| member.id).collect();
        let bound = Bound::<S> { place, machine, status: sender };
        let number = super::with(site, |all| {
            all.start(id, place.machine, voters, settings, Rc::new(bound), disk_is_new)
        });
        let number = number.expect("a light world has a light log");
        let guard = Guard { site, id, number };
        drop(SimRt::spawn(serve(guard)));
        Ok(Arc::new(LightMember { site, env, config, number, status }))
    }
}

/// Durably creates the marker file. Returns whether it was missing.
async fn mark_directory<E: Env>(env: &E, dir: &Path) -> Result<bool, StartError> {
    let failed = |error: std::io::Error| StartError::Storage(error.to_string());
    let fs = env.fs();
    fs.create_folder(dir, 0o700).await.map_err(failed)?;
    for parent in dir.ancestors().skip(1).filter(|parent| *parent != Path::new("")) {
        fs.sync_dir(parent).await.map_err(failed)?;
    }
    let marker = dir.join(MARKER);
    match fs.open(&marker, OpenMode::Read).await {
        Ok(_) => Ok(false),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            fs.replace(&marker, b"light", 0o600).await.map_err(failed)?;
            Ok(true)
        }
        Err(error) => Err(failed(error)),
    }
}

/// Handles forwarded requests until the process exits.
async fn serve(guard: Guard) {
    let Guard { site, id, number } = guard;
    loop {
        let next = poll_fn(|cx| {
            let taken = super::with(site, |all| {
                let life = all.members.get_mut(&id)?.life(number)?;
                let next = life.inbox.pop_front();
                if next.is_none() {
                    life.inbox_waker = Some(cx.waker().clone());
                }
                Some(next.and_then(|next| Some((next, life.handler.clone()?))))
            });
            match taken.flatten() {
                None => Poll::Ready(None),
                Some(None) => Poll::Pending,
                Some(Some(found)) => Poll::Ready(Some(found)),
            }
        });
        let Some((forwarded, handler)) = next.await else { return };
        drop(SimRt::spawn(async move {
            let answer = handler(forwarded.from, forwarded.request).await;
            (forwarded.reply)(answer);
        }));
    }
}

impl LightMember {
    fn read_status<R>(&self, read: impl FnOnce(&Status) -> R) -> R {
        read(&self.status.borrow_watched())
    }

    async fn propose_now(&self, command: Vec<u8>) -> Result<Reply, ProposeError> {
        let (bytes, max) = (command.len(), self.config.limits.command_bytes_max);
        if max < bytes {
            return Err(ProposeError::TooLarge { bytes, max });
        }
        let (id, number) = (self.config.id, self.number);
        let (sender, answer) = <SimRt as AsyncRuntime>::Oneshot::channel();
        super::with(self.site, |all| {
            let promise = Box::new(move |result| drop(sender.send(result)));
            all.propose(id, number, command, promise);
        });
        match SimRt::timeout(self.config.propose_wait.duration(), answer).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(ProposeError::Stopped),
            Err(_) => Err(ProposeError::Unknown),
        }
    }

    async fn read_now(&self) -> Result<u64, ReadError> {
        if flurm_base::planted::is("raft_reads_without_a_majority") {
            return Ok(self.read_status(|status| status.applied.unwrap_or(0)));
        }
        let (id, number) = (self.config.id, self.number);
        let (sender, answer) = <SimRt as AsyncRuntime>::Oneshot::channel();
        super::with(self.site, |all| {
            let promise = Box::new(move |result| drop(sender.send(result)));
            all.read(id, number, promise);
        });
        answer.await.unwrap_or(Err(ReadError::Stopped))
    }

    async fn forward_now(
        &self,
        peer: u64,
        request: Vec<u8>,
        wait: Span,
    ) -> Result<Vec<u8>, ForwardError> {
        if self.config.limits.forward_bytes_max < request.len() {
            return Err(ForwardError::Refused("the request is too large".to_owned()));
        }
        let (site, own) = (self.site, self.config.id);
        let (sender, answer) = <SimRt as AsyncRuntime>::Oneshot::channel();
        let sent = super::with(self.site, |all| {
            let there = all.transit_time(own, peer)?;
            let up = all.members.get(&peer).is_some_and(|member| member.life.is_some());
            if !up {
                return None;
            }
            let reply = move |bytes: Vec<u8>| {
                // The reply is lost if the return path is cut.
                let back = super::with(site, |all| all.transit_time(peer, own)).flatten();
                if let Some(back) = back {
                    later(site, back, move |_| drop(sender.send(bytes)));
                }
            };
            let reply = Box::new(reply);
            all.forward(peer, there, Forwarded { from: own, request, reply });
            Some(())
        });
        if sent.flatten().is_none() {
            return Err(ForwardError::Unreachable);
        }
        match SimRt::timeout(wait.duration(), answer).await {
            Ok(Ok(bytes)) => Ok(bytes),
            Ok(Err(_)) | Err(_) => Err(ForwardError::Unknown),
        }
    }
}

impl OrderedLog<SimEnv> for LightMember {
    fn propose(&self, command: Vec<u8>) -> Pending<'_, Result<Reply, ProposeError>> {
        Box::pin(self.propose_now(command))
    }

    fn read_barrier(&self) -> Pending<'_, Result<u64, ReadError>> {
        Box::pin(self.read_now())
    }

    /// Links stand in for heartbeats, so a deposed leader that is linked again reports a quorum.
    fn has_recent_quorum(&self) -> bool {
        let Status { id: own, voters, ready, .. } = self.status();
        let linked = voters.iter().filter(|id| **id == own || self.reaches(**id)).count();
        ready && voters.len() < 2 * linked
    }

    fn leader(&self) -> Option<Leader> {
        self.read_status(|status| status.leader)
    }

    fn status(&self) -> Status {
        self.read_status(Clone::clone)
    }

    fn leading(&self) -> Option<u64> {
        self.read_status(Status::leading)
    }

    fn watch(&self) -> StatusWatch<SimEnv> {
        StatusWatch::new(self.status.clone())
    }

    fn on_forward(&self, handler: ForwardHandler) {
        let (id, number) = (self.config.id, self.number);
        super::with(self.site, |all| {
            if let Some(life) = all.members.get_mut(&id).and_then(|member| member.life(number)) {
                life.handler = Some(handler);
            }
        });
    }

    fn forward(
        &self,
        peer: u64,
        request: Vec<u8>,
        wait: Span,
    ) -> Pending<'_, Result<Vec<u8>, ForwardError>> {
        Box::pin(self.forward_now(peer, request, wait))
    }

    fn reaches(&self, peer: u64) -> bool {
        let own = self.config.id;
        super::with(self.site, |all| {
            let up = all.members.get(&peer).is_some_and(|member| member.life.is_some());
            up && all.linked(own, peer)
        })
        .unwrap_or(false)
    }

    fn may_become(&self, wanted: &[Member]) -> Result<(), BoxError> {
        let mut ids: Vec<u64> = wanted.iter().map(|member| member.id).collect();
        ids.sort_unstable();
        match self.read_status(|status| status.voters == ids) {
            true => Ok(()),
            false => Err("the members of a light log never change".into()),
        }
    }

    fn steer(&self, _wanted: Vec<Member>) -> Pending<'_, Steered> {
        Box::pin(std::future::ready(Steered::Settled))
    }

    /// Membership is fixed in light worlds.
    fn doubt_membership(&self) {}

    fn shutdown(&self) -> Pending<'_, ()> {
        let (id, number) = (self.config.id, self.number);
        super::with(self.site, |all| all.crash(id, number));
        tracing::debug!(?self.env, "the light member leaves");
        Box::pin(std::future::ready(()))
    }
}
