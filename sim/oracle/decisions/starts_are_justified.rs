//! Every start: the job was eligible, gets what it asked for, fits, respects reservations and
//! limits, and delays no job ahead of it.

use flurm_wire::NO_VAL;

use super::{Verdict, of_job, same};
use crate::reference::{
    Change, Coverage, Entry, Holder, MINUTE, Model, Moment, NEVER, Plan, Queue, Request, Truth,
    node_state,
};
use crate::world::SECOND;
use crate::world::evidence::CommitKind;

/// The number of jobs ahead whose bookings are searched.
const DEPTH: usize = 3;
/// The time limit that backfill gives to a job without one.
const YEAR_MIN: u64 = 365 * 24 * 60;

pub(super) fn check(model: &Model<'_>) -> Verdict {
    let mut starts: Vec<&Change<'_>> = model.changes().filter(|it| it.is_start()).collect();
    starts.sort_by_key(|start| start.index);
    for batch in starts.chunk_by(|a, b| a.index == b.index) {
        for start in batch {
            let Some(request) = model.steady_request(start) else { continue };
            is_eligible(model, start, request)
                .and_then(|()| has_its_resources(model, start, request))
                .and_then(|()| respects_reservations(model, start, request))
                .and_then(|()| fits(model, start, batch))
                .and_then(|()| {
                    model.at_some_origin(start.index, |at| delays_none(model, start, batch, at))
                })
                .and_then(|()| {
                    model.at_some_origin(start.index, |at| {
                        let packed = || joins_similar_jobs(model, start, at);
                        has_lowest_weight(model, start, at).or_else(packed).or(Some(Ok(())))
                    })
                })
                .map_err(of_job(start.job, start.commit.at))?;
        }
    }
    Ok(())
}

fn is_eligible(model: &Model<'_>, start: &Change<'_>, request: &Request) -> Result<(), String> {
    let status = start.after;
    let before = start.before.ok_or("it starts without having been pending")?;
    let partition = model.site.partition(&status.partition).ok_or("its partition is unknown")?;
    let task = status.tasks.first().copied();
    ensure!(task.is_none_or(|task| before.tasks.contains(&task)), "task {task:?} was not pending");
    let (verdict, why) = model.eligibility((before, task), request, partition, start.moment());
    ensure!(verdict != Truth::No, "it starts although {why}");
    for node in status.nodes().into_iter().filter(|node| *node < model.site.nodes.len()) {
        let (name, state) =
            (&model.site.nodes[node].name, model.evidence.commits[start.index - 1].nodes[node]);
        ensure!(node_state::is_in_service(state), "it starts on {name} in state {state:#x}");
        ensure!(partition.nodes.contains(&node), "{name} is not in its partition");
        ensure!(request.suitable.contains(&node), "{name} is excluded or lacks a feature");
    }
    let (requested, given) = (request.time_limit(partition), status.time_limit_min.map(u64::from));
    match request.time_min() {
        Some(least) => {
            let most = requested.into_iter().chain(request.time_limit_max(partition)).min();
            let range = least..=most.unwrap_or(u64::MAX);
            ensure!(range.contains(&given.unwrap_or(u64::MAX)), "its time limit is {given:?}");
        }
        None if request.desc.time_limit == NO_VAL && !model.has_default_limit(status) => {}
        None => same("its time limit", given.filter(|it| *it != YEAR_MIN), requested)?,
    }
    Ok(())
}

fn has_its_resources(
    model: &Model<'_>,
    start: &Change<'_>,
    request: &Request,
) -> Result<(), String> {
    let nodes = start.after.nodes();
    same("its number of nodes", nodes.len(), request.nodes)?;
    ensure!(request.required.iter().all(|it| nodes.contains(it)), "it lacks a node that it named");
    for share in &start.after.shares {
        ensure!(share.cpus >= request.cpus_per_node, "it has too few CPUs: {share:?}");
        ensure!(share.gpus >= request.gpus_per_node, "it has too few GPUs: {share:?}");
        if model.site.coverage == Coverage::Queue {
            let node = model.site.nodes.get(share.node).ok_or("one of its nodes is unknown")?;
            same("its share of CPUs, memory and GPUs", share.amount(), request.allocated_on(node))?;
        }
    }
    Ok(())
}

