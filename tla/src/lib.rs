//! Checks the TLA+ specifications in this directory, and the code's conformance to them.
//!
//! Nothing is reimplemented here: state exploration runs the real `flurm_model::Cluster` and
//! `flurm_node::ledger::Ledger`.

mod accounting;
mod allocation;
mod alter;
mod checkers;
mod dump;
mod federation;
mod fence;
mod histories;
mod history;
mod java;
mod job_life;
mod job_view;
mod log_history;
mod manifest;
mod promises;
mod raft_history;
mod site;
mod step;
mod steps;
mod text;
#[cfg(test)]
mod ties;
mod upgrade;
mod verdicts;
mod walk;
mod worlds;

pub use checkers::{Tools, check_all, check_brief};
pub use dump::Graph;
pub use history::{JobEvent, JobHistory};
pub use job_view::{AttemptNumbers, JobView, view_of_job};
pub use log_history::{LogEvent, LogHistory};
pub use manifest::{Check, Manifest};
pub use raft_history::{RaftEvent, RaftHistory};
pub use step::{CommandView, Step, StepChecker, StepSpec};
pub use steps::{ScanScope, Steps};
pub use walk::Difference;
