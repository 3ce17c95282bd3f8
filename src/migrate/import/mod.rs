//! Converts Slurm's records to the first state of a FLURM cluster.

mod findings;
#[cfg(test)]
mod site;

pub use findings::{Findings, Severity};
