//! The trailer of a log entry, by which replicas agree on the outcome of a panic in `apply`.
//!
//! ```text
//! 0xC3  version u8  command  applied u64  build u64
//! ```
//!
//! The integers are little-endian. See docs/decisions/apply-panics.md.

use std::ops::Range;

use crate::codec::{self, CodecError, HEADER_BYTES, KIND_COMMAND};
use crate::{ClusterAct, Command, Operation};

/// First byte of a command with a [`Stamp`].
const KIND_STAMPED: u8 = 0xC3;

/// The condition of the leader when it proposed an entry. Written from cluster version 21.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The index up to which it had applied the log. Those entries can no longer be discarded.
    pub applied: u64,
    /// The build ID of its executable.
    pub build: u64,
}

impl Stamp {
    /// Creates a stamp.
    pub fn new(applied: u64, build: u64) -> Self {
        Self { applied, build }
    }

    /// Returns the log entry for an encoded command.
    pub fn attach(self, command: &[u8]) -> Vec<u8> {
        let body = command.get(1..).unwrap_or_default();
        [&[KIND_STAMPED], body, &self.applied.to_le_bytes(), &self.build.to_le_bytes()].concat()
    }

    /// Reads the stamp of a log entry, if it has one.
    pub fn of(entry: &[u8]) -> Option<Self> {
        split(entry).map(|(_, stamp)| stamp)
    }
}

fn split(entry: &[u8]) -> Option<(&[u8], Stamp)> {
    let (rest, build) = entry.split_last_chunk()?;
    let (rest, applied) = rest.split_last_chunk()?;
    let stamp = Stamp::new(u64::from_le_bytes(*applied), u64::from_le_bytes(*build));
    (rest.len() >= HEADER_BYTES && rest[0] == KIND_STAMPED).then_some((rest, stamp))
}

/// Decodes the command of a log entry, with or without a stamp.
pub(crate) fn decode(entry: &[u8]) -> Result<Command, CodecError> {
    match split(entry) {
        Some((command, _)) => codec::decode(KIND_STAMPED, command),
        None => codec::decode(KIND_COMMAND, entry),
    }
}

impl Command {
    /// The indexes of the entries that this command discards if it is the entry `index`.
    pub fn discards(&self, index: u64) -> Option<Range<u64>> {
        let Operation::OfCluster { act: ClusterAct::Discard { first, last } } = &self.operation
        else {
            return None;
        };
        (index.checked_sub(1) == Some(*last)).then_some(*first..index)
    }
}

#[cfg(test)]
mod tests {
    use flurm_base::Time;

    use super::*;

    #[test]
    fn a_stamp_keeps_its_bytes() {
        let command = Operation::Purge.at(Time::EPOCH);
        let plain = codec::encode_as(KIND_COMMAND, 21, &command);
        let entry = Stamp::new(0x0102, 9).attach(&plain);
        assert_eq!(entry, [0xC3, 21, 19, 0, 2, 1, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!((Stamp::of(&entry), Stamp::of(&plain)), (Some(Stamp::new(0x0102, 9)), None));
        assert_eq!(Command::decode(&entry), Ok(command));
        assert!((0..entry.len()).all(|length| Command::decode(&entry[..length]).is_err()));
    }
}
