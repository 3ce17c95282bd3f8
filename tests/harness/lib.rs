//! Clusters of real processes on the loopback interface, for tests and `ci/try`.
//!
//! A [`Cluster`] has its own directory, munged, ports, controllers and node daemons: FLURM's, or
//! Debian's Slurm for comparison. [`Client`] runs unmodified Slurm clients of three releases as any
//! user. This crate executes the daemons and links none of their code.

pub mod accounting;
pub mod client;
pub mod cluster;
pub mod collector;
pub mod conf;
pub mod database;
pub mod environment;
pub mod http;
pub mod mixed;
pub mod munge;
pub mod ports;
pub mod process;
pub mod proxy;
pub mod record;
pub mod selection;
pub mod site;
pub mod token;
pub mod wait;

pub use accounting::Accounting;
pub use client::{Client, Ran, Release};
pub use cluster::{Cluster, Daemons};
pub use conf::ClusterSpec;
pub use record::Record;
pub use selection::{full_matrix, releases, seed, skip};
pub use site::Site;
pub use wait::{eventually, eventually_within};
