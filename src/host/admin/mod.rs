//! FLURM's own requests to its daemons: status, upgrades, backups and configuration history.
//!
//! They use a daemon's Slurm port and authentication, with a message type that Slurm does not have.
//! Bodies are JSON, so that tools and daemons of different releases understand each other.

pub(crate) mod admission;
pub mod backup;
mod client;
pub mod drift;
pub(crate) mod error;
pub mod events;
mod executable;
pub mod health;
pub mod lease;
pub(crate) mod node;
mod protocol;
mod refusal;
pub mod upgrade;
pub mod user;

pub use client::{CallError, Client, ClientError};
pub(crate) use client::{call_as, controllers};
pub use executable::{Build, Executable, Linked, Liveness};
pub(crate) use executable::{check_installed, describe};
pub use protocol::{
    ControllerStatus, DaemonInfo, DaemonList, Daemons, DigestCheck, Endpoint, Request, Verification,
};
pub(crate) use protocol::{
    Json, MSG_TYPE, NODE_NAMES_MAX, json, json_of, parse, parse_newer, send_reply,
};
pub use refusal::RefusalCode;
