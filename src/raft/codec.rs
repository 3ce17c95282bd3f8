//! Serialization for disk and network: `flurm_base::codec`, plus byte and string types that never
//! allocate based on an unverified length.
//!
//! Integers below 251 take one byte; the prefixes 251, 252 and 253 introduce 2, 4 and 8 bytes. An
//! enum variant is its index, an `Option` is 0 or 1 and the value, sequences and byte strings are
//! length-prefixed, and a struct is its fields in order. Golden tests pin this format.

use std::fmt;

use bytes::Bytes;
pub(crate) use flurm_base::codec::{decode, encode};
use serde::de::{Deserialize, Deserializer, Visitor};
use serde::ser::{Serialize, Serializer};

/// Opaque bytes: encoded as a length and the bytes, and cheap to clone.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Blob(pub(crate) Bytes);

impl fmt::Debug for Blob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct BlobVisitor;

        impl Visitor<'_> for BlobVisitor {
            type Value = Blob;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Blob, E> {
                Ok(Blob(Bytes::copy_from_slice(bytes)))
            }
        }

        deserializer.deserialize_bytes(BlobVisitor)
    }
}

/// Encoded like a `String`, but decoding does not allocate based on the length prefix alone.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
#[serde(transparent)]
pub(crate) struct Text(pub(crate) String);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct TextVisitor;

        impl<'de> Visitor<'de> for TextVisitor {
            type Value = Text;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("text")
            }

            fn visit_str<E>(self, text: &str) -> Result<Text, E> {
                Ok(Text(text.to_owned()))
            }
        }

        deserializer.deserialize_str(TextVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::{Deserialize as DeriveDe, Serialize as DeriveSer};

    #[derive(Debug, PartialEq, DeriveSer, DeriveDe)]
    enum Shape {
        Empty,
        Pair { left: u64, right: Option<u32> },
        Raw(Blob),
        Named(Text),
    }

    fn round(shape: &Shape, golden: &[u8]) {
        assert_eq!(encode(shape), golden);
        assert_eq!(decode::<Shape>(golden).as_ref(), Ok(shape));
    }

    #[test]
    fn encoding_matches_golden_bytes() {
        round(&Shape::Empty, &[0]);
        round(&Shape::Pair { left: 250, right: None }, &[1, 250, 0]);
        round(&Shape::Pair { left: 251, right: Some(1) }, &[1, 251, 251, 0, 1, 1]);
        round(
            &Shape::Pair { left: 0x1_0000, right: Some(0x1234) },
            &[1, 252, 0, 0, 1, 0, 1, 251, 0x34, 0x12],
        );
        round(
            &Shape::Pair { left: u64::MAX, right: None },
            &[1, 253, 255, 255, 255, 255, 255, 255, 255, 255, 0],
        );
        round(&Shape::Raw(Blob(Bytes::from_static(b"abc"))), &[2, 3, b'a', b'b', b'c']);
        round(&Shape::Named(Text("ab".to_owned())), &[3, 2, b'a', b'b']);
    }

    #[test]
    fn leftover_and_missing_bytes_are_refused() {
        assert!(decode::<Shape>(&[0, 0]).is_err());
        assert!(decode::<Shape>(&[1, 250]).is_err());
        assert!(decode::<Shape>(&[9]).is_err());
        assert!(decode::<Shape>(&[2, 253, 255, 255, 255, 255, 255, 255, 255, 255]).is_err());
        assert!(decode::<Shape>(&[2, 252, 255, 255, 255, 127]).is_err(), "length beyond the bytes");
        assert!(decode::<Shape>(&[3, 252, 255, 255, 255, 127]).is_err(), "length beyond the bytes");
    }
}
