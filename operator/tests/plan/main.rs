//! Property tests of the plans against models of Kubernetes and of a FLURM cluster.
//!
//! The seed is fixed. `PROPTEST_RNG_SEED` selects another, and `PROPTEST_CASES` sets the number of
//! schedules of each test.

mod controllers;
mod schedule;
mod workers;
