//! The backup file: the replicated state and, if it is embedded, the accounting store.
//!
//! ```text
//! "FLURMBAK"  format u32  (length u32  record)...  SHA-256 of all that
//! ```
//! Integers are little-endian. The records are a header, the pieces of a state snapshot, the rows of
//! the accounting tables and an end mark.

use std::io;
use std::time::Duration;

use flurm_base::{Time, codec};
use flurm_model::{Cluster, SnapshotDecoder};
use flurm_rt::{AsyncRuntime, Env, File};
use flurm_store::Row;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::io::AsyncReadExt;

use super::error::BackupError;
use super::{CallError, Client, Request};

const MAGIC: &[u8; 8] = b"FLURMBAK";
const FORMAT: u32 = 1;
const PREAMBLE_BYTES: usize = MAGIC.len() + 4;
const CHECKSUM_BYTES: usize = 32;
/// Size limit of a record. The largest holds the nodes and the accounting backlog.
const RECORD_BYTES_MAX: usize = 2 << 30;
/// The most that is read at once.
const CHUNK_BYTES: usize = 256 << 10;
/// How long a controller may send nothing.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The first record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// `ClusterName`.
    pub cluster: String,
    /// When the backup was taken.
    pub taken: Time,
    /// The number of job records.
    pub jobs: u64,
    /// The schema version of the accounting rows; `None` without embedded accounting.
    pub accounting_schema: Option<u64>,
}

/// A record. Stored: append new variants.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Record {
    Header(Header),
    State(#[serde(with = "codec::bytes")] Vec<u8>),
    Rows { table: String, rows: Vec<Row> },
    End,
}

/// Turns records into the bytes of a file.
#[derive(Default)]
pub(crate) struct Encoder(Sha256);

impl Encoder {
    pub(crate) fn encode(&mut self, record: &Record) -> io::Result<Vec<u8>> {
        let body = codec::encode(record);
        if RECORD_BYTES_MAX < body.len() {
            return Err(io::Error::other(format!("a record has {} bytes", body.len())));
        }
        let mut bytes = match record {
            Record::Header(_) => [&MAGIC[..], &FORMAT.to_le_bytes()].concat(),
            _ => Vec::new(),
        };
        bytes.extend((body.len() as u32).to_le_bytes());
        bytes.extend(body);
        self.0.update(&bytes);
        if matches!(record, Record::End) {
            bytes.extend(self.0.clone().finalize());
        }
        Ok(bytes)
    }
}

/// Checks the frames and the checksum of a file that is split at arbitrary places.
#[derive(Default)]
struct Frames {
    buffer: Vec<u8>,
    hash: Sha256,
    has_begun: bool,
    has_ended: bool,
}

impl Frames {
    /// Consumes bytes, and returns the records that they complete, still encoded.
    fn push(&mut self, bytes: &[u8]) -> Result<Vec<Vec<u8>>, BackupError> {
        self.buffer.extend_from_slice(bytes);
        if !self.has_begun && PREAMBLE_BYTES <= self.buffer.len() {
            match self.take(PREAMBLE_BYTES).split_at(MAGIC.len()) {
                (magic, _) if magic != MAGIC => return Err(BackupError::NotABackup),
                (_, format) if format != FORMAT.to_le_bytes() => {
                    return Err(BackupError::NewerFormat);
                }
                _ => self.has_begun = true,
            }
        }
        let mut records = Vec::new();
        while let Some(length) = self.buffer.first_chunk().filter(|_| self.has_begun) {
            let length = u32::from_le_bytes(*length) as usize;
            if self.has_ended || length <= RECORD_BYTES_MAX && self.buffer.len() < 4 + length {
                break;
            }
            if RECORD_BYTES_MAX < length {
                return Err(BackupError::Damaged);
            }
            let record = self.take(4 + length).split_off(4);
            self.has_ended = record == codec::encode(&Record::End);
            records.push(record);
        }
        if self.has_ended && CHECKSUM_BYTES < self.buffer.len() {
            return Err(BackupError::Damaged);
        }
        Ok(records)
    }

    fn take(&mut self, count: usize) -> Vec<u8> {
        let taken: Vec<u8> = self.buffer.drain(..count).collect();
        self.hash.update(&taken);
        taken
    }

    fn finish(&self) -> Result<(), BackupError> {
        match self.has_ended && self.hash.clone().finalize()[..] == self.buffer[..] {
            true => Ok(()),
            false if self.has_begun => Err(BackupError::Damaged),
            false => Err(BackupError::NotABackup),
        }
    }
}

/// Reads the records of a backup file whose checksum is right.
pub(crate) struct Reader<'a, F> {
    file: &'a F,
    offset: u64,
    frames: Frames,
}

impl<'a, F: File> Reader<'a, F> {
    /// Reads the whole file to compare its checksum, so that no damaged record is ever decoded.
    pub(crate) async fn verified(file: &'a F) -> Result<Self, BackupError> {
        let start = || Self { file, offset: 0, frames: Frames::default() };
        let mut reader = start();
        while reader.next_encoded().await?.is_some() {}
        Ok(start())
    }

