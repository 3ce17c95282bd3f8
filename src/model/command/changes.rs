//! Job and node updates (`scontrol update`). These types are stored: append new fields and
//! variants.

use flurm_base::{Span, Time};
use serde::{Deserialize, Serialize};

use crate::{Limit, Memory, NodeName, PartitionName, Sharing};

/// A change of a job's priority: hold, release, or a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PriorityChange {
    /// `scontrol hold` (priority 0). By an operator it is an administrator's hold unless
    /// `as_user` (`scontrol uhold`).
    Hold {
        /// Make it a user's hold even when an operator asks.
        as_user: bool,
    },
    /// `scontrol release` (priority INFINITE).
    Release,
    /// An explicit priority above 0. Refused for a held job.
    Set(u32),
}

/// Job fields to update. `None` leaves a field unchanged; an empty string clears it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobChanges {
    /// `Priority`, hold and release.
    pub priority: Option<PriorityChange>,
    /// `Nice`.
    pub nice: Option<i32>,
    /// `TimeLimit`, minutes.
    pub time_limit: Option<Limit>,
    /// `TimeMin`, minutes.
    pub time_min: Option<u32>,
    /// `EndTime`.
    pub end: Option<Time>,
    /// `StartTime`, `EligibleTime`.
    pub begin: Option<Time>,
    /// `Deadline`.
    pub deadline: Option<Time>,
    /// `JobName`.
    pub name: Option<String>,
    /// `Partition`.
    pub partitions: Option<Vec<PartitionName>>,
    /// `Account`.
    pub account: Option<String>,
    /// `QOS`.
    pub qos: Option<String>,
    /// `Comment`.
    pub comment: Option<String>,
    /// `AdminComment`.
    pub admin_comment: Option<String>,
    /// `Extra`.
    pub extra: Option<String>,
    /// `WorkDir`.
    pub work_dir: Option<String>,
    /// `StdIn`.
    pub std_in: Option<String>,
    /// `StdOut`.
    pub std_out: Option<String>,
    /// `StdErr`.
    pub std_err: Option<String>,
    /// `Features`.
    pub features: Option<String>,
    /// `ReqNodeList`, expanded.
    pub nodes_required: Option<Vec<NodeName>>,
    /// `ExcNodeList`, expanded.
    pub nodes_excluded: Option<Vec<NodeName>>,
    /// `NumNodes`: minimum and maximum.
    pub nodes: Option<(u32, Option<u32>)>,
    /// `NumCPUs`: minimum and maximum.
    pub cpus: Option<(u32, Option<u32>)>,
    /// `NumTasks`.
    pub tasks: Option<u32>,
    /// `CPUsPerTask`.
    pub cpus_per_task: Option<u16>,
    /// `MinCPUsNode`.
    pub cpus_per_node_min: Option<u16>,
    /// `NtasksPerNode`.
    pub tasks_per_node: Option<u16>,
    /// `MinMemoryNode`, `MinMemoryCPU`.
    pub memory: Option<Memory>,
    /// `MinTmpDiskNode`, MB.
    pub tmp_disk_mb: Option<u32>,
    /// `OverSubscribe`, `Exclusive`.
    pub sharing: Option<Sharing>,
    /// `Contiguous`.
    pub contiguous: Option<bool>,
    /// `Requeue`.
    pub requeue: Option<bool>,
    /// `Licenses`.
    pub licenses: Option<String>,
    /// `Dependency`.
    pub dependency: Option<String>,
    /// `ReservationName`.
    pub reservation: Option<String>,
    /// `WCKey`.
    pub wckey: Option<String>,
    /// `MailType`, Slurm's bits.
    pub mail_types: Option<u16>,
    /// `MailUser`.
    pub mail_user: Option<String>,
    /// `ArrayTaskThrottle`; 0 lifts the limit.
    #[serde(deserialize_with = "crate::codec::since::<2, _, _>")]
    pub array_running_max: Option<u32>,
    /// `Prefer`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub prefer: Option<String>,
    /// `ClusterFeatures`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cluster_features: Option<String>,
    /// `MCSLabel`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub mcs_label: Option<String>,
    /// `SiteFactor`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub site_factor: Option<i32>,
    /// `CoreSpec`, `ThreadSpec` in Slurm's encoding; all ones for none.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub core_spec: Option<u16>,
    /// `Switches`: count, and longest wait in seconds.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub switches: Option<(u32, Option<u32>)>,
    /// `DelayBoot`, seconds.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub delay_boot_s: Option<u32>,
    /// `Reboot`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub reboot: Option<bool>,
    /// `Gres`, `TresPerJob` and related fields.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub tres: TresChanges,
    /// `ReqSockets`, `ReqCores`, `ReqThreads`: minimum sockets per node, cores per socket and
    /// threads per core.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub shape: [Option<u16>; 3],
}

