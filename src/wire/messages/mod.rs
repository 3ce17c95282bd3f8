//! The bodies of messages, grouped by what they are about. Large records are in `records`.

mod admin;
mod answer;
mod container;
mod control;
mod crontab;
mod daemon;
mod federation;
mod job;
mod priority;
mod query;
mod step;
mod topology;
mod usage;

pub use admin::*;
pub use answer::*;
pub use container::*;
pub use control::*;
pub use crontab::*;
pub use daemon::*;
pub use federation::*;
pub use job::*;
pub use priority::*;
pub use query::*;
pub use step::*;
pub use topology::*;
pub use usage::*;
