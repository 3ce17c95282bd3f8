//! Replication: an ordered log of opaque commands, agreed on by Raft and kept on disk.
//!
//! Input: command bytes from [`Node::propose`]; output: [`StateMachine::apply`] calls, in the same
//! order on every member. Everything outside (disk, network, time, chance) is reached through
//! [`flurm_rt::Env`]. Refuses to know what a command means, and who a client is.
//!
//! A [`Node`] promises:
//! - a reply from [`Node::propose`] means the command is on the disks of a majority, and applied
//!   here;
//! - at most one leader exists per term, so a term can fence the leader's acts in the world;
//! - a damaged log stops the node; it is never skipped over.

mod applier;
mod codec;
mod config;
mod error;
mod machine;
mod membership;
mod node;
mod ordered;
mod reader;
mod status;
mod storage;
mod transport;
mod types;

pub use config::{Config, ConfigError, Limits, Member};
pub use error::{ForwardError, ProposeError, ReadError, StartError};
pub use machine::StateMachine;
pub use membership::plan::Steered;
pub use node::{Node, Reply};
pub use ordered::{Consensus, OrderedLog, Pending, Replicated};
pub use status::{Leader, Role, Status, StatusWatch};
pub use storage::archive::{Archive, Archived, ArchivedEntry, ArchivedSnapshot};
pub use storage::observer;
pub use storage::observer as witness;
pub use transport::describe::describe;
pub use transport::handshake::Handshake;
pub use transport::server::{ForwardFuture, ForwardHandler};
