//! Requests and replies. These types are released: new requests go into [`super::user`] or
//! [`super::node`], and new fields need a default.

use std::time::Duration;

use flurm_rt::{Env, Net};
use flurm_wire::{Frame, Header, Release, frame};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Build;
use super::error::RequestError;
use crate::auth::{Auth, Verified};
use crate::net::frame_io::write_frame;

/// Message type of requests and replies; far above Slurm's own.
pub(crate) const MSG_TYPE: u16 = 0xF100;
/// Number of nodes that one request may change.
pub(crate) const NODE_NAMES_MAX: usize = 1 << 16;
/// Size limit of a request, and of one that is not from SlurmUser or root. Parsing takes up to 32
/// times as much memory.
const REQUEST_BYTES_MAX: usize = 5 << 20;
const USER_REQUEST_BYTES_MAX: usize = 256 << 10;
/// Timeout for writing a reply.
const REPLY_MAX: Duration = Duration::from_secs(30);

/// A request, with the type of its reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Any daemon: [`DaemonInfo`].
    Daemon,
    /// Any daemon: check the installed executable, and execute it. Replies with its [`Build`].
    Reload {
        /// The executable must support this version.
        cluster_version: u8,
    },
    /// A controller: [`ControllerStatus`].
    Status,
    /// A controller: [`DaemonList`], which can be read as [`Daemons`].
    Daemons,
    /// A controller: `()`, followed by a backup until the connection ends.
    Backup,
    /// The leader: compare the replicas' states now. [`Verification`].
    Verify,
    /// The leader: raise the cluster version to that of its executable, and reply with it.
    Finalize,
    /// The leader: what a reconfigure would change.
    ConfDiff,
    /// The leader: the last configurations.
    ConfHistory,
    /// The leader: apply the configuration with this number, or the previous one.
    ConfRollback(Option<u64>),
    /// The leader: like [`Self::ConfRollback`], even if it terminates jobs.
    ConfRollbackConfirmed {
        /// The configuration to apply.
        number: u64,
        /// The serial number that must still be in force.
        replaces: u64,
    },
    /// A controller or node daemon: its clock, in microseconds of Unix time.
    Clock,
    /// A controller: the next events; see [`super::events`].
    Events(super::events::Poll),
    /// A controller: a `Result` of [`flurm_query::inspect::Reply`] or
    /// [`flurm_query::inspect::QueryError`].
    Inspect(flurm_query::inspect::Query),
    /// The leader: [`flurm_query::Inventory`].
    Nodes,
    /// The leader: change nodes. `()`.
    ChangeNodes {
        /// A host list.
        nodes: String,
        /// The change.
        action: flurm_ctld::NodeAction,
    },
    /// The leader: like `scontrol reconfigure`. `()`.
    ConfApply,
    /// A controller or node daemon: [`super::drift::FilesReport`].
    Files,
    /// A node daemon: see [`super::lease::LeaseAction`].
    Lease {
        /// The node whose lease it is.
        holder: flurm_model::LeaseHolder,
        /// The addressee. Another node may have taken its address.
        witness: flurm_model::NodeName,
        /// The request.
        action: super::lease::LeaseAction,
    },
    /// The leader: look into a lease. Replies whether no further report is needed.
    ReportLease {
        /// The node whose lease it is.
        holder: flurm_model::LeaseHolder,
        /// The observation.
        report: super::lease::LeaseReport,
    },
    /// A controller: [`flurm_query::goodput::Report`].
    Goodput(flurm_query::goodput::Query),
    /// A controller: `Result<`[`flurm_ctld::explain::Forecasts`]`, QueryError>` for a job ID expression.
    Forecast(String),
}

impl Request {
    /// Whether every user may send it. The others are for SlurmUser and root.
    fn is_public(&self) -> bool {
        matches!(self, Self::Daemon | Self::Status | Self::Daemons | Self::Clock)
            || matches!(self, Self::Events(_) | Self::Inspect(_) | Self::Files | Self::Goodput(_))
            || matches!(self, Self::Forecast(_))
    }
}

/// A running daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DaemonInfo {
    /// Its executable.
    pub build: Build,
    /// When that began to run, in microseconds of Unix time. A reload changes it.
    pub started: i64,
    /// Whether it serves requests: a controller has a quorum, a node has registered.
    pub is_ready: bool,
}

/// A daemon's name and address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Endpoint {
    /// Controller, node or host name.
    pub name: String,
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

/// The daemons besides the controllers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Daemons {
    /// The nodes that respond, except those that run slurmd.
    pub nodes: Vec<Endpoint>,
    /// The names of the nodes that do not respond or are powered down.
    pub absent_nodes: Vec<String>,
    /// The accounting daemons, which may be Slurm's.
    pub storage: Vec<Endpoint>,
}

