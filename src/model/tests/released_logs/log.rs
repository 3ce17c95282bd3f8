//! The format of recorded logs. `ci/logs/recorder.rs` compiles this file against each release.

use flurm_base::{codec, kangaroo_twelve};
use flurm_model::{Applied, Cluster, Command};
use serde::{Deserialize, Serialize};

/// The entries between two digests. A wrong value is often overwritten soon, so this is small.
pub(crate) const DIGEST_INTERVAL: usize = 10;

/// The start of a hash of the snapshot, which is what replicas compare.
pub(crate) type Digest = [u8; 4];

/// The commands that one cluster has applied since it was created.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Log {
    /// The test or the sequence that issued the commands.
    pub(crate) name: String,
    /// The commands, as they are stored in the Raft log.
    pub(crate) entries: Vec<Vec<u8>>,
    /// The state's digest after every [`DIGEST_INTERVAL`] entries, and at the end.
    pub(crate) digests: Vec<Digest>,
}

impl Log {
    /// Applies the entries to a new cluster, and yields the digests as they fall due.
    pub(crate) fn replay(
        &self,
        mut observe: impl FnMut(&Command, &Applied),
    ) -> impl Iterator<Item = Digest> {
        let mut cluster = Cluster::default();
        self.entries.chunks(DIGEST_INTERVAL).map(move |batch| {
            for entry in batch {
                let command = Command::decode(entry).expect("a released command is readable");
                observe(&command, &cluster.apply(&command));
            }
            let [a, b, c, d, ..] = kangaroo_twelve(&cluster.snapshot(), &[]);
            [a, b, c, d]
        })
    }
}

/// Reads a file: the logs in the encoding of [`codec`], as one LZ4 block.
pub(crate) fn read(file: &[u8]) -> Vec<Log> {
    let bytes = lz4_flex::block::decompress_size_prepended(file).expect("the file is an LZ4 block");
    codec::decode(&bytes).expect("the file holds logs")
}
