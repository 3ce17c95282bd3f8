//! Pending reasons (squeue(1), "Job Reason Codes"). A reason stays until a scheduler replaces it, so
//! it is checked only once the queue has been unchanged for a while.

use super::Verdict;
use crate::reference::job_state::PENDING;
use crate::reference::{Entry, Model, Moment, Queue, Truth, node_state};
use crate::world::history::Effect;

// slurm.h, `enum job_state_reason`.
const NONE: u32 = 0;
const PRIORITY: u32 = 1;
const DEPENDENCY: u32 = 2;
const RESOURCES: u32 = 3;
const HELD_ADMIN: u32 = 8;
const BEGIN_TIME: u32 = 9;
const LICENSES: u32 = 10;
const HELD_USER: u32 = 16;
const NEVER_SATISFIED: u32 = 39;

#[derive(Debug, PartialEq, Eq)]
enum Expected {
    OneOf(&'static [u32]),
    NoneOf(&'static [u32]),
}

pub(super) fn check(model: &Model<'_>) -> Verdict {
    for (now, effect) in model.history.effects() {
        let Effect::Listed { asked: requested, jobs, .. } = effect else { continue };
        let (from, to) =
            (model.moment(requested.saturating_sub(model.reaction())), model.moment(*now));
        if from.commits != to.commits
            || !model.is_calm(from.now, to.now)
            || jobs.iter().all(|it| it.state != PENDING)
        {
            continue;
        }
        let (Some(earlier), Some(queue)) = (model.queue(from), model.queue(to)) else { continue };
        for job in jobs.iter().filter(|it| it.state == PENDING) {
            let Some(reason) = job.reason.strip_prefix("reason ").and_then(|it| it.parse().ok())
            else {
                continue;
            };
            let expected = expect(&queue, job.job, to);
            let is_right = match expected {
                Some(Expected::OneOf(reasons)) => reasons.contains(&reason),
                Some(Expected::NoneOf(reasons)) => !reasons.contains(&reason),
                None => true,
            };
            // The main scheduler can stop at a job of a reservation, before it has seen the others.
            let may_be_unseen = reason == NONE
                && queue.entries.iter().any(|it| !it.request.reservation().is_empty());
            let is_settled = || {
                expected == expect(&earlier, job.job, from)
                    && !(matches!(reason, PRIORITY | RESOURCES) && has_new_head(&queue, to))
            };
            if !is_right && !may_be_unseen && is_settled() {
                return Err((
                    *now,
                    format!("job {} has reason {reason}, not {expected:?}\n{queue}", job.job),
                ));
            }
        }
    }
    Ok(())
}

/// Whether age may have changed the first job since the last commit. No event marks that, so the
/// reasons follow within `sched_interval`.
fn has_new_head(queue: &Queue<'_>, at: Moment) -> bool {
    let model = queue.model;
    let now = model.evidence.commits[at.commits - 1]
        .at
        .max(at.now.saturating_sub(crate::reference::MINUTE + model.reaction()));
    let head = |queue: &Queue<'_>| {
        let (first, rest) = queue.entries.split_first()?;
        rest.iter().all(|other| first.is_certainly_ahead_of(other)).then_some(first.job)
    };
    model.queue(Moment { now, ..at }).is_some_and(|earlier| head(&earlier) != head(queue))
}

fn expect(queue: &Queue<'_>, job: u32, at: Moment) -> Option<Expected> {
    let model = queue.model;
    let status = model.jobs.get(&job)?.at(at).filter(|it| it.restarts == 0)?;
    let request = model.request(status, at.now).filter(|it| it.reservation().is_empty())?;
    let partition = model.site.partition(&request.partitions.join(","))?;
    (model.admits(partition, request)
        && request.has_allowed_limit(model.site)
        && model.submissions[&status.submission].versions.len() == 1)
        .then_some(())?;
    let dependency = model.dependencies_met(status, request, status.tasks.first().copied(), at);
    Some(match (status.is_held, dependency, request.begin > at.now) {
        (true, ..) if request.dependency().is_empty() && request.begin == 0 => {
            Expected::OneOf(&[HELD_ADMIN, HELD_USER])
        }
        (false, Truth::No, false) => Expected::OneOf(&[DEPENDENCY, NEVER_SATISFIED]),
        (false, Truth::Yes, true) => Expected::OneOf(&[BEGIN_TIME]),
        _ => of_eligible(
            queue,
            queue.entries.iter().find(|it| it.job == job).filter(|it| it.eligible == Truth::Yes)?,
        ),
    })
}

fn of_eligible(queue: &Queue<'_>, entry: &Entry<'_>) -> Expected {
    let is_plain = |it: &Entry<'_>| {
        queue.must_be_booked(it)
            && it.request.required.is_empty()
            && it.request.licenses.is_empty()
            && it.request.throttle.is_none()
            && it.request.partitions.len() == 1
    };
    let first = &queue.entries[0];
    let is_blocked = queue.is_predictable
        && queue.reservations.is_empty()
        && !queue.model.enforces_limits()
        && queue.nodes.iter().all(|it| node_state::is_in_service(*it))
        && queue.holders.iter().all(|it| it.status.is_active() && it.status.grace_end.is_none())
        && queue.entries[1..].iter().all(|other| first.is_certainly_ahead_of(other))
        && is_plain(first)
        && is_plain(entry)
        && first.partition.name == entry.partition.name;
    if is_blocked && first.job == entry.job {
        Expected::OneOf(&[RESOURCES])
    } else if is_blocked {
        Expected::OneOf(&[PRIORITY])
    } else if entry.request.licenses.is_empty() {
        Expected::NoneOf(&[
            NONE,
            DEPENDENCY,
            NEVER_SATISFIED,
            HELD_ADMIN,
            HELD_USER,
            BEGIN_TIME,
            LICENSES,
        ])
    } else {
        Expected::NoneOf(&[NONE, DEPENDENCY, NEVER_SATISFIED, HELD_ADMIN, HELD_USER, BEGIN_TIME])
    }
}
