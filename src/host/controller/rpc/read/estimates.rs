//! Copies the leader's start estimates, which are not replicated, to followers that answer reads.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use flurm_base::{JobId, Time, codec};
use flurm_ctld::{Expected, StartEstimates};
use flurm_model::NodeName;
use flurm_rt::Env;
use futures_util::lock::Mutex;
use serde::{Deserialize, Serialize};

use crate::controller::rpc::decide;
use crate::controller::state::Controller;

/// Maximum size of the planned starts, and of the explanations, that a follower receives. Those of
/// the highest job IDs are left out.
const BYTES_MAX: usize = 4 << 20;

/// Identifies the entries of the estimates: the leader's term, and a count of their changes.
pub(super) type Version = (u64, u64);

/// The planned starts and the explanations.
type Entries = (Vec<(JobId, Time, Vec<NodeName>)>, Vec<(JobId, String)>);

/// The leader's answer to a follower that needs the estimates.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Update {
    version: Version,
    made: Option<Time>,
    /// The encoded [`Entries`]; empty if the follower has this version.
    #[serde(with = "codec::bytes")]
    entries: Vec<u8>,
}

/// The leader's estimates, encoded once for all followers.
#[derive(Default)]
pub(super) struct Published(Mutex<Encoded>);

#[derive(Default)]
struct Encoded {
    source: Weak<StartEstimates>,
    changes: u64,
    entries: Vec<u8>,
}

impl Encoded {
    fn replace(&mut self, source: &Arc<StartEstimates>, entries: Vec<u8>) {
        self.source = Arc::downgrade(source);
        self.changes += u64::from(self.entries != entries);
        self.entries = entries;
    }

    fn update(&self, term: u64, made: Option<Time>, known: Option<Version>) -> Update {
        let version = (term, self.changes);
        let entries = if known == Some(version) { Vec::new() } else { self.entries.clone() };
        Update { version, made, entries }
    }
}

/// A follower's copy.
#[derive(Clone, Default)]
pub(super) struct Fetched {
    version: Option<Version>,
    estimates: Arc<StartEstimates>,
}

impl Fetched {
    pub(super) fn version(&self) -> Option<Version> {
        self.version
    }

    pub(super) fn estimates(&self) -> Arc<StartEstimates> {
        Arc::clone(&self.estimates)
    }

    fn updated(&self, Update { version, made, entries }: Update) -> Option<Self> {
        let estimates = match self.version == Some(version) {
            true if self.estimates.made == made => return Some(self.clone()),
            true => StartEstimates { made, ..StartEstimates::clone(&self.estimates) },
            false => decode(made, &entries)?,
        };
        Some(Self { version: Some(version), estimates: Arc::new(estimates) })
    }
}

/// Returns what a follower with version `known` lacks; `None` after an internal error.
pub(super) async fn publish<E: Env>(
    controller: &Controller<E>,
    term: u64,
    known: Option<Version>,
) -> Option<Update> {
    let mut encoded = controller.reads().published.0.lock().await;
    let current = controller.estimates();
    if !encoded.source.ptr_eq(&Arc::downgrade(&current)) {
        let source = Arc::clone(&current);
        let entries = decide::run::<E, _>(is_large(&current), move || encode(&source, BYTES_MAX));
        encoded.replace(&current, entries.await.ok()?);
    }
    Some(encoded.update(term, current.made, known))
}

/// Applies an update; `None` if it is invalid.
pub(super) async fn receive<E: Env>(fetched: Fetched, update: Update) -> Option<Fetched> {
    /// A typical size of an entry.
    const ENTRY_BYTES: usize = 32;
    let is_copied = fetched.estimates.made != update.made && is_large(&fetched.estimates);
    let is_long = is_copied || decide::is_many(update.entries.len() / ENTRY_BYTES);
    decide::run::<E, _>(is_long, move || fetched.updated(update)).await.ok()?
}

fn is_large(estimates: &StartEstimates) -> bool {
    decide::is_many(estimates.jobs.len() + estimates.sentences.len())
}

fn encode(estimates: &StartEstimates, bytes_max: usize) -> Vec<u8> {
    let jobs = estimates.jobs.iter().map(|(job, planned)| (job, planned.start, &planned.nodes));
    codec::encode(&(prefix(jobs, bytes_max), prefix(estimates.sentences.iter(), bytes_max)))
}

/// The first items that encode to at most `bytes_max`.
fn prefix<T: Serialize>(items: impl Iterator<Item = T>, bytes_max: usize) -> Vec<T> {
    let mut bytes = 0;
    let fits = |item: &T| {
        bytes += codec::encoded_len(item);
        bytes <= bytes_max
    };
    items.take_while(fits).collect()
}

fn decode(made: Option<Time>, entries: &[u8]) -> Option<StartEstimates> {
    let (jobs, sentences): Entries = codec::decode(entries).ok()?;
    let jobs = jobs.into_iter().map(|(job, start, nodes)| (job, Expected { start, nodes }));
    Some(StartEstimates { made, jobs: jobs.collect(), sentences: BTreeMap::from_iter(sentences) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn estimates(made: i64, jobs: u32) -> Arc<StartEstimates> {
        let expected = Expected { start: Time::from_micros(7), nodes: vec!["n1".into()] };
        Arc::new(StartEstimates {
            made: Some(Time::from_micros(made)),
            jobs: (1..=jobs).map(|id| (JobId(id), expected.clone())).collect(),
            sentences: (1..=jobs).map(|id| (JobId(id), "Resources: busy".to_owned())).collect(),
        })
    }

    #[test]
    fn entries_are_sent_only_after_a_change_or_in_a_new_term() {
        let (mut leader, mut follower) = (Encoded::default(), Fetched::default());
        let mut sends = |term, current: Arc<StartEstimates>| {
            leader.replace(&current, encode(&current, BYTES_MAX));
            let update = leader.update(term, current.made, follower.version());
            let is_sent = !update.entries.is_empty();
            follower = follower.updated(update).unwrap();
            assert_eq!(follower.estimates(), current);
            is_sent
        };
        assert!(sends(1, estimates(10, 2)));
        assert!(!sends(1, estimates(10, 2)));
        assert!(!sends(1, estimates(11, 2)), "a later pass with the same result");
        assert!(sends(1, estimates(12, 0)));
        assert!(sends(2, estimates(12, 0)));
    }

    #[test]
    fn entries_beyond_the_limit_are_left_out() {
        let bytes = encode(&estimates(1, 1_000), 100);
        let copy = decode(None, &bytes).unwrap();
        assert!(bytes.len() <= 202, "{}", bytes.len());
        assert!(copy.jobs.contains_key(&JobId(1)) && copy.sentences.contains_key(&JobId(1)));
    }
}
