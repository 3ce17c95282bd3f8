//! Submitting, changing and listing jobs.

pub(crate) mod arrays;
pub(crate) mod control;
pub(crate) mod crontabs;
pub(crate) mod data;
pub(crate) mod defaults;
pub(crate) mod dependencies;
pub(crate) mod environment;
mod file_patterns;
pub(crate) mod het;
mod listings;
pub(crate) mod mail;
pub(crate) mod options;
mod requests;
mod requeue_delay;
mod selection;
pub(crate) mod shapes;
pub(crate) mod submission;
pub(crate) mod suspend;
pub(crate) mod times;
pub(crate) mod truth;
mod updates;
