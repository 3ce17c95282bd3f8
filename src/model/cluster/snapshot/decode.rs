//! Rebuilds the state from the chunks of a snapshot.

use std::sync::Arc;

use flurm_base::spill::SpillStore;

use super::{FORMAT_RECORDS, LENGTH_BYTES, PartNumber, Record, Script, Spec};
use crate::cluster::pool::{Part, PoolLoader};
use crate::codec::{self, HEADER_BYTES, KIND_SNAPSHOT};
use crate::{Batch, Cluster, CodecError, Job};

/// Decodes a snapshot that is split at arbitrary places.
///
/// Buffers one record at a time. A snapshot before format 13 is a single value of at most 2 GiB,
/// and is buffered whole.
#[derive(Default)]
pub struct SnapshotDecoder {
    /// Bytes that are not yet decoded.
    buffer: Vec<u8>,
    version: Option<u8>,
    cluster: Option<Box<Cluster>>,
    parts: PoolLoader,
    has_ended: bool,
    spill: Option<Arc<dyn SpillStore>>,
}

fn corrupt(text: &str) -> CodecError {
    CodecError::Content(text.to_owned())
}

fn wrong_part() -> CodecError {
    corrupt("a record refers to a missing part")
}

/// No part has the position of a number that is out of range.
fn position(number: PartNumber) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// Splits off the first record, if it is complete.
fn split_record(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<LENGTH_BYTES>()?;
    rest.split_at_checked(usize::try_from(u64::from_le_bytes(*length)).ok()?)
}

impl SnapshotDecoder {
    /// A decoder whose state [spills](Cluster::spill_to) to the same store as `cluster`, also
    /// while it is decoded.
    pub fn replacing(cluster: &Cluster) -> Self {
        Self { spill: cluster.jobs.texts().store(), ..Self::default() }
    }

    /// Consumes the next bytes of the snapshot.
    ///
    /// # Errors
    /// If they are corrupt or in an unknown format.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), CodecError> {
        self.buffer.extend_from_slice(bytes);
        if self.version.is_none() && self.buffer.len() >= HEADER_BYTES {
            self.version = Some(codec::version_of(KIND_SNAPSHOT, &self.buffer)?);
            self.buffer.drain(..HEADER_BYTES);
        }
        let Some(version) = self.version.filter(|version| *version >= FORMAT_RECORDS) else {
            return Ok(());
        };
        let mut buffer = std::mem::take(&mut self.buffer);
        let mut rest = buffer.as_slice();
        while let Some((record, after)) = split_record(rest) {
            self.add(codec::decode_value(version, record)?)?;
            rest = after;
        }
        buffer.drain(..buffer.len() - rest.len());
        self.buffer = buffer;
        Ok(())
    }

    /// Returns the state, with its indexes rebuilt.
    ///
    /// # Errors
    /// If the snapshot is incomplete or corrupt.
    pub fn finish(self) -> Result<Cluster, CodecError> {
        let is_whole = self.has_ended && self.buffer.is_empty();
        let mut cluster = match (self.version, self.cluster) {
            (None, _) => return Err(CodecError::Kind { found: self.buffer.first().copied() }),
            (Some(old @ ..FORMAT_RECORDS), _) => codec::decode_value(old, &self.buffer)?,
            (Some(_), Some(mut cluster)) if is_whole => {
                cluster.jobs.load_pool(self.parts);
                *cluster
            }
            (Some(_), _) => return Err(corrupt("the snapshot does not end with its end mark")),
        };
        self.spill.into_iter().for_each(|store| cluster.spill_to(store));
        cluster.apply_planted_bugs();
        cluster.reindex();
        if flurm_base::planted::is("model_snapshot_forgets_request_ages") {
            cluster.index.requests_by_age = Default::default();
        }
        Ok(cluster)
    }

    fn add(&mut self, record: Record) -> Result<(), CodecError> {
        if self.has_ended || matches!(record, Record::Head(_)) == self.cluster.is_some() {
            return Err(corrupt("a record is out of place"));
        }
        match record {
            Record::Head(mut cluster) => {
                self.spill.take().into_iter().for_each(|store| cluster.spill_to(store));
                self.cluster = Some(cluster);
            }
            Record::Text(key, text) => self.cluster().jobs.texts_mut().insert_as(key, &text),
            Record::Requests(requests) => self.parts.push(Part::Requests(requests), None),
            Record::Streams(streams) => self.parts.push(Part::Streams(streams), None),
            Record::Mail(mail) => self.parts.push(Part::Mail(mail), None),
            Record::Environment(entries) => self.parts.push(Part::Environment(entries), None),
            Record::Batch { script, argv, environment, spank_environment } => {
                let script = match script {
                    Script::Text(text) => text,
                    Script::SameAs(number) => self.batch(number)?.script.clone(),
                };
                let child = Some(position(environment));
                let Some(Part::Environment(environment)) = self.part(environment) else {
                    return Err(wrong_part());
                };
                let batch = Batch { script, argv, environment, spank_environment };
                self.parts.push(Part::Batch(Arc::new(batch)), child);
            }
            Record::Job(job, spec) => self.add_job(*job, &spec)?,
            Record::Steps(id, steps) => _ = self.cluster().steps.insert(id, steps),
            Record::Crontab(uid, crontab) => _ = self.cluster().crontabs.insert(uid, crontab),
            Record::End => self.has_ended = true,
        }
        Ok(())
    }

    fn add_job(&mut self, mut job: Job, spec: &Spec) -> Result<(), CodecError> {
        match *spec {
            Spec::SameAs(id) => {
                job.spec = Arc::clone(&self.cluster().jobs.get(&id).ok_or_else(wrong_part)?.spec);
                self.parts.repeat_spec(&job.spec);
            }
            Spec::Parts { requests, streams, mail, batch } => {
                let numbers = [requests, streams, mail];
                let parts = numbers.map(|number| self.part(number));
                let [
                    Some(Part::Requests(requests)),
                    Some(Part::Streams(streams)),
                    Some(Part::Mail(mail)),
                ] = parts
                else {
                    return Err(wrong_part());
                };
                let spec = job.spec_mut();
                (spec.requests, spec.streams, spec.mail) = (requests, streams, mail);
                spec.batch = batch.map(|number| self.batch(number)).transpose()?;
                self.parts.add_spec(&mut job.spec, numbers.into_iter().chain(batch).map(position));
            }
        }
        match self.cluster().jobs.insert_unpooled(job) {
            None => Ok(()),
            Some(_) => Err(corrupt("a job is stored twice")),
        }
    }

    fn cluster(&mut self) -> &mut Cluster {
        self.cluster.as_mut().expect("the head is the first record")
    }

    fn part(&self, number: PartNumber) -> Option<Part> {
        self.parts.part(position(number)).cloned()
    }

    fn batch(&self, number: PartNumber) -> Result<Arc<Batch>, CodecError> {
        match self.part(number) {
            Some(Part::Batch(batch)) => Ok(batch),
            _ => Err(wrong_part()),
        }
    }
}
