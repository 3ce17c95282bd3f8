//! The paths of a batch job's output files.

use flurm_base::{AttemptId, file_pattern};
use flurm_model::NodeName;
use flurm_wire::NO_VAL;

use super::OwnJob;

/// Where an attempt has written its output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputFiles {
    /// The attempt.
    pub attempt: AttemptId,
    /// Its batch host.
    pub node: NodeName,
    /// Whether the names have the job's ID, so that no other job shares the files by accident.
    pub is_own: bool,
    /// The paths that the job's present attributes give. Its node knows which it really opened.
    pub(super) paths: Vec<String>,
}

/// The inputs of the paths, besides the job.
pub(super) struct Names<'a> {
    pub(super) attempt: AttemptId,
    /// The array's job ID and the task ID.
    pub(super) array: Option<(u32, u32)>,
    pub(super) restarts: u16,
    pub(super) work_dir: &'a str,
    /// `--output` and `--error`.
    pub(super) patterns: [Option<&'a str>; 2],
}

impl OutputFiles {
    pub(super) fn new(job: &OwnJob, node: NodeName, names: &Names<'_>) -> Self {
        let (array, task) = names.array.unwrap_or((job.id.0, NO_VAL));
        let replacement = |letter, width: usize| {
            let number = |value: u32| Some(format!("{value:0width$}"));
            match letter {
                '%' => Some("%".to_owned()),
                'j' | 'J' => number(job.id.0),
                'A' => number(array),
                'a' => number(task),
                'b' => number(task % 10),
                'n' | 't' => number(0),
                'r' => number(names.restarts.into()),
                's' => Some("batch".to_owned()),
                'S' => Some(flurm_wire::token::sluid_text(names.attempt.0)),
                'N' => Some(node.to_string()),
                'u' => Some(job.user_name.clone()),
                'x' => Some(job.name.clone()),
                _ => None,
            }
        };
        let path = |pattern: &&str| match file_pattern::expand(pattern, replacement) {
            name if name.starts_with('/') => name,
            name => format!("{}/{name}", names.work_dir.trim_end_matches('/')),
        };
        let default = if names.array.is_some() { "slurm-%A_%a.out" } else { "slurm-%j.out" };
        let [output, error] = names.patterns.map(|pattern| pattern.filter(|it| !it.is_empty()));
        let patterns = Vec::from_iter([output.unwrap_or(default)].into_iter().chain(error));
        let has_id = |it: &&str| it.contains("%j") || it.contains("%A") && it.contains("%a");
        let (is_own, paths) = (patterns.iter().all(has_id), patterns.iter().map(path).collect());
        Self { attempt: names.attempt, node, is_own, paths }
    }
}
