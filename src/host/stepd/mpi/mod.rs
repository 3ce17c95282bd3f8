//! PMI2 and PMIx services for the tasks of a step.

pub(crate) mod error;
pub(crate) mod pmi;
pub(crate) mod pmix;
mod pmix_peers;
pub mod pmix_server;
