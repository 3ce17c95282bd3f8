//! Converts the state that slurmctld has saved to FLURM's, brings it up to date for the way back,
//! and compares the listings of both. Does no I/O.

pub mod export;
#[cfg(test)]
mod fixtures;
pub mod import;
pub mod slurm_state;
pub mod verify;