/// The reply to [`Request::Daemons`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonList {
    /// The other daemons.
    #[serde(flatten)]
    pub daemons: Daemons,
    /// The names of the responding nodes that run slurmd.
    #[serde(default)]
    pub slurmd_nodes: Vec<String>,
}

/// The last comparison of state digests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DigestCheck {
    /// The log index.
    pub index: u64,
    /// The IDs of the controllers that reported another digest.
    pub differing: Vec<u64>,
}

/// The result of [`Request::Verify`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Verification {
    /// The voters whose state differs from the leader's.
    pub differing: Vec<String>,
    /// The voters that reported no digest.
    pub silent: Vec<String>,
}

/// One controller's view of itself and the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ControllerStatus {
    /// The daemon.
    pub daemon: DaemonInfo,
    /// Its Raft ID.
    pub id: u64,
    /// `leader`, `follower`, `candidate`, `learner`, or `empty` before it has joined.
    pub role: String,
    /// The Raft term.
    pub term: u64,
    /// The epoch of its state.
    pub epoch: u32,
    /// The cluster version of its state.
    pub cluster_version: u8,
    /// The IDs of the voters.
    pub voters: Vec<u64>,
    /// Their names, sorted.
    pub voter_names: Vec<String>,
    /// Whether the membership is in joint consensus.
    pub joint: bool,
    /// Whether the membership has yet to become the list of controllers in force.
    pub changing_members: bool,
    /// The SHA-256 of its slurm.conf as it is on disk now, in hexadecimal; `None` if unreadable.
    pub conf_sha256: Option<String>,
    /// The controllers in its configuration files.
    pub controllers: Vec<Endpoint>,
    /// The index of its last log entry.
    pub last_log: u64,
    /// The index of the last entry that it has applied.
    pub applied: u64,
    /// The bytes of the files in its data directory.
    pub data_bytes: u64,
    /// The size of that file system, if known.
    pub disk_bytes: Option<u64>,
    /// The bytes that are available there, if known.
    pub disk_free_bytes: Option<u64>,
    /// The last comparison with its peers.
    pub digest: Option<DigestCheck>,
    /// The number of nodes that scheduling waits for after a recovery.
    pub awaited_nodes: usize,
    /// The first of those, if the caller may see nodes.
    pub awaited_names: Vec<String>,
}

/// A reply before it is framed.
pub(crate) type Json = Result<serde_json::Value, String>;

pub(crate) fn json(value: impl Serialize) -> Json {
    serde_json::to_value(value).map_err(|error| error.to_string())
}

/// Like [`json`], for the result of an operation. The reply carries the text of an error.
pub(crate) fn json_of(result: Result<impl Serialize, impl ToString>) -> Json {
    json(result.map_err(|error| error.to_string())?)
}

/// Decodes an authenticated request, and checks that its sender may make it.
pub(crate) fn parse<E: Env>(
    auth: &Auth<E>,
    frame: &Frame<'_>,
    verified: &Verified,
) -> Result<Request, RequestError> {
    if verified.replayed {
        return Err(RequestError::Replayed);
    }
    let (uid, length) = (verified.identity.uid, frame.body.len());
    let most = if auth.is_slurm_user(uid) { REQUEST_BYTES_MAX } else { USER_REQUEST_BYTES_MAX };
    if length > most {
        return Err(RequestError::TooLarge { length, max: most });
    }
    let request: Request = serde_json::from_slice(frame.body).map_err(RequestError::Unknown)?;
    if !request.is_public() && !auth.is_slurm_user(uid) {
        let request = format!("{request:?}");
        tracing::warn!(uid, "refused {request:.200}: not SlurmUser or root");
        return Err(RequestError::PermissionDenied);
    }
    Ok(request)
}

/// Decodes a request as one of a newer type, if [`parse`] has failed only because it does not know it.
pub(crate) fn parse_newer<T: DeserializeOwned>(
    parsed: &Result<Request, RequestError>,
    frame: &Frame<'_>,
) -> Option<T> {
    let is_unknown = matches!(parsed, Err(RequestError::Unknown(_)));
    is_unknown.then(|| serde_json::from_slice(frame.body).ok())?
}

/// Sends a reply, and returns whether it was written.
pub(crate) async fn send_reply<E: Env>(stream: &mut <E::Net as Net>::Stream, reply: &Json) -> bool {
    let body = serde_json::to_vec(reply).expect("a JSON value can be written");
    let bytes = frame::build(Header::new(Release::NEWEST, MSG_TYPE), None, &body);
    write_frame::<E, _>(stream, &bytes, REPLY_MAX).await.is_ok()
}
