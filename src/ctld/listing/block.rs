//! Compressed runs of encoded records.

use std::ops::Range;
use std::sync::Arc;

/// Encoded records, compressed with LZ4. Neighbouring jobs differ in a few bytes.
#[derive(Debug)]
pub(super) struct Block {
    compressed: Box<[u8]>,
    entries: Box<[Entry]>,
}

/// The place of a record in the decompressed block.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    /// Offset of the record's end.
    pub(super) end: u32,
    /// Offset of a job's priority within the record, if each listing fills it in.
    pub(super) priority_at: u32,
}

impl Block {
    /// Compresses the records in `bytes`, of which there are at most 64.
    pub(super) fn new(bytes: &[u8], entries: Vec<Entry>) -> Self {
        // The output is allocated for the worst case; shrinking it in place would fragment the heap.
        let compressed = Box::from(&lz4_flex::block::compress(bytes)[..]);
        Self { compressed, entries: entries.into() }
    }

    pub(super) fn entry(&self, slot: usize) -> Entry {
        self.entries[slot]
    }

    /// The position of a record in [`Self::decompress`].
    pub(super) fn range(&self, slot: usize) -> Range<usize> {
        let start = slot.checked_sub(1).map_or(0, |before| self.entries[before].end);
        start as usize..self.entries[slot].end as usize
    }

    /// Appends all records to `out`.
    pub(super) fn decompress(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.resize(start + self.entries.last().map_or(0, |last| last.end as usize), 0);
        lz4_flex::block::decompress_into(&self.compressed, &mut out[start..])
            .expect("this process compressed the block");
    }

    /// Bytes of heap memory.
    pub(super) fn size(&self) -> usize {
        size_of::<Self>() + self.compressed.len() + size_of_val(&*self.entries)
    }
}

/// The records of a block that belong to one listing.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) block: Arc<Block>,
    /// One bit for each selected record.
    pub(super) slots: u64,
    /// The priority of each selected job; empty if the records have theirs.
    pub(super) priorities: Vec<u32>,
}

impl Part {
    fn ranges(&self) -> impl Iterator<Item = (usize, Range<usize>)> {
        let selected = (0..self.block.entries.len()).filter(|slot| self.slots >> slot & 1 == 1);
        selected.map(|slot| (slot, self.block.range(slot)))
    }

    /// Length of the selected records in bytes.
    pub(super) fn length(&self) -> usize {
        self.ranges().map(|(_, range)| range.len()).sum()
    }

    /// Appends the selected records to `out`.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let start = out.len();
        self.block.decompress(out);
        let (mut end, mut priorities) = (start, self.priorities.iter());
        for (slot, range) in self.ranges() {
            if start + range.start != end {
                out.copy_within(start + range.start..start + range.end, end);
            }
            if let Some(priority) = priorities.next() {
                let at = end + self.block.entries[slot].priority_at as usize;
                out[at..at + size_of::<u32>()].copy_from_slice(&priority.to_be_bytes());
            }
            end += range.len();
        }
        out.truncate(end);
    }
}

/// Converts an offset in a block, which the limits on a job's texts keep far below 4 GiB.
pub(super) fn offset(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a block has at most 64 records of bounded size")
}

/// Adds a word to a digest. Digests detect changes; they do not resist deliberate collisions.
pub(super) fn mix(digest: u64, word: u64) -> u64 {
    let product = (digest ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ (product >> 32)
}

/// Returns the digest of `bytes`.
pub(super) fn digest(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    words.chain(rest.iter().map(|byte| u64::from(*byte))).fold(bytes.len() as u64, mix)
}
