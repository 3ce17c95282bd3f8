//! The messages between clusters, and the batch that a cluster sends. A batch is stored in the log.

use flurm_base::{JobId, codec};
use serde::{Deserialize, Serialize};

use super::membership::origin_of;
use super::record::{Role, Stage};
use crate::CLUSTER_VERSION_FEDERATION;
use crate::{AllocClient, Cluster, CodecError, JobSpec, Question};

/// First byte of an [`Exchange`].
const KIND_EXCHANGE: u8 = 0xC3;
/// Most entries in a batch, and the size at which it is closed.
pub const BATCH_ENTRIES_MAX: usize = 256;
const BATCH_BYTES: usize = 1 << 20;
/// Most records that are read for one batch, including those for other peers.
const SCANNED_MAX: usize = 4_096;

/// A place in a cluster's sequence of changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The time at which the cluster joined or was recovered, in microseconds.
    pub epoch: u64,
    /// A stamp of that epoch.
    pub cursor: u64,
}

/// The present state of the records that changed in an interval of stamps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobBatch {
    /// The sender's counter.
    pub clock: Position,
    /// The highest stamp of a record that it has purged.
    pub floor: u64,
    /// The stamp before the interval.
    pub after: u64,
    /// The last stamp of the interval.
    pub through: u64,
    /// How far the sender has applied the receiver's records.
    pub received: Position,
    /// In order of their stamps.
    pub entries: Vec<BatchEntry>,
}

/// One job's record, as far as it concerns the receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchEntry {
    /// The job.
    pub job: JobId,
    /// The record's stamp.
    pub changed: u64,
    /// The generation that the notice is about.
    pub generation: u32,
    /// The content.
    pub notice: Notice,
}

/// A message about one job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Notice {
    /// From the origin: the receiver should have a pending copy.
    Offer(Box<Offer>),
    /// From the origin: the receiver has the grant.
    Grant {
        /// Whether the origin knows that the job has started.
        is_started: bool,
        /// The user who has cancelled it.
        cancel: Option<u32>,
    },
    /// From the origin: the receiver should have no pending copy.
    Withdraw,
    /// From a sibling.
    Report(Stage),
}

/// The content of a [`Notice::Offer`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The request.
    pub job: Offered,
    /// The salloc or srun that waits for it.
    pub client: Option<AllocClient>,
    /// Times it was requeued.
    pub restarts: u16,
    /// The viable members.
    pub viable: u64,
    /// The members with a copy.
    pub active: u64,
}

/// An offered request. The receiver's admission replaces `Submitted` before the batch is proposed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Offered {
    /// As the origin sent it. It never becomes a job.
    Submitted(Box<JobSpec>),
    /// As the receiver's checks and plugins have left it.
    Admitted(Box<JobSpec>),
    /// Refused by the receiver, for this reason.
    Refused(String),
    /// The receiver already has this generation.
    Known,
}

/// The request or the reply of a call between clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exchange {
    /// The federation's name.
    pub federation: String,
    /// The sender's ID and name.
    pub from: (u8, String),
    /// The receiver's ID and name.
    pub to: (u8, String),
    /// Hosts and ports of the sender's controllers.
    pub controllers: Vec<(String, u16)>,
    /// The sender's records.
    pub batch: JobBatch,
    /// In a request, questions. In a reply, the same with their results.
    pub questions: Vec<Question>,
}

impl Exchange {
    /// Serializes the message.
    pub fn encode(&self) -> Vec<u8> {
        crate::codec::encode_as(KIND_EXCHANGE, CLUSTER_VERSION_FEDERATION, self)
    }

    /// The inverse of [`Self::encode`].
    ///
    /// # Errors
    /// If the bytes are corrupt or in an unknown format.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        crate::codec::decode(KIND_EXCHANGE, bytes)
    }
}

impl Cluster {
    /// The next batch for `peer`, which has applied this cluster's records up to `position`. If that
    /// is unknown, the batch has no entries.
    pub fn batch_for(&self, peer: u8, position: Option<Position>) -> JobBatch {
        let state = &self.federation;
        let after = match position {
            None => state.clock.cursor,
            Some(position) if position.epoch == state.clock.epoch => position.cursor,
            Some(_) => 0,
        };
        let mut batch = JobBatch {
            clock: state.clock,
            floor: state.floor,
            after,
            through: state.clock.cursor.max(after),
            received: self.peer(peer).map(|peer| peer.position).unwrap_or_default(),
            entries: Vec::new(),
        };
        let mut bytes = 0;
        for (scanned, (changed, id)) in state.changes.range(after.saturating_add(1)..).enumerate() {
            if scanned == SCANNED_MAX
                || batch.entries.len() == BATCH_ENTRIES_MAX
                || bytes >= BATCH_BYTES
            {
                batch.through = changed - 1;
                break;
            }
            let record = &state.records[id];
            let notice = match &record.role {
                Role::Origin(origin) => self.order_for(peer, &self.jobs[id], origin),
                Role::Sibling(copy) if origin_of(*id) == peer => Notice::Report(copy.stage.clone()),
                Role::Sibling(_) => continue,
            };
            bytes += codec::encoded_len(&notice);
            let (job, changed, generation) = (*id, *changed, record.generation);
            batch.entries.push(BatchEntry { job, changed, generation, notice });
        }
        batch
    }
}
