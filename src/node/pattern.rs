//! File name patterns of `--output`, `--error` and `--input` (sbatch(1), "filename pattern").

use flurm_base::file_pattern;
use flurm_wire::Release;

/// Values of the replacement symbols.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Names<'a> {
    /// `%j`; also `%J` without a step and `%A` outside arrays.
    pub job_id: u32,
    /// `%A`: the array's job id, when the job is an array task.
    pub array_job_id: Option<u32>,
    /// `%a`: index in the array.
    pub array_task_id: Option<u32>,
    /// `%x`.
    pub job_name: &'a str,
    /// `%u`.
    pub user_name: &'a str,
    /// `%N`: the host name, shortened at the first dot.
    pub hostname: &'a str,
    /// `%n`: node number relative to the job.
    pub node_rank: u32,
}

/// Returns a batch job's default output file.
pub fn default_output(names: &Names<'_>) -> String {
    match (names.array_job_id, names.array_task_id) {
        (Some(_), Some(_)) => expand("slurm-%A_%a.out", names),
        (None, _) | (Some(_), None) => expand("slurm-%j.out", names),
    }
}

/// Replaces the patterns in a file name. A backslash anywhere switches all replacement off and is
/// itself removed; an unknown pattern stays as it is.
pub fn expand(name: &str, names: &Names<'_>) -> String {
    file_pattern::expand(name, |letter, width| replacement(letter, width, names))
}

/// Returns whether `%N` is the node name for a client's jobs. It is the host name before 25.11
/// (source: `fname_create`).
pub(crate) fn uses_node_name(client: Release) -> bool {
    client >= Release::V25_11
}

/// Replaces `%N` with `node`, and leaves the rest of the pattern for [`expand`].
pub(crate) fn with_node_name(name: &str, node: &str) -> String {
    if name.contains('\\') {
        return name.to_owned();
    }
    file_pattern::expand(name, |letter, _| (letter == 'N').then(|| node.to_owned()))
}

/// A host name without its domain.
pub fn short(hostname: &str) -> &str {
    hostname.split('.').next().unwrap_or(hostname)
}

pub(crate) fn replacement(letter: char, width: usize, names: &Names<'_>) -> Option<String> {
    let number = |value: u32| Some(format!("{value:0width$}"));
    match letter {
        '%' => Some("%".into()),
        'j' | 'J' => number(names.job_id),
        'A' => number(names.array_job_id.unwrap_or(names.job_id)),
        'a' => number(names.array_task_id.unwrap_or(u32::MAX - 1)),
        'b' => number(names.array_task_id.unwrap_or(u32::MAX - 1) % 10),
        'n' => number(names.node_rank),
        's' => Some("batch".into()),
        't' => number(0),
        'N' => Some(short(names.hostname).into()),
        'u' => Some(names.user_name.into()),
        'x' => Some(names.job_name.into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: Names<'static> = Names {
        job_id: 128,
        array_job_id: None,
        array_task_id: None,
        job_name: "fit",
        user_name: "alice",
        hostname: "n3.site",
        node_rank: 0,
    };

    #[test]
    fn patterns_are_replaced_as_sbatch_documents_them() {
        assert_eq!(expand("out-%j-%x-%u-%N.txt", &NAMES), "out-128-fit-alice-n3.txt");
        assert_eq!(expand("job%4j.out", &NAMES), "job0128.out");
        assert_eq!(expand("100%%-%j", &NAMES), "100%-128");
        assert_eq!(expand("%q%j%", &NAMES), "%q128");
        assert_eq!(default_output(&NAMES), "slurm-128.out");
    }

    #[test]
    fn a_backslash_switches_patterns_off() {
        assert_eq!(expand("a\\%j", &NAMES), "a%j");
    }

    #[test]
    fn the_node_name_replaces_only_its_own_symbol() {
        assert_eq!(with_node_name("%4j-%N-%3N-%%N-%", "a.b"), "%4j-a.b-a.b-%%N-");
        assert_eq!(with_node_name("a\\%N", "n1"), "a\\%N");
    }

    #[test]
    fn an_array_task_has_its_own_default() {
        let names = Names { array_job_id: Some(100), array_task_id: Some(4), ..NAMES };
        assert_eq!(default_output(&names), "slurm-100_4.out");
    }
}
