//! Queue order of pending jobs.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::iter;

use flurm_base::JobId;
use flurm_base::panics::{Place, fault_point};
use flurm_model::{Hold, Ranks};

use crate::{JobView, PartitionView, Snapshot};

pub(crate) type Entry<'s> = (&'s JobView, &'s PartitionView);

/// Returns (job, partition) pairs: those in a reservation first, then by tier, priority and age.
/// QOS preemption order takes precedence over these, and expediting over all (`sort_job_queue2`).
pub(crate) fn queue(snapshot: &Snapshot) -> Vec<Entry<'_>> {
    let by_name: BTreeMap<&str, &PartitionView> =
        snapshot.partitions.iter().map(|view| (view.conf.name.as_str(), view)).collect();
    let mut entries: Vec<(u32, &JobView, &PartitionView)> =
        Vec::with_capacity(snapshot.pending.len());
    let views = snapshot.pending.iter().flat_map(|job| iter::once(job).chain(&job.elsewhere));
    for job in views {
        fault_point(Place::Queue, &job.spec.name);
        for (nth, name) in job.partitions.iter().enumerate() {
            let Some(partition) = by_name.get(name.as_str()) else { continue };
            let priority = job.priorities.get(nth).copied().unwrap_or(job.priority);
            entries.push((priority, job, partition));
        }
    }
    entries.sort_by_key(|(priority, job, partition)| {
        let tier = partition.conf.priority_tier;
        let tier =
            Reverse(if flurm_base::planted::is("sched_inverts_tiers") { !tier } else { tier });
        // A requeued victim in a reservation must not get ahead of its preemptor.
        let rank = snapshot.room.ranks.are_tiers().then_some(tier);
        (
            rank,
            job.spec.requests.reservation.is_none(),
            tier,
            Reverse(*priority),
            job.submit,
            job.id,
        )
    });
    if flurm_base::planted::is("sched_serves_the_newest_first") {
        entries.reverse();
    }
    let entries = entries.into_iter().map(|(_, job, partition)| (job, partition)).collect();
    let mut entries = by_rank(entries, &snapshot.room.ranks);
    if !flurm_base::planted::is("sched_ignores_expediting") {
        entries.sort_by_key(|(job, _)| !job.spec.is_expediting());
    }
    entries
}

/// Whether only priority and age decide the order of two adjacent entries.
pub(crate) fn is_same_level(one: &Entry<'_>, other: &Entry<'_>) -> bool {
    let level = |(job, partition): &Entry<'_>| {
        let is_reserved = job.spec.requests.reservation.is_some();
        (job.spec.is_expediting(), is_reserved, partition.conf.priority_tier)
    };
    level(one) == level(other)
}

/// Returns up to `most` jobs from the head of the queue, skipping held and dependent ones.
///
/// A pass over only these jobs treats them as a full pass would, since later jobs never affect
/// earlier ones. The list ends before the first hetjob, whose components need not be adjacent.
pub fn first_in_line(snapshot: &Snapshot, most: usize) -> Vec<JobId> {
    let mut first: Vec<JobId> = Vec::new();
    for (job, _) in queue(snapshot) {
        if first.len() >= most || job.het.is_some() {
            break;
        }
        let waits = job.hold != Hold::None || job.depends.is_some();
        if !waits && !first.contains(&job.id) {
            first.push(job.id);
        }
    }
    first
}

/// Moves each job ahead of all jobs it can preempt, otherwise preserving order. Without this a
/// requeued victim could restart and be preempted again indefinitely.
fn by_rank<'s>(entries: Vec<Entry<'s>>, ranks: &Ranks) -> Vec<Entry<'s>> {
    // All entries of a QOS list move together, so that they keep their order.
    let qos = |entry: &Entry<'s>| {
        let height = |name: &str| ranks.below(name).map(|below| below.len());
        let higher = |one, other| if height(other) > height(one) { other } else { one };
        entry.0.spec.qos_choices().reduce(higher).unwrap_or_default().to_owned()
    };
    let mut first: BTreeMap<String, usize> = BTreeMap::new();
    if ranks.are_by_qos() {
        for (at, entry) in entries.iter().enumerate() {
            first.entry(qos(entry)).or_insert(at);
        }
    }
    // First queue index among the QOS it can preempt, and their number; a larger number sorts
    // first.
    let lift = |name: &String| {
        let below = ranks.below(name)?;
        let place = below.iter().filter_map(|other| first.get(other)).min()?;
        Some((*place, below.len()))
    };
    let lifted: BTreeMap<&String, (usize, usize)> =
        first.keys().filter_map(|name| Some((name, lift(name)?))).collect();
    if lifted.is_empty() {
        return entries;
    }
    let key = |(at, entry): (usize, &Entry<'s>)| {
        let (place, height) = lifted.get(&qos(entry)).copied().unwrap_or((at, 0));
        (place.min(at), Reverse(height), at)
    };
    let mut order: Vec<_> = entries.iter().enumerate().map(key).collect();
    order.sort_unstable();
    order.into_iter().map(|(_, _, at)| entries[at]).collect()
}
