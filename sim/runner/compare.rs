//! Runs one seed on every engine. The fault plan and workload are the same on all, but task order
//! and message timing differ, so verdicts are compared rather than traces.

use super::run_fresh;
use crate::engine::Engine;
use crate::run::{Failure, Keep, Outcome};
use crate::scenario::Scenario;

/// Returns the outcome on our own engine, marked as failed if the engines disagree.
pub(super) fn run(scenario: &Scenario, seed: u64) -> Outcome {
    let under = |engine: &Engine| run_fresh(*engine, scenario, seed, Keep::default());
    let mut outcomes: Vec<Outcome> = Engine::ALL.iter().map(under).collect();
    let names = Engine::ALL.iter().map(|engine| engine.name());
    let verdicts: Vec<_> = names.zip(outcomes.iter().map(|one| one.failure.as_ref())).collect();
    let difference = difference(&verdicts);
    let own = outcomes.swap_remove(0);
    Outcome { failure: difference.or(own.failure), ..own }
}

fn difference(verdicts: &[(&str, Option<&Failure>)]) -> Option<Failure> {
    let failed = verdicts.iter().filter(|(_, failure)| failure.is_some()).count();
    if failed == 0 || failed == verdicts.len() {
        return None;
    }
    let words = verdicts.iter().map(|(name, failure)| match failure {
        Some(failure) => format!("{name} fails ({failure})"),
        None => format!("{name} passes"),
    });
    Some(Failure::EnginesDiffer(words.collect::<Vec<_>>().join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_split_verdict_is_a_difference() {
        let failure = Failure::Panic("lost".into());
        assert_eq!(difference(&[("own", None), ("madsim", None)]), None);
        assert_eq!(difference(&[("own", Some(&failure)), ("madsim", Some(&failure))]), None);
        let split = difference(&[("own", None), ("madsim", Some(&failure))]).unwrap();
        assert_eq!(split.to_string(), "engines differ: own passes, madsim fails (panic: lost)");
    }
}
