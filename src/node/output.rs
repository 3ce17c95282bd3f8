//! The record of the files that a batch script has opened as its output.

use flurm_base::AttemptId;
use serde::{Deserialize, Serialize};

use crate::record;

const KIND: [u8; 6] = *b"FLMOUT";
const FORMAT: u16 = 1;

/// The output files of a job's last attempt on a node. Stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputRecord {
    /// The attempt.
    pub attempt: AttemptId,
    /// The job's owner.
    pub uid: u32,
    /// Whether it continues the files of an earlier attempt.
    pub continues: bool,
    /// Standard output, and then standard error if that is another file.
    pub files: Vec<OutputFile>,
}

/// One file of an [`OutputRecord`]. Stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputFile {
    /// Its absolute path at the launch.
    pub path: String,
    /// `None` unless the attempt has opened a regular file.
    pub inode: Option<u64>,
    /// The offset of the attempt's first byte.
    pub start: u64,
    /// The file's size and modification time once the attempt has ended.
    pub end: Option<(u64, (i64, i64))>,
}

impl OutputRecord {
    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(KIND, FORMAT, self)
    }

    /// Decodes a record; `None` if it is damaged.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        record::decode(KIND, FORMAT, bytes).ok()
    }
}
