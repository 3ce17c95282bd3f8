//! Snapshots of the [`Cluster`], encoded and decoded piece by piece.
//!
//! ```text
//! kind u8  version u8  (length u64  record)...
//! ```
//! The records are a head, the texts of packed batches, jobs in ID order, steps, crontabs and an
//! end mark. Each distinct part of a user's specs is stored once, before the first job that has it,
//! so the bytes depend only on the state. Before format 13 the version is followed by one
//! serialized [`Cluster`].

mod decode;
mod encode;
#[cfg(test)]
mod tests;

use flurm_base::{JobId, Shared};
use serde::{Deserialize, Serialize};

pub use decode::SnapshotDecoder;
pub use encode::SnapshotEncoder;

use crate::packing::TextKey;
use crate::{Cluster, CodecError, Crontab, Job, JobSteps, Mail, Requests, Streams};

/// The first format that consists of records.
const FORMAT_RECORDS: u8 = 13;
/// Size of the little-endian length before each record.
const LENGTH_BYTES: usize = 8;

/// The position of a part among the parts of a snapshot, counted from 0.
type PartNumber = u64;

/// A record of a snapshot. Stored: append new variants.
#[derive(Serialize, Deserialize)]
enum Record {
    /// The state without jobs, steps and crontabs.
    Head(Box<Cluster>),
    Requests(Shared<Requests>),
    Streams(Shared<Streams>),
    Mail(Shared<Mail>),
    Environment(Shared<Vec<String>>),
    Batch {
        script: Script,
        argv: Vec<String>,
        environment: PartNumber,
        spank_environment: Vec<String>,
    },
    Job(Box<Job>, Spec),
    Steps(JobId, JobSteps),
    Crontab(u32, Crontab),
    End,
    /// From format 23.
    Text(TextKey, String),
}

/// The script of a [`Record::Batch`].
#[derive(Serialize, Deserialize)]
enum Script {
    Text(String),
    /// The script of this earlier batch, which has other arguments or another environment.
    SameAs(PartNumber),
}

/// How to complete the spec of a [`Record::Job`].
#[derive(Serialize, Deserialize)]
enum Spec {
    /// The job holds its spec, except for these parts.
    Parts { requests: PartNumber, streams: PartNumber, mail: PartNumber, batch: Option<PartNumber> },
    /// The job holds a blank spec, and has the spec of this earlier job.
    SameAs(JobId),
}

impl Cluster {
    /// Serializes the state as a snapshot, in one buffer.
    pub fn snapshot(&self) -> Vec<u8> {
        SnapshotEncoder::new(self).collect::<Vec<_>>().concat()
    }

    /// Restores the state from a snapshot and rebuilds the indexes.
    pub fn restore(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut decoder = SnapshotDecoder::default();
        decoder.push(bytes)?;
        decoder.finish()
    }
}
