//! Which oracles judge a run: all whose premise it meets, and those that its scenario lists whatever
//! their premise, except those that it switches off.

mod premises;

use super::decisions::CHECKS;
use super::{NAMES, Violation, judge};
use crate::reference::Model;
use crate::world::history::History;

/// The oracles that read the accounting stores.
const OF_STORES: [&str; 4] =
    ["attempts_are_recorded", "rollups_add_up", "stores_agree", "records_match"];

/// Splits an entry `not NAME: REASON` of `expect.oracles`.
pub(super) fn switched_off(entry: &str) -> Option<(&str, &str)> {
    entry.strip_prefix("not ").map(|rest| rest.split_once(':').unwrap_or((rest, "")))
}

/// Validates `expect.oracles`.
pub(crate) fn validate(entries: &[String]) -> Result<(), String> {
    entries.iter().try_for_each(|entry| match switched_off(entry) {
        None if super::NAMES.contains(&entry.as_str()) => Ok(()),
        Some((name, _)) if entries.iter().any(|it| it == name) => {
            Err(format!("oracle `{name}` is both listed and switched off"))
        }
        Some((name, reason)) if NAMES.contains(&name) => match reason.trim() {
            "" => Err(format!("`{entry}` needs a reason, as in `not {name}: REASON`")),
            _ => Ok(()),
        },
        _ => Err(format!("unknown oracle `{entry}`; expected one of {}", NAMES.join(", "))),
    })
}

fn first_violation(
    names: &[&'static str],
    entries: &[String],
    history: &History,
) -> Option<Violation> {
    let is_named =
        |name: &str| entries.iter().any(|it| switched_off(it).map_or(&**it, |off| off.0) == name);
    let (run, model) = (premises::Run::of(history), Model::new(history));
    names.iter().filter(|name| !is_named(name) && run.meets_premise_of(name)).find_map(|name| {
        let Some((oracle, check)) = CHECKS.iter().find(|(it, _)| it == name) else {
            return judge(name, history);
        };
        check(model.as_ref()?).err().map(|(at, text)| Violation { oracle, at, text })
    })
}

/// Runs the oracles that `entries` do not name.
pub(crate) fn check_defaults(entries: &[String], history: &History) -> Option<Violation> {
    first_violation(NAMES, entries, history)
}

/// Whether the last reading of the accounting stores satisfies the oracles.
pub(crate) fn stores_pass(entries: &[String], history: &History) -> bool {
    entries.iter().all(|name| judge(name, history).is_none())
        && first_violation(&OF_STORES, entries, history).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::test_support::{HistoryBuilder, on};

    #[test]
    fn an_oracle_is_on_unless_switched_off_with_a_reason() {
        let run = HistoryBuilder::new().starts(&on(1, 7, "a")).starts(&on(2, 7, "b"));
        assert_eq!(check_defaults(&[], run.history()).unwrap().oracle, "no_double_launch");
        let off = ["not no_double_launch: RequeueOnTimeout allows it".to_owned()];
        assert_eq!(validate(&off), Ok(()));
        assert_eq!(check_defaults(&off, run.history()), None);
        for (entry, error) in [
            ("not no_double_launch", "needs a reason"),
            ("not no_double_launch: ", "needs a reason"),
            ("not this: why", "unknown oracle"),
        ] {
            assert!(validate(&[entry.into()]).unwrap_err().contains(error), "{entry}");
        }
        assert!(
            validate(&[off[0].clone(), "no_double_launch".into()]).unwrap_err().contains("both")
        );
    }
}
