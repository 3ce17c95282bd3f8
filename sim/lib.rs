//! Deterministic simulation of FLURM: worlds, engines, faults, workloads, oracles and the runner.
//!
//! The components that `bin` runs on the operating system run here in an in-memory world with
//! virtual time, fully determined by one seed.

mod branch;
pub mod cluster;
mod commits;
mod deploy;
pub mod engine;
pub mod fault;
pub mod heap;
pub mod histories;
mod inputs;
pub mod inspect;
mod leaders;
pub mod light;
pub mod marks;
pub mod oracle;
mod preconditions;
mod reference;
mod replicas;
mod restores;
pub mod run;
pub mod runner;
pub mod scenario;
mod site;
pub mod situation;
mod spec;
pub mod steps;
pub mod system;
pub mod tripwire;
pub mod workload;
pub mod world;
