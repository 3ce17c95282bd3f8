//! The inputs of a request besides its message.

use flurm_base::{Time, Zone};
use flurm_store::StoreError;
use flurm_wire::dbd::Listing;
use flurm_wire::{Errno, List, Release};
use serde::{Deserialize, Serialize};

/// Bits of `PrivateData` (slurm.h, `PRIVATE_DATA_*`).
pub mod private {
    /// Jobs of other users.
    pub const JOBS: u16 = flurm_base::slurm::private_data::JOBS;
    /// Usage of other users.
    pub const USAGE: u16 = flurm_base::slurm::private_data::USAGE;
    /// Other users and their associations.
    pub const USERS: u16 = flurm_base::slurm::private_data::USERS;
    /// Accounts.
    pub const ACCOUNTS: u16 = flurm_base::slurm::private_data::ACCOUNTS;
    /// Reservations.
    pub const RESERVATIONS: u16 = flurm_base::slurm::private_data::RESERVATIONS;
    /// Node and cluster events.
    pub const EVENTS: u16 = flurm_base::slurm::private_data::EVENTS;
}

/// The settings that decide how requests are handled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// `PrivateData`, as [`private`] bits.
    pub private_data: u16,
    /// `TrackWCKey`.
    pub track_wckey: bool,
    /// `DefaultQOS`: the QOS list of new clusters; empty for `normal`.
    pub default_qos: Vec<String>,
    /// `DisableCoordDBD`: coordinators may not change the catalog.
    pub disable_coordinators: bool,
    /// `Parameters=PreserveCaseUser`.
    pub preserve_user_case: bool,
    /// `MaxQueryTimeRange` in seconds.
    pub query_range_max_s: Option<u32>,
    /// The time zone in which days and months begin. Catalog changes do not depend on it.
    #[serde(skip)]
    pub zone: Zone,
}

/// The authenticated user of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Caller {
    /// User ID.
    pub uid: u32,
    /// Login name; the uid in decimal if the user is unknown.
    pub name: String,
    /// Whether it is root or SlurmUser.
    pub is_daemon: bool,
    /// The cluster named when the connection was opened.
    pub cluster: String,
    /// The protocol version of the connection.
    pub version: u16,
}

impl Caller {
    /// The daemon itself, acting for `cluster`.
    pub fn daemon(cluster: &str) -> Self {
        let version = Release::NEWEST.version();
        Self { uid: 0, name: "root".into(), is_daemon: true, cluster: cluster.into(), version }
    }

    /// The release of the connection.
    pub fn release(&self) -> Release {
        Release::from_version(self.version).unwrap_or(Release::NEWEST)
    }
}

/// The caller, time and settings of a request.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The caller.
    pub caller: &'a Caller,
    /// The settings.
    pub settings: &'a Settings,
    /// The time of the request.
    pub now: Time,
}

/// Why a request was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The request is invalid or not permitted. The client gets a `PersistRc` with these values.
    #[error("{comment}")]
    Request {
        /// Slurm's error number.
        errno: Errno,
        /// The text that the client prints.
        comment: String,
    },
    /// The database failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Refusal {
    /// A refusal of the request.
    pub fn new(errno: Errno, comment: impl Into<String>) -> Self {
        Self::Request { errno, comment: comment.into() }
    }
}

pub(crate) fn denied() -> Refusal {
    let comment = "Your user doesn't have privilege to perform this action";
    Refusal::new(Errno::ESLURM_ACCESS_DENIED, comment)
}

pub(crate) fn no_change() -> Refusal {
    Refusal::new(Errno::SLURM_NO_CHANGE_IN_DATA, "Request didn't affect anything")
}

pub(crate) fn items<T>(list: &List<T>) -> &[T] {
    list.as_deref().unwrap_or_default()
}

pub(crate) fn listing<T>(records: Vec<T>) -> Listing<T> {
    Listing { records: Some(records), return_code: 0 }
}