/// TRES request strings to update.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TresChanges {
    /// `TresBind`.
    pub bind: Option<String>,
    /// `TresFreq`.
    pub freq: Option<String>,
    /// `TresPerJob`.
    pub per_job: Option<String>,
    /// `Gres`, `TresPerNode`.
    pub per_node: Option<String>,
    /// `TresPerSocket`.
    pub per_socket: Option<String>,
    /// `TresPerTask`.
    pub per_task: Option<String>,
    /// `CpusPerTres`.
    pub cpus_each: Option<String>,
    /// `MemPerTres`.
    pub memory_each: Option<String>,
}

/// A node state change, as in `scontrol update State=`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeStateChange {
    /// DOWN: terminates the node's jobs.
    Down,
    /// DRAIN: no new work.
    Drain,
    /// RESUME: clears DRAIN, DOWN and FAIL.
    Resume,
    /// UNDRAIN: clears DRAIN only.
    Undrain,
    /// FAIL: no new work, expected to fail.
    Fail,
    /// IDLE, ALLOCATED or MIXED: like RESUME for a DOWN node.
    Idle,
    /// NORESP: marks the node as not responding.
    NoRespond,
    /// FUTURE.
    Future,
    /// CANCEL_REBOOT: cancels a requested reboot.
    RebootCancel,
    /// POWER_UP.
    PowerUp,
    /// POWER_DOWN: powers down once the node is idle.
    PowerDown,
    /// POWER_DOWN_ASAP: drains the node, then powers down.
    PowerDownAsap,
    /// POWER_DOWN_FORCE: terminates the node's jobs, then powers down.
    PowerDownForce,
    /// `ResumeAfter` expired: like RESUME, if the timer is still set and due.
    ResumeDue,
}

/// Changes to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeChanges {
    /// `State`.
    pub state: Option<NodeStateChange>,
    /// `Reason`; an empty text clears it.
    pub reason: Option<String>,
    /// `Weight`.
    pub weight: Option<u32>,
    /// `AvailableFeatures`.
    pub features: Option<Vec<String>>,
    /// `Comment`.
    pub comment: Option<String>,
    /// `NodeAddr`.
    pub address: Option<String>,
    /// `NodeHostname`.
    pub hostname: Option<String>,
    /// `ActiveFeatures`; where only `AvailableFeatures` are given, all of them are active.
    #[serde(deserialize_with = "crate::codec::since::<5, _, _>")]
    pub features_active: Option<Vec<String>>,
    /// `Extra`.
    #[serde(deserialize_with = "crate::codec::since::<5, _, _>")]
    pub extra: Option<String>,
    /// `CpuBind` as Slurm's bits; 0 clears it.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cpu_bind: Option<u32>,
    /// `Gres`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub gres: Option<String>,
    /// `ResumeAfter`, with DOWN or DRAIN; `Some(None)` cancels it.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub resume_after: Option<Option<Span>>,
    /// `InstanceId` and `InstanceType`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub instance: [Option<String>; 2],
    /// `Topology`; an empty string removes the node from the topology.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub topology: Option<String>,
}
