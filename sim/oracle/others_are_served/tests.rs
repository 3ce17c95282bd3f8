//! Synthetic histories with a flood.

use super::*;
use crate::oracle::test_support::{HistoryBuilder, on, seen};

fn observed(what: &str, value: u64) -> Effect {
    Effect::Observed { who: "f0".into(), what: what.into(), value }
}

#[test]
fn a_submission_is_neither_refused_nor_left_behind_a_flood() {
    let verdict = |overtaken, answer| {
        HistoryBuilder::new()
            .then(observed(FLOODING, 1))
            .then(observed(FLOOD_ANSWERED, 900))
            .then(Effect::Submitting { key: "k1".into(), tries: 0 })
            .then(observed(FLOOD_ANSWERED, overtaken))
            .then(Effect::Submitted { key: "k1".into(), answer })
            .verdict::<OthersAreServed>()
    };
    assert_eq!(verdict(512, Answer::Accepted(1)), "fine");
    assert_eq!(verdict(513, Answer::Accepted(1)), "k1 waited for 513 requests of a flood");
    assert_eq!(verdict(0, Answer::None), "k1 was not accepted during a flood");
}

#[test]
fn the_end_of_a_script_is_reported_in_time() {
    let verdict = |seconds| {
        let ended = HistoryBuilder::new().starts(&on(1, 7, "a")).ends(&on(1, 7, "a"), 0);
        ended.later(seconds).listed(1, &[seen(7, state::RUNNING)]).verdict::<OthersAreServed>()
    };
    assert_eq!(verdict(10), "fine");
    assert_eq!(verdict(11), "the end of job 7 is not reported");
}
