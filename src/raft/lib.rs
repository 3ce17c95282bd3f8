//! A durable, ordered log of opaque commands, replicated with Raft.
//!
//! Commands passed to [`Node::propose`] reach [`StateMachine::apply`] in the same order on every
//! member. Disk, network, time and randomness come from [`flurm_rt::Env`]. This crate knows nothing
//! about clients or the meaning of commands.
//!
//! A [`Node`] guarantees that:
//! - when [`Node::propose`] succeeds, the command is durable on a quorum and applied locally;
//! - each term has at most one leader, so the term can serve as a fencing token;
//! - a corrupt log stops the node and is never skipped.

mod applier;
mod codec;
mod compaction;
mod config;
mod error;
mod machine;
mod membership;
mod node;
mod ordered;
mod proposer;
mod reader;
mod space;
mod statistics;
mod status;
mod storage;
mod transport;
mod types;

pub use applier::ApplyProgress;
pub use config::{Config, ConfigError, Limits, Member};
pub use error::{ForwardError, ProposeError, ReadError, StartError};
pub use machine::{Restorer, SnapshotChunks, StateMachine};
pub use membership::plan::Steered;
pub use node::{Node, Reply};
pub use ordered::{Consensus, OrderedLog, Pending, Replicated};
pub use statistics::{Statistics, SyncObserver};
pub use status::{Leader, MembershipPhase, Role, Status, StatusWatch};
pub use storage::archive::{Archive, Archived, ArchivedEntry, ArchivedSnapshot};
pub use storage::error::ArchiveError;
pub use storage::halt::{halt, halt_reason};
pub use storage::observer;
pub use storage::observer as witness;
pub use storage::offline;
pub use storage::offline::term_in_epoch;
pub use storage::reserve::{RESERVE_FILE, log_reserve};
pub use transport::describe::describe;
pub use transport::handshake::Handshake;
pub use transport::server::{ForwardFuture, ForwardHandler};
