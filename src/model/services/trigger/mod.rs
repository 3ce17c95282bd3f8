//! Event triggers (`strigger`): programs that run when an event occurs.
//!
//! Node events are batched briefly, so that one run reports all of them and a program that
//! re-registers its trigger misses none. Events are not recorded while no trigger exists.

#[cfg(test)]
mod tests;
mod transitions;

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Time};
use serde::{Deserialize, Serialize};

use crate::{Actor, Node, NodeBase, NodeFlags, NodeName};

/// Trigger event types (slurm.h, `TRIGGER_TYPE_*`).
pub mod trigger_events {
    /// A node is back from DOWN.
    pub const UP: u32 = 1 << 0;
    /// A node went DOWN.
    pub const DOWN: u32 = 1 << 1;
    /// A node is failing.
    pub const FAIL: u32 = 1 << 2;
    /// A job's time limit.
    pub const TIME: u32 = 1 << 3;
    /// A job's end.
    pub const FINI: u32 = 1 << 4;
    /// The configuration changed, or an operator updated a node.
    pub const RECONFIG: u32 = 1 << 5;
    /// A node has been idle for a while.
    pub const IDLE: u32 = 1 << 7;
    /// A node is fully drained.
    pub const DRAINED: u32 = 1 << 8;
    /// The primary (first listed) controller failed or lost leadership.
    pub const PRIMARY_FAILED: u32 = 1 << 9;
    /// The primary controller resumed operation.
    pub const PRIMARY_WORKS: u32 = 1 << 10;
    /// The primary controller regained leadership.
    pub const PRIMARY_LEADS: u32 = 1 << 11;
    /// The accounting buffer is full and records are being lost.
    pub const ACCOUNTING_FULL: u32 = 1 << 12;
    /// A backup controller failed.
    pub const BACKUP_FAILED: u32 = 1 << 13;
    /// A backup controller resumed operation.
    pub const BACKUP_WORKS: u32 = 1 << 14;
    /// A backup controller became leader.
    pub const BACKUP_LEADS: u32 = 1 << 15;
    /// The accounting daemon failed.
    pub const SLURMDBD_FAILED: u32 = 1 << 16;
    /// The accounting daemon resumed operation.
    pub const SLURMDBD_WORKS: u32 = 1 << 17;
    /// The accounting database failed.
    pub const DATABASE_FAILED: u32 = 1 << 18;
    /// The accounting database resumed operation.
    pub const DATABASE_WORKS: u32 = 1 << 19;
    /// A burst buffer operation failed.
    pub const BURST_BUFFER: u32 = 1 << 20;
    /// A node started draining.
    pub const DRAINING: u32 = 1 << 21;
    /// A node returned to service.
    pub const RESUME: u32 = 1 << 22;
}
use trigger_events as on;
/// A GID that stands for the user's primary group.
pub const OWN_GROUP: u32 = u32::MAX;

/// The resource that a trigger watches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Watched {
    /// A job and its nodes.
    Job(JobId),
    /// These nodes; empty means all.
    Nodes(Vec<NodeName>),
    /// The controllers.
    Controllers,
    /// The accounting daemon.
    Slurmdbd,
    /// The accounting daemon's database.
    Database,
    /// Burst buffers.
    BurstBuffers,
}

/// A program to run when an event occurs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Trigger {
    /// The watched resource.
    pub of: Watched,
    /// A mask of [`trigger_events`].
    pub events: u32,
    /// Seconds after the event; negative for before.
    pub offset_s: i32,
    /// Whether it stays registered after firing.
    pub permanent: bool,
    /// The owner, as whom the program runs.
    pub uid: u32,
    /// The owner's GID.
    pub gid: u32,
    /// The program, with its arguments.
    pub program: String,
    /// It was set by SLUID, by which `strigger --get` then finds it.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub is_by_sluid: bool,
}

/// The argument passed to a trigger's program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TriggerArgument {
    /// A job ID.
    Job(JobId),
    /// Node names.
    Nodes(Vec<NodeName>),
    /// An event or reservation name; omitted if empty.
    Word(String),
}

/// An outstanding run of a trigger's program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerRun {
    /// The trigger ID.
    pub id: u32,
    /// Its trigger.
    pub trigger: Trigger,
    /// The program's argument.
    pub told: TriggerArgument,
}

/// An operation on the triggers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TriggerAct {
    /// Register a trigger.
    Set(Trigger),
    /// Remove the triggers that match all given filters.
    Clear {
        /// The requesting user.
        by: Actor,
        /// Filter by trigger ID.
        id: Option<u32>,
        /// Filter by job.
        job: Option<JobId>,
        /// Filter by owner.
        uid: Option<u32>,
    },
    /// Evaluate the triggers and fire those that are due.
    Judge,
    /// The program of this run was started.
    Ran(u32),
    /// The controller at this position in the configuration is the leader.
    Leads(u32),
    /// The IDs of all controllers that do not respond to the leader.
    Silent(BTreeSet<u64>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Standing")]
struct Registration {
    trigger: Trigger,
    /// Once the event has occurred: when the program runs, and its argument.
    fires: Option<(Time, TriggerArgument)>,
    /// When it fired last.
    fired: Option<Time>,
}

/// All triggers and the current batch of events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Triggers {
    standing: BTreeMap<u32, Registration>,
    last: u32,
    runs: BTreeMap<u32, TriggerRun>,
    run_last: u32,
    /// Batched event bits by node.
    news: BTreeMap<NodeName, u32>,
    /// Batched event bits that concern no node.
    other: u32,
    /// When the current batch began.
    since: Option<Time>,
    /// After a trigger fires, events are recorded until this time, since its program may
    /// re-register it.
    until: Option<Time>,
    /// Position of the last reported leader.
    leader: Option<u32>,
    /// The controllers last reported as not responding.
    silent: Option<BTreeSet<u64>>,
    /// The primary controller failed and has not recovered.
    primary_failed: bool,
}

impl Triggers {
    pub(crate) fn is_watching(&self) -> bool {
        !self.standing.is_empty() || self.until.is_some()
    }

    /// Records the primary's state and returns the event if it changed, or else 0.
    fn set_primary_failed(&mut self, failed: bool) -> u32 {
        match (std::mem::replace(&mut self.primary_failed, failed), failed) {
            (false, true) => on::PRIMARY_FAILED,
            (true, false) => on::PRIMARY_WORKS,
            _ => 0,
        }
    }

    fn note(&mut self, at: Time, event: u32) {
        if self.is_watching() && event != 0 {
            self.other |= event;
            self.since.get_or_insert(at);
        }
    }
}

/// A node's state as trigger event bits; 0 for a node in service.
pub(crate) fn node_marks(node: &Node, vacant: bool) -> u32 {
    let drained = if vacant { on::DRAINED } else { 0 };
    let drain = if node.flags.has(NodeFlags::DRAIN) { on::DRAINING | drained } else { 0 };
    let fail = if node.flags.has(NodeFlags::FAIL) { on::FAIL } else { 0 };
    drain | fail | if node.base == NodeBase::Down { on::DOWN } else { 0 }
}
