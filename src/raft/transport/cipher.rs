//! Encryption of an established connection, with the keys of its Noise handshake.
//!
//! ```text
//! len u32  RECORD u8  ciphertext and tag (len bytes)
//! ```
//! Each record is one Noise transport message. The plaintexts, concatenated, are a sequence of
//! [frames](super::frame). A record's nonce is its position in its direction and is not sent, so
//! a record that was altered, dropped, repeated, reordered or taken from another connection or
//! direction fails to decrypt, which ends the connection.

use std::sync::Arc;

use bytes::{Buf, BytesMut};
use snow::StatelessTransportState;
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::transport::describe;
use crate::transport::frame::{self, Frame, FrameError};

/// Marks a record. It takes the place of a frame's kind, and differs from every kind.
pub(crate) const RECORD: u8 = 8;
/// Size of the record header, in bytes.
pub(crate) const HEAD: usize = 5;
/// Size of the authentication tag, in bytes.
pub(crate) const TAG: usize = 16;
/// Noise's limit on a message, tag included.
const RECORD_BYTES_MAX: usize = 65_535;

/// Both directions of a connection.
pub(crate) struct Ciphers {
    pub(crate) encryptor: Encryptor,
    pub(crate) decryptor: Decryptor,
}

impl Ciphers {
    pub(crate) fn new(keys: StatelessTransportState) -> Self {
        let keys = Arc::new(keys);
        Self {
            encryptor: Encryptor { keys: Arc::clone(&keys), nonce: 0 },
            decryptor: Decryptor { keys, nonce: 0, plaintext: BytesMut::new() },
        }
    }
}

/// The sending direction.
pub(crate) struct Encryptor {
    keys: Arc<StatelessTransportState>,
    nonce: u64,
}

impl Encryptor {
    /// Turns encoded frames into records, which must be sent in the order of the calls.
    pub(crate) fn encrypt(&mut self, frames: &[u8]) -> Vec<u8> {
        let pieces = frames.chunks(RECORD_BYTES_MAX - TAG);
        let mut records = Vec::with_capacity(frames.len() + pieces.len() * (HEAD + TAG));
        for piece in pieces {
            let len = piece.len() + TAG;
            records.extend_from_slice(&(len as u32).to_le_bytes());
            records.push(RECORD);
            let start = records.len();
            records.resize(start + len, 0);
            self.keys
                .write_message(self.nonce, piece, &mut records[start..])
                .expect("the piece fits a message, and no connection sends 2^64 of them");
            self.nonce += 1;
        }
        describe::remember(frames, &records);
        records
    }
}

/// The receiving direction.
pub(crate) struct Decryptor {
    keys: Arc<StatelessTransportState>,
    nonce: u64,
    /// Authenticated bytes that have not yet been returned in a frame.
    plaintext: BytesMut,
}

impl Decryptor {
    /// Reads the next frame, whose payload may have up to `max` bytes. Reads no record beyond it.
    /// After an error or a cancellation, the connection must be closed.
    pub(crate) async fn read<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
        max: usize,
    ) -> Result<Frame, FrameError> {
        loop {
            if let Some(len) = frame::complete(&self.plaintext, max)? {
                let frame = frame::read(&mut &self.plaintext[..len], max).await?;
                self.plaintext.advance(len);
                if RECORD_BYTES_MAX < len {
                    // Release the memory of a large frame.
                    self.plaintext = BytesMut::from(&self.plaintext[..]);
                }
                return Ok(frame);
            }
            self.read_record(stream).await?;
        }
    }

    async fn read_record<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
    ) -> Result<(), FrameError> {
        let mut head = [0; HEAD];
        stream.read_exact(&mut head).await?;
        let len = u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize;
        if head[4] != RECORD || len <= TAG || RECORD_BYTES_MAX < len {
            return Err(FrameError::Forged);
        }
        let mut record = vec![0; len];
        stream.read_exact(&mut record).await?;
        let start = self.plaintext.len();
        self.plaintext.resize(start + len, 0);
        let decrypted = self.keys.read_message(self.nonce, &record, &mut self.plaintext[start..]);
        self.plaintext.truncate(start + decrypted.as_ref().map_or(0, |len| *len));
        decrypted.map_err(|_| FrameError::Forged)?;
        self.nonce += 1;
        Ok(())
    }
}
