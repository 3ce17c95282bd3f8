//! Runs a case on the pure cores, in simulated time.
//!
//! The output of a command is the `Debug` form of its result, as `field=value` words.

mod commands;
mod leader;
mod queries;
mod site;
mod submission;

use self::leader::Leader;
use crate::case::Case;

pub(crate) fn run(case: &Case) {
    let mut leader = Leader::new(site::Site::of(case));
    for step in &case.steps {
        let words: Vec<&str> = step.command.split_whitespace().collect();
        let (user, words) = match words.as_slice() {
            ["as", user, rest @ ..] => (*user, rest),
            all => (if step.as_root { "root" } else { "alice" }, all),
        };
        let output = as_words(&leader.command(user, words));
        let unmet = step.unmet(&output);
        let is_refused = step.expected.is_empty() && output.starts_with("refused");
        assert!(
            unmet.is_empty() && !is_refused,
            "{}: expected {unmet:?} in: {}",
            step.command,
            excerpt(&output, &unmet)
        );
        leader.settle();
    }
}

fn as_words(debug: &str) -> String {
    let text = debug.replace("Some(", "").replace("UnixTime(", "").replace(": ", "=");
    text.replace(['"', '[', ']', ')'], "").replace(", ", " ").replace('(', " ")
}

/// Returns the start of the output, and the fields that the patterns name.
fn excerpt(output: &str, patterns: &[&str]) -> String {
    const WORDS: usize = 12;
    let key = |word: &str| word.trim_start_matches('!').split('=').next().map(str::to_owned);
    let is_named = |word: &&str| patterns.iter().any(|pattern| key(pattern) == key(word));
    let words = output.split_whitespace();
    words
        .clone()
        .take(WORDS)
        .chain(words.skip(WORDS).filter(is_named))
        .collect::<Vec<_>>()
        .join(" ")
}
