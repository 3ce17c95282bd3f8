//! Sends [`Request`]s as the invoking user.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use flurm_conf::{Conf, Diagnostic, FlurmConf, Severity};
use flurm_rt::{AsyncRuntime, Env, Net};
use flurm_wire::{AuthBlock, Errno, Header, Release, frame};
use futures_util::future::select_ok;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{DaemonInfo, Endpoint, MSG_TYPE, Request};
use crate::auth::munge::UID_ANY;
use crate::auth::settings::{AuthSettings, Role};
use crate::conf_files::{ConfError, read_conf, read_connection_conf, read_flurm_conf};
use crate::lookup::Resolver;
use crate::lookup::hosts::Families;
use crate::net::client::{Caller, sign};
use crate::net::rpc::{RpcError, open_with_frame, return_code};
use crate::setup::{Setup, SetupError, uid_of};

/// How long a controller may take to show that it is not frozen.
const PROBE_WAIT: Duration = Duration::from_secs(3);
/// How long [`Client::find_ready`] looks for a controller, which covers an election.
const SEARCH_WAIT: Duration = Duration::from_secs(8);
/// Pause between two probes of one controller.
const PROBE_PAUSE: Duration = Duration::from_millis(250);

/// Failure of a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// It was not sent.
    #[error("{0}")]
    Unreachable(String),
    /// It was sent, and no reply came.
    #[error("no reply: {0}")]
    NoReply(String),
    /// The daemon has no such requests.
    #[error("it is a daemon of Slurm or of FLURM 0.1.0")]
    Foreign,
    /// The daemon refused it, for this reason.
    #[error("{0}")]
    Refused(String),
}

/// Failure of a [`Request`] that any controller can serve.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// None has a quorum, for these causes.
    #[error("no controller is available: {}", .0.join("; "))]
    Unavailable(Vec<String>),
    /// It was sent to none, for these causes.
    #[error("no controller can be reached: {}", .0.join("; "))]
    Unreachable(Vec<String>),
    /// A controller refused it, for this reason.
    #[error("{0}")]
    Refused(String),
    /// The controller of this name gave no result.
    #[error("{0}: {1}")]
    Failed(String, #[source] CallError),
}

/// A connection factory for the daemons of one cluster.
pub struct Client<E: Env> {
    env: E,
    conf: Arc<Conf>,
    caller: Caller,
    settings: AuthSettings,
    resolver: Resolver<E>,
    controllers: Vec<Endpoint>,
    conf_error: Option<Diagnostic>,
}

/// The client ports of all controllers, including the voters that only flurm.conf names.
pub(crate) fn controllers(conf: &Conf, flurm: Option<&FlurmConf>) -> Vec<Endpoint> {
    let listed = conf.controllers.iter().map(|host| (&host.name, &host.addr));
    let others =
        flurm.into_iter().flat_map(|flurm| flurm.peers.iter().skip(conf.controllers.len()));
    let endpoint = |(name, host): (&String, &String)| Endpoint {
        name: name.clone(),
        host: host.clone(),
        port: conf.slurmctld_ports.first,
    };
    listed.chain(others.map(|peer| (&peer.name, &peer.addr))).map(endpoint).collect()
}

impl<E: Env> Client<E> {
    /// Reads the configuration.
    ///
    /// # Errors
    /// The keys of slurm.conf for addresses and authentication are invalid.
    pub async fn new(env: E, conf_path: &Path, caller: Caller) -> Result<Self, SetupError> {
        let (conf, conf_error) = match read_conf(&env, conf_path).await {
            Err(ConfError::Invalid(all)) => match read_connection_conf(&env, conf_path).await {
                Ok(conf) => (conf, all.into_iter().find(|it| it.severity == Severity::Error)),
                Err(_) => return Err(ConfError::Invalid(all).into()),
            },
            read => (read?, None),
        };
        // A login node need not have flurm.conf; the controllers name each other too.
        let flurm = read_flurm_conf(&env, conf_path, &conf).await.ok();
        let slurm_uid = uid_of(&env, &conf.slurm_user, "SlurmUser").await?;
        let settings =
            AuthSettings::of(&env, &conf, conf_path, slurm_uid, &caller.own, Role::Node).await?;
        let resolver = Resolver::new(env.clone());
        resolver.enable(Families::of(&conf));
        let controllers = controllers(&conf, flurm.as_deref());
        Ok(Self { env, conf, caller, settings, resolver, controllers, conf_error })
    }

