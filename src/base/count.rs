//! GRES counts in `gres.conf` and `--gres`.

/// Parses a count with an optional, case-insensitive `K`, `M`, `G`, `T` or `P` suffix (powers of
/// 1024; sbatch(1) `--gres`). Returns `None` if it is malformed or overflows.
pub fn parse(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let power = match text[digits.len()..].to_ascii_lowercase().as_str() {
        "" => 0,
        "k" => 1,
        "m" => 2,
        "g" => 3,
        "t" => 4,
        "p" => 5,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(1024_u64.checked_pow(power)?)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn suffixes_multiply() {
        for (text, count) in
            [("0", Some(0)), ("7", Some(7)), ("2k", Some(2048)), ("1P", Some(1 << 50))]
        {
            assert_eq!(parse(text), count, "{text}");
        }
    }

    #[test]
    fn invalid_counts_are_rejected() {
        for text in ["", "k", "-1", "1x", "1kk", "1.5", "16385P", "99999999999999999999"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
