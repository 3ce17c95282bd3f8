//! Checks that a job is listed with its script's exit code.

use std::collections::BTreeMap;

use super::{Oracle, last_sightings, state};
use crate::world::Nanos;
use crate::world::history::{Effect, Gone, History};

/// A FAILED job is listed with the exit code of its last script. If the code is lost with the step
/// daemon, the job counts as killed. Source: `ExitCode` in squeue(1) and sacct(1).
pub(super) struct ExitCodeIsReported;

/// Wait status reported when the real one is lost.
const KILLED: u32 = 9;

impl Oracle for ExitCodeIsReported {
    const NAME: &'static str = "exit_code_is_reported";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut last: BTreeMap<u32, (Nanos, u32)> = BTreeMap::new();
        for (at, effect) in history.effects() {
            if let Effect::Gone(process, Gone::Ended(status)) = effect
                && !process.left_behind
                && process.task.is_none()
                && let Some(job) = process.job
            {
                last.insert(job, (*at, *status));
            }
        }
        for job in history.values_of(crate::workload::NEEDS_NO_PROCESS) {
            last.remove(&(job as u32));
        }
        for (_, job) in last_sightings(history).into_values() {
            let failed = state::base(job.state) == state::FAILED && job.exit != KILLED;
            let Some((at, status)) = last.get(&job.job).filter(|_| failed) else { continue };
            let by_itself = status & 0x7f == 0 && *status != 0;
            if by_itself && *status != job.exit {
                let (id, reported, code) = (job.job, job.exit >> 8, status >> 8);
                let text =
                    format!("job {id} is shown with exit code {reported} and ended with {code}");
                return Err((*at, text));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, on, seen};
    use super::*;
    use crate::world::history::SeenJob;

    #[test]
    fn the_code_of_the_script_is_the_code_of_the_job() {
        let reported = |exit| {
            let history = HistoryBuilder::new().starts(&on(1, 7, "a")).ends(&on(1, 7, "a"), 3 << 8);
            let failed = SeenJob { exit, ..seen(7, 5) };
            history.then(Effect::Healed).listed(1, &[failed]).verdict::<ExitCodeIsReported>()
        };
        assert_eq!(reported(3 << 8), "fine");
        assert_eq!(reported(9), "fine");
        assert_eq!(reported(1 << 8), "job 7 is shown with exit code 1 and ended with 3");
    }
}
