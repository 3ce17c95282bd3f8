//! Scheduling in time that does not grow with the length of the queue.
//!
//! A [`Backlog`] groups the pending jobs into classes of equal requests. Free resources only shrink
//! during a pass, so once a job neither starts nor gets a booking, the same holds for all later
//! members of its class. A pass therefore reads only the first members of each class, and is
//! repeated with more of them if the last one had an effect.

pub(crate) mod capacity;
mod class;
mod fronts;
pub(crate) mod full;
pub(crate) mod head;
mod sample;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use flurm_base::{CowSet, JobId, Time};
use flurm_model::{Cluster, Job};
use imbl::OrdMap;

use self::class::{ClassKey, Order, Position, eligible_from};
use self::fronts::Fronts;

/// Pending jobs with the same [`ClassKey`]; never empty.
#[derive(Clone, Copy, Debug)]
struct Class {
    id: u64,
    len: usize,
    /// The first member.
    front: Position,
    eligible_from: Time,
    /// When its only member can no longer meet its deadline.
    deadline_due: Option<Time>,
}

impl Class {
    /// Whether its members may start.
    fn is_eligible(&self, now: Time) -> bool {
        self.eligible_from <= now && !self.is_overdue(now)
    }

    /// Whether the leader is about to end its job, which must not start meanwhile.
    fn is_overdue(&self, now: Time) -> bool {
        self.deadline_due.is_some_and(|due| due <= now)
    }
}

/// An index of the pending jobs of one version of the cluster. Cloning takes constant time.
#[derive(Clone)]
pub struct Backlog {
    cluster: Arc<Cluster>,
    order: Order,
    classes: OrdMap<ClassKey, Class>,
    /// Members by [`Class::id`].
    members: CowSet<(u64, Position)>,
    /// Empty unless the order is [`Order::Priority`].
    fronts: Fronts,
    id_next: u64,
}

impl Backlog {
    /// Indexes all pending jobs.
    pub fn of(cluster: Arc<Cluster>) -> Self {
        Self::of_first(cluster, usize::MAX)
    }

    /// Indexes only the first `most` jobs of the queue, for [`Self::plan_head`]. Returns `None` if
    /// finding them requires reading all jobs. The result must not be [advanced](Self::advance).
    pub fn of_head(cluster: Arc<Cluster>, most: usize) -> Option<Self> {
        let tiers = || cluster.partitions().map(|partition| partition.conf.priority_tier);
        let is_stored_order = cluster.stored_priorities_are_current()
            && tiers().min() == tiers().max()
            && !cluster.ranks().are_by_qos();
        (is_stored_order || cluster.pending_count() <= most).then(|| Self::of_first(cluster, most))
    }

    fn of_first(cluster: Arc<Cluster>, most: usize) -> Self {
        let mut backlog = Self {
            cluster: Arc::clone(&cluster),
            order: Order::of(&cluster),
            classes: OrdMap::new(),
            members: CowSet::default(),
            fronts: Fronts::default(),
            id_next: 0,
        };
        for job in cluster.pending().take(most).filter(is_indexed) {
            backlog.insert(job);
        }
        backlog
    }

    /// Moves to another version of the cluster, in time proportional to the changed jobs.
    #[must_use]
    pub fn advance(mut self, cluster: Arc<Cluster>) -> Self {
        if Order::of(&cluster) != self.order {
            return Self::of(cluster);
        }
        let older = std::mem::replace(&mut self.cluster, Arc::clone(&cluster));
        for id in cluster.jobs_changed_since(&older) {
            if let Some(job) = older.job(id).filter(is_indexed) {
                self.remove(job);
            }
            if let Some(job) = cluster.job(id).filter(is_indexed) {
                self.insert(job);
            }
        }
        self
    }

    fn insert(&mut self, job: &Job) {
        flurm_base::work::tick();
        let (key, position) = (ClassKey::of(job), self.order.position(job));
        let (class, old_front) = match self.classes.get_mut(&key) {
            Some(class) => {
                let old_front = class.front;
                (class.len, class.front) = (class.len + 1, old_front.min(position));
                (*class, Some(old_front))
            }
            None => {
                let (eligible_from, deadline_due) = (eligible_from(job), job.deadline_due());
                let id = self.id_next;
                self.id_next += 1;
                let class = Class { id, len: 1, front: position, eligible_from, deadline_due };
                self.classes.insert(key.clone(), class);
                (class, None)
            }
        };
        self.members.insert((class.id, position));
        self.update_front(&key, &class, old_front);
    }

    fn remove(&mut self, job: &Job) {
        flurm_base::work::tick();
        let (key, position) = (ClassKey::of(job), self.order.position(job));
        let class = self.classes.get_mut(&key).expect("an indexed job has a class");
        assert!(self.members.remove(&(class.id, position)), "an indexed job is a member");
        let old_front = class.front;
        class.len -= 1;
        if class.len > 0 && old_front == position {
            let next = self.members.range((class.id, Position::FIRST)..).next();
            class.front = next.expect("the class has another member").1;
        }
        let class = *class;
        if class.len == 0 {
            self.classes.remove(&key);
        }
        self.update_front(&key, &class, Some(old_front));
    }

    /// Follows a change of the members of a class.
    fn update_front(&mut self, key: &ClassKey, class: &Class, old: Option<Position>) {
        let new = (class.len > 0).then_some(class.front);
        if self.order == Order::Priority && class.eligible_from < Time::MAX && old != new {
            self.fronts.update(key, old, new);
        }
    }

    /// The members of a class, in queue order.
    fn members(&self, class: &Class) -> impl Iterator<Item = JobId> {
        // Most classes of a varied queue have one member, which needs no search.
        let others = (class.len > 1).then(|| self.members.range((class.id, class.front)..));
        let others = others.into_iter().flatten().take(class.len).skip(1);
        std::iter::once(class.front.job).chain(others.map(|(_, position)| position.job))
    }
}

fn is_indexed(job: &&Job) -> bool {
    job.is_startable() && !job.is_quarantined()
}
