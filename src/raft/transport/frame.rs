//! Framing of the peer protocol.
//!
//! ```text
//! len u32  kind u8  id u64  payload (len bytes)  crc u32
//! ```
//! Little-endian; the checksum (CRC-32C) covers everything before it. A frame that is too long or
//! fails its checksum ends the connection. Only the frames that precede the key exchange travel
//! as they are; all others are [encrypted](super::cipher).

use std::io;

use bytes::Bytes;
use flurm_base::knob::Knob;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Size of the frame header, in bytes.
pub(crate) const HEAD: usize = 13;
const TAIL: usize = 4;
/// Payloads are read in chunks of this size, so that a length prefix alone cannot force a large
/// allocation.
static PIECE: Knob<usize> = Knob::new("raft.frame.piece", 256 << 10, 64, 1 << 20);

/// Frame type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Opens the handshake.
    Hello = 1,
    /// Server's answer to it, which completes the key exchange.
    Welcome = 2,
    /// Client's proof.
    Proof = 3,
    /// The server accepted the client's proof; the payload is its own.
    Accepted = 4,
    /// The server rejected the connection; the payload is the reason.
    Refused = 5,
    /// Keepalive probe.
    Ping = 6,
    /// Reply to `Ping`.
    Pong = 7,
    /// A request, with an ID that is unique among those in flight.
    Request = 16,
    /// The answer to the request of the same id.
    Reply = 17,
}

impl Kind {
    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        let all = [
            Self::Hello,
            Self::Welcome,
            Self::Proof,
            Self::Accepted,
            Self::Refused,
            Self::Ping,
            Self::Pong,
            Self::Request,
            Self::Reply,
        ];
        all.into_iter().find(|kind| *kind as u8 == byte)
    }
}

/// A frame with a verified checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) kind: Kind,
    pub(crate) id: u64,
    pub(crate) payload: Bytes,
}

/// Why no frame could be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    /// The connection ended, between frames or inside one.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The frame is malformed.
    #[error("{0}")]
    Bad(String),
    /// The bytes are not the next record that the peer encrypted.
    #[error("a record failed authentication: the traffic was corrupted or tampered with")]
    Forged,
}

/// Encodes a frame.
pub(crate) fn encode(kind: Kind, id: u64, payload: &[u8]) -> Vec<u8> {
    let len = u32::try_from(payload.len()).expect("senders bound their payloads far below this");
    let mut bytes = Vec::with_capacity(HEAD + payload.len() + TAIL);
    bytes.extend_from_slice(&len.to_le_bytes());
    bytes.push(kind as u8);
    bytes.extend_from_slice(&id.to_le_bytes());
    bytes.extend_from_slice(payload);
    let crc = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&crc.to_le_bytes());
    bytes
}

/// Returns the payload length in a frame's header, unless it exceeds `max`.
fn payload_len(head: &[u8; HEAD], max: usize) -> Result<usize, FrameError> {
    let len = u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize;
    if max < len {
        return Err(FrameError::Bad(format!("a frame of {len} bytes is longer than {max}")));
    }
    Ok(len)
}

/// Returns the length of the frame that `bytes` starts with; `None` if part of it is missing.
pub(crate) fn complete(bytes: &[u8], max: usize) -> Result<Option<usize>, FrameError> {
    let Some(head) = bytes.first_chunk() else { return Ok(None) };
    let len = HEAD + payload_len(head, max)? + TAIL;
    Ok((len <= bytes.len()).then_some(len))
}

/// Reads the next frame, whose payload may have up to `max` bytes.
pub(crate) async fn read<S: AsyncRead + Unpin>(
    stream: &mut S,
    max: usize,
) -> Result<Frame, FrameError> {
    let mut head = [0; HEAD];
    stream.read_exact(&mut head).await?;
    let len = payload_len(&head, max)?;
    let Some(kind) = Kind::from_byte(head[4]) else {
        return Err(FrameError::Bad(format!("frame kind {} is unknown", head[4])));
    };
    let mut id = [0; 8];
    id.copy_from_slice(&head[5..]);
    let mut payload = Vec::new();
    while payload.len() < len {
        let start = payload.len();
        payload.resize(len.min(start + PIECE.get()), 0);
        stream.read_exact(&mut payload[start..]).await?;
    }
    let mut crc = [0; TAIL];
    stream.read_exact(&mut crc).await?;
    if crc32c::crc32c_append(crc32c::crc32c(&head), &payload) != u32::from_le_bytes(crc) {
        return Err(FrameError::Bad("a frame's checksum is wrong".to_owned()));
    }
    Ok(Frame { kind, id: u64::from_le_bytes(id), payload: Bytes::from(payload) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::memory_fs::now;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn frame_matches_golden_bytes() {
        let golden =
            [3, 0, 0, 0, 16, 7, 0, 0, 0, 0, 0, 0, 0, b'a', b'b', b'c', 0x93, 0xE2, 0xEF, 0xF4];
        assert_eq!(encode(Kind::Request, 7, b"abc"), golden);
        let frame = now(read(&mut &golden[..], 3)).unwrap();
        assert_eq!(frame.payload, "abc");
        assert_eq!((frame.kind, frame.id), (Kind::Request, 7));
    }

    #[test]
    fn changed_cut_and_random_bytes_are_refused() {
        let good = encode(Kind::Reply, 1, &[5; 100]);
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(now(read(&mut &bad[..], 1000)).is_err(), "bit {bit}");
        }
        for len in 0..good.len() {
            assert!(now(read(&mut &good[..len], 1000)).is_err(), "length {len}");
        }
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..10_000 {
            let noise: Vec<u8> = (0..rng.random_range(0..64)).map(|_| rng.random()).collect();
            assert!(now(read(&mut &noise[..], 1000)).is_err());
        }
    }

    #[test]
    fn a_long_frame_is_refused_before_it_is_read() {
        let bytes = encode(Kind::Request, 7, &[0; 11]);
        let error = now(read(&mut &bytes[..HEAD], 10)).unwrap_err().to_string();
        assert!(error.contains("11 bytes is longer than 10"), "{error}");
    }
}
