//! Burst buffers (`burst_buffer/lua`): site functions stage a job's data in before it starts and
//! out after it ends.
//!
//! Each job's stage is replicated. The leader runs a stage's functions and commits the result; a
//! new leader reruns the stage from its beginning.

#[cfg(test)]
mod tests;
mod transitions;

use flurm_base::Time;
use serde::{Deserialize, Serialize};

/// The stage of a job's burst buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum BurstStage {
    /// Not yet allocated.
    Waits,
    /// Setup and stage-in.
    In,
    /// Staged in: the job may start.
    Staged,
    /// Pre-run: nodes are allocated but the script has not started.
    Before,
    /// The job runs.
    Running,
    /// Stage-out.
    Out,
    /// Teardown is in progress.
    Teardown,
    /// Torn down.
    Over,
}

/// A job's burst buffer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Burst {
    /// The current stage.
    pub stage: BurstStage,
    /// Stage sequence number, to detect stale results.
    pub turn: u32,
    /// When the current stage began.
    pub since: Time,
    /// The pool; meaningless if `size` is 0.
    pub pool: String,
    /// Size in the pool's units.
    pub size: u64,
    /// Variables added to the job's environment.
    pub environment: Vec<String>,
    /// Stage-in or stage-out failed; the data is kept for inspection.
    pub failed: bool,
    /// Stage-out is skipped (`scancel --hurry`).
    pub hurried: bool,
}

/// A pool of burst buffer storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BurstPool {
    /// Its name.
    pub name: String,
    /// Total capacity.
    pub total: u64,
    /// Sizes are multiples of this.
    pub granularity: u64,
}

/// A burst buffer stage transition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BurstAct {
    /// Start stage-in: the job is eligible and its pool has space.
    Begin,
    /// The functions of a stage have ended.
    Done {
        /// Sequence number of the stage.
        turn: u32,
        /// The error message, if the stage failed.
        error: Option<String>,
        /// Variables to add to the job's environment.
        environment: Vec<String>,
    },
}

impl Burst {
    /// Parses `capacity=` and `pool=` from a job's directives.
    pub(crate) fn asked(text: &str, pools: &[BurstPool], at: Time) -> Self {
        let word = |key: &str| {
            let found = text.split_whitespace().find_map(|word| word.strip_prefix(key));
            found.unwrap_or_default().to_owned()
        };
        let size = size_of(&word("capacity="));
        let first = pools.first().map(|pool| pool.name.clone()).unwrap_or_default();
        let pool = Some(word("pool=")).filter(|name| !name.is_empty()).unwrap_or(first);
        let grain =
            pools.iter().find(|one| one.name == pool).map_or(1, |one| one.granularity.max(1));
        let size = size.div_ceil(grain).saturating_mul(grain);
        let stage = BurstStage::Waits;
        let (environment, failed, hurried) = (Vec::new(), false, false);
        Self { stage, turn: 0, since: at, pool, size, environment, failed, hurried }
    }

    pub(crate) fn enter(&mut self, at: Time, stage: BurstStage) {
        self.stage = stage;
        self.since = at;
        self.turn = self.turn.wrapping_add(1);
        self.failed = false;
    }

    /// Whether it occupies space in its pool.
    pub fn is_held(&self) -> bool {
        !matches!(self.stage, BurstStage::Waits | BurstStage::Over)
    }
}

/// Parses `100`, `100K`, `100GB` or `100GiB`. Two-letter units are powers of 1000, others of 1024.
fn size_of(text: &str) -> u64 {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let unit = unit.to_ascii_uppercase();
    let base: u64 = if unit.len() == 2 { 1_000 } else { 1_024 };
    let power = ["K", "M", "G", "T", "P"].iter().position(|letter| unit.starts_with(letter));
    let factor = power.map_or(1, |power| base.saturating_pow(power as u32 + 1));
    number.parse::<u64>().unwrap_or(0).saturating_mul(factor)
}