    /// The first error of slurm.conf, in a line that the client does not need.
    pub fn conf_error(&self) -> Option<&Diagnostic> {
        self.conf_error.as_ref()
    }

    /// The runtime environment.
    pub fn env(&self) -> &E {
        &self.env
    }

    /// `ClusterName`.
    pub fn cluster_name(&self) -> &str {
        &self.conf.cluster_name
    }

    /// The controllers in this host's configuration.
    pub fn controllers(&self) -> &[Endpoint] {
        &self.controllers
    }

    /// The controllers, beginning with the first that responds. A frozen one accepts connections,
    /// and a request that was sent to it cannot safely be sent to another.
    pub(super) async fn responsive_first(&self) -> Vec<&Endpoint> {
        let mut ordered: Vec<&Endpoint> = self.controllers.iter().collect();
        for (at, controller) in self.controllers.iter().enumerate() {
            if self.call::<DaemonInfo>(controller, &Request::Daemon, PROBE_WAIT).await.is_ok() {
                ordered.rotate_left(at);
                break;
            }
        }
        ordered
    }

    /// Probes all controllers at once, and returns the first that has a quorum.
    ///
    /// # Errors
    /// There is none within a few seconds, or all refuse the caller.
    pub async fn find_ready(&self) -> Result<&Endpoint, ClientError> {
        let silent = |to: &Endpoint| format!("{}: no reply", to.name);
        let mut causes: Vec<String> = self.controllers.iter().map(silent).collect();
        let probes: Vec<_> = (self.controllers.iter().zip(&mut causes))
            .map(|(to, cause)| Box::pin(self.await_ready(to, cause)))
            .collect();
        let found = E::Rt::timeout(SEARCH_WAIT, select_ok(probes)).await;
        let found = found.ok().and_then(Result::ok).map(|(at, _)| at);
        let found = self.controllers.iter().find(|to| Some(&to.name) == found.as_ref());
        found.ok_or(ClientError::Unavailable(causes))
    }

    /// Returns the controller's name once it has a quorum. `cause` tells why it has not yet.
    async fn await_ready(&self, to: &Endpoint, cause: &mut String) -> Result<String, ()> {
        loop {
            match self.call::<DaemonInfo>(to, &Request::Daemon, PROBE_WAIT).await {
                Ok(daemon) if daemon.is_ready => return Ok(to.name.clone()),
                Ok(_) => *cause = format!("{}: no quorum", to.name),
                Err(error) => {
                    *cause = format!("{}: {error}", to.name);
                    if matches!(error, CallError::Refused(_) | CallError::Foreign) {
                        return Err(());
                    }
                }
            }
            E::Rt::sleep(PROBE_PAUSE).await;
        }
    }

    /// Sends a request to the controller that [`Self::find_ready`] returns.
    ///
    /// # Errors
    /// There is none, or the request fails.
    pub async fn ask_ready<T: DeserializeOwned>(
        &self,
        request: &Request,
        wait: Duration,
    ) -> Result<T, ClientError> {
        let controller = self.find_ready().await?;
        self.call(controller, request, wait).await.map_err(|error| match error {
            CallError::Refused(text) => ClientError::Refused(text),
            error => ClientError::Failed(controller.name.clone(), error),
        })
    }

    /// Sends a request to one daemon.
    ///
    /// # Errors
    /// It does not reply within `wait`, or refuses.
    pub async fn call<T: DeserializeOwned>(
        &self,
        to: &Endpoint,
        request: &Request,
        wait: Duration,
    ) -> Result<T, CallError> {
        self.open(to, request, wait).await.map(|(reply, _)| reply)
    }

    /// Like [`Self::call`], for a request of a user.
    ///
    /// # Errors
    /// The controller does not reply within `wait`, or refuses.
    pub async fn call_user<T: DeserializeOwned>(
        &self,
        to: &Endpoint,
        request: &super::user::UserRequest,
        wait: Duration,
    ) -> Result<T, CallError> {
        self.open(to, request, wait).await.map(|(reply, _)| reply)
    }

