//! SQLite and PostgreSQL engines for `flurm-store`.
//!
//! SQL is derived from the table declarations, and values are always bound parameters. Every call
//! blocks, so a [`Writer`] or [`Reader`] must be used and dropped outside asynchronous code.

mod connection;
mod migrate;
mod postgresql;
mod session;
mod source;
mod space;
mod sqlite;
mod statement;

pub use session::{Reader, Writer};
pub use source::{Engine, Server, Source};
