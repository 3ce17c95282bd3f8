//! Serialization of stored and forwarded values; the only module that uses bincode.
//!
//! The stored format is bincode 2 with little-endian, variable-width integers and no trailing
//! bytes. bincode is unmaintained; a replacement affects only this file and its golden bytes.

use std::cell::Cell;

use serde::{Deserialize, Deserializer, Serialize};

/// Allocation limit for decoding one value, in bytes.
pub const VALUE_BYTES_MAX: usize = 1 << 34;

/// Why bytes are not the encoding of a value.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// They are corrupt, truncated or of another type.
    #[error(transparent)]
    Malformed(#[from] bincode::error::DecodeError),
    /// This many bytes follow the value.
    #[error("{0} bytes too many")]
    Trailing(usize),
}

/// Compares the messages, because bincode's error has no equality.
impl PartialEq for Error {
    fn eq(&self, other: &Self) -> bool {
        self.to_string() == other.to_string()
    }
}

/// Counts bytes, and may keep them. Each type of writer would compile every serializer again.
struct Output<'a> {
    bytes: Option<&'a mut Vec<u8>>,
    len: usize,
}

impl bincode::enc::write::Writer for Output<'_> {
    #[inline]
    fn write(&mut self, part: &[u8]) -> Result<(), bincode::error::EncodeError> {
        self.len += part.len();
        if let Some(bytes) = &mut self.bytes {
            bytes.extend_from_slice(part);
        }
        Ok(())
    }
}

/// Returns the number of bytes written.
fn write<T: Serialize>(value: &T, bytes: Option<&mut Vec<u8>>) -> usize {
    let mut output = Output { bytes, len: 0 };
    bincode::serde::encode_into_writer(value, &mut output, bincode::config::standard())
        .expect("writing to memory cannot fail and stored types are serialisable");
    output.len
}

/// Serializes a value.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_into(value, &mut bytes);
    bytes
}

/// Appends the output of [`encode`] to `bytes`.
pub fn encode_into<T: Serialize>(value: &T, bytes: &mut Vec<u8>) {
    write(value, Some(bytes));
}

/// The length of the output of [`encode`], computed without producing it.
pub fn encoded_len<T: Serialize>(value: &T) -> usize {
    write(value, None)
}

/// Deserializes the output of [`encode`]. Fails on corrupt input or trailing bytes.
///
/// `String` and `Vec<u8>` allocate their claimed length before validating it, so types received
/// from a peer must borrow instead (`deserialize_str`, `deserialize_bytes`).
pub fn decode<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, Error> {
    let config = bincode::config::standard().with_limit::<VALUE_BYTES_MAX>();
    let (value, read) = bincode::serde::borrow_decode_from_slice(bytes, config)?;
    if read != bytes.len() {
        return Err(Error::Trailing(bytes.len() - read));
    }
    Ok(value)
}

thread_local! {
    /// The format version being decoded, read by [`since`].
    static READING: Cell<u8> = const { Cell::new(u8::MAX) };
    /// The format version being encoded, read by [`before`].
    static WRITING: Cell<u8> = const { Cell::new(u8::MAX) };
}

/// Runs `work`, in which values are encoded in state format `version`.
pub fn in_version<T>(version: u8, work: impl FnOnce() -> T) -> T {
    struct Restore(u8);

    impl Drop for Restore {
        fn drop(&mut self) {
            WRITING.set(self.0);
        }
    }

    let _outer = Restore(WRITING.replace(version));
    work()
}

/// Whether a field added in state format `SINCE` is to be left out. The counterpart of [`since`]:
/// `#[serde(skip_serializing_if = "flurm_base::codec::before::<18, _>")]`.
pub fn before<const SINCE: u8, T>(_field: &T) -> bool {
    WRITING.get() < SINCE
}

/// Whether a value is being encoded in a state format before `version`.
pub fn writes_before(version: u8) -> bool {
    WRITING.get() < version
}

