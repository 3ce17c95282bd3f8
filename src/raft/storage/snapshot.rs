//! The layout of the snapshot file: the whole state machine at one index.
//!
//! ```text
//! "FLURMSNP"  version u32  head_len u32  head_crc u32  data_crc u32  data_len u64  head  data
//! ```
//! `head` is the `codec` encoding of the snapshot metadata; `head_crc` covers everything before
//! it and the head. There is one file, replaced atomically, so the older one is gone exactly when
//! the newer one is durable. [`super::snapshot_file`] reads and writes it in chunks.

use bytes::Bytes;

use crate::codec;
use crate::storage::error::FormatError;
use crate::storage::segment::{u32_at, u64_at};
use crate::storage::stored::StoredSnapshotMeta;

/// File name of the snapshot.
pub(crate) const SNAPSHOT_FILE: &str = "snapshot";
const MAGIC: &[u8; 8] = b"FLURMSNP";
const FORMAT_VERSION: u32 = 1;
/// Size of the fields before `head`.
pub(crate) const FIXED: usize = 32;
const HEAD_BYTES_MAX: usize = 1 << 20;

/// Snapshot metadata and the serialized state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) meta: StoredSnapshotMeta,
    pub(crate) data: Bytes,
}

/// Everything in a snapshot file that precedes the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) meta: StoredSnapshotMeta,
    pub(crate) data_len: u64,
    pub(crate) data_crc: u32,
}

impl Header {
    /// Encodes the header. Its length depends only on `meta`.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let head = codec::encode(&self.meta);
        assert!(head.len() <= HEAD_BYTES_MAX, "members and their names are bounded");
        let mut bytes = Vec::with_capacity(FIXED + head.len());
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
        bytes.extend_from_slice(&(head.len() as u32).to_le_bytes());
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&self.data_crc.to_le_bytes());
        bytes.extend_from_slice(&self.data_len.to_le_bytes());
        bytes.extend_from_slice(&head);
        let crc = crc32c::crc32c(&bytes);
        bytes[16..20].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// The length of the header, read from the first [`FIXED`] bytes of a file.
    pub(crate) fn len_in(bytes: &[u8]) -> Result<usize, FormatError> {
        if bytes.len() < FIXED || &bytes[..8] != MAGIC {
            return Err(FormatError::Magic);
        }
        let version = u32_at(bytes, 8);
        if FORMAT_VERSION < version {
            return Err(FormatError::Newer { version, known: FORMAT_VERSION });
        }
        let head_len = u32_at(bytes, 12) as usize;
        if HEAD_BYTES_MAX < head_len { Err(FormatError::Truncated) } else { Ok(FIXED + head_len) }
    }

    /// Decodes and validates the header at the start of a file of `file_len` bytes.
    pub(crate) fn decode(bytes: &[u8], file_len: u64) -> Result<Self, FormatError> {
        let mut head = bytes.get(..Self::len_in(bytes)?).ok_or(FormatError::Truncated)?.to_vec();
        head[16..20].fill(0);
        if crc32c::crc32c(&head) != u32_at(bytes, 16) {
            return Err(FormatError::HeaderChecksum);
        }
        let data_len = u64_at(bytes, 24);
        let held = file_len.saturating_sub(head.len() as u64);
        if held != data_len {
            return Err(FormatError::Length { held, expected: data_len });
        }
        let meta = codec::decode(&head[FIXED..]).map_err(FormatError::Header)?;
        Ok(Self { meta, data_len, data_crc: u32_at(bytes, 20) })
    }

    /// Compares the checksum of the data that was read.
    pub(crate) fn check(&self, crc: u32) -> Result<(), FormatError> {
        if crc != self.data_crc && !flurm_base::planted::is("raft_believes_rotten_snapshots") {
            return Err(FormatError::Checksum);
        }
        Ok(())
    }
}

/// Decodes and validates a snapshot file that is in memory.
pub(crate) fn decode(bytes: Vec<u8>) -> Result<Snapshot, FormatError> {
    let header = Header::decode(&bytes, bytes.len() as u64)?;
    let data_at = Header::len_in(&bytes)?;
    let data = Bytes::from(bytes).slice(data_at..);
    header.check(crc32c::crc32c(&data))?;
    Ok(Snapshot { meta: header.meta, data })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::codec::Text;
    use crate::storage::memory_fs::{MemoryFs, now};
    use crate::storage::snapshot_file::{Draft, SnapshotFile};
    use crate::storage::stored::{StoredLogId, StoredMembers};

    const DIR: &str = "/data";

    fn sample() -> Snapshot {
        let members = StoredMembers {
            voters: vec![[1, 2, 3].into()],
            nodes: [(2, (Text("c2".to_owned()), Text("127.0.0.1:2".to_owned())))].into(),
        };
        let meta = StoredSnapshotMeta {
            last: Some(StoredLogId { term: 4, index: 70_000 }),
            members_at: Some(StoredLogId { term: 0, index: 0 }),
            members,
        };
        Snapshot { meta, data: Bytes::from_static(b"the state") }
    }

    /// Writes a snapshot in pieces, as a member does.
    fn encode(snapshot: &Snapshot) -> Vec<u8> {
        let fs = MemoryFs::default();
        let mut draft = now(Draft::create(&fs, Path::new(DIR), 7, snapshot.meta.clone())).unwrap();
        snapshot.data.chunks(4).for_each(|chunk| now(draft.append(chunk)).unwrap());
        now(draft.finish()).unwrap();
        fs.files().into_iter().next().unwrap().1
    }

    /// Reads a snapshot in pieces, as a member does.
    fn stream(bytes: &[u8]) -> std::io::Result<Snapshot> {
        let fs = MemoryFs::default();
        fs.put(&Path::new(DIR).join(SNAPSHOT_FILE), bytes.to_vec());
        let file = now(SnapshotFile::open(&fs, Path::new(DIR)))?.unwrap();
        let (mut reader, mut data) = (file.reader(), Vec::new());
        while !reader.is_done() {
            data.extend(now(reader.next(4))?);
        }
        Ok(Snapshot { meta: file.header.meta.clone(), data: data.into() })
    }

    #[test]
    fn format_1_matches_golden_bytes() {
        let golden = include_bytes!("../golden/snapshot-format-1");
        assert!(encode(&sample()) == golden);
        assert_eq!(decode(golden.to_vec()), Ok(sample()));
        assert_eq!(stream(golden).unwrap(), sample());
    }

    #[test]
    fn any_flipped_bit_is_noticed() {
        let bytes = encode(&sample());
        for bit in 0..bytes.len() * 8 {
            let mut bad = bytes.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(stream(&bad).is_err() && decode(bad).is_err(), "bit {bit}");
        }
        for len in 0..bytes.len() {
            let short = &bytes[..len];
            assert!(stream(short).is_err() && decode(short.to_vec()).is_err(), "length {len}");
        }
    }

    #[test]
    fn a_header_describes_data_of_any_length() {
        let header = Header { meta: sample().meta, data_len: 5 << 40, data_crc: 1 };
        let bytes = header.encode();
        assert_eq!(Header::decode(&bytes, bytes.len() as u64 + (5 << 40)).unwrap(), header);
    }

    #[test]
    fn a_newer_format_is_refused_with_its_number() {
        let mut bytes = encode(&sample());
        bytes[8] = 9;
        assert!(decode(bytes).unwrap_err().to_string().contains("snapshot format 9"));
    }
}
