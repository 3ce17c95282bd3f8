//! Encodes a frozen copy of the state in chunks.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::{ArcMap, JobId, codec, fnv1a};
use imbl::OrdMap;

use super::{LENGTH_BYTES, PartNumber, Record, Script, Spec};
use crate::cluster::pool::{BLANK, Key, Part, without_parts};
use crate::codec::KIND_SNAPSHOT;
use crate::packing::{Text, TextKey};
use crate::{Batch, Cluster, Crontab, Job, JobSteps};

/// Size at which a chunk is closed. The last job in it may add the size of one request.
const CHUNK_BYTES: usize = 256 << 10;

type Remaining<K, V> = Box<dyn Iterator<Item = (K, Arc<V>)> + Send + Sync>;

/// The chunks of a snapshot. Later changes of the [`Cluster`] do not affect them.
pub struct SnapshotEncoder {
    /// The format, which is the cluster version.
    version: u8,
    head: Option<Box<Cluster>>,
    texts: <OrdMap<TextKey, Text> as IntoIterator>::IntoIter,
    /// Held to the end, so that the addresses in `parts` and `specs` stay valid.
    _jobs: ArcMap<JobId, Job>,
    jobs_left: Remaining<JobId, Job>,
    steps: Remaining<JobId, JobSteps>,
    crontabs: Remaining<u32, Crontab>,
    has_ended: bool,
    parts: BTreeMap<Key, PartNumber>,
    specs: BTreeMap<Key, JobId>,
    /// A hash leads the key, so that a search rarely reads another script.
    scripts: BTreeMap<(u32, ByScript), PartNumber>,
}

/// Orders batches by their script alone.
struct ByScript(Arc<Batch>);

impl Ord for ByScript {
    fn cmp(&self, other: &Self) -> Ordering {
        let (one, other) = (&self.0.script, &other.0.script);
        one.len().cmp(&other.len()).then_with(|| one.cmp(other))
    }
}

impl PartialOrd for ByScript {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ByScript {
    fn eq(&self, other: &Self) -> bool {
        self.0.script == other.0.script
    }
}

impl Eq for ByScript {}

impl SnapshotEncoder {
    /// Freezes the state. Takes constant time: nothing is copied or encoded yet.
    pub fn new(cluster: &Cluster) -> Self {
        // These tables follow in records of their own, and the indexes are not stored.
        let mut head = cluster.clone();
        (head.jobs, head.steps, head.crontabs, head.index) = Default::default();
        Self {
            version: cluster.version(),
            head: Some(Box::new(head)),
            texts: cluster.jobs.texts().entries().clone().into_iter(),
            _jobs: cluster.jobs.records().clone(),
            jobs_left: Box::new(cluster.jobs.records().shared().frozen()),
            steps: Box::new(cluster.steps.shared().frozen()),
            crontabs: Box::new(cluster.crontabs.shared().frozen()),
            has_ended: false,
            parts: BTreeMap::new(),
            specs: BTreeMap::new(),
            scripts: BTreeMap::new(),
        }
    }

    /// Appends the next record, after any parts that it needs.
    fn put_next(&mut self, chunk: &mut Vec<u8>) {
        let record = if let Some(head) = self.head.take() {
            chunk.extend([KIND_SNAPSHOT, self.version]);
            Record::Head(head)
        } else if let Some((key, text)) = self.texts.next() {
            Record::Text(key, text.read().into_owned())
        } else if let Some((_, job)) = self.jobs_left.next() {
            self.job_record(&job, chunk)
        } else if let Some((id, steps)) = self.steps.next() {
            Record::Steps(id, Arc::unwrap_or_clone(steps))
        } else if let Some((uid, crontab)) = self.crontabs.next() {
            Record::Crontab(uid, Arc::unwrap_or_clone(crontab))
        } else {
            self.has_ended = true;
            Record::End
        };
        put(&record, chunk);
    }

    fn job_record(&mut self, job: &Job, chunk: &mut Vec<u8>) -> Record {
        let (spec, uid) = (&job.spec, job.spec.uid);
        let with = |spec| Box::new(Job { spec, ..job.clone() });
        let first = *self.specs.entry(Part::Spec(Arc::clone(spec)).key(uid)).or_insert(job.id);
        if first != job.id {
            return Record::Job(with(Arc::clone(&BLANK)), Spec::SameAs(first));
        }
        let parts = Spec::Parts {
            requests: self.number_of(uid, Part::Requests(spec.requests.clone()), chunk),
            streams: self.number_of(uid, Part::Streams(spec.streams.clone()), chunk),
            mail: self.number_of(uid, Part::Mail(spec.mail.clone()), chunk),
            batch: spec.batch.clone().map(|batch| self.number_of(uid, Part::Batch(batch), chunk)),
        };
        Record::Job(with(Arc::new(without_parts(spec))), parts)
    }

    /// The number of a part. Appends the part if this is its first use.
    fn number_of(&mut self, uid: u32, part: Part, chunk: &mut Vec<u8>) -> PartNumber {
        let key = part.key(uid);
        if let Some(number) = self.parts.get(&key) {
            return *number;
        }
        let record = match part {
            Part::Requests(requests) => Record::Requests(requests),
            Part::Streams(streams) => Record::Streams(streams),
            Part::Mail(mail) => Record::Mail(mail),
            Part::Environment(entries) => Record::Environment(entries),
            Part::Batch(batch) => self.batch_record(uid, &batch, chunk),
            Part::Spec(_) | Part::Template(_) => unreachable!("a spec is stored in its first job"),
        };
        put(&record, chunk);
        let number = self.parts.len() as PartNumber;
        self.parts.insert(key, number);
        number
    }

    fn batch_record(&mut self, uid: u32, batch: &Arc<Batch>, chunk: &mut Vec<u8>) -> Record {
        let Batch { script, argv, environment, spank_environment } = &**batch;
        let environment = self.number_of(uid, Part::Environment(environment.clone()), chunk);
        let number = self.parts.len() as PartNumber;
        let key = (fnv1a(script.bytes()), ByScript(Arc::clone(batch)));
        let first = *self.scripts.entry(key).or_insert(number);
        Record::Batch {
            script: match first == number {
                true => Script::Text(script.clone()),
                false => Script::SameAs(first),
            },
            argv: argv.clone(),
            environment,
            spank_environment: spank_environment.clone(),
        }
    }
}

impl Iterator for SnapshotEncoder {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let mut chunk = Vec::new();
        while !self.has_ended && chunk.len() < CHUNK_BYTES {
            codec::in_version(self.version, || self.put_next(&mut chunk));
        }
        (!chunk.is_empty()).then_some(chunk)
    }
}

/// Appends a record with its length.
fn put(record: &Record, chunk: &mut Vec<u8>) {
    let start = chunk.len() + LENGTH_BYTES;
    chunk.resize(start, 0);
    codec::encode_into(record, chunk);
    let length = (chunk.len() - start) as u64;
    chunk[start - LENGTH_BYTES..start].copy_from_slice(&length.to_le_bytes());
}
