//! Rebuilds the state before a recent entry.
//!
//! Keeping a version for each entry would make every `apply` copy the paths that it changes. The
//! history keeps one for many entries, and applies those again when it is asked.

use std::collections::VecDeque;

use flurm_base::knob::Knob;
use flurm_base::panics::contain;
use flurm_model::{Cluster, Command};

/// The weight at which a segment ends. It bounds the time of a rebuild, and the replaced records
/// that the segment's version keeps in memory.
static SEGMENT_WEIGHT: Knob<usize> = Knob::new("host.history.segment_weight", 512, 1, 512);
/// An entry weighs one, one for each job that it changed, and one for each this many bytes.
const BYTES_PER_WEIGHT: usize = 2 << 10;

/// A version of the state, and the entries that were applied to it.
struct Segment {
    /// The last entry that `base` includes.
    index: u64,
    base: Cluster,
    entries: Vec<(u64, Box<[u8]>)>,
    weight: usize,
}

/// The segments that reach back to the last confirmed entry, oldest first.
#[derive(Default)]
pub(super) struct History(VecDeque<Segment>);

impl History {
    /// A history that begins with `cluster`, the state after the entry `index`.
    pub(super) fn starting_at(index: u64, cluster: &Cluster) -> Self {
        let mut history = Self::default();
        history.begin_segment(index, cluster);
        history
    }

    fn begin_segment(&mut self, index: u64, cluster: &Cluster) {
        self.0.push_back(Segment { index, base: cluster.clone(), entries: Vec::new(), weight: 0 });
    }

    /// Records an entry that resulted in `cluster`.
    pub(super) fn push(&mut self, index: u64, entry: &[u8], cluster: &Cluster) {
        if let Some(last) = self.0.back_mut() {
            last.entries.push((index, entry.into()));
            last.weight += 1 + cluster.touched().len() + entry.len() / BYTES_PER_WEIGHT;
        }
        if self.0.back().is_none_or(|last| last.weight >= SEGMENT_WEIGHT.get()) {
            self.begin_segment(index, cluster);
        }
    }

    /// Drops the segments that only the entries up to `confirmed` need.
    pub(super) fn trim(&mut self, confirmed: u64) {
        while self.0.get(1).is_some_and(|next| next.index <= confirmed) {
            self.0.pop_front();
        }
    }

    /// Returns the state before the entry `index`, unless the history begins later.
    pub(super) fn before(&self, index: u64) -> Option<Cluster> {
        let segment = self.0.iter().rfind(|segment| segment.index < index)?;
        let mut cluster = segment.base.clone();
        for (_, entry) in segment.entries.iter().take_while(|(at, _)| *at < index) {
            let command = Command::decode(entry).ok()?;
            contain(|| cluster.apply(&command)).ok()?;
        }
        Some(cluster)
    }
}
