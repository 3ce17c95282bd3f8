//! Drives the pure cores over the abstract runtime: sessions, retries, timers, fan-out,
//! back-pressure.
//!
//! Real daemons and the simulator share three entry points: [`controller::run`], [`node::run`] and
//! [`stepd::run`]. Those three modules do not import each other, and the other modules import none
//! of them.

pub mod admin;
mod auth;
mod captured;
mod conf_files;
pub mod configless;
pub mod controller;
pub mod dbd;
mod drain;
pub mod guard;
mod http;
mod log_control;
pub mod log_target;
mod lookup;
mod metrics;
mod net;
pub mod node;
mod notify;
mod planted_panics;
pub mod plugstack;
mod setup;
mod site_program;
mod spool;
pub mod stepd;
mod task;
mod time_zone;
pub mod trace;

pub use auth::jose;
pub use auth::jwt;
pub use auth::keyring;
pub use auth::keyring::KeyFiles;
pub use auth::munge;
pub use auth::settings::{ProcessIdentity, Role};
pub use auth::slurm_token;
pub use controller::replica::Replica;
pub use log_control::{LogControl, LogLevels};
pub use net::client::Caller;
pub use notify::Notify;
pub use planted_panics::{PlantedPanics, PlantedPanicsError};
pub use setup::Setup;
pub use stepd::mpi::pmix_server;
