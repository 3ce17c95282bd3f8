//! Saves the commands that a release's unit tests apply. `ci/record-logs` adds this module to
//! `flurm-model`, and renames the real `apply`.
//!
//! A test may use several clusters, or copy one. States are therefore recognized by their snapshot,
//! and the commands form a tree. Each path from its root to a leaf is a trace.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use flurm_base::{codec, kangaroo_twelve};

use crate::{Applied, Cluster, Command};

/// The tap closes at the first of these limits. Tests of performance are slow to replay.
const JOBS_MAX: usize = 24;
const NODES_MAX: usize = 64;
const ENTRY_BYTES_MAX: usize = 12 << 10;
const ENTRIES_MAX: usize = 500;

type State = [u8; 32];

struct Entry {
    parent: Option<usize>,
    bytes: Vec<u8>,
}

/// The commands of the test that runs on this thread.
struct Tap {
    file: PathBuf,
    entries: Vec<Entry>,
    /// The last entry that has led to each state.
    states: BTreeMap<State, Option<usize>>,
    is_closed: bool,
}

thread_local! {
    static TAP: RefCell<Tap> = RefCell::new(Tap::new());
}

fn state(cluster: &Cluster) -> State {
    kangaroo_twelve(&cluster.snapshot(), &[])
}

impl Tap {
    fn new() -> Self {
        let directory = PathBuf::from(std::env::var_os("FLURM_TRACES").expect("FLURM_TRACES"));
        let file = directory.join(std::thread::current().name().unwrap_or("unnamed"));
        let states = BTreeMap::from([(state(&Cluster::default()), None)]);
        Self { file, entries: Vec::new(), states, is_closed: false }
    }

    fn apply(&mut self, cluster: &mut Cluster, command: &Command) -> Applied {
        let bytes = command.encode();
        self.is_closed = cluster.jobs_count() > JOBS_MAX
            || cluster.nodes().nth(NODES_MAX).is_some()
            || bytes.len() > ENTRY_BYTES_MAX
            || self.entries.len() >= ENTRIES_MAX;
        if self.is_closed {
            return cluster.apply_untapped(command);
        }
        // The state is unknown if the test has changed it directly.
        let last = self.entries.len().checked_sub(1);
        let parent = self.states.get(&state(cluster)).copied().unwrap_or(last);
        let applied = cluster.apply_untapped(command);
        if !self.entries.iter().any(|known| known.parent == parent && known.bytes == bytes) {
            self.states.insert(state(cluster), Some(self.entries.len()));
            self.entries.push(Entry { parent, bytes });
        }
        applied
    }

    fn trace_to(&self, leaf: usize) -> Vec<&Vec<u8>> {
        let path = std::iter::successors(Some(leaf), |index| self.entries[*index].parent);
        let mut trace: Vec<_> = path.map(|index| &self.entries[index].bytes).collect();
        trace.reverse();
        trace
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        let parents: BTreeSet<usize> = self.entries.iter().filter_map(|it| it.parent).collect();
        let leaves = (0..self.entries.len()).filter(|index| !parents.contains(index));
        let traces: Vec<_> = leaves.map(|leaf| self.trace_to(leaf)).collect();
        std::fs::write(&self.file, codec::encode(&traces)).expect("a writable directory");
    }
}

impl Cluster {
    /// Applies a command, and adds it to the test's traces.
    pub fn apply(&mut self, command: &Command) -> Applied {
        TAP.with(|tap| match tap.try_borrow_mut() {
            Ok(mut tap) if !tap.is_closed => tap.apply(self, command),
            _ => self.apply_untapped(command),
        })
    }
}