    /// Sends a request to the first controller that responds, which passes it to the leader
    /// if necessary.
    ///
    /// # Errors
    /// None can be reached, or the request fails.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        request: &Request,
        wait: Duration,
    ) -> Result<T, ClientError> {
        let mut failures = Vec::new();
        for controller in self.responsive_first().await {
            match self.call(controller, request, wait).await {
                Err(CallError::Unreachable(text)) => failures.push(text),
                Err(CallError::Refused(text)) => return Err(ClientError::Refused(text)),
                Err(error) => return Err(ClientError::Failed(controller.name.clone(), error)),
                Ok(reply) => return Ok(reply),
            }
        }
        Err(ClientError::Unreachable(failures))
    }

    /// Like [`Self::call`], but also returns the open connection.
    pub(super) async fn open<T: DeserializeOwned>(
        &self,
        to: &Endpoint,
        request: &(impl Serialize + Sync),
        wait: Duration,
    ) -> Result<(T, <E::Net as Net>::Stream), CallError> {
        let addr = self.resolver.resolve(&to.host, to.port).await;
        let addr = addr.map_err(|error| CallError::Unreachable(error.to_string()))?;
        let body = serde_json::to_vec(request).expect("a request can be written as JSON");
        let is_storage = to.port == flurm_ctld::accounting::storage_port(&self.conf);
        let storage = is_storage.then_some(&*self.conf);
        let signed = sign(&self.env, &self.caller, self.settings.clone(), storage, MSG_TYPE, &body);
        let block = signed.await.map_err(|error| CallError::Unreachable(error.to_string()))?;
        exchange(&self.env, addr, (Some(&block), &body), wait).await
    }
}

/// Like [`Client::call`], with the identity and the loaded keys of a daemon.
pub(crate) async fn call_as<E: Env, T: DeserializeOwned>(
    setup: &Setup<E>,
    to: &Endpoint,
    request: &(impl Serialize + Sync),
    wait: Duration,
) -> Result<T, CallError> {
    let addr = setup.resolve(&to.host, to.port).await;
    let addr = addr.map_err(|error| CallError::Unreachable(error.to_string()))?;
    let body = serde_json::to_vec(request).expect("a request can be written as JSON");
    let signed = setup.auth().sign(Release::NEWEST, MSG_TYPE, &body, UID_ANY).await;
    let block = signed.map_err(|error| CallError::Unreachable(error.to_string()))?;
    exchange(setup.env(), addr, (Some(&block), &body), wait).await.map(|(reply, _)| reply)
}

/// Like [`call_as`], for a request that carries its own proof instead of a credential.
pub(super) async fn call_unsigned<E: Env, T: DeserializeOwned>(
    setup: &Setup<E>,
    to: &Endpoint,
    request: &impl Serialize,
    wait: Duration,
) -> Result<T, CallError> {
    let addr = setup.resolve(&to.host, to.port).await;
    let addr = addr.map_err(|error| CallError::Unreachable(error.to_string()))?;
    let body = serde_json::to_vec(request).expect("a request can be written as JSON");
    exchange(setup.env(), addr, (None, &body), wait).await.map(|(reply, _)| reply)
}

async fn exchange<E: Env, T: DeserializeOwned>(
    env: &E,
    addr: SocketAddr,
    (block, body): (Option<&AuthBlock>, &[u8]),
    wait: Duration,
) -> Result<(T, <E::Net as Net>::Stream), CallError> {
    let bytes = frame::build(Header::new(Release::NEWEST, MSG_TYPE), block, body);
    match open_with_frame(env, addr, &bytes, wait).await {
        Ok((reply, stream)) => Ok((decode(&reply)?, stream)),
        Err(RpcError::NoReply(text)) => Err(CallError::NoReply(text)),
        Err(RpcError::NotSent(text) | RpcError::NobodyListens(text) | RpcError::Local(text)) => {
            Err(CallError::Unreachable(text))
        }
    }
}

fn decode<T: DeserializeOwned>(reply: &[u8]) -> Result<T, CallError> {
    let frame = frame::split(reply).map_err(|_| CallError::Foreign)?;
    if frame.header.msg_type != MSG_TYPE {
        let errno = frame.message().ok().and_then(|message| return_code(&message).ok());
        return Err(match errno {
            None
            | Some(
                Errno::ESLURM_NOT_SUPPORTED
                | Errno::SLURM_UNEXPECTED_MSG_ERROR
                | Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET,
            ) => CallError::Foreign,
            Some(errno) => CallError::Refused(errno.to_string()),
        });
    }
    let result: Result<T, String> = serde_json::from_slice(frame.body)
        .map_err(|error| CallError::NoReply(format!("unreadable reply: {error}")))?;
    result.map_err(CallError::Refused)
}
