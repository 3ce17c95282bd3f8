//! The slurmdbd protocol over a database. Controllers with embedded accounting and `flurmdbd` share
//! the server, and differ in their [`Backend`].

pub(crate) mod archive;
mod backend;
pub(crate) mod client;
pub mod daemon;
pub(crate) mod error;
mod frames;
mod introduction;
mod listing;
pub mod migration;
pub(crate) mod server;
mod session;
mod statistics;
mod store;

pub(crate) use backend::{Backend, ServerConf};
pub(crate) use store::Store;

/// The comment in flurmdbd's reply to a new connection, by which a controller recognizes it.
pub(crate) const GREETING: &str = "flurmdbd";
/// The message type of a `flurm_dbd::journal::Batch`, which Slurm does not use. The comment of the
/// reply holds the store's cursor as two numbers.
pub(crate) const SEQUENCED_BATCH: u16 = 0xf1d0;
/// The message type, which Slurm does not use, by which a flurmctld introduces itself to flurmdbd
/// before it registers. The body lists the IP addresses that it listens on, separated by commas.
pub(crate) const INTRODUCTION: u16 = 0xf1d1;
