//! The record of a federated job, on its origin or on a sibling. These types are stored.

use flurm_base::Time;
use serde::{Deserialize, Serialize};

use super::membership::member_bit;
use crate::{Hold, JobBase, Reason};

/// A federated job on one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FederatedJob {
    /// The number of the offer. Each is granted at most once.
    pub generation: u32,
    /// The stamp of its last published change; 0 if there is none.
    pub(super) changed: u64,
    /// The state on this cluster.
    pub role: Role,
}

/// The part that a cluster plays for a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// The job was submitted here.
    Origin(Origin),
    /// This cluster has or had a copy.
    Sibling(Sibling),
}

/// The origin's decision where a job runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// `--clusters`.
    pub clusters: Option<String>,
    /// The fields that the origin's defaults filled in, which each sibling fills in for itself.
    pub(super) defaults: u8,
    /// The members that may run it.
    pub viable: u64,
    /// Those that have refused this generation.
    pub(super) declined: u64,
    /// The last such refusal.
    pub(super) refusal: String,
    /// Whether siblings should have a copy.
    pub(super) is_offered: bool,
    /// The first generation since the job last ended. Earlier cancellations are void.
    pub(super) attempt_generation: u32,
    /// It is from before a recovery, so a peer that has not reported since may run it.
    pub(super) is_recovered: bool,
    /// The member that has the grant.
    pub holder: Option<u8>,
    /// The user who cancelled it while another cluster had the grant.
    pub(super) cancel: Option<u32>,
    /// It has ended, but may be alive on the holder: on a lost node, or in an attempt that a
    /// recovery has lost.
    pub(super) is_unfenced: bool,
}

/// A sibling's copy of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sibling {
    /// Its progress.
    pub stage: Stage,
    /// The viable members, for display.
    pub viable: u64,
    /// The members with a copy, for display.
    pub active: u64,
}

/// The progress of a copy. From `Requested` on, the origin is told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// It is pending.
    Offered,
    /// The scheduler would start it.
    Requested,
    /// It may start, since this time.
    Granted(Time),
    /// It started at this time.
    Started(Time),
    /// It has ended, and its nodes have cleaned up.
    Ended(Box<RemoteEnd>),
    /// The grant is given back: unused, or after a requeue.
    Returned(Option<Box<RemoteRequeue>>),
    /// This cluster cannot run it, for this reason.
    Declined(String),
    /// This user cancelled it before it started.
    Cancelled(u32),
}

/// How a job ended on a sibling.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteEnd {
    /// The final state.
    pub base: JobBase,
    /// Its reason.
    pub reason: Reason,
    /// When it started.
    pub start: Time,
    /// When it ended.
    pub end: Time,
    /// Wait status of the batch script.
    pub exit_status: u32,
    /// Whether it may be alive on a lost node.
    pub is_unfenced: bool,
}

/// The state in which a sibling requeued a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteRequeue {
    /// Times it was requeued.
    pub restarts: u16,
    /// The earliest start.
    pub begin: Option<Time>,
    /// The hold, if any.
    pub hold: Hold,
    /// The reason of the hold.
    pub reason: (Reason, String),
    /// Whether it is in SPECIAL_EXIT.
    pub is_special_exit: bool,
}

impl Origin {
    /// The members that have the job, where `own` is the origin.
    pub fn active(&self, own: u8) -> u64 {
        match self.holder {
            Some(holder) => member_bit(holder),
            None if self.is_offered => self.viable & !self.declined,
            None => self.viable & member_bit(own),
        }
    }
}

impl FederatedJob {
    /// The origin's state, if this is the origin.
    pub const fn origin(&self) -> Option<&Origin> {
        match &self.role {
            Role::Origin(origin) => Some(origin),
            Role::Sibling(_) => None,
        }
    }

    /// The stage, if this is a sibling.
    pub const fn stage(&self) -> Option<&Stage> {
        match &self.role {
            Role::Origin(_) => None,
            Role::Sibling(sibling) => Some(&sibling.stage),
        }
    }

    /// Whether this is a sibling with a pending copy.
    pub const fn is_unstarted_copy(&self) -> bool {
        matches!(self.stage(), Some(Stage::Offered | Stage::Requested | Stage::Granted(_)))
    }

    pub(super) const fn granted_since(&self) -> Option<Time> {
        match self.stage() {
            Some(Stage::Granted(since)) => Some(*since),
            _ => None,
        }
    }
}
