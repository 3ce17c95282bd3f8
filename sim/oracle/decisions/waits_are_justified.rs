//! Every wait: in an undisturbed cluster, no job stays pending that could start, or preempt, without
//! delaying a job ahead of it.

use std::collections::BTreeMap;

use super::Verdict;
use crate::reference::{Entry, Model, NEVER, Queue, job_state};
use crate::world::{Nanos, SECOND};

/// The interval at which the queue is examined.
const TICK: Nanos = SECOND;
/// The number of entries that are examined, well below `bf_max_job_test`.
const DEPTH: usize = 20;

/// The booking of a job without a time limit can leave the next job without a start time. A job
/// behind both may then wait for `bf_interval`, as it would in Slurm.
fn backfill_delay(queue: &Queue<'_>, entry: &Entry<'_>) -> Nanos {
    let ahead = || {
        queue
            .entries
            .iter()
            .filter(|it| !std::ptr::eq(*it, entry) && !entry.is_certainly_ahead_of(it))
    };
    if ahead().count() > 1 && ahead().any(|it| it.length == NEVER) { 30 * SECOND } else { 0 }
}

pub(super) fn check(model: &Model<'_>) -> Verdict {
    let mut since = BTreeMap::new();
    for now in (1..model.end / TICK).map(|tick| tick * TICK) {
        let (earlier, at) = (std::mem::take(&mut since), model.moment(now));
        let has_pending = model.statuses(at).any(|(_, it)| it.base() == job_state::PENDING);
        let queue = (has_pending && model.is_calm(now - TICK, now)).then(|| model.queue(at));
        let Some(queue) = queue.flatten().filter(|it| it.is_predictable) else { continue };
        for entry in queue.entries.iter().take(DEPTH) {
            let Some(nodes) = queue.open_placement(entry) else { continue };
            let key = (entry.job, entry.task, entry.status.restarts);
            let first = *earlier.get(&key).unwrap_or(&now);
            since.insert(key, first);
            if now - first > model.reaction() + backfill_delay(&queue, entry) {
                let (job, secs) = (entry.job, (now - first) / SECOND);
                let text =
                    format!("job {job} has been able to start on nodes {nodes:?} for {secs} s");
                return Err((now, format!("{text}\n{queue}")));
            }
        }
    }
    Ok(())
}