/// Whether a value is being decoded from a state format before `version`.
pub fn reads_before(version: u8) -> bool {
    READING.get() < version
}

/// Like [`decode`], for a value that was written in state format `version`.
pub fn decode_version<'de, T: Deserialize<'de>>(version: u8, bytes: &'de [u8]) -> Result<T, Error> {
    let outer = READING.replace(version);
    let decoded = decode(bytes);
    READING.set(outer);
    decoded
}

/// Deserializes a field added in state format `SINCE`; older formats yield the default. Use
/// `#[serde(deserialize_with = "flurm_base::codec::since::<2, _, _>")]` at the end of the struct.
pub fn since<'de, const SINCE: u8, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    if READING.get() < SINCE { Ok(T::default()) } else { T::deserialize(deserializer) }
}

/// Bulk serialization of a `Vec<u8>` field: `#[serde(with = "flurm_base::codec::bytes")]`. Same
/// encoding as a sequence, without the per-byte overhead.
pub mod bytes {
    use serde::de::{Deserializer, Error, Visitor};
    use serde::ser::Serializer;

    /// Writes the bytes.
    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    /// Reads the bytes without allocating for an unvalidated length.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        struct Run;

        impl<'de> Visitor<'de> for Run {
            type Value = Vec<u8>;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("bytes")
            }

            fn visit_borrowed_bytes<E: Error>(self, bytes: &'de [u8]) -> Result<Vec<u8>, E> {
                Ok(bytes.to_vec())
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
                Ok(bytes.to_vec())
            }
        }

        deserializer.deserialize_bytes(Run)
    }
}

/// Like [`bytes`], for an `Option<Vec<u8>>`.
pub mod optional_bytes {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize)]
    struct Borrowed<'a>(#[serde(serialize_with = "super::bytes::serialize")] &'a [u8]);

    #[derive(Deserialize)]
    struct Owned(#[serde(with = "super::bytes")] Vec<u8>);

    /// Writes the bytes.
    pub fn serialize<S: Serializer>(
        bytes: &Option<Vec<u8>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        bytes.as_deref().map(Borrowed).serialize(serializer)
    }

    /// Reads the bytes.
    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Vec<u8>>, D::Error> {
        Ok(Option::deserialize(deserializer)?.map(|Owned(bytes)| bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_stable() {
        let value = (1u32, 300u64, Some("ab".to_owned()), vec![-1i32]);
        let bytes = encode(&value);
        assert_eq!(bytes, [1, 251, 44, 1, 1, 2, 97, 98, 1, 1]);
        let mut appended = vec![9];
        encode_into(&value, &mut appended);
        assert_eq!((&appended[1..], encoded_len(&value)), (&bytes[..], bytes.len()));
        assert_eq!(decode::<(u32, u64, Option<String>, Vec<i32>)>(&bytes), Ok(value));
    }

    #[test]
    fn a_run_of_bytes_is_encoded_as_a_sequence_of_them() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Run(#[serde(with = "bytes")] Vec<u8>);

        let run = Run(vec![7; 300]);
        let bytes = encode(&run);
        assert_eq!(bytes, encode(&run.0));
        assert_eq!(decode::<Run>(&bytes), Ok(run));
        assert!(decode::<Run>(&[5, 1]).is_err());
    }

    #[test]
    fn an_older_format_has_no_later_fields() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Value {
            old: u8,
            #[serde(deserialize_with = "since::<2, _, _>", skip_serializing_if = "before::<2, _>")]
            new: u8,
        }

        let value = Value { old: 5, new: 6 };
        assert_eq!((in_version(1, || encode(&value)), encode(&value)), (vec![5], vec![5, 6]));
        assert_eq!(decode_version(1, &[5]), Ok(Value { old: 5, new: 0 }));
    }

    #[test]
    fn trailing_bytes_are_rejected() {
        assert_eq!(decode::<u8>(&[1, 2]), Err(Error::Trailing(1)));
    }
}
