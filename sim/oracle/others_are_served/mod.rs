//! Checks that one user's flood of requests delays neither other users nor the nodes' reports.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use super::{Oracle, state};
use crate::workload::{FLOOD_ANSWERED, FLOODING};
use crate::world::history::{Answer, Effect, Gone, History};
use crate::world::{Nanos, SECOND};

/// Most requests of a flood that may be served while another user's submission is open: eight times
/// what one user may have in progress.
const OVERTAKEN_MAX: u64 = 512;
/// Time within which the end of a batch script shows in the queue.
const REPORTED_WITHIN: Nanos = 10 * SECOND;

/// A submission that is sent during a flood is accepted, and does not wait for the flood to drain.
/// The end of every batch script is reported promptly. Needs a run without faults.
pub(super) struct OthersAreServed;

impl Oracle for OthersAreServed {
    const NAME: &'static str = "others_are_served";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let (mut is_flooding, mut answered) = (false, 0);
        // The value of `answered` when each submission was first sent.
        let mut open: BTreeMap<&str, u64> = BTreeMap::new();
        let mut ended: BTreeMap<u32, Nanos> = BTreeMap::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Observed { what, value, .. } if what == FLOODING => {
                    is_flooding = *value > 0
                }
                Effect::Observed { what, value, .. } if what == FLOOD_ANSWERED => answered += value,
                Effect::Submitting { key, tries: 0 } if is_flooding => {
                    open.insert(key, answered);
                }
                Effect::Submitted { key, answer } => {
                    let Some(before) = open.remove(key.as_str()) else { continue };
                    if !matches!(answer, Answer::Accepted(_)) {
                        return Err((*at, format!("{key} was not accepted during a flood")));
                    }
                    let overtaken = answered - before;
                    if overtaken > OVERTAKEN_MAX {
                        return Err((
                            *at,
                            format!("{key} waited for {overtaken} requests of a flood"),
                        ));
                    }
                }
                Effect::Gone(process, Gone::Ended(_))
                    if process.task.is_none() && !process.left_behind =>
                {
                    ended.extend(process.job.map(|job| (job, *at)));
                }
                Effect::Listed { asked: requested, jobs, .. } => {
                    let is_due =
                        |job| ended.get(&job).is_some_and(|end| end + REPORTED_WITHIN < *requested);
                    let mut running = jobs.iter().filter(|job| {
                        state::base(job.state) == state::RUNNING && job.restarts == 0
                    });
                    if let Some(job) = running.find(|job| is_due(job.job)) {
                        return Err((*at, format!("the end of job {} is not reported", job.job)));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}
