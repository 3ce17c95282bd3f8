//! The sync watermark: a separate file that records how much of the log is known to be durable.
//!
//! An invalid last group is either a torn, unacknowledged write or synced data that was corrupted
//! later. Earlier groups are known to be synced because others follow them; for the last one the
//! watermark decides. It is written when the log is idle, so it may lag but never leads.
//!
//! ```text
//! slot (512 bytes), twice:
//! "FLURMMRK"  version u32  crc u32  generation u64  sequence u64  offset u64  chain u32
//! ```
//! The slots are written alternately; the valid one with the higher generation wins.

use std::io;
use std::path::{Path, PathBuf};

use flurm_rt::{File, Fs, OpenMode};

use crate::storage::segment::{self, SECTOR};

/// File name of the watermark.
pub(crate) const MARK_FILE: &str = "log-mark";
const MAGIC: &[u8; 8] = b"FLURMMRK";
const VERSION: u32 = 1;
const SLOTS: usize = 2;
const USED: usize = 44;

/// A byte position in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    /// Segment sequence number.
    pub(crate) sequence: u64,
    /// Byte offset in the segment.
    pub(crate) offset: u64,
    /// Checksum of the last group before that offset.
    pub(crate) chain: u32,
}

/// The open watermark file.
pub(crate) struct Watermark<F: Fs> {
    file: F::File,
    generation: u64,
    position: Position,
}

fn encode(generation: u64, position: Position) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(SECTOR);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&VERSION.to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&generation.to_le_bytes());
    bytes.extend_from_slice(&position.sequence.to_le_bytes());
    bytes.extend_from_slice(&position.offset.to_le_bytes());
    bytes.extend_from_slice(&position.chain.to_le_bytes());
    assert_eq!(bytes.len(), USED, "the slot layout is fixed");
    let crc = crc32c::crc32c(&bytes);
    bytes[12..16].copy_from_slice(&crc.to_le_bytes());
    bytes.resize(SECTOR, 0);
    bytes
}

fn decode(slot: &[u8]) -> Option<(u64, Position)> {
    let used = slot.get(..USED)?;
    let (u32_at, u64_at) = (|at| segment::u32_at(used, at), |at| segment::u64_at(used, at));
    let mut zeroed = used.to_vec();
    zeroed[12..16].fill(0);
    if &used[..8] != MAGIC || u32_at(8) != VERSION || u32_at(12) != crc32c::crc32c(&zeroed) {
        return None;
    }
    let position = Position { sequence: u64_at(24), offset: u64_at(32), chain: u32_at(40) };
    Some((u64_at(16), position))
}

/// Returns the valid slot with the highest generation.
fn best_in(bytes: &[u8]) -> Option<(u64, Position)> {
    bytes.chunks(SECTOR).filter_map(decode).max_by_key(|(generation, _)| *generation)
}

/// Decodes the position from the contents of a watermark file.
pub(crate) fn position_in(bytes: &[u8]) -> Option<Position> {
    best_in(bytes).map(|(_, position)| position)
}

impl<F: Fs> Watermark<F> {
    fn path(dir: &Path) -> PathBuf {
        dir.join(MARK_FILE)
    }

    /// Creates a watermark at position zero. Must precede the first segment.
    pub(crate) async fn create(fs: &F, dir: &Path) -> io::Result<Self> {
        let file = fs.open(&Self::path(dir), OpenMode::Create).await?;
        let position = Position { sequence: 0, offset: 0, chain: 0 };
        // Generation 1 goes in the second slot; generation 2 overwrites the first.
        let mut bytes = vec![0; SECTOR];
        bytes.append(&mut encode(1, position));
        file.write_at(0, bytes).await?;
        file.sync().await?;
        fs.sync_dir(dir).await?;
        Ok(Self { file, generation: 1, position })
    }

    /// Opens the watermark; `None` if the file is missing or has no valid slot.
    pub(crate) async fn open(fs: &F, dir: &Path) -> io::Result<Option<Self>> {
        let file = match fs.open(&Self::path(dir), OpenMode::Update).await {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let bytes = file.read_at(0, SLOTS * SECTOR).await?;
        Ok(best_in(&bytes).map(|(generation, position)| Self { file, generation, position }))
    }

    /// How far the log is known to be synced.
    pub(crate) fn position(&self) -> Position {
        self.position
    }

    /// Advances the watermark. The log must already be synced up to `position`.
    pub(crate) async fn set(&mut self, position: Position) -> io::Result<()> {
        assert!(self.position <= position, "the watermark never moves back");
        let generation = self.generation + 1;
        let slot = generation % SLOTS as u64;
        self.file.write_at(slot * SECTOR as u64, encode(generation, position)).await?;
        self.file.sync().await?;
        self.generation = generation;
        self.position = position;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_matches_golden_bytes() {
        let position = Position { sequence: 3, offset: 1024, chain: 0xAABB_CCDD };
        let slot = encode(7, position);
        let mut golden = b"FLURMMRK\x01\0\0\0".to_vec();
        golden.extend_from_slice(&0x276F_EDFE_u32.to_le_bytes());
        golden.extend_from_slice(b"\x07\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\0\x04\0\0\0\0\0\0");
        golden.extend_from_slice(b"\xDD\xCC\xBB\xAA");
        assert_eq!(&slot[..USED], golden);
        assert_eq!(decode(&golden), Some((7, position)));
    }

    #[test]
    fn any_flipped_bit_voids_a_slot() {
        let slot = encode(7, Position { sequence: 3, offset: 1024, chain: 5 });
        for bit in 0..USED * 8 {
            let mut bad = slot.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&bad), None, "bit {bit}");
        }
    }
}
