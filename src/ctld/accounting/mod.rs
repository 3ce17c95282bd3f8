//! The controller's side of the accounting protocol: the tables that it takes from the storage, and
//! the records that it sends there.

pub mod completion;
mod ids;
mod job_messages;
mod messages;
pub mod policy;
mod settings;
mod tables;
pub(crate) mod usage;

pub use ids::Ids;
pub use messages::{Target, entry_messages, messages, tres_to_add};
pub use settings::{recording, storage_port};
pub use tables::{ReplyError, Tables};
