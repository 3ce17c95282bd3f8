//! Reads the state that slurmctld has saved, and converts it to FLURM's. Does no I/O.

#[cfg(test)]
mod fixtures;
pub mod import;
pub mod slurm_state;
