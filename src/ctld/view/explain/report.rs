//! The structured explanation of a job, as `flurm explain --json` prints it.

use serde::{Deserialize, Serialize};

/// The explanation for a job ID expression.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Explanation {
    /// The expression, such as `12`, `12_[1-5]` or `12+1`.
    pub id: String,
    /// One entry per pending record of an array or component of a hetjob, or the job itself.
    pub jobs: Vec<JobExplanation>,
    /// Pending records beyond those in `jobs`.
    pub omitted: usize,
    /// Selected array tasks or hetjob components that are not pending and not in `jobs`.
    pub not_pending: usize,
}

/// The explanation for one job record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobExplanation {
    /// The ID as squeue prints it.
    pub id: String,
    /// The record's own job ID.
    pub job_id: u32,
    /// The job's name, not escaped.
    pub name: String,
    /// Its partitions, separated by commas.
    pub partition: String,
    /// Its state, such as `PENDING`.
    pub state: String,
    /// Whether it waits to start.
    pub pending: bool,
    /// The reasons why it cannot start; empty if it is about to start.
    pub findings: Vec<Finding>,
    /// Options of sbatch, any of which would start it now.
    pub suggestions: Vec<String>,
    /// The expected start in Unix seconds, if it is known and in the future.
    pub expected_start: Option<i64>,
    /// The expected nodes, as a hostlist.
    pub expected_nodes: Option<String>,
}

/// One thing that keeps a job from starting. Amounts are counts, MB or minutes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    /// Slurm's pending reason.
    pub reason: String,
    /// The category, such as `cpu`, `gres`, `license`, `limit` or `priority`.
    pub kind: String,
    /// The scarce TRES, such as `cpu`, `mem` or `gres/gpu:a100`.
    pub resource: Option<String>,
    /// The amount that the job needs.
    pub needed: Option<u64>,
    /// The amount that it can get.
    pub available: Option<u64>,
    /// The name of the limit, such as `GrpTRES` or `MaxTime`.
    pub limit_name: Option<String>,
    /// The value of the limit, or the configured count of a license.
    pub limit: Option<u64>,
    /// Other jobs' usage of `limit`.
    pub used: Option<u64>,
    /// The partition, reservation, QOS or association, such as `partition main`.
    #[serde(rename = "where")]
    pub place: Option<String>,
    /// The nodes that the finding is about, as a hostlist.
    pub nodes: Option<String>,
    /// The jobs that the finding is about.
    pub jobs: Vec<String>,
    /// The finding as a sentence, not escaped.
    pub text: String,
}

impl Finding {
    pub(crate) fn new(reason: &str, kind: &str, text: String) -> Self {
        Self { reason: reason.to_owned(), kind: kind.to_owned(), text, ..Self::default() }
    }

    pub(super) fn with_amounts(self, resource: &str, needed: u64, available: u64) -> Self {
        let resource = Some(resource.to_owned());
        Self { resource, needed: Some(needed), available: Some(available), ..self }
    }

    /// Formats the finding as `Reason: text`.
    pub fn line(&self) -> String {
        match self.text.as_str() {
            "" => self.reason.clone(),
            text => format!("{}: {text}", self.reason),
        }
    }
}
