//! A node's client for its controllers, which may be flurmctld or slurmctld.
//!
//! Either can replace the other while jobs run. flurmctld understands Slurm's layouts too, but
//! would take a report without an attempt ID for a stale one. A node under slurmctld therefore
//! checks the controller's kind before its requests.
//!
//! Requests begin at the controller that last answered, so a frozen one costs a node one timeout.
//! The node daemon and its step daemons share that through a file in the spool.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use flurm_node::trial::{Controller, adapt_report};
use flurm_rt::{Clock, Env, Fs};
use flurm_wire::messages::{LastUpdate, ReturnCode};
use flurm_wire::{Errno, Message, Release, UnixTime};

use crate::lookup::Resolver;
use crate::net::rpc::{Rpc, RpcError, is_standby, return_code};

/// Maximum size of the controller record, bytes.
const RECORD_MAX: usize = 1 << 16;
/// A time after every change of the configuration.
const FAR_FUTURE: UnixTime = UnixTime(1 << 40);

/// The kind of daemon at the controllers' addresses.
pub(crate) enum Identified {
    Flurmctld,
    /// With its version string.
    Slurmctld(String),
    /// A daemon at this address rejects every protocol version.
    Incompatible(SocketAddr),
    /// No controller is active.
    Nobody,
}

/// A node's client for the controllers. Clones share their state.
#[derive(Clone)]
pub struct Controllers<E: Env> {
    env: E,
    rpc: Rpc<E>,
    resolver: Resolver<E>,
    state: Arc<RwLock<State>>,
    /// uid allowed to decode the request credentials.
    reader: u32,
    wait: Duration,
}

#[derive(Default)]
struct State {
    /// Host and port of each controller.
    addrs: Vec<(String, u16)>,
    controller: Controller,
    /// The node daemon's controller record, if this is a step daemon.
    followed: Option<PathBuf>,
    /// The host that requests begin at.
    preferred: String,
    /// The file that holds `preferred` for all daemons of the node.
    preferred_file: Option<PathBuf>,
}

impl State {
    fn preferred_index(&self) -> usize {
        self.addrs.iter().position(|(host, _)| *host == self.preferred).unwrap_or(0)
    }
}

impl<E: Env> Controllers<E> {
    /// Controllers in the configuration's order.
    pub(crate) fn new(
        rpc: Rpc<E>,
        resolver: Resolver<E>,
        addrs: Vec<(String, u16)>,
        reader: u32,
        wait: Duration,
    ) -> Self {
        let env = rpc.env().clone();
        let controllers = Self { env, rpc, resolver, state: Arc::default(), reader, wait };
        controllers.move_to(addrs);
        controllers
    }

