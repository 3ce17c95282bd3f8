//! The Kubernetes operator for FLURM.
//!
//! [`validate`], [`render`] and [`plan`] are pure: they map resources and observations to
//! manifests and actions. [`controller`] observes, calls them, and executes the result. All state
//! is in the Kubernetes API and in the cluster, so the operator may be killed between any two
//! actions.

pub mod api;
pub mod controller;
pub mod flurm;
pub mod lease;
pub mod metrics;
pub mod names;
pub mod plan;
pub mod render;
pub mod validate;