    async fn next_encoded(&mut self) -> Result<Option<Vec<Vec<u8>>>, BackupError> {
        let chunk = self.file.read_at(self.offset, CHUNK_BYTES).await?;
        self.offset += chunk.len() as u64;
        match chunk.is_empty() {
            true => self.frames.finish().map(|()| None),
            false => self.frames.push(&chunk).map(Some),
        }
    }

    /// The next records; `None` at the end of the file.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Record>>, BackupError> {
        let decode = |all: Vec<Vec<u8>>| {
            all.iter().map(|bytes| codec::decode(bytes).map_err(BackupError::Record)).collect()
        };
        self.next_encoded().await?.map(decode).transpose()
    }
}

/// Verifies a backup, and decodes its header and its replicated state.
///
/// # Errors
/// It is damaged, or of a newer release.
pub async fn read_state(file: &impl File) -> Result<(Header, Cluster), BackupError> {
    let mut reader = Reader::verified(file).await?;
    let (mut header, mut state) = (None, SnapshotDecoder::default());
    while let Some(records) = reader.next().await? {
        for record in records {
            match record {
                Record::Header(found) => header = Some(found),
                Record::State(bytes) => state.push(&bytes)?,
                Record::Rows { .. } | Record::End => {}
            }
        }
    }
    let header = header.ok_or(BackupError::NoHeader)?;
    Ok((header, state.finish()?))
}

/// Writes a backup from the first controller that can make one to `file`, and verifies it.
///
/// # Errors
/// No controller has a quorum, every transfer is interrupted, or the file cannot be written.
pub async fn download<E: Env>(client: &Client<E>, file: &impl File) -> Result<Header, BackupError> {
    let mut failures = Vec::new();
    for controller in client.responsive_first().await {
        match client.open(controller, &Request::Backup, SILENCE_MAX).await {
            Ok((header, stream)) => match receive::<E>(stream, file).await {
                Ok(()) => return Ok(header),
                Err(text) => failures.push(format!("{}: {text}", controller.name)),
            },
            Err(CallError::Refused(text)) if failures.contains(&text) => {}
            Err(error) => failures.push(error.to_string()),
        }
    }
    Err(BackupError::NoSource(failures))
}

async fn receive<E: Env>(
    mut stream: <E::Net as flurm_rt::Net>::Stream,
    file: &impl File,
) -> Result<(), BackupError> {
    let (mut frames, mut offset) = (Frames::default(), 0);
    let unwritable = |error: io::Error| BackupError::Write(error);
    file.set_len(0).await.map_err(unwritable)?;
    loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        match E::Rt::timeout(SILENCE_MAX, stream.read_buf(&mut chunk)).await {
            Ok(Ok(1..)) => {}
            Ok(Ok(0)) if frames.finish().is_ok() => return file.sync().await.map_err(unwritable),
            _ => return Err(BackupError::Interrupted),
        }
        frames.push(&chunk)?;
        let len = chunk.len() as u64;
        file.write_at(offset, chunk).await.map_err(unwritable)?;
        offset += len;
    }
}

#[cfg(test)]
mod tests {
    use flurm_store::Value;

    use super::*;

    fn records() -> Vec<Record> {
        let header = Header {
            cluster: "c".into(),
            taken: Time::from_micros(7),
            jobs: 2,
            accounting_schema: Some(1),
        };
        let rows = vec![vec![Value::from(5_i64), Value::from("five")]];
        let rows = Record::Rows { table: "t".into(), rows };
        vec![Record::Header(header), Record::State(vec![1, 2, 3]), rows, Record::End]
    }

    fn file() -> Vec<u8> {
        let mut encoder = Encoder::default();
        records().iter().flat_map(|record| encoder.encode(record).unwrap()).collect()
    }

    fn read(bytes: &[u8]) -> Result<Vec<Record>, BackupError> {
        let (mut frames, mut all) = (Frames::default(), Vec::new());
        for piece in bytes.chunks(5) {
            all.extend(frames.push(piece)?);
        }
        frames.finish()?;
        all.iter().map(|bytes| codec::decode(bytes).map_err(BackupError::Record)).collect()
    }

    #[test]
    fn format_1_keeps_its_bytes() {
        let golden = "464c55524d42414b01000000070000000001630e0201010500000001030102030d00000002017401\
                      02010a0204666976650100000003d8dab1d732279ddf2937f0d9f9480cc60a10c4228ef3b1870bf7\
                      3049f09e5edf";
        assert_eq!(flurm_base::hex::encode(&file()), golden);
        assert_eq!(read(&file()).unwrap(), records());
    }

    #[test]
    fn any_flipped_bit_missing_end_or_added_byte_is_noticed() {
        let whole = file();
        for bit in 0..whole.len() * 8 {
            let mut damaged = whole.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(read(&damaged).is_err() && read(&whole[..bit / 8]).is_err(), "bit {bit}");
        }
        assert!(read(&[&whole[..], &[0]].concat()).is_err());
    }
}
