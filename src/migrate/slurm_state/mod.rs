//! Readers of the files in slurmctld's `StateSaveLocation`, for every [`flurm_wire::Release`].
//!
//! Each reader takes the bytes of one file and returns records that have the same shape in every
//! release. Fields carry Slurm's names and raw values, `NO_VAL` and `INFINITE` included. Jobs,
//! steps, nodes and partitions are the records of [`flurm_wire::records`], because from 24.05 slurmctld
//! saves them in the layout in which it sends them to a step manager.
//!
//! Most files have no record count and no checksum, so a file that was cut exactly between two
//! records reads as a shorter one. slurmctld replaces its files atomically.

mod accounting;
mod backlog;
mod batch_files;
mod error;
mod fields;
mod header;
mod job;
mod job_before_24_05;
mod node;
mod partition;
mod reservation;
#[cfg(test)]
mod tests;
mod trigger;

pub use accounting::{
    AssocMgrState, DecayTimes, TresState, UsageRecord, UsageState, read_assoc_mgr,
    read_assoc_usage, read_decay_times, read_qos_usage, read_tres,
};
pub use backlog::{count_burst_buffers, count_dbd_messages, read_federation_name};
pub use batch_files::{BatchFiles, batch_files, read_environment, read_script};
pub use error::{Cause, StateError};
pub use flurm_wire::records::{
    ArrayState, JobStateDetails, JobStateRecord, NodeStateRecord, PartStateRecord, StepStateRecord,
};
pub use header::{ClusterName, Header, read_cluster_name};
pub(crate) use job::{IN_DATABASE, write_idle_jobs};
pub use job::{JobState, read_jobs};
pub use node::{NodeState, SackdHost, read_nodes};
pub use partition::{PartitionState, read_partitions};
pub use reservation::{ReservationState, ResvStateRecord, read_reservations};
pub(crate) use trigger::write_triggers;
pub use trigger::{TriggerState, TriggerStateRecord, read_triggers};

/// File names, relative to `StateSaveLocation`.
pub mod file {
    /// Read by [`super::read_jobs`].
    pub const JOBS: &str = "job_state";
    /// Read by [`super::read_nodes`].
    pub const NODES: &str = "node_state";
    /// Read by [`super::read_partitions`].
    pub const PARTITIONS: &str = "part_state";
    /// Read by [`super::read_reservations`].
    pub const RESERVATIONS: &str = "resv_state";
    /// Read by [`super::read_triggers`].
    pub const TRIGGERS: &str = "trigger_state";
    /// Read by [`super::read_tres`].
    pub const TRES: &str = "last_tres";
    /// Read by [`super::read_assoc_mgr`].
    pub const ASSOC_MGR: &str = "assoc_mgr_state";
    /// Read by [`super::read_assoc_usage`].
    pub const ASSOC_USAGE: &str = "assoc_usage";
    /// Read by [`super::read_qos_usage`].
    pub const QOS_USAGE: &str = "qos_usage";
    /// Read by [`super::read_decay_times`]. Only priority/multifactor writes it.
    pub const DECAY_TIMES: &str = "priority_last_decay_ran";
    /// Read by [`super::read_cluster_name`].
    pub const CLUSTER_NAME: &str = "clustername";
    /// Read by [`super::count_dbd_messages`].
    pub const DBD_MESSAGES: &str = "dbd.messages";
    /// Read by [`super::read_federation_name`].
    pub const FEDERATION: &str = "fed_mgr_state";
    /// Read by [`super::count_burst_buffers`].
    pub const BURST_BUFFERS: [&str; 2] = ["burst_buffer_lua_state", "burst_buffer_cray_state"];
}