fn respects_reservations(
    model: &Model<'_>,
    start: &Change<'_>,
    request: &Request,
) -> Result<(), String> {
    let (from, now) = (start.commit.decided, start.commit.at);
    let length = start.after.time_limit_min.map_or(NEVER, |minutes| u64::from(minutes) * MINUTE);
    let certain = model.reservations.iter().filter(|it| it.exists(from, now) == Truth::Yes);
    for reservation in certain.filter(|_| model.has_true_clocks) {
        let name = &reservation.name;
        for node in start.after.nodes() {
            if name == request.reservation() {
                ensure!(reservation.overlaps(node, from, now), "it starts outside of {name}");
            } else {
                let end = (from + length).saturating_sub(SECOND);
                ensure!(!reservation.overlaps(node, now, end), "it runs into reservation {name}");
            }
        }
    }
    Ok(())
}

fn holder<'m>(model: &'m Model<'m>, start: &Change<'m>, at: Moment) -> Option<Holder<'m>> {
    model.holder(start.job, start.after, Moment { commits: start.index + 1, ..at })
}

fn entry<'m>(queue: &Queue<'m>, start: &Change<'_>) -> Option<Entry<'m>> {
    let is_own =
        |it: &&Entry<'_>| it.is_task(start.after) && it.partition.name == start.after.partition;
    queue.entries.iter().find(is_own).copied()
}

fn fits(model: &Model<'_>, start: &Change<'_>, batch: &[&Change<'_>]) -> Result<(), String> {
    let at = start.moment();
    let Some(mut queue) = model.queue(at) else { return Ok(()) };
    let others = batch.iter().filter(|other| other.job != start.job);
    queue.holders.extend(others.filter_map(|other| holder(model, other, at)));
    let plan = Plan::new(&queue, |_| true);
    for share in &start.after.shares {
        ensure!(plan.has_room(share.node, share.amount(), at.now, at.now), "{share:?} is not free");
    }
    // A job that started after this one may be exempt from a limit through its QOS.
    let qos = model.request(start.after, at.now).map(|it| &it.qos);
    let counts = |it: &&Holder<'_>| {
        Some(&it.request.qos) == qos || batch.iter().all(|other| other.job != it.job)
    };
    let active: Vec<_> =
        queue.holders.iter().filter(|it| it.status.is_active()).filter(counts).collect();
    match entry(&queue, start).and_then(|entry| model.exceeded_limit(&entry, &active)) {
        Some(limit) => Err(format!("its start exceeds {limit}")),
        None => Ok(()),
    }
}

