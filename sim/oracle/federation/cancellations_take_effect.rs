//! Checks that a cancellation reaches the cluster that runs the job.

use std::collections::BTreeMap;

use crate::oracle::Oracle;
use crate::world::history::{Answer, Effect, History, JobProcess};
use crate::world::{Nanos, SECOND};

/// Time for elections, the timeout of a call between clusters, and `KillWait`.
const DELAY_MAX: Nanos = 40 * SECOND;

/// Once a cancellation is acknowledged and the faults have ended, the job has no process after
/// [`DELAY_MAX`]. No cancelled job may be requeued. Source: docs/decisions/federation.md.
pub(in crate::oracle) struct CancellationsTakeEffect;

impl Oracle for CancellationsTakeEffect {
    const NAME: &'static str = "cancellations_take_effect";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let Some(healed) = history.healed_at() else { return Ok(()) };
        let mut deadlines: BTreeMap<u32, Nanos> = BTreeMap::new();
        let mut live: Vec<&JobProcess> = Vec::new();
        for (at, effect) in history.effects() {
            if let Effect::Started(process) = effect {
                live.push(process);
            }
            for process in &live {
                let is_late = |job: &u32| deadlines.get(job).is_some_and(|deadline| deadline < at);
                if let Some(job) = process.job.filter(is_late) {
                    let node = history.machine_name(process.machine);
                    return Err((*at, format!("job {job} was cancelled and runs on {node}")));
                }
            }
            match effect {
                Effect::Cancelled { job, answer: Answer::Done } => {
                    deadlines.entry(*job).or_insert(healed.max(*at) + DELAY_MAX);
                }
                Effect::Gone(process, _) => live.retain(|other| *other != process),
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::test_support::{HistoryBuilder, on};

    const LATE: &str = "job 7 was cancelled and runs on n2";

    fn cancelled(answer: Answer) -> HistoryBuilder {
        HistoryBuilder::federated().then(Effect::Cancelled { job: 7, answer })
    }

    #[test]
    fn the_delay_counts_from_healing() {
        let script = on(2, 7, "a");
        let ends_after = |answer, seconds| {
            let healed = cancelled(answer).starts(&script).later(100).then(Effect::Healed);
            healed.later(seconds).ends(&script, 15).verdict::<CancellationsTakeEffect>()
        };
        assert_eq!(ends_after(Answer::Done, 30), "fine");
        assert_eq!(ends_after(Answer::Done, 50), LATE);
        assert_eq!(ends_after(Answer::None, 50), "fine");
    }

    #[test]
    fn a_late_start_is_caught() {
        let history = cancelled(Answer::Done).then(Effect::Healed).later(50).starts(&on(2, 7, "a"));
        assert_eq!(history.verdict::<CancellationsTakeEffect>(), LATE);
    }
}
