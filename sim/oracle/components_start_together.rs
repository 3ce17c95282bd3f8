//! Checks that the components of a heterogeneous job start together.

use std::collections::BTreeMap;

use super::{Oracle, state};
use crate::system::client::component_name;
use crate::workload::COMPONENTS;
use crate::world::Nanos;
use crate::world::history::{Effect, History, SeenJob};

/// In every listing, either all components of a job are pending or none is, and all exist until the
/// first one finishes. Source: heterogeneous_jobs.html, "Submitting Jobs".
pub(super) struct ComponentsStartTogether;

impl Oracle for ComponentsStartTogether {
    const NAME: &'static str = "components_start_together";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut jobs: BTreeMap<&str, u64> = BTreeMap::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Observed { who, what, value } if what == COMPONENTS => {
                    jobs.insert(who, *value);
                }
                Effect::Listed { jobs: listed, .. } => {
                    let listed = listed.iter().map(|job| (job.name.as_str(), job));
                    let listed: BTreeMap<&str, &SeenJob> = listed.collect();
                    let wrong = jobs.iter().find_map(|(key, count)| apart(&listed, key, *count));
                    wrong.map_or(Ok(()), |text| Err((*at, text)))?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Describes how a listed job violates this, if it does.
fn apart(listed: &BTreeMap<&str, &SeenJob>, key: &str, count: u64) -> Option<String> {
    let first = listed.get(key)?;
    let waits = |job: &SeenJob| state::base(job.state) == state::PENDING;
    for offset in 1..count as usize {
        let name = component_name(key, offset);
        match listed.get(name.as_str()) {
            Some(other) if waits(other) != waits(first) => {
                let (one, two) = (state::name(first.state), state::name(other.state));
                return Some(format!("job {key} is {one} while its component {offset} is {two}"));
            }
            None if !state::is_over(first.state) => {
                return Some(format!("component {offset} of job {key} does not exist"));
            }
            Some(_) | None => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, seen};
    use super::*;

    fn verdict(first: u32, second: Option<u32>) -> String {
        let mut jobs = vec![seen(1, first)];
        jobs.extend(second.map(|state| SeenJob { name: "k1+1".into(), ..seen(2, state) }));
        let note = Effect::Observed { who: "k1".into(), what: COMPONENTS.into(), value: 2 };
        HistoryBuilder::new().then(note).listed(1, &jobs).verdict::<ComponentsStartTogether>()
    }

    #[test]
    fn detects_split_or_missing_components() {
        assert_eq!(verdict(state::RUNNING, Some(state::RUNNING)), "fine");
        assert_eq!(verdict(state::PENDING, Some(state::PENDING)), "fine");
        assert_eq!(verdict(state::RUNNING, Some(state::COMPLETED)), "fine");
        let text = "job k1 is PENDING while its component 1 is RUNNING";
        assert_eq!(verdict(state::PENDING, Some(state::RUNNING)), text);
        let text = "component 1 of job k1 does not exist";
        assert_eq!(verdict(state::RUNNING, None), text);
        assert_eq!(verdict(state::COMPLETED, None), "fine");
    }
}
