//! Maps `DebugFlags` to the log targets that they enable at trace level.

use flurm_conf::words::DEBUG_FLAGS;
use flurm_host::log_target::{
    AGENT, ALLOCATION, ATTEMPT, BURST_BUFFER, COMPLETION_REPORT, CONTROLLER_RPC, HEALTH_CHECK,
    NODE_PING, NODE_PROGRAM, NODE_RPC, POWER, SCHEDULER, SITE_PROGRAM, TRIGGER,
};
use tracing::level_filters::LevelFilter;

/// Log targets of each flag. Unlisted flags have no effect.
const SOURCES: &[(&str, &[&str])] = &[
    ("Agent", &[AGENT, NODE_PING, HEALTH_CHECK, COMPLETION_REPORT]),
    ("AuditRPCs", &[CONTROLLER_RPC]),
    ("Backfill", &[SCHEDULER]),
    ("BurstBuffer", &[BURST_BUFFER]),
    ("Network", &[CONTROLLER_RPC, NODE_RPC, "flurm_raft"]),
    ("Power", &[POWER]),
    ("Priority", &[SCHEDULER]),
    ("Protocol", &[CONTROLLER_RPC, NODE_RPC]),
    ("Script", &[SITE_PROGRAM, NODE_PROGRAM]),
    ("SelectType", &[SCHEDULER]),
    ("Steps", &[ALLOCATION, ATTEMPT]),
    ("TraceJobs", &[SCHEDULER, AGENT]),
    ("Triggers", &[TRIGGER]),
];

/// Returns the log filters enabled by `flags`.
pub fn sources(flags: u64) -> Vec<(&'static str, LevelFilter)> {
    let bits = |word: &str| {
        let found = DEBUG_FLAGS.iter().find(|(name, _)| *name == word);
        found.map_or(0, |(_, bits)| *bits)
    };
    let on = SOURCES.iter().filter(|(word, _)| flags & bits(word) != 0);
    on.flat_map(|(_, parts)| parts.iter().map(|part| (*part, LevelFilter::TRACE))).collect()
}

/// Returns the filter for `SlurmSchedLogFile`.
pub fn scheduler() -> [(&'static str, LevelFilter); 1] {
    [(SCHEDULER, LevelFilter::TRACE)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mapped_flag_exists() {
        for (word, parts) in SOURCES {
            let bits = DEBUG_FLAGS.iter().find(|(name, _)| name == word).map(|(_, bits)| *bits);
            let found = sources(bits.expect(word));
            assert!(parts.iter().all(|part| found.iter().any(|(name, _)| name == part)), "{word}");
        }
        assert!(sources(0).is_empty());
    }
}
