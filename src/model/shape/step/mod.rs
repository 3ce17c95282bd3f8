//! From a job's allocation to a step's share of it.
