//! Unreplicated consumers of the applied log: the daemon's log, metrics, traces and events.
//!
//! They run under the replica's write lock, so they do no I/O and work in proportion to the events.

use flurm_model::{Cluster, Command, Event};
use flurm_query::events::EventLog;

/// A log entry that was just applied.
pub(crate) struct AppliedEntry<'a> {
    pub(crate) index: u64,
    /// The term of the leader that proposed it.
    pub(crate) term: u64,
    pub(crate) command: &'a Command,
    pub(crate) events: &'a [Event],
    /// The state after the entry.
    pub(crate) cluster: &'a Cluster,
    /// The entry dates from before this process started: it comes from the local log, or from the
    /// leader while this replica catches up. It must not be reported as new.
    pub(crate) is_replay: bool,
}

/// The observers of one replica.
#[derive(Default)]
pub(crate) struct Observers {
    pub(super) job_metrics: super::metrics::JobMetrics,
    pub(crate) job_counters: super::job_counters::JobCountersCell,
    events: EventLog,
    event_readers: super::events::Readers,
    pub(crate) spans: super::trace::JobSpans,
}

impl Observers {
    pub(crate) fn applied(&mut self, entry: &AppliedEntry<'_>) {
        // First, because a panic in another observer must not make it miss an entry.
        self.job_counters.applied(entry.cluster);
        self.events.applied(entry.index, entry.command, entry.events, entry.cluster);
        self.spans.applied(entry);
        self.job_metrics.applied(entry);
        if !entry.is_replay {
            super::job_log::write(entry);
        }
    }

    /// The recent events.
    pub(crate) fn events(&self) -> &EventLog {
        &self.events
    }

    pub(crate) fn event_readers(&self) -> &super::events::Readers {
        &self.event_readers
    }

    /// The snapshot that was just restored covers the entries up to `index`.
    pub(crate) fn restored_at(&mut self, index: u64) {
        self.events.restored_at(index);
    }

    /// A snapshot has replaced the state; the entries that it covers are never seen.
    pub(crate) fn restored(&mut self, cluster: &Cluster) {
        self.job_counters = Default::default();
        self.events.restored(cluster);
        self.spans.restored(cluster);
    }
}
