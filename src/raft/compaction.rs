//! When to take a snapshot, and how much of the log to keep behind it.
//!
//! A snapshot costs time in proportion to the state. The interval grows in the same proportion, so
//! the cost per entry does not depend on the size of the state.

use flurm_base::knob::Knob;

use crate::config::Config;

/// The configured numbers of entries apply once for each this many bytes of the last snapshot.
static SCALE_BYTES: Knob<u64> =
    Knob::new("raft.compaction.scale_bytes", 4 << 20, 256 << 10, 4 << 20);

/// The thresholds that follow a snapshot of a given size.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Compaction {
    /// A snapshot is due after this many entries.
    pub(crate) after_entries: u64,
    /// It is also due after this many bytes of commands.
    pub(crate) after_bytes: u64,
    /// Entries kept behind the snapshot for lagging members.
    pub(crate) keep_entries: u64,
}

impl Compaction {
    pub(crate) fn of(config: &Config, snapshot_bytes: u64) -> Self {
        let scale = (snapshot_bytes / SCALE_BYTES.get()).max(1);
        Self {
            after_entries: config.snapshot_every.saturating_mul(scale),
            after_bytes: config.limits.snapshot_after_bytes.max(snapshot_bytes),
            keep_entries: config.keep_behind_snapshot.saturating_mul(scale),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> Config {
        Config::new("test", 1, Vec::new(), "/raft".into())
    }

    #[test]
    fn a_small_state_uses_the_configured_thresholds() {
        let expected =
            Compaction { after_entries: 10_000, after_bytes: 128 << 20, keep_entries: 2_000 };
        assert_eq!(Compaction::of(&config(), 0), expected);
        assert_eq!(Compaction::of(&config(), 7 << 20), expected);
    }

    #[test]
    fn snapshots_of_a_growing_state_write_a_constant_multiple_of_its_size() {
        for entry_bytes in [200, 5_000] {
            let (mut state, mut written) = (0, 0);
            while state < 1_000_000 * entry_bytes {
                let due = Compaction::of(&config(), state);
                state += (due.after_entries * entry_bytes).min(due.after_bytes);
                written += state;
            }
            assert!(written < 4 * state, "{written} bytes written for a state of {state}");
        }
    }
}
