//! A head pass: starts jobs from the head of the queue, between full passes.
//!
//! It reads the first classes of each lane and the nodes with free CPUs, and plans no new bookings.
//! Its cost follows the number of jobs that it starts.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Time};
use flurm_model::{Cluster, LimitUsage, Node, PriorityCalculator};

use super::class::Position;
use super::fronts::Front;
use super::sample::{GROWTH, Sample};
use super::{Backlog, Class};
use crate::pass::head::{HeadHints, HeadPass, Horizon, plan_head};
use crate::{Policy, STARTS_MAX, Snapshot};

/// No more classes of a lane are read once this many did not block it.
const CLASSES_MAX: usize = 2 * STARTS_MAX;
/// Number of classes of a lane that are sorted at first.
const SORTED_MIN: usize = 128;

/// The eligible classes of one lane, in queue order.
struct Lane<'b> {
    /// The first class that is not in the sample.
    next: Option<&'b Class>,
    rest: Box<dyn Iterator<Item = &'b Class> + 'b>,
    /// Number of classes in the sample.
    read: usize,
}

impl<'b> Lane<'b> {
    /// Returns `None` if there is no class.
    fn of(mut classes: impl Iterator<Item = &'b Class> + 'b) -> Option<Self> {
        Some(Self { next: Some(classes.next()?), rest: Box::new(classes), read: 0 })
    }

    /// Sorts only as many classes as are read.
    fn of_unsorted(mut classes: Vec<(Position, &'b Class)>) -> Option<Self> {
        let (mut at, mut sorted) = (0, 0);
        Self::of(std::iter::from_fn(move || {
            if at == sorted {
                let rest = &mut classes[at..];
                let count = (at * GROWTH).max(SORTED_MIN).min(rest.len());
                if count < rest.len() {
                    rest.select_nth_unstable_by_key(count, |(position, _)| *position);
                }
                rest[..count].sort_unstable_by_key(|(position, _)| *position);
                sorted += count;
            }
            let (_, class) = classes.get(at)?;
            at += 1;
            Some(*class)
        }))
    }

    /// Adds the next `count` classes to the sample, which `lanes` lanes share.
    fn read(&mut self, count: usize, lanes: usize, sample: &mut Sample<'b>) {
        let mut unread = self.next.into_iter().chain(&mut self.rest);
        let classes: Vec<&Class> = unread.by_ref().take(count).collect();
        self.next = unread.next();
        self.read += classes.len();
        sample.add(classes.iter().copied(), classes.len() * lanes);
    }

    /// The first job of the classes that are not in the sample.
    fn first_unread(&self) -> Option<JobId> {
        self.next.map(|class| class.front.job)
    }
}

impl Backlog {
    /// Starts jobs in queue order, reading twice `size` at first. A job that does not fit ends the pass
    /// for the nodes of its partition, unless `hints` tell where it will run or that it cannot.
    pub fn plan_head(
        &self,
        now: Time,
        policy: &Policy,
        hints: &HeadHints,
        size: usize,
    ) -> HeadPass {
        let cluster = &*self.cluster;
        let hints = if hints.are_outdated(cluster) { &HeadHints::default() } else { hints };
        let Some(mut snapshot) = head_snapshot(cluster, now, hints) else {
            return HeadPass::default();
        };
        let usage = LimitUsage::apart(cluster, now);
        let mut sample = Sample::new(self, now, size);
        let mut lanes = self.lanes(now, &sample.calculator);
        let count = lanes.len();
        for lane in &mut lanes {
            // A pass that reads only the `size` booked jobs would reach the next one, and repeat.
            lane.read((2 * size / count).max(1), count, &mut sample);
        }
        loop {
            let first_unread = |(at, lane): (usize, &Lane<'_>)| Some((lane.first_unread()?, at));
            let unread: BTreeMap<JobId, usize> =
                lanes.iter().enumerate().filter_map(first_unread).collect();
            snapshot.pending = sample.views(unread.keys().copied());
            let horizon = Horizon {
                is_last: &|job| sample.is_last(job),
                is_unread: &|job| unread.contains_key(&job),
            };
            let (pass, open, reached) =
                plan_head(&snapshot, usage.clone(), policy, hints, &horizon);
            let short = reached.iter().map(|job| unread[job]);
            let short: Vec<usize> = short.filter(|at| lanes[*at].read < CLASSES_MAX).collect();
            if open.is_empty() && short.is_empty() {
                return pass;
            }
            sample.read_more(&open);
            for at in short {
                let more = lanes[at].read * (GROWTH - 1);
                lanes[at].read(more, count, &mut sample);
            }
        }
    }

    fn lanes(&self, now: Time, calculator: &PriorityCalculator<'_>) -> Vec<Lane<'_>> {
        let is_eligible = move |class: &&Class| {
            flurm_base::work::tick();
            class.is_eligible(now)
        };
        if calculator.rules().is_none() {
            let lane = |fronts| {
                let classes = Iterator::map(fronts, |front: &Front| &self.classes[&front.key]);
                Lane::of(classes.filter(is_eligible))
            };
            return self.fronts.lanes().filter_map(lane).collect();
        }
        let mut lanes: Vec<Vec<(Position, &Class)>> = Vec::new();
        let mut current: &[u8] = &[];
        for (key, class) in self.classes.iter().filter(|(_, class)| is_eligible(class)) {
            let job = self.cluster.job(class.front.job).expect("indexed jobs exist");
            let position =
                Position { rank: -i64::from(calculator.queue_priority(job)), ..class.front };
            match lanes.last_mut().filter(|_| key.lane() == current) {
                Some(lane) => lane.push((position, class)),
                None => lanes.push(vec![(position, class)]),
            }
            current = key.lane();
        }
        lanes.into_iter().filter_map(Lane::of_unsorted).collect()
    }
}

/// Copies the nodes on which a job could start or has a booking in `hints`; `None` if all are full.
fn head_snapshot(cluster: &Cluster, now: Time, hints: &HeadHints) -> Option<Snapshot> {
    let shares = cluster.partitions().any(|partition| partition.conf.rows_max() > 1);
    let mut nodes: Vec<&Node> =
        if shares { cluster.nodes().collect() } else { cluster.nodes_with_room(&BTreeSet::new()) };
    if nodes.is_empty() {
        return None;
    }
    let booked = hints.booked_nodes(cluster);
    if !shares && !booked.is_empty() {
        nodes.extend(booked.iter().filter_map(|name| cluster.node(name)));
        nodes.sort_by_cached_key(|node| (node.index, &node.conf.name));
        nodes.dedup_by(|one, other| std::ptr::eq(*one, *other));
    }
    // Only bookings depend on when the running jobs end.
    let there = nodes.iter().filter(|_| !booked.is_empty());
    let mut ids = Vec::from_iter(there.flat_map(|node| cluster.job_ids_on(&node.conf.name)));
    ids.sort_unstable();
    ids.dedup();
    let running = Vec::from_iter(ids.into_iter().filter_map(|id| cluster.job(id)));
    let copy = if shares { Snapshot::resources } else { Snapshot::free_resources };
    let mut snapshot = copy(cluster, now, &nodes, &running);
    snapshot.room.ranks = cluster.ranks();
    Some(snapshot)
}
