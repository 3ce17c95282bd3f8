//! Resource limits of tasks and batch scripts.

/// The limits that clients propagate (slurm.conf(5), `PropagateResourceLimits`).
const NAMES: [&str; 10] =
    ["CPU", "FSIZE", "DATA", "STACK", "CORE", "RSS", "NPROC", "NOFILE", "MEMLOCK", "AS"];

/// Returns the soft limits of `SLURM_RLIMIT_*`, by name without prefix. Allocated memory bounds `RSS`,
/// which Linux ignores but from which programs learn their allocation (`ulimit -m`).
pub fn soft_limits(environment: &[String], memory_mb: u64) -> Vec<(String, u64)> {
    let limit = |entry: &String| {
        let (name, value) = entry.strip_prefix("SLURM_RLIMIT_")?.split_once('=')?;
        // `--propagate` prefixes the limits that the user named with `U`.
        let value = value.strip_prefix('U').unwrap_or(value).parse().ok()?;
        NAMES.contains(&name).then(|| (name.to_owned(), value))
    };
    let mut limits: Vec<(String, u64)> = environment.iter().filter_map(limit).collect();
    if memory_mb > 0 {
        limits.retain(|(name, _)| name != "RSS");
        limits.push(("RSS".to_owned(), memory_mb.saturating_mul(1 << 20)));
    }
    limits
}

/// Returns the limit of a task's address space in bytes: `VSizeFactor` percent of its step's memory.
pub fn address_space_max(conf: &flurm_conf::Conf, memory_mb: u64) -> Option<u64> {
    let bytes = memory_mb.saturating_mul(1 << 20).saturating_mul(conf.number("VSizeFactor")?) / 100;
    (bytes > 0).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_replaces_rss_and_unknown_limits_are_ignored() {
        let given = ["SLURM_RLIMIT_RSS=9", "SLURM_RLIMIT_CORE=U7", "SLURM_RLIMIT_NICE=1"];
        let limits = soft_limits(&given.map(str::to_owned), 2);
        assert_eq!(limits, [("CORE".to_owned(), 7), ("RSS".to_owned(), 2 << 20)]);
    }
}
