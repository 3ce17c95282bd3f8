//! Checks that a job which is requeued again and again does not restart at full speed.

use std::collections::BTreeMap;

use super::Oracle;
use crate::world::history::{Effect, History};
use crate::world::{Nanos, SECOND};

/// The least back-off, less a second for the difference between the controllers' clocks.
const INTERVAL_MIN: Nanos = 4 * SECOND;

/// From a job's second attempt on, the next one starts at least 5 s later. An attempt begins after its
/// predecessor's script is gone, so that much time lies between one script's end and the start of
/// the next but one. For scenarios in which only `scontrol requeue` restarts jobs.
pub(super) struct RequeuesBackOff;

impl Oracle for RequeuesBackOff {
    const NAME: &'static str = "requeues_back_off";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut ends: BTreeMap<u32, Vec<Nanos>> = BTreeMap::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Gone(process, _) => {
                    let Some(job) = process.job else { continue };
                    ends.entry(job).or_default().push(*at);
                }
                Effect::Started(process) => {
                    let Some(job) = process.job else { continue };
                    let earlier = ends.get(&job).and_then(|ends| ends.iter().rev().nth(1));
                    if earlier.is_some_and(|end| *at < end + INTERVAL_MIN) {
                        return Err((*at, format!("job {job} restarts without backing off")));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, on};
    use super::*;

    #[test]
    fn only_the_third_attempt_has_to_wait() {
        let [a, b, c] = ["a", "b", "c"].map(|attempt| on(1, 7, attempt));
        let twice = || HistoryBuilder::new().starts(&a).ends(&a, 15).starts(&b).ends(&b, 15);
        let early = twice().starts(&c).verdict::<RequeuesBackOff>();
        assert_eq!(early, "job 7 restarts without backing off");
        assert_eq!(twice().later(5).starts(&c).verdict::<RequeuesBackOff>(), "fine");
    }
}
