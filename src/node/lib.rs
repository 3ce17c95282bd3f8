//! Pure core of the node daemon and the step daemon. It touches no process, file or socket.

pub mod attach;
pub mod batch;
pub mod binding;
pub mod connection;
mod cpu_layout;
pub mod devices;
pub mod energy;
pub mod farewell;
pub mod gpus;
pub mod ledger;
pub mod login;
pub mod machine;
pub mod multi_prog;
pub mod oci;
pub mod pattern;
pub mod pmi;
#[cfg(test)]
mod pmi_tests;
pub mod pmix;
pub mod programs;
pub mod record;
pub mod seen;
pub mod slot;
pub mod step;
pub mod usage;
