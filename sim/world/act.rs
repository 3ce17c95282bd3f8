//! Faults as data, for plans and histories. [`crate::fault`] draws them and makes them happen.

use serde::{Deserialize, Serialize};

use super::crash_point::Point;
use super::net::LinkFault;
use super::trouble::Trouble;
use super::{MachineId, Nanos};

/// A planned fault.
#[derive(Clone, Debug, PartialEq)]
pub struct Planned {
    /// Start time.
    pub at: Nanos,
    /// The action.
    pub act: Act,
    /// Duration.
    pub lasts: Nanos,
}

/// A concrete fault action.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Act {
    /// A controller goes down.
    Controller {
        /// The target for [`Who::Any`], or if there is no leader. It also selects the cluster.
        machine: MachineId,
        /// Target selection.
        who: Who,
        /// The trigger.
        when: When,
        /// Cut the power instead of killing the daemon.
        power: bool,
    },
    /// A node daemon is killed, or its machine loses power.
    Node {
        /// The target.
        machine: MachineId,
        /// Cut the power instead of killing the daemon.
        power: bool,
    },
    /// A node loses power for good.
    NodeDies(MachineId),
    /// Another service is killed.
    Service {
        /// The target.
        machine: MachineId,
        /// Service name.
        service: String,
    },
    /// Links are cut, delayed or lossy.
    Links(LinkFault),
    /// The leader's links are cut.
    IsolateLeader,
    /// A machine's remote connections are reset.
    Reset(MachineId),
    /// A machine's remote connections silently stop delivering.
    Deaden(MachineId),
    /// A wall clock jumps by this many microseconds; `MachineClock::jump` may invert the sign.
    Jump(MachineId, i64),
    /// A machine's clocks run fast or slow, in parts per million.
    Drift(MachineId, i64),
    /// A machine's disk, process table or resolver misbehaves.
    Trouble(MachineId, Trouble),
    /// Something around healthy nodes fails.
    Sick(Sickness),
    /// A machine loses power and everything it had stored.
    Wipe(MachineId),
    /// A bit flips in a controller's synced files, and its daemon is killed.
    Rot {
        /// The target.
        machine: MachineId,
        /// Random value that selects the file and bit.
        draw: u64,
    },
    /// The kernel kills a process.
    KillProcess {
        /// The target.
        machine: MachineId,
        /// Restricts the victim to this program.
        only: Option<String>,
        /// Random value that selects the victim.
        draw: u64,
    },
    /// Another act follows when a machine reaches a crash point.
    AtPoint(AtPoint),
    /// An embedded accounting store fails.
    Store(StoreFault),
    /// A daemon is frozen, or its ledger is damaged.
    Daemon(DaemonFault),
}

/// The controllers that a fault targets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Who {
    /// A random controller.
    #[default]
    Any,
    /// The current leader.
    Leader,
    /// All controllers.
    All,
}

/// The trigger of a controller fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum When {
    /// At the planned time.
    #[default]
    AnyTime,
    /// At its next reply to a client: the request takes effect but the reply is lost.
    AfterCommitBeforeReply,
}

/// A concrete fault of the environment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sickness {
    /// Nodes drop all packets.
    BlackHole(Vec<MachineId>),
    /// munged is down on the selected controllers; the machine is the target of [`Who::Any`].
    Munged(Who, MachineId),
    /// A name service misbehaves on the selected controllers.
    Lookups(Who, MachineId, Trouble),
    /// A controller restarts with a slurm.conf that lacks the last node, and keeps it.
    StaleFiles(MachineId),
    /// All controllers get an associations.conf and restart.
    EditedFiles,
}

/// The fault that strikes the machine at a crash point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Damage {
    /// Its daemon is killed.
    Kill,
    /// It loses power.
    PowerLoss,
    /// A node loses power and its spool; any other machine only power.
    SpoolLoss,
    /// One of its step daemons is killed.
    KillStepDaemon,
    /// All its links are cut.
    Isolate,
    /// Its links to the other controllers are cut; clients still reach it.
    IsolateFromControllers,
    /// Its connections are reset.
    Reset,
    /// The leader is killed, wherever the point is.
    KillLeader,
    /// All controllers lose power, wherever the point is.
    Blackout,
    /// Its daemon is frozen.
    Freeze,
    /// Its daemon is killed; on a node, one copy of the ledger is damaged too.
    #[serde(rename = "ledger_damage")]
    Ledger,
}

/// A planned fault that waits for a crash point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AtPoint {
    pub(crate) point: Point,
    /// Occurrences of the point to let pass.
    pub(crate) skip: u64,
    /// Nanoseconds from the point to the fault.
    pub(crate) delay: Nanos,
    pub(crate) damage: Damage,
}

/// A fault of an embedded store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoreFault {
    /// All database operations of the current leader fail.
    LeaderOutage,
    /// The store can be written but not queried, until it is replaced.
    Damage(MachineId),
}

/// A fault of one daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DaemonFault {
    /// The machine's controller or node daemon does not run. Its sockets stay open.
    Freeze(MachineId),
    /// Likewise for the leader of the machine's cluster.
    FreezeLeader(MachineId),
    /// Likewise for the machine's step daemons.
    FreezeSteps(MachineId),
    /// A bit, which the number selects, flips in one copy of the ledger, and the daemon is killed.
    DamageLedger(MachineId, u64),
}
