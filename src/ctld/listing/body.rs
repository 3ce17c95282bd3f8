//! The body of a listing: a header, records in compressed blocks, and an uncompressed rest.

use std::sync::Arc;

use flurm_base::knob::Knob;
use flurm_model::Refusal;
use flurm_wire::frame::REPLY_BYTES_MAX;
use flurm_wire::records::JobInfo;
use flurm_wire::{Errno, Message, Release, Wire, Writer};

use super::block::{Block, Entry, Part, digest, mix, offset};

/// Bytes of uncached records at which they are compressed; LZ4 looks back no further.
static BLOCK_BYTES: Knob<usize> = Knob::new("ctld.listing.block_bytes", 64 << 10, 256, 64 << 10);
/// Bytes at which a chunk is complete.
static CHUNK_BYTES: Knob<usize> = Knob::new("ctld.listing.chunk_bytes", 192 << 10, 256, 192 << 10);
/// Largest body: the clients' limit applies to the frame, with its header and credential.
const BODY_BYTES_MAX: usize = REPLY_BYTES_MAX as usize - (16 << 10);
/// Bytes of the count and the timestamp that precede the steps of a listing.
const STEPS_AT: usize = 12;

/// An encoded reply that is read in chunks of bounded size.
#[derive(Debug)]
pub struct Listing {
    msg_type: u16,
    head: Vec<u8>,
    parts: Vec<Part>,
    tail: Vec<u8>,
    length: usize,
    digest: u64,
}

impl Listing {
    /// The message type.
    pub fn msg_type(&self) -> u16 {
        self.msg_type
    }

    /// Length of the body in bytes.
    pub fn length(&self) -> usize {
        self.length
    }

    /// A digest of the records, without the timestamps in the header.
    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether the body is about one chunk or less.
    pub fn is_short(&self) -> bool {
        self.length <= CHUNK_BYTES.get()
    }

    /// Decompresses the body piece by piece.
    pub fn chunks(&self) -> impl Iterator<Item = Vec<u8>> {
        let (mut head, mut parts, mut tail) = (&self.head[..], self.parts.iter(), &self.tail[..]);
        let full = CHUNK_BYTES.get();
        std::iter::from_fn(move || {
            let mut chunk = Vec::with_capacity(self.length.min(full + BLOCK_BYTES.get()));
            chunk.extend_from_slice(std::mem::take(&mut head));
            while chunk.len() < full {
                let Some(part) = parts.next() else {
                    chunk.extend_from_slice(std::mem::take(&mut tail));
                    break;
                };
                part.write(&mut chunk);
            }
            (!chunk.is_empty()).then_some(chunk)
        })
    }

    /// Returns the whole body.
    pub fn to_bytes(&self) -> Vec<u8> {
        let join = |mut all: Vec<u8>, chunk: Vec<u8>| {
            all.extend_from_slice(&chunk);
            all
        };
        self.chunks().reduce(join).unwrap_or_default()
    }
}

/// Collects the records of a [`Listing`], either as values or as cached parts.
pub(super) struct Builder {
    listing: Listing,
    count: u32,
    /// Records that are not compressed yet.
    pending: Writer,
}

impl Builder {
    /// Begins with the message without records. Its first field must be their count.
    pub(super) fn new(empty: &Message, release: Release) -> Self {
        let mut head = empty.to_bytes(release);
        let length = head.len();
        let has_trailer = matches!(empty, Message::ResponseJobStepInfo(_));
        let tail = head.split_off(if has_trailer { STEPS_AT } else { length });
        let msg_type = empty.msg_type();
        let listing = Listing { msg_type, head, parts: Vec::new(), tail, length, digest: 0 };
        Self { listing, count: 0, pending: Writer::new(release) }
    }

    /// Completes the listing with `records`.
    pub(super) fn list(
        mut self,
        records: impl Iterator<Item = impl Wire>,
    ) -> Result<Listing, Refusal> {
        for record in records {
            let record = self.push(&record)?;
            self.note(record);
        }
        Ok(self.finish())
    }

    /// Like [`Self::list`], with the digest that the same jobs have when they are cached.
    pub(super) fn list_jobs(
        mut self,
        jobs: impl Iterator<Item = JobInfo>,
    ) -> Result<Listing, Refusal> {
        let mut scratch = Writer::new(self.pending.release());
        for mut job in jobs {
            self.push(&job)?;
            let priority = std::mem::take(&mut job.priority);
            scratch.clear();
            job.encode(&mut scratch);
            self.note(mix(digest(scratch.bytes()), priority.into()));
        }
        Ok(self.finish())
    }

    /// Encodes a record and returns its digest.
    fn push(&mut self, record: &impl Wire) -> Result<u64, Refusal> {
        let start = self.pending.bytes().len();
        record.encode(&mut self.pending);
        let bytes = self.pending.bytes();
        let (length, digest) = (bytes.len() - start, digest(&bytes[start..]));
        if bytes.len() >= BLOCK_BYTES.get() {
            let whole = Entry { end: offset(bytes.len()), priority_at: 0 };
            let block = Arc::new(Block::new(bytes, vec![whole]));
            self.listing.parts.push(Part { block, slots: 1, priorities: Vec::new() });
            self.pending.clear();
        }
        self.grow(length).map(|()| digest)
    }

    /// Counts a record, and adds its digest to the listing's.
    pub(super) fn note(&mut self, record: u64) {
        self.count += 1;
        self.listing.digest = mix(self.listing.digest, record);
    }

    /// Appends cached records, each of which the caller passes to [`Self::note`].
    pub(super) fn append(&mut self, part: Part) -> Result<(), Refusal> {
        self.grow(part.length())?;
        self.listing.parts.push(part);
        Ok(())
    }

    fn grow(&mut self, bytes: usize) -> Result<(), Refusal> {
        self.listing.length += bytes;
        match self.listing.length <= BODY_BYTES_MAX {
            true => Ok(()),
            false => Err(Refusal::from(Errno::ESLURM_RESULT_TOO_LARGE)),
        }
    }

    pub(super) fn finish(self) -> Listing {
        let mut listing = self.listing;
        listing.head[..size_of::<u32>()].copy_from_slice(&self.count.to_be_bytes());
        listing.tail = [self.pending.bytes(), &listing.tail].concat();
        listing
    }
}

#[cfg(test)]
mod tests {
    use flurm_wire::records::JobInfoMsg;

    use super::*;

    #[test]
    fn a_listing_beyond_the_clients_limit_is_refused() {
        let empty = Message::ResponseJobInfo(JobInfoMsg::default());
        let mut builder = Builder::new(&empty, Release::NEWEST);
        let whole = Entry { end: 1 << 20, priority_at: 0 };
        let block = Arc::new(Block::new(&vec![0; 1 << 20], vec![whole]));
        let mut append =
            || builder.append(Part { block: block.clone(), slots: 1, priorities: Vec::new() });
        assert!((0..1_023).all(|_| append().is_ok()));
        assert_eq!(append(), Err(Refusal::from(Errno::ESLURM_RESULT_TOO_LARGE)));
    }
}
