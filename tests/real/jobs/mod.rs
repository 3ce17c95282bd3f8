//! Submitting, changing and listing jobs.

pub(crate) mod arrays;
pub(crate) mod control;
pub(crate) mod crontabs;
pub(crate) mod data;
pub(crate) mod defaults;
pub(crate) mod dependencies;
pub(crate) mod environment;
mod expedite;
mod file_patterns;
pub(crate) mod het;
pub(crate) mod job_geometry;
mod leases;
mod listings;
pub(crate) mod mail;
pub(crate) mod options;
pub(crate) mod reported_state;
mod requests;
mod requeue_delay;
mod selection;
pub(crate) mod submission;
pub(crate) mod suspend;
pub(crate) mod times;
mod updates;