/// Whether the pass placed this job too, but `apply` refused its start, as after a cancellation.
fn was_refused(entry: &Entry<'_>, start: &Change<'_>, batch: &[&Change<'_>]) -> bool {
    let CommitKind::Pass { proposed } = &start.commit.kind else { return false };
    let started = batch.iter().filter(|it| it.after.submission == entry.status.submission);
    proposed.iter().filter(|job| **job == entry.job).count() > started.count()
}

/// Returns `None` if the job was not eligible at that moment.
fn delays_none(
    model: &Model<'_>,
    start: &Change<'_>,
    batch: &[&Change<'_>],
    at: Moment,
) -> Option<Result<(), String>> {
    let Some(mut queue) = model.queue(at).filter(|it| it.is_predictable) else {
        return Some(Ok(()));
    };
    let (own, mut started) = (entry(&queue, start)?, holder(model, start, at)?);
    started.until = started.until.min(model.reserved_until(own.request));
    for other in batch {
        if entry(&queue, other).is_some_and(|theirs| theirs.is_certainly_ahead_of(&own)) {
            queue.holders.extend(holder(model, other, at));
            queue.just_started.push(other.job);
            queue.entries.retain(|it| !it.is_task(other.after));
        }
    }
    let entries = &queue.entries;
    let leads = |nth: &usize| {
        let mut behind = entries[nth + 1..].iter().chain([&own]);
        let has_started = batch.iter().any(|it| entries[*nth].is_task(it.after));
        !has_started
            && !was_refused(&entries[*nth], start, batch)
            && behind.all(|other| entries[*nth].is_certainly_ahead_of(other))
    };
    let mut ahead: Vec<&Entry<'_>> =
        (0..entries.len().min(DEPTH)).take_while(leads).map(|nth| &entries[nth]).collect();
    if model.site.learns_run_times() {
        // Within a tier, only the first waiting job is protected, and not from jobs that end in time.
        let is_peer = |it: &Entry<'_>| it.partition.tier == own.partition.tier;
        let peers = ahead.iter().position(|it| is_peer(it));
        ahead.truncate(peers.map_or(ahead.len(), |first| first + 1));
        let limit = ahead.last().filter(|it| is_peer(it)).map(|it| model.delay_limit(it, at));
        let mut ends = batch.iter().filter_map(|other| holder(model, other, at)).map(|it| it.until);
        if ends.any(|end| Some(end.saturating_sub(model.reaction())) <= limit) {
            ahead.pop();
        }
    }
    let mut after = queue.clone();
    after.holders.push(started);
    let is_overtaken = |other: &&Entry<'_>| {
        // A job blocks nothing if earlier ones withhold the nodes that it needs.
        let mut earlier = ahead.iter().take_while(|it| !std::ptr::eq(**it, *other));
        let is_blocking = !model.site.backfills()
            && earlier.all(|it| {
                it.partition.name == other.partition.name && it.request.required.is_empty()
            })
            && queue.must_be_booked(other)
            && other.request.required.is_empty()
            && (&other.partition.name, other.request.reservation())
                == (&own.partition.name, own.request.reservation())
            && Plan::new(&queue, |_| true).placements(other, at.now).is_empty();
        let loses_its_place = || {
            let fits = |queue| !Plan::new(queue, |_| true).placements(other, at.now).is_empty();
            fits(&queue) && (after.is_limited(other) == Truth::Yes || !fits(&after))
        };
        is_blocking || queue.open_placement(other).is_some() && loses_its_place()
    };
    let is_fair = !ahead.iter().any(is_overtaken)
        && (!model.site.backfills() || Plan::new(&queue, |_| true).admits(&started, &ahead));
    flurm_base::sometimes!(!ahead.is_empty(), "the reference model judged a backfilled job");
    let jobs: Vec<u32> = ahead.iter().map(|it| it.job).collect();
    Some(is_fair.then_some(()).ok_or_else(|| {
        format!(
            "its start on nodes {:?} delays one of the jobs {jobs:?}\n{queue}",
            start.after.nodes()
        )
    }))
}

/// A job that has the queue to itself gets the node of the lowest `Weight` that it fits on.
fn has_lowest_weight(
    model: &Model<'_>,
    start: &Change<'_>,
    at: Moment,
) -> Option<Result<(), String>> {
    let [chosen] = start.after.nodes()[..] else { return None };
    let weight =
        |node| model.weight(node, at.now.saturating_sub(model.reaction()), start.commit.at);
    let own_weight = weight(chosen).filter(|weight| *weight > 1)?;
    let queue = model.queue(at).filter(|it| it.is_predictable && it.reservations.is_empty())?;
    let own = entry(&queue, start).filter(|_| queue.entries.len() == 1)?;
    // Alternative features are tried in turn, and victims may have been chosen for it.
    let is_plain = !own.request.desc.features.as_deref().unwrap_or_default().contains('|')
        && queue.holders.iter().all(|it| it.status.is_active() && !model.may_preempt(&own, it));
    is_plain.then_some(())?;
    let mut others = Plan::new(&queue, |_| true).placements(&own, at.now).into_iter().flatten();
    let lighter = others.find(|node| weight(*node).is_some_and(|it| it < own_weight))?;
    Some(Err(format!("node {lighter} has a lower weight than its node {chosen}\n{queue}")))
}

/// With `pack_by_end_time`, a job that has the queue to itself and needs part of one node outlasts
/// that node's jobs no more than it would those of another busy node.
fn joins_similar_jobs(
    model: &Model<'_>,
    start: &Change<'_>,
    at: Moment,
) -> Option<Result<(), String>> {
    model.site.options.has("SchedulerParameters", "pack_by_end_time").then_some(())?;
    let [chosen] = start.after.nodes()[..] else { return None };
    let queue = model.queue(at).filter(|it| it.is_predictable && it.reservations.is_empty())?;
    let own = entry(&queue, start).filter(|it| queue.entries.len() == 1 && it.length < NEVER)?;
    let is_plain = !own.request.is_exclusive()
        && own.request.desc.features.is_none()
        && queue.holders.iter().all(|it| it.status.is_active() && !model.may_preempt(&own, it));
    is_plain.then_some(())?;
    let excess = |node: usize| {
        let there = queue.holders.iter().filter(|it| it.status.nodes().contains(&node));
        there.map(|it| (at.now + own.length).saturating_sub(it.until)).min()
    };
    let weight =
        |node| model.weight(node, at.now.saturating_sub(model.reaction()), start.commit.at);
    let is_better = |node: &usize| {
        let gains = |other| excess(chosen).is_none_or(|own| other + model.reaction() < own);
        weight(chosen).is_some()
            && weight(*node) == weight(chosen)
            && excess(*node).is_some_and(gains)
    };
    let better = Plan::new(&queue, |_| true)
        .placements(&own, at.now)
        .into_iter()
        .flatten()
        .find(is_better)?;
    Some(Err(format!(
        "the jobs on node {better} end closer to it than on its node {chosen}\n{queue}"
    )))
}