    fn read<T>(&self, get: impl FnOnce(&State) -> T) -> T {
        get(&self.state.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn change(&self, set: impl FnOnce(&mut State)) {
        set(&mut self.state.write().unwrap_or_else(PoisonError::into_inner));
    }

    /// Replaces the controller addresses.
    pub(crate) fn move_to(&self, addrs: Vec<(String, u16)>) {
        assert!(!addrs.is_empty(), "a cluster has at least one controller");
        self.change(|state| state.addrs = addrs);
    }

    /// The controller as last seen.
    pub(crate) fn controller(&self) -> Controller {
        self.read(|state| state.controller.clone())
    }

    pub(crate) fn set_controller(&self, controller: Controller) {
        self.change(|state| state.controller = controller);
    }

    /// Makes every request reload the controller from `record` first.
    pub(crate) fn follow(&self, record: PathBuf) {
        self.change(|state| state.followed = Some(record));
    }

    /// Loads the controller from a record. Without one it is flurmctld.
    pub(crate) async fn load(&self, record: &std::path::Path) {
        let loaded = match self.env.fs().read(record, RECORD_MAX).await {
            Ok(bytes) => Controller::decode(&bytes).map_err(|error| error.to_string()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Controller::default()),
            Err(error) => Err(error.to_string()),
        };
        match loaded {
            Ok(controller) => self.set_controller(controller),
            Err(text) => tracing::warn!("could not read {}: {text}", record.display()),
        }
    }

    /// Reloads the record given to [`Self::follow`], if any.
    pub(crate) async fn reload(&self) {
        if let Some(record) = self.read(|state| state.followed.clone()) {
            self.load(&record).await;
        }
    }

    /// Keeps the name of the controller that last answered in `file`.
    pub(crate) fn share_preference(&self, file: PathBuf) {
        self.change(|state| state.preferred_file = Some(file));
    }

    /// The index of the controller that last answered a daemon of this node.
    pub(crate) async fn preferred(&self) -> usize {
        let file = self.read(|it| it.preferred_file.clone().filter(|_| it.addrs.len() > 1));
        if let Some(file) = file
            && let Ok(host) = self.env.fs().read(&file, RECORD_MAX).await
        {
            self.change(|state| state.preferred = String::from_utf8_lossy(&host).into_owned());
        }
        self.read(State::preferred_index)
    }

    async fn prefer(&self, at: usize, host: &str) {
        if self.read(State::preferred_index) == at {
            return;
        }
        self.change(|state| host.clone_into(&mut state.preferred));
        let Some(file) = self.read(|state| state.preferred_file.clone()) else { return };
        if let Err(error) = self.env.fs().put(&file, host.as_bytes(), 0o644).await {
            tracing::debug!("could not write {}: {error}", file.display());
            // A stale file would override what this daemon knows.
            let _ = self.env.fs().remove(&file).await;
        }
    }

    /// Like [`Self::ask`], beginning at the controller that last answered.
    pub(crate) async fn call(&self, message: &Message) -> Result<Message, RpcError> {
        self.ask(message, &mut self.preferred().await).await
    }

    /// Tries the controllers from index `first` until one that is not in standby replies, and
    /// stores its index in `first`. The error is [`RpcError::NoReply`] if any got the request.
    pub async fn ask(&self, message: &Message, first: &mut usize) -> Result<Message, RpcError> {
        self.reload().await;
        let mut last = RpcError::NotSent("no controller".into());
        let addrs = self.read(|state| state.addrs.clone());
        for step in 0..addrs.len() {
            let at = (*first + step) % addrs.len();
            let (host, port) = &addrs[at];
            let reply = match self.resolver.resolve(host, *port).await {
                Ok(addr) => self.ask_at(addr, message).await,
                Err(error) => Err(RpcError::Local(error.to_string())),
            };
            let error = match reply {
                Ok(reply) if is_standby(&reply) => {
                    RpcError::NotSent("controller in standby".into())
                }
                Ok(reply) => {
                    *first = at;
                    // One that refuses the credential may be the only one with a wrong key.
                    let next = (at + usize::from(is_refused(&reply))) % addrs.len();
                    self.prefer(next, &addrs[next].0).await;
                    return Ok(reply);
                }
                Err(error @ RpcError::Local(_)) => error,
                Err(error) => {
                    self.resolver.expire(host);
                    error
                }
            };
            if !matches!(last, RpcError::NoReply(_)) {
                last = error;
            }
        }
        Err(last)
    }

    async fn ask_at(&self, addr: SocketAddr, message: &Message) -> Result<Message, RpcError> {
        let controller = self.controller();
        let Some(release) = controller.slurmctld() else {
            return self.rpc.call(addr, message, self.reader, self.wait).await;
        };
        // A job's next step waits for this report, which flurmctld accepts without an attempt ID.
        if !matches!(message, Message::RequestStepComplete(_)) {
            match self.build_info(release, addr, FAR_FUTURE).await? {
                Message::ResponseBuildInfo(_) => {
                    self.set_controller(Controller::default());
                    return self.rpc.call(addr, message, self.reader, self.wait).await;
                }
                reply if is_unchanged(&reply) => {}
                reply if is_standby(&reply) || is_refused(&reply) => return Ok(reply),
                reply => {
                    return Err(RpcError::NotSent(format!("unexpected reply {}", reply.name())));
                }
            }
        }
        let Some(message) = adapt_report(&controller, message) else {
            return Err(RpcError::Local(format!("{} is not for slurmctld", message.name())));
        };
        match self.rpc.call_in(release, addr, &message, self.reader, self.wait).await {
            // 22.05 does not reply. slurmctld repeats the termination order if the report is lost.
            Err(RpcError::NoReply(_)) if matches!(message, Message::MessageEpilogComplete(_)) => {
                Ok(Message::ResponseSlurmRc(ReturnCode { return_code: Errno::SLURM_SUCCESS.0 }))
            }
            reply => reply,
        }
    }

    /// Requests the configuration if it has changed since `last_update`. flurmctld ignores that
    /// time and always sends it, which tells the two apart.
    async fn build_info(
        &self,
        release: Release,
        addr: SocketAddr,
        last_update: UnixTime,
    ) -> Result<Message, RpcError> {
        let request = Message::RequestBuildInfo(LastUpdate { last_update });
        self.rpc.call_in(release, addr, &request, self.reader, self.wait).await
    }

    /// Finds out what the active controller is, with read-only requests that any client may send.
    pub(crate) async fn identify(&self) -> Identified {
        let mut found = Identified::Nobody;
        let (first, addrs) = (self.preferred().await, self.read(|state| state.addrs.clone()));
        for step in 0..addrs.len() {
            let at = (first + step) % addrs.len();
            let (host, port) = addrs[at].clone();
            let Ok(addr) = self.resolver.resolve(&host, port).await else { continue };
            match self.identify_at(addr).await {
                Identified::Nobody => self.resolver.expire(&host),
                Identified::Incompatible(addr) => found = Identified::Incompatible(addr),
                known @ (Identified::Flurmctld | Identified::Slurmctld(_)) => {
                    self.prefer(at, &host).await;
                    return known;
                }
            }
        }
        found
    }

    /// Tries the last known release, then all from the newest. slurmctld logs an error and drops
    /// the connection, or refuses the credential, for a protocol version that it does not support.
    async fn identify_at(&self, addr: SocketAddr) -> Identified {
        let known = self.controller().slurmctld();
        let others = Release::ALL.into_iter().rev().filter(|release| Some(*release) != known);
        for release in known.into_iter().chain(others) {
            let began = self.env.clock().monotonic();
            let reply = self.build_info(release, addr, FAR_FUTURE).await;
            let is_prompt = (self.env.clock().monotonic() - began).duration() < self.wait;
            match reply {
                Ok(Message::ResponseBuildInfo(_)) => return Identified::Flurmctld,
                Ok(reply) if is_unchanged(&reply) => {
                    return match self.build_info(release, addr, UnixTime(0)).await {
                        Ok(Message::ResponseBuildInfo(info)) => {
                            Identified::Slurmctld(info.version.unwrap_or_default())
                        }
                        _ => Identified::Nobody,
                    };
                }
                Ok(reply) if is_refused(&reply) => {}
                Err(RpcError::NoReply(_)) if is_prompt => {}
                Ok(_) | Err(_) => return Identified::Nobody,
            }
        }
        Identified::Incompatible(addr)
    }
}

fn is_unchanged(reply: &Message) -> bool {
    return_code(reply).is_ok_and(|errno| errno == Errno::SLURM_NO_CHANGE_IN_DATA)
}

/// Returns whether a daemon has refused a request's protocol version or credential.
pub(crate) fn is_refused(reply: &Message) -> bool {
    let refusals = [
        Errno::SLURM_PROTOCOL_AUTHENTICATION_ERROR,
        Errno::SLURM_PROTOCOL_VERSION_ERROR,
        Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET,
    ];
    return_code(reply).is_ok_and(|errno| refusals.contains(&errno))
}
