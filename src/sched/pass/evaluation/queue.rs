//! Slurm's job queue: an entry for each partition, QOS and magnetic reservation of an eligible job.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use flurm_base::JobId;
use flurm_model::shape::allocation::request_in;
use flurm_model::{
    Cluster, Hold, Job, JobSpec, Limit, LimitUsage, PriorityCalculator, Reason, Reservation,
    job_spec,
};

use super::{Evaluator, Traces};
use crate::pass::state::Pass;
use crate::select::demand::Demand;
use crate::{JobView, PartitionView};

pub(super) struct Entry<'a> {
    /// Its position in [`Evaluator::entries`].
    pub(super) index: usize,
    /// The position of its job in [`Evaluator::jobs`].
    pub(super) job: usize,
    pub(super) view: JobView,
    pub(super) partition: &'a PartitionView,
    pub(super) reservation: Option<&'a Reservation>,
    pub(super) demand: Demand,
    pub(super) may_delay: bool,
    /// The partition's objection to the time limit, and to `--time-min`.
    reject_reasons: [Option<Reason>; 2],
}

/// Whether building the queue clears a reason once it no longer applies (`JSR_PART`).
pub(super) fn is_partition_limit(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::PartitionNodeLimit
            | Reason::PartitionTimeLimit
            | Reason::PartitionDown
            | Reason::PartitionInactive
    )
}

/// Whether a job with this reason is eligible.
fn is_queued(reason: Reason) -> bool {
    let others = [
        Reason::Priority,
        Reason::Resources,
        Reason::Licenses,
        Reason::RequiredNodeNotAvailable,
        Reason::BadConstraints,
        Reason::PartitionConfig,
        Reason::MaxMemPerLimit,
        Reason::QosNotAllowed,
        Reason::AccountNotAllowed,
    ];
    others.contains(&reason) || is_partition_limit(reason) || reason.is_limit()
}

impl<'a> Pass<'a> {
    /// The first eligible jobs by ID, and at most `depth` entries.
    pub(super) fn queue_head(
        &mut self,
        cluster: &'a Cluster,
        depth: usize,
        is_last: &dyn Fn(JobId) -> bool,
    ) -> (Vec<Traces<'a>>, Vec<Entry<'a>>) {
        let calculator = std::cell::LazyCell::new({
            let now = self.snapshot.now;
            move || PriorityCalculator::new(cluster, now)
        });
        let magnets = 1 + self.snapshot.reservations.iter().filter(|it| it.is_magnetic()).count();
        let (mut head, mut seen, mut count) = (Vec::new(), BTreeSet::new(), 0);
        for (view, _) in crate::pass::queue::queue(self.snapshot) {
            let is_eligible =
                self.reasons.get(&view.id).is_some_and(|(reason, _)| is_queued(*reason))
                    && !self.outlasts_reservation(view);
            let job = cluster.job(view.id).filter(|job| is_eligible && job.hold == Hold::None);
            let Some(job) = job.filter(|job| seen.insert(job.id)) else { continue };
            count += job.partitions.len() * job.spec.qos_choices().count().max(1) * magnets;
            if count > depth
                || is_last(job.id)
                || job.het.is_some()
                || !job.spec.requests.reservations_any.is_empty()
            {
                break;
            }
            head.push((job, view));
        }
        head.sort_by_key(|(job, _)| job.id);
        let (mut jobs, mut entries) = (Vec::new(), Vec::new());
        for (job, view) in head {
            let entry = entries.len();
            let mut partitions = Vec::from_iter(
                job.partitions.iter().filter_map(|name| self.snapshot.partition(name)),
            );
            partitions.sort_by_key(|it| Reverse(it.conf.priority_tier));
            for partition in partitions {
                for qos in std::iter::once(None).chain(job.spec.qos_choices().skip(1).map(Some)) {
                    let job = job.under_qos(qos);
                    let priority = if job.has_choices() {
                        calculator.priority_in(&job, &partition.conf.name)
                    } else {
                        view.priority
                    };
                    let view = JobView { priority, elsewhere: Vec::new(), ..view.clone() };
                    self.add_entries(cluster, jobs.len(), &job, view, partition, &mut entries);
                }
            }
            if entries.len() > entry {
                let (reason, cpus) = (self.first_reason(cluster, job), job.spec.placed_cpus());
                jobs.push(Traces {
                    job,
                    reason,
                    is_short_of_nodes: false,
                    lacks_topology_unit: false,
                    is_held: false,
                    priority: view.priority,
                    entry,
                    nodes: None,
                    cpus,
                });
            }
        }
        (jobs, entries)
    }

    /// The recorded reason, or for a new job the one that its test at submission has left.
    fn first_reason(&self, cluster: &Cluster, job: &Job) -> Reason {
        let is_new = job.reason == Reason::None
            && job.last_sched.is_none()
            && job.eligible == Some(job.submit);
        if !is_new || self.started.contains_key(&job.id) {
            return if is_queued(job.reason) && !self.started.contains_key(&job.id) {
                job.reason
            } else {
                Reason::None
            };
        }
        let usage = self
            .ledger
            .as_ref()
            .map_or_else(|| Cow::Owned(LimitUsage::idle(cluster)), Cow::Borrowed);
        cluster
            .test_submission(self.snapshot.now, &job.spec, &usage, &|spec, _| {
                Ok(spec.node_estimate() as usize)
            })
            .reason
    }

