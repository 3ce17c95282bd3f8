//! The rows of lists. Times are Unix seconds, durations seconds and memory MB.

use serde::{Deserialize, Serialize};

/// A job, or the pending tasks of an array. Text is empty where it is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobRow {
    /// As squeue prints it: `12`, `12_3`, `12_[4-9%2]` or `12+1`.
    pub id: String,
    /// The record's own job ID.
    pub job_id: u32,
    /// The ID with which [`super::Query::Job`] finds this row.
    pub query_id: String,
    /// The number of array tasks in this row; 1 for any other job.
    pub count: u32,
    /// The job name.
    pub name: String,
    /// The owner's name, or else uid.
    pub user: String,
    /// The owner's uid.
    pub uid: u32,
    /// The account.
    pub account: String,
    /// The QOS.
    pub qos: String,
    /// The partition; a comma-separated list while the job is pending in several.
    pub partition: String,
    /// As `squeue -o %T` prints it, such as `PENDING`.
    pub state: String,
    /// As `squeue -o %r` prints it, such as `Resources` or `None`.
    pub reason: String,
    /// The priority.
    pub priority: u32,
    /// Allocated or requested CPUs.
    pub cpus: u32,
    /// Allocated or requested nodes.
    pub nodes: u32,
    /// Allocated or requested memory over all nodes.
    pub memory_mb: u64,
    /// Allocated or requested GPUs.
    pub gpus: u64,
    /// The allocated nodes, or the planned nodes of a pending job, as a hostlist.
    pub nodelist: String,
    /// When it was submitted.
    pub submit_time: i64,
    /// When it started or is expected to.
    pub start_time: Option<i64>,
    /// When it ended or will reach its time limit; `None` if that is unknown or never.
    pub end_time: Option<i64>,
    /// `None` if unlimited.
    pub time_limit_s: Option<u64>,
    /// The time that it has run, without suspensions.
    pub elapsed_s: u64,
    /// `status:signal`, once it has ended.
    pub exit_code: Option<String>,
}

/// A running job step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StepRow {
    /// As `squeue --steps` prints it, such as `12.0` or `12.batch`.
    pub id: String,
    /// The step name.
    pub name: String,
    /// Its nodes, as a hostlist.
    pub nodelist: String,
    /// Its tasks.
    pub tasks: u32,
    /// Its CPUs.
    pub cpus: u32,
    /// When it started.
    pub start_time: i64,
}

/// A node. Text is empty where it is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeRow {
    /// The node name.
    pub name: String,
    /// As `sinfo -o %T` prints it, such as `idle`, `mixed` or `down*`.
    pub state: String,
    /// Why it is down, drained or failing.
    pub reason: String,
    /// Its partitions that the caller may list.
    pub partitions: Vec<String>,
    /// Configured CPUs.
    pub cpus: u32,
    /// Allocated CPUs.
    pub cpus_allocated: u32,
    /// Configured memory.
    pub memory_mb: u64,
    /// Allocated memory.
    pub memory_allocated_mb: u64,
    /// Configured GPUs.
    pub gpus: u64,
    /// Allocated GPUs.
    pub gpus_allocated: u64,
    /// The available features.
    pub features: Vec<String>,
    /// The jobs on it that the caller may list.
    pub jobs: usize,
}

/// A partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionRow {
    /// The partition name.
    pub name: String,
    /// Whether it is the default partition.
    pub is_default: bool,
    /// As `sinfo -o %a` prints it: `up`, `down`, `drain` or `inact`.
    pub state: String,
    /// `MaxTime`; `None` if unlimited.
    pub time_limit_s: Option<u64>,
    /// `PriorityTier`.
    pub priority_tier: u16,
    /// Its nodes, as a hostlist.
    pub nodelist: String,
    /// The number of its nodes.
    pub nodes: u64,
    /// Their configured CPUs.
    pub cpus: u64,
    /// Their allocated CPUs; `None` if `PrivateData` hides the nodes.
    pub cpus_allocated: Option<u64>,
    /// Its running and suspended jobs that the caller may list.
    pub running_jobs: u64,
    /// Its pending jobs that the caller may list, counting every array task.
    pub pending_jobs: u64,
}

/// A reservation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReservationRow {
    /// The reservation name.
    pub name: String,
    /// When it starts.
    pub start_time: i64,
    /// When it ends.
    pub end_time: i64,
    /// Its nodes, as a hostlist.
    pub nodelist: String,
    /// The number of its nodes.
    pub nodes: usize,
    /// Whether it has `Flags=MAINT`.
    pub is_maintenance: bool,
}
