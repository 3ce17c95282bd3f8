//! Format of a record that is written alternately to two files. The higher sequence number is
//! newer, and a checksum detects torn writes.

use std::cmp::Ordering;

const KIND: [u8; 4] = *b"FLMS";
/// Kind, length, checksum, sequence number.
const HEAD: usize = 4 + 4 + 4 + 8;
/// Files are padded to a multiple of this size, so most writes keep the file length.
const BLOCK: usize = 4096;

const BOTH_DAMAGED: &str = "both copies are corrupt";

/// Content of one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Slot {
    /// Nothing was ever written.
    Empty,
    /// A sequence number and an intact record.
    Whole(u64, Vec<u8>),
    /// Torn or corrupt data.
    Damaged,
}

/// Encodes a file; `None` if the record exceeds 4 GiB.
pub fn encode(number: u64, record: &[u8]) -> Option<Vec<u8>> {
    let length = u32::try_from(record.len()).ok()?;
    let mut bytes = Vec::with_capacity((HEAD + record.len()).next_multiple_of(BLOCK));
    bytes.extend_from_slice(&KIND);
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(&checksum(number, record).to_be_bytes());
    bytes.extend_from_slice(&number.to_be_bytes());
    bytes.extend_from_slice(record);
    bytes.resize(bytes.len().next_multiple_of(BLOCK), 0);
    Some(bytes)
}

fn checksum(number: u64, record: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&number.to_be_bytes()), record)
}

/// Decodes a file, ignoring trailing bytes of an earlier, longer record.
pub fn decode(bytes: &[u8]) -> Slot {
    if bytes.is_empty() {
        return Slot::Empty;
    }
    whole(bytes).map_or(Slot::Damaged, |(number, record)| Slot::Whole(number, record.to_vec()))
}

fn whole(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let rest = bytes.strip_prefix(&KIND)?;
    let (length, rest) = rest.split_first_chunk()?;
    let (sum, rest) = rest.split_first_chunk()?;
    let (number, rest) = rest.split_first_chunk()?;
    let record = rest.get(..usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
    let number = u64::from_be_bytes(*number);
    (checksum(number, record) == u32::from_be_bytes(*sum)).then_some((number, record))
}

/// Whether a record newer than [`newest`] may have been written and synced. Later damage cannot be
/// told from a torn write.
pub fn may_have_lost_a_write(files: &[Slot; 2]) -> bool {
    match files {
        [Slot::Whole(number, _), Slot::Empty] | [Slot::Empty, Slot::Whole(number, _)] => {
            *number > 1
        }
        _ => files.contains(&Slot::Damaged),
    }
}

/// Returns the index of the file with the newest intact record, if any. A corrupt file beside an
/// empty one is a torn first write, which was never acknowledged.
///
/// # Errors
/// Both files are corrupt, so data was lost.
pub fn newest(files: &[Slot; 2]) -> Result<Option<usize>, &'static str> {
    match files {
        [Slot::Whole(one, _), Slot::Whole(other, _)] => {
            Ok(Some(usize::from(one.cmp(other) == Ordering::Less)))
        }
        [Slot::Whole(..), _] => Ok(Some(0)),
        [_, Slot::Whole(..)] => Ok(Some(1)),
        [Slot::Damaged, Slot::Damaged] => Err(BOTH_DAMAGED),
        [Slot::Empty, _] | [_, Slot::Empty] => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_newer_of_two_counts() {
        let of = |number: u64| decode(&encode(number, b"record").unwrap());
        assert_eq!(newest(&[of(7), of(8)]), Ok(Some(1)));
        assert_eq!(newest(&[of(9), of(8)]), Ok(Some(0)));
        assert_eq!(newest(&[of(9), Slot::Damaged]), Ok(Some(0)));
        assert_eq!(newest(&[Slot::Empty, of(1)]), Ok(Some(1)));
        assert_eq!(newest(&[Slot::Empty, Slot::Empty]), Ok(None));
        assert_eq!(newest(&[Slot::Damaged, Slot::Empty]), Ok(None));
        assert_eq!(newest(&[Slot::Damaged, Slot::Damaged]), Err(BOTH_DAMAGED));
    }

    proptest! {
        #[test]
        fn a_torn_record_is_never_taken_for_another(
            old in prop::collection::vec(any::<u8>(), 0..3_000),
            new in prop::collection::vec(any::<u8>(), 0..3_000),
            written in prop::collection::vec(any::<bool>(), 16),
        ) {
            let (before, after) = (encode(1, &old).unwrap(), encode(3, &new).unwrap());
            let mut found = before.clone();
            found.resize(before.len().max(after.len()), 0);
            for (sector, _) in written.iter().enumerate().filter(|(_, written)| **written) {
                let place = (sector * 512).min(after.len())..((sector + 1) * 512).min(after.len());
                found[place.clone()].copy_from_slice(&after[place]);
            }
            let read = decode(&found);
            let expected = [Slot::Whole(1, old), Slot::Whole(3, new), Slot::Damaged];
            prop_assert!(expected.contains(&read), "{read:?}");
        }
    }
}
