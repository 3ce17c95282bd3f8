//! How often tasks are looked at.

/// Seconds between two looks at what tasks use, in `JobAcctGatherFrequency` and `--acctg-freq`: `30` or
/// `task=30,energy=5`; 0 for never, `None` where nothing is said of it (`acct_gather_parse_freq`).
pub fn task_frequency_s(text: &str) -> Option<u64> {
    let mut words = text.split(',').map(str::trim);
    let named = words
        .find_map(|word| word.strip_prefix("task=").or(word.parse::<u64>().ok().map(|_| word)));
    named.and_then(|seconds| seconds.parse().ok())
}
