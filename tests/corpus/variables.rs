//! The environment variables that are recorded and compared.

use std::collections::BTreeMap;

pub(crate) type Variables<'a> = BTreeMap<&'a str, &'a str>;

const PREFIXES: [&str; 9] =
    ["SLURM", "SRUN_", "SBATCH_", "SALLOC_", "CUDA_", "GPU_", "ROCR_", "ZE_", "OMPI_"];

/// Returns the fixed value of a variable that depends on the machine or the moment. Only its
/// presence is compared.
fn placeholder(name: &str) -> Option<&'static str> {
    match name.strip_prefix("SLURM_")? {
        "TASK_PID" | "SRUN_COMM_PORT" | "STEP_LAUNCHER_PORT" => Some("1"),
        "JOB_START_TIME" | "JOB_END_TIME" | "PRIO_PROCESS" => Some("0"),
        "CONF" | "SUBMIT_DIR" => Some("/"),
        other if other.starts_with("JOB_SLUID") || other.starts_with("RLIMIT_") => Some("0"),
        _ => None,
    }
}

/// Selects the variables of Slurm and of GPUs from `NAME=value` entries.
pub(crate) fn of(entries: &[String]) -> Variables<'_> {
    let pairs = entries.iter().filter_map(|entry| entry.split_once('='));
    let pairs = pairs.filter(|(name, _)| PREFIXES.iter().any(|prefix| name.starts_with(prefix)));
    pairs.map(|(name, value)| (name, placeholder(name).unwrap_or(value))).collect()
}

/// Returns a line `NAME=value` for each variable to set, and `NAME` for each to unset.
pub(crate) fn changes(from: &Variables<'_>, to: &Variables<'_>) -> String {
    let unset = from.keys().filter(|name| !to.contains_key(*name)).map(|name| format!("{name}\n"));
    let set = to.iter().filter(|(name, value)| from.get(*name) != Some(value));
    unset.chain(set.map(|(name, value)| format!("{name}={value}\n"))).collect()
}

/// Applies the result of [`changes`].
pub(crate) fn apply<'a>(variables: &mut Variables<'a>, changes: &'a str) {
    for line in changes.lines() {
        match line.split_once('=') {
            Some((name, value)) => variables.insert(name, value),
            None => variables.remove(line),
        };
    }
}
