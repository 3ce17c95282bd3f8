//! The committed list of cases that differ.

use std::collections::BTreeSet;

use crate::replay::Outcome;

const HEADER: &str = "# Cases that differ from Slurm. Written by `flurm-corpus accept`.\n";

/// Returns a line for each differing case, with all of its differing fields.
pub(crate) fn list(outcomes: &[Outcome<'_>]) -> String {
    let mut text = HEADER.to_owned();
    for outcome in outcomes.iter().filter(|outcome| !outcome.differences.0.is_empty()) {
        let kinds: BTreeSet<_> =
            outcome.differences.0.iter().map(|it| (it.stage, &it.field)).collect();
        text.push_str(&outcome.case.id);
        text.extend(kinds.iter().map(|(stage, field)| format!(" {}:{field}", stage.name())));
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CORPUS, KNOWN, corpus, replay};

    #[test]
    fn cores_differ_from_slurm_in_exactly_the_known_cases() {
        let sites = corpus::read(CORPUS.as_ref()).unwrap();
        let outcomes = replay::all(&sites, &|_| true);
        assert!(outcomes.len() >= 2_000, "the corpus has only {} cases", outcomes.len());
        let (found, known) = (list(&outcomes), std::fs::read_to_string(KNOWN).unwrap());
        let [found, known] = [&found, &known].map(|text| text.lines().collect::<BTreeSet<_>>());
        let (new, stale) = (&found - &known, &known - &found);
        assert!(
            new.is_empty() && stale.is_empty(),
            "new differences: {new:#?}\nstale entries: {stale:#?}\n\
             see `cargo run -p flurm-corpus -- --help`"
        );
    }
}
