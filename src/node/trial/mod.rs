//! Policy of a trial node: flurmd under slurmctld, and in steps that it shares with slurmd.

mod attempt;
mod controller;
mod orders;
mod reports;
mod tree;

pub use self::attempt::{counted_attempt, killed_attempt, launched_attempt};
pub use self::controller::{Controller, SERVED, Unserved, served_release};
pub use self::orders::{adapt_signal, adapt_spank_env};
pub use self::reports::{adapt_report, adapt_returned, adapt_step_complete, fit_usage};
pub use self::tree::{Parent, parent_rank};
