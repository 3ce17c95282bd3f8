//! The reference-counted parts of a job spec, with their sizes and digests. Those use one format at
//! every cluster version.

use std::sync::{Arc, LazyLock};

use flurm_base::{Shared, codec, kangaroo_twelve};

use crate::cluster::data::LIST_ITEM_BYTES;
use crate::packing::{PackedBatch, TextKey};
use crate::{Batch, FORMAT_VERSION, JobSpec, JobTemplate, Mail, Requests, Streams};

/// A spec with nothing set, whose parts stand in for parts that are stored elsewhere.
pub(crate) static BLANK: LazyLock<Arc<JobSpec>> = LazyLock::new(Arc::default);

/// The first 128 bits of a KT128 digest.
pub(super) type Digest = [u64; 2];
/// The owner's UID and the address of a part.
pub(crate) type Key = (u32, usize);

/// A reference-counted part of a job spec.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Part {
    Spec(Arc<JobSpec>),
    Batch(Arc<Batch>),
    Environment(Shared<Vec<String>>),
    Requests(Shared<Requests>),
    Streams(Shared<Streams>),
    Mail(Shared<Mail>),
    /// Shared only in memory: snapshots and sizes have it in each spec.
    Template(Shared<JobTemplate>),
}

/// A copy of `spec` without its shared parts.
pub(crate) fn without_parts(spec: &JobSpec) -> JobSpec {
    JobSpec {
        batch: None,
        requests: BLANK.requests.clone(),
        streams: BLANK.streams.clone(),
        mail: BLANK.mail.clone(),
        ..spec.clone()
    }
}

impl Part {
    pub(crate) fn key(&self, uid: u32) -> Key {
        let address = match self {
            Self::Spec(spec) => Arc::as_ptr(spec).addr(),
            Self::Batch(batch) => Arc::as_ptr(batch).addr(),
            Self::Environment(entries) => std::ptr::from_ref(&**entries).addr(),
            Self::Requests(requests) => std::ptr::from_ref(&**requests).addr(),
            Self::Streams(streams) => std::ptr::from_ref(&**streams).addr(),
            Self::Mail(mail) => std::ptr::from_ref(&**mail).addr(),
            Self::Template(template) => std::ptr::from_ref(&**template).addr(),
        };
        (uid, address)
    }

    /// The parts that this one refers to.
    pub(crate) fn children(&self) -> Vec<Self> {
        match self {
            Self::Spec(spec) => {
                let mut parts = vec![
                    Self::Template(spec.template.clone()),
                    Self::Requests(spec.requests.clone()),
                    Self::Streams(spec.streams.clone()),
                    Self::Mail(spec.mail.clone()),
                ];
                parts.extend(spec.batch.clone().map(Self::Batch));
                parts
            }
            Self::Batch(batch) => vec![Self::Environment(batch.environment.clone())],
            Self::Environment(_)
            | Self::Requests(_)
            | Self::Streams(_)
            | Self::Mail(_)
            | Self::Template(_) => Vec::new(),
        }
    }

    /// The stored texts that this part refers to.
    pub(super) fn texts(&self, uid: u32) -> impl Iterator<Item = TextKey> {
        let batch = if let Self::Batch(batch) = self { Some(&**batch) } else { None };
        batch.into_iter().flat_map(move |batch| PackedBatch::keys(uid, batch))
    }

    /// Replaces a child with the equal `child`, copying this part if it is shared.
    pub(super) fn adopt(&mut self, child: Self) {
        match (self, child) {
            (Self::Spec(spec), Self::Requests(it)) => Arc::make_mut(spec).requests = it,
            (Self::Spec(spec), Self::Streams(it)) => Arc::make_mut(spec).streams = it,
            (Self::Spec(spec), Self::Mail(it)) => Arc::make_mut(spec).mail = it,
            (Self::Spec(spec), Self::Template(it)) => Arc::make_mut(spec).template = it,
            (Self::Spec(spec), Self::Batch(it)) => Arc::make_mut(spec).batch = Some(it),
            (Self::Batch(batch), Self::Environment(it)) => Arc::make_mut(batch).environment = it,
            _ => unreachable!("a part adopts only its own kinds of children"),
        }
    }

    /// The size without children: the encoded length, plus the memory that list items occupy.
    pub(crate) fn bytes(&self) -> u64 {
        let (encoded, items) = codec::in_version(FORMAT_VERSION, || match self {
            Self::Spec(spec) => {
                let nodes = spec.nodes_required.len() + spec.nodes_excluded.len();
                (codec::encoded_len(&without_parts(spec)), nodes + spec.partitions.len())
            }
            Self::Batch(batch) => {
                let Batch { script, argv, environment: _, spank_environment } = &**batch;
                let encoded = codec::encoded_len(&(script, argv, spank_environment));
                (encoded, argv.len() + spank_environment.len())
            }
            Self::Environment(entries) => (codec::encoded_len(entries), entries.len()),
            Self::Requests(it) => {
                (codec::encoded_len(it), it.reservations_any.len() + it.spank_environment.len())
            }
            Self::Streams(streams) => (codec::encoded_len(streams), 0),
            Self::Mail(mail) => (codec::encoded_len(mail), 0),
            Self::Template(_) => (0, 0),
        });
        encoded as u64 + items as u64 * LIST_ITEM_BYTES
    }

    /// Hashes the value, given the digests of its children.
    pub(super) fn digest(&self, children: &[Digest]) -> Digest {
        let bytes = codec::in_version(FORMAT_VERSION, || match self {
            Self::Spec(spec) => {
                let JobSpec {
                    name,
                    uid,
                    work_dir,
                    submit_line,
                    alloc_sid,
                    streams: _,
                    batch: _,
                    mail: _,
                    requests: _,
                    template: _,
                } = &**spec;
                codec::encode(&(0u8, children, name, uid, work_dir, submit_line, alloc_sid))
            }
            Self::Batch(batch) => {
                let Batch { script, argv, environment: _, spank_environment } = &**batch;
                codec::encode(&(1u8, children, script, argv, spank_environment))
            }
            Self::Environment(entries) => codec::encode(&(2u8, entries)),
            Self::Requests(requests) => codec::encode(&(3u8, requests)),
            Self::Streams(streams) => codec::encode(&(4u8, streams)),
            Self::Mail(mail) => codec::encode(&(5u8, mail)),
            Self::Template(template) => codec::encode(&(6u8, template)),
        });
        let digest = kangaroo_twelve(&bytes, b"");
        [0, 1].map(|word| u64::from_le_bytes(digest.as_chunks().0[word]))
    }

    pub(super) const fn kind(&self) -> usize {
        match self {
            Self::Spec(_) => 0,
            Self::Batch(_) => 1,
            Self::Environment(_) => 2,
            Self::Requests(_) => 3,
            Self::Streams(_) => 4,
            Self::Mail(_) => 5,
            Self::Template(_) => 6,
        }
    }
}
