//! Format of a node's small on-disk records: kind, format number, checksum, value.

use std::ops::RangeInclusive;

use serde::Serialize;
use serde::de::DeserializeOwned;

const HEAD: usize = 12;

/// Why a record cannot be decoded.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// It has no complete header.
    #[error("record is too short")]
    Short,
    /// It is not of this kind.
    #[error("not a record of kind {}", String::from_utf8_lossy(.0))]
    Kind([u8; 6]),
    /// The format found and the one expected.
    #[error("record has format {0}, this program reads {1}")]
    Format(u16, u16),
    /// Its checksum is wrong.
    #[error("record is corrupt (checksum)")]
    Checksum,
    /// Its value cannot be decoded.
    #[error("record is corrupt: {0}")]
    Value(#[from] flurm_base::codec::Error),
}

/// Encodes a value as a record.
pub fn encode<T: Serialize>(kind: [u8; 6], format: u16, value: &T) -> Vec<u8> {
    let body = flurm_base::codec::encode(value);
    let mut out = kind.to_vec();
    out.extend_from_slice(&format.to_be_bytes());
    out.extend_from_slice(&crc32c::crc32c(&body).to_be_bytes());
    out.extend_from_slice(&body);
    out
}

/// Returns the format number of a record of any kind.
pub fn format_of(bytes: &[u8]) -> Option<u16> {
    let format = bytes.get(6..8)?;
    Some(u16::from_be_bytes([format[0], format[1]]))
}

/// Decodes a record of any format in `formats`, which a daemon of another release may have written.
/// Fields that later formats append are marked with `flurm_base::codec::since`.
pub fn decode_since<T: DeserializeOwned>(
    kind: [u8; 6],
    formats: RangeInclusive<u16>,
    bytes: &[u8],
) -> Result<T, Error> {
    let known = format_of(bytes).filter(|found| formats.contains(found));
    decode(kind, known.unwrap_or(*formats.end()), bytes)
}

/// Decodes a record. A wrong kind, a wrong format or corruption is an error: a node must not guess
/// its state.
pub fn decode<T: DeserializeOwned>(kind: [u8; 6], format: u16, bytes: &[u8]) -> Result<T, Error> {
    let head = bytes.get(..HEAD).ok_or(Error::Short)?;
    if head[..6] != kind {
        return Err(Error::Kind(kind));
    }
    let found = u16::from_be_bytes([head[6], head[7]]);
    if found != format {
        return Err(Error::Format(found, format));
    }
    let body = &bytes[HEAD..];
    if crc32c::crc32c(body).to_be_bytes() != head[8..HEAD] {
        return Err(Error::Checksum);
    }
    Ok(flurm_base::codec::decode_version(u8::try_from(found).unwrap_or(u8::MAX), body)?)
}

#[cfg(test)]
mod tests {
    use flurm_base::JobId;

    use super::*;
    use crate::batch::BatchOrder;
    use crate::step::StepOrder;

    #[test]
    fn launch_records_of_0_1_0_are_read_and_written_unchanged() {
        let bytes = include_bytes!("golden/batch-launch-6");
        let batch = BatchOrder::decode(bytes).unwrap();
        assert_eq!((batch.job, batch.uid, &batch.encode()[..]), (JobId(5), 34, &bytes[..]));
        let bytes = include_bytes!("golden/step-order-11");
        let step = StepOrder::decode(bytes).unwrap();
        assert_eq!((step.job, step.step, &step.encode()[..]), (JobId(5), 0, &bytes[..]));
    }

    #[test]
    fn an_older_format_lacks_only_the_appended_fields() {
        #[derive(Debug, PartialEq, serde::Deserialize)]
        struct Value(u8, #[serde(deserialize_with = "flurm_base::codec::since::<3, _, _>")] u8);

        let read = |bytes: Vec<u8>| decode_since(*b"KIND..", 2..=3, &bytes);
        assert_eq!(read(encode(*b"KIND..", 2, &5_u8)), Ok(Value(5, 0)));
        assert_eq!(read(encode(*b"KIND..", 3, &(5_u8, 6_u8))), Ok(Value(5, 6)));
        assert_eq!(read(encode(*b"KIND..", 4, &(5_u8, 6_u8))), Err(Error::Format(4, 3)));
    }
}
