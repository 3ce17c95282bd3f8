//! The shape of a job: its nodes, ranks, CPUs, memory and devices, by the rules of Slurm 26.05.
//!
//! ```text
//! options -> request -> allocation -> step -> task
//!                            \         /
//!                              layout
//! ```
//!
//! Each stage is a pure function of the one before. Admission, the scheduler, `apply`, launches and
//! views call these stages. docs/reference/shapes.md explains the rules with examples.

pub mod allocation;
pub mod layout;
pub mod request;
mod sharing_mode;
pub mod step;
pub mod task;
