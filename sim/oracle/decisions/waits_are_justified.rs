//! Every wait: in an undisturbed cluster, no job stays pending that could start, or preempt, without
//! delaying a job ahead of it.

use std::collections::BTreeMap;

use super::Verdict;
use crate::reference::{Entry, MINUTE, Model, Moment, NEVER, Queue, job_state};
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

/// Whether age alone has moved `entry` ahead of another job, within the last minute and since the
/// last commit. No event announces that, and Slurm would notice only after `PriorityCalcPeriod`.
fn has_just_overtaken(queue: &Queue<'_>, entry: &Entry<'_>, at: Moment) -> bool {
    let model = queue.model;
    let settled = model.moment(at.now.saturating_sub(model.reaction())).commits.max(1);
    let now = model.evidence.commits[settled - 1]
        .at
        .max(at.now.saturating_sub(MINUTE + model.reaction()));
    let Some(earlier) = model.queue(Moment { commits: settled, now }) else { return false };
    let before = |later: &Entry<'_>| {
        earlier.entries.iter().find(|it| {
            (it.job, it.task, &it.partition.name) == (later.job, later.task, &later.partition.name)
        })
    };
    let mut behind =
        queue.entries.iter().filter(|it| entry.is_certainly_ahead_of(it)).filter_map(before);
    before(entry).is_some_and(|own| behind.any(|other| !own.is_certainly_ahead_of(other)))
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
            if now - first > model.reaction() + backfill_delay(&queue, entry)
                && !has_just_overtaken(&queue, entry, at)
            {
                let (job, secs) = (entry.job, (now - first) / SECOND);
                let text =
                    format!("job {job} has been able to start on nodes {nodes:?} for {secs} s");
                return Err((now, format!("{text}\n{queue}")));
            }
        }
    }
    Ok(())
}
