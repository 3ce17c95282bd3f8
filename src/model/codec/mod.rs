//! Serialization of commands and snapshots: a kind byte, a format version, then the value in the
//! encoding of `flurm_base::codec`. A snapshot has a sequence of values; see `cluster::snapshot`.
//!
//! Every released format stays readable. Increment `FORMAT_VERSION` whenever a stored type or a rule
//! of `apply` changes. Append new variants and fields, and mark a new field with [`since`] and
//! [`before`], so that it is not written until the cluster version has reached it.

mod split;
#[cfg(test)]
mod tests;

use flurm_base::codec;
pub(crate) use flurm_base::codec::{before, since};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::split::split_record;

/// The newest format, and so the highest cluster version, of this release.
pub const FORMAT_VERSION: u8 = 28;
/// The oldest version that is still read.
const FORMAT_OLDEST: u8 = 1;

/// Length of the kind byte and the format version.
pub(crate) const HEADER_BYTES: usize = 2;
/// First byte of a command.
pub(crate) const KIND_COMMAND: u8 = 0xC1;
/// First byte of a snapshot.
pub(crate) const KIND_SNAPSHOT: u8 = 0xC2;

/// A decoding failure. For a stored command or snapshot it must stop the process.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The header is missing or has the wrong kind byte.
    #[error("{}", describe_kind(*.found))]
    Kind {
        /// The kind byte found; `None` for no bytes.
        found: Option<u8>,
    },
    /// Written by a newer release.
    #[error("format version {found} is unknown; the newest known is {FORMAT_VERSION}")]
    Version {
        /// The version found.
        found: u8,
    },
    /// Corrupt data, or a command that this release does not know.
    #[error("unreadable content: {0}")]
    Content(String),
}

fn describe_kind(found: Option<u8>) -> String {
    match found {
        Some(byte) => format!("unexpected kind byte {byte:#04x}"),
        None => String::from("no bytes"),
    }
}

/// Encodes `value` after the kind byte and format version.
pub(crate) fn encode<T: Serialize>(kind: u8, value: &T) -> Vec<u8> {
    encode_as(kind, FORMAT_VERSION, value)
}

/// Like [`encode`], in format `version`.
pub(crate) fn encode_as<T: Serialize>(kind: u8, version: u8, value: &T) -> Vec<u8> {
    let mut bytes = vec![kind, version];
    codec::in_version(version, || codec::encode_into(value, &mut bytes));
    bytes
}

/// The inverse of [`encode`]; trailing bytes are an error.
pub(crate) fn decode<T: DeserializeOwned>(kind: u8, bytes: &[u8]) -> Result<T, CodecError> {
    decode_value(version_of(kind, bytes)?, &bytes[HEADER_BYTES..])
}

/// Checks the header at the start of `bytes` and returns its format version.
pub(crate) fn version_of(kind: u8, bytes: &[u8]) -> Result<u8, CodecError> {
    let (found, version) = match bytes {
        [found, version, ..] => (*found, *version),
        short => return Err(CodecError::Kind { found: short.first().copied() }),
    };
    if found != kind {
        return Err(CodecError::Kind { found: Some(found) });
    }
    if !(FORMAT_OLDEST..=FORMAT_VERSION).contains(&version) {
        return Err(CodecError::Version { found: version });
    }
    Ok(version)
}

/// Decodes a value that was written in format `version`.
pub(crate) fn decode_value<T: DeserializeOwned>(version: u8, body: &[u8]) -> Result<T, CodecError> {
    codec::decode_version(version, body).map_err(|error| CodecError::Content(error.to_string()))
}
