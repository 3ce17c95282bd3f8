//! Pure core of the node daemon and the step daemon. It touches no process, file or socket.

pub mod access;
pub mod attach;
pub mod batch;
pub mod binding;
pub mod boot;
mod compat;
pub mod connection;
pub mod cpu_frequency;
pub mod devices;
pub mod energy;
pub mod gpus;
pub mod imex;
pub mod launch;
pub mod lease;
pub mod ledger;
pub mod login;
pub mod machine;
pub mod multi_prog;
pub mod namespace;
pub mod oci;
pub mod pattern;
pub mod pmi;
pub mod pmix;
pub mod programs;
pub mod record;
pub mod replay;
pub mod rlimits;
pub mod slot;
pub mod step;
pub mod termination;
pub mod trial;
pub mod usage;
pub mod x11;

#[doc(hidden)]
pub use crate::compat::root::*;
