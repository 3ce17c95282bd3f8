//! `flurm goodput`: where the allocated hours went, and which nodes fail more jobs than chance explains.
//!
//! The input is the accounting record of each attempt. Times are Unix seconds.

mod history;
mod hours;
mod suspects;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub use self::history::{History, TooLarge, ended_query, running_query};
pub use self::hours::{Hours, Row};
pub use self::suspects::Suspect;

/// The greatest number of rows in a table of a report.
pub const ROWS_MAX: usize = 10_000;

/// The options of a report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Query {
    /// `day`, `week` or `month`.
    pub period: String,
    /// The most work that an interrupted attempt loses; `None` for all of it.
    pub checkpoint_s: Option<u32>,
    /// The number of rows in each table, up to [`ROWS_MAX`].
    pub limit: usize,
}

impl Query {
    /// Collects the options.
    pub const fn new(period: String, checkpoint_s: Option<u32>, limit: usize) -> Self {
        Self { period, checkpoint_s, limit }
    }
}

/// The reply to a [`Query`]. The rows of a table are in descending order of their lost hours.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The start of the period.
    pub start: i64,
    /// Its end.
    pub end: i64,
    /// Whether `PrivateData` has limited it to the caller's jobs.
    pub only_own: bool,
    /// All attempts.
    pub total: Row,
    /// By job.
    pub jobs: Vec<Row>,
    /// By account.
    pub accounts: Vec<Row>,
    /// By node.
    pub nodes: Vec<Row>,
    /// The nodes with too many failures, the clearest case first.
    pub suspects: Vec<Suspect>,
}

impl History {
    /// Computes the report.
    pub fn report(mut self, query: &Query, only_own: bool) -> Report {
        self.attempts.sort_by_key(|attempt| attempt.end);
        let [total, jobs, accounts, nodes] = hours::tables(&self, query);
        Report {
            start: self.start,
            end: self.end,
            only_own,
            total: total.into_iter().next().unwrap_or_default(),
            jobs,
            accounts,
            nodes,
            suspects: suspects::find(&self),
        }
    }
}
