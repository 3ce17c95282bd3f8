//! The sampling interval of task accounting.

/// Parses the task sampling interval in seconds from `JobAcctGatherFrequency` or `--acctg-freq`,
/// such as `30` or `task=30,energy=5` (`acct_gather_parse_freq`). 0 disables sampling; `None` means
/// unspecified.
pub fn task_frequency_s(text: &str) -> Option<u64> {
    let mut words = text.split(',').map(str::trim);
    let named = words
        .find_map(|word| word.strip_prefix("task=").or(word.parse::<u64>().ok().map(|_| word)));
    named.and_then(|seconds| seconds.parse().ok())
}
