//! The hash that ties a credential to one body: the payload of munge and auth/slurm credentials.

use std::borrow::Cow;

use flurm_base::{kangaroo_twelve, kangaroo_twelve_of, sha3_256};

/// Bytes of either digest.
const DIGEST_BYTES: usize = 32;
const KIND_NONE: u8 = 1;
const KIND_K12: u8 = 2;
const KIND_SHA3: u8 = 4;

/// Digest algorithm (`HashPlugin`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HashKind {
    /// KangarooTwelve, customised by the message type. Slurm's default.
    #[default]
    K12,
    /// SHA3-256 over body and message type. Understood from 24.05 on.
    Sha3,
}

/// The part of a message that its credential authenticates, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Coverage {
    /// Nothing: the payload is empty.
    Nothing,
    /// The message type only.
    TypeOnly,
    /// Message type and body.
    Body,
}

/// The payload belongs to another message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the credential's hash does not match the message")]
pub struct HashMismatch;

/// The payload for a body: the digest's kind and the digest.
pub fn hash_block(kind: HashKind, body: &[u8], msg_type: u16) -> Vec<u8> {
    let (tag, digest) = match kind {
        HashKind::K12 => (KIND_K12, k12(body, msg_type)),
        HashKind::Sha3 => (KIND_SHA3, sha3(body, msg_type)),
    };
    let mut block = Vec::with_capacity(1 + DIGEST_BYTES);
    block.push(tag);
    block.extend_from_slice(&digest);
    block
}

/// The [`HashKind::K12`] payload for a body that is produced in parts.
pub fn k12_block(parts: impl Iterator<Item = Vec<u8>>, msg_type: u16) -> Vec<u8> {
    let digest = kangaroo_twelve_of(&mut parts.map(Cow::Owned), &msg_type.to_be_bytes());
    [&[KIND_K12][..], &digest].concat()
}

/// Checks a verified credential's payload against its message. The caller decides what coverage is
/// sufficient.
pub fn check_hash(payload: &[u8], body: &[u8], msg_type: u16) -> Result<Coverage, HashMismatch> {
    let Some((kind, digest)) = payload.split_first() else {
        return Ok(Coverage::Nothing);
    };
    let (expected, coverage) = match *kind {
        KIND_NONE => (msg_type.to_be_bytes().to_vec(), Coverage::TypeOnly),
        KIND_K12 => (k12(body, msg_type).to_vec(), Coverage::Body),
        KIND_SHA3 => (sha3(body, msg_type).to_vec(), Coverage::Body),
        _ => return Err(HashMismatch),
    };
    if expected == digest { Ok(coverage) } else { Err(HashMismatch) }
}

fn k12(body: &[u8], msg_type: u16) -> [u8; DIGEST_BYTES] {
    kangaroo_twelve(body, &msg_type.to_be_bytes())
}

fn sha3(body: &[u8], msg_type: u16) -> [u8; DIGEST_BYTES] {
    sha3_256(&[body, &msg_type.to_be_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_fits_its_message_only() {
        for kind in [HashKind::K12, HashKind::Sha3] {
            let block = hash_block(kind, b"body", 4003);
            assert_eq!(block.len(), 33);
            assert_eq!(check_hash(&block, b"body", 4003), Ok(Coverage::Body));
            assert_eq!(check_hash(&block, b"bodY", 4003), Err(HashMismatch));
            assert_eq!(check_hash(&block, b"body", 4004), Err(HashMismatch));
            assert_eq!(check_hash(&block[..32], b"body", 4003), Err(HashMismatch));
        }
    }

    #[test]
    fn payloads_of_streamed_bodies_are_accepted() {
        let body: Vec<u8> = (0..=u8::MAX).cycle().take(30_000).collect();
        let block = k12_block(body.chunks(7_001).map(<[u8]>::to_vec), 2004);
        assert_eq!(block, hash_block(HashKind::K12, &body, 2004));
    }

    #[test]
    fn weak_payloads_are_told_apart() {
        assert_eq!(check_hash(b"", b"body", 2003), Ok(Coverage::Nothing));
        assert_eq!(check_hash(b"\x01\x07\xd3", b"body", 2003), Ok(Coverage::TypeOnly));
        assert_eq!(check_hash(b"\x01\x07\xd4", b"body", 2003), Err(HashMismatch));
        assert_eq!(check_hash(b"\x03\x00", b"body", 2003), Err(HashMismatch));
    }
}
