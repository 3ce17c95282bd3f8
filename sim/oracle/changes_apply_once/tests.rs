//! Synthetic histories of one command.

use super::*;
use crate::oracle::test_support::HistoryBuilder;

fn verdict(errno: Option<u64>, times: u64) -> String {
    let observed =
        |what: &str, value| Effect::Observed { who: "x".into(), what: what.into(), value };
    let mut history = HistoryBuilder::new();
    if let Some(errno) = errno {
        history = history.then(observed(CHANGE_ANSWERED, errno));
    }
    history.then(observed(CHANGE_COUNTED, times)).verdict::<ChangesApplyOnce>()
}

#[test]
fn only_an_unanswered_command_may_have_no_effect() {
    assert_eq!([verdict(Some(0), 1), verdict(None, 0), verdict(None, 1)], ["fine"; 3]);
    assert_eq!(verdict(Some(0), 0), "`x` was acknowledged and had no effect");
    assert_eq!(verdict(None, 2), "`x` took effect 2 times");
    assert_eq!(verdict(Some(7), 1), "`x` was refused with error 7");
}