    /// Adds the entries of a job in one partition and under its current QOS.
    fn add_entries(
        &mut self,
        cluster: &Cluster,
        position: usize,
        job: &Job,
        mut view: JobView,
        partition: &'a PartitionView,
        entries: &mut Vec<Entry<'a>>,
    ) {
        let conf = &*partition.conf;
        let mut spec =
            request_in(cluster, &job.spec, conf).unwrap_or(Cow::Borrowed(&job.spec)).into_owned();
        if spec.requests.is_attracted() {
            spec.requests.reserve(None);
        }
        let reject_reason = |spec: &JobSpec| {
            cluster
                .reason_in(spec, conf)
                .filter(|it| *it != Reason::PartitionTimeLimit || !job.time_limit_fixed)
        };
        let shortest = spec.time_min.map(|minutes| {
            job_spec! {
                time_limit: Some(Limit::Max(minutes)),
                ..JobSpec::clone(&job.spec)
            }
        });
        let whole = reject_reason(&job.spec);
        let reject_reasons = [whole, shortest.as_ref().map_or(whole, reject_reason)];
        let own = job.time_limit_from(self.snapshot.now);
        view.time_limit = match cluster.partition_time_limit(&spec, conf) {
            Some(limit) if spec.deadline.is_some() => limit.min(own),
            limit => limit.unwrap_or(own),
        };
        view.exemptions = cluster.exemptions(&spec);
        view.may_reserve = cluster.may_reserve(&spec, &conf.name, view.priority);
        view.priorities.clear();
        view.spec = Arc::new(spec);
        let Some(mut demand) = self.demands(&view, partition).pop() else { return };
        let allowed =
            self.ledger.as_ref().and_then(|ledger| ledger.nodes_max(&view.spec, &conf.name));
        let allowed = allowed.and_then(|most| u32::try_from(most).ok()).unwrap_or(u32::MAX);
        demand.nodes_max = demand.nodes_max.min(allowed).max(demand.nodes_min);
        let (may_delay, requested) = (self.may_delay(&view, partition), self.reservation(&view));
        let attracts = |one: &&Reservation| {
            requested.is_none() && one.is_magnetic() && cluster.reservation_accepts(one, &view.spec)
        };
        for magnet in std::iter::once(None)
            .chain(self.snapshot.reservations.iter().filter(attracts).map(Some))
        {
            let (mut view, demand) = (view.clone(), demand.clone());
            if let Some(magnet) = magnet {
                Arc::make_mut(&mut view.spec).requests.attract(&magnet.name);
            }
            let (index, reservation) = (entries.len(), magnet.or(requested));
            entries.push(Entry {
                index,
                job: position,
                view,
                partition,
                reservation,
                demand,
                may_delay,
                reject_reasons,
            });
        }
    }
}

impl<'p, 'a> Evaluator<'p, 'a> {
    /// Applies the partitions' limits, and sorts the entries that pass (`build_job_queue`).
    pub(super) fn build_queue(&mut self, is_backfill: bool) -> Vec<&'p Entry<'a>> {
        let mut queue = Vec::new();
        for entry in self.entries {
            let traces = &self.jobs[entry.job];
            if !traces.is_held
                && !traces.job.spec.immediate
                && self.meets_partition_limits(entry, is_backfill)
            {
                queue.push(entry);
            }
        }
        self.sorted(&queue)
    }

    pub(super) fn meets_partition_limits(&mut self, entry: &Entry<'_>, is_backfill: bool) -> bool {
        let (traces, reject_reason) =
            (&mut self.jobs[entry.job], entry.reject_reasons[usize::from(is_backfill)]);
        traces.entry = entry.index;
        if reject_reason.is_some() || is_partition_limit(traces.reason) {
            traces.set(reject_reason.unwrap_or(Reason::None));
        }
        reject_reason.is_none()
    }

    /// A merge sort, as in glibc. With preemption the order is not transitive, so the result depends
    /// on the algorithm, and the standard library's may panic.
    fn sorted(&self, entries: &[&'p Entry<'a>]) -> Vec<&'p Entry<'a>> {
        if entries.len() < 2 {
            return entries.to_vec();
        }
        let (left, right) = entries.split_at(entries.len() / 2);
        let (mut right, mut merged) = (self.sorted(right).into_iter().peekable(), Vec::new());
        for entry in self.sorted(left) {
            merged
                .extend(std::iter::from_fn(|| right.next_if(|other| self.precedes(other, entry))));
            merged.push(entry);
        }
        merged.extend(right);
        merged
    }

    /// `sort_job_queue2`.
    pub(super) fn precedes(&self, one: &Entry<'_>, other: &Entry<'_>) -> bool {
        let key = |entry: &Entry<'_>| {
            let traces = &self.jobs[entry.job];
            let priority =
                if traces.job.partitions.len() > 1 { entry.view.priority } else { traces.priority };
            let task = traces.job.array.as_ref().and_then(|array| array.task).unwrap_or(u32::MAX);
            let rank = Reverse((
                entry.reservation.is_some(),
                entry.partition.conf.priority_tier,
                priority,
            ));
            (
                rank,
                entry.view.submit,
                traces.array().unwrap_or(traces.job.id),
                task,
                entry.reservation.map(|it| it.start),
            )
        };
        self.preempts(one, other) || !self.preempts(other, one) && key(one) < key(other)
    }

    /// A job with a QOS list is compared under the last of them.
    fn preempts(&self, one: &Entry<'_>, other: &Entry<'_>) -> bool {
        let ranks = &self.pass.snapshot.room.ranks;
        let rank = |entry: &Entry<'_>| {
            let current = &self.entries[self.jobs[entry.job].entry].view;
            ranks.rank(&current.spec, entry.view.priority, &entry.partition.conf, false)
        };
        !ranks.is_off() && ranks.yields(&rank(other), &rank(one))
    }
}
