//! Job priorities (Slurm's "Multifactor Priority Plugin"), each as its lowest and highest value.

use super::{MINUTE, Model, Moment, Request};
use crate::site::{Options, Partition};
use crate::world::evidence::JobStatus;
use crate::world::{Nanos, SECOND};

pub(crate) type Bounds = (f64, f64);

/// The weighted factors.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Factors {
    pub(crate) age: Bounds,
    pub(crate) association: Bounds,
    pub(crate) fair_share: Bounds,
    pub(crate) size: Bounds,
    pub(crate) partition: Bounds,
    pub(crate) qos: Bounds,
    pub(crate) tres: Bounds,
}

fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { (part as f64 / whole as f64).min(1.0) }
}

impl Model<'_> {
    pub(crate) fn is_multifactor(&self) -> bool {
        self.site.options.text("PriorityType") != "priority/basic"
    }

    /// Whether the job has not been held, requeued or updated.
    fn is_untouched(&self, id: u32, status: &JobStatus, at: Moment) -> bool {
        let was_held = |id| self.jobs[&id].until(at).iter().any(|change| change.after.is_held);
        let versions = &self.submissions[&status.submission].versions;
        let was_updated = versions.get(1).is_some_and(|(from, _)| *from <= at.now);
        status.restarts == 0 && !was_held(id) && !was_held(status.submission) && !was_updated
    }

    /// The time for which the job has been eligible.
    fn age(&self, id: u32, status: &JobStatus, request: &Request, at: Moment) -> (Nanos, Nanos) {
        if !self.is_untouched(id, status, at) {
            return (0, at.now);
        }
        let most = at.now.saturating_sub(status.submit.max(request.begin));
        let is_plain = request.dependency().is_empty()
            && request.tasks.is_empty()
            && request.reservation().is_empty();
        (if is_plain { most.saturating_sub(self.reaction()) } else { 0 }, most + SECOND)
    }

    pub(crate) fn factors(
        &self,
        (id, status): (u32, &JobStatus),
        request: &Request,
        partition: &Partition,
        at: Moment,
    ) -> Factors {
        let (site, accounts) = (self.site, &self.evidence.accounts);
        let weigh = |key: &str, a: f64, b: f64| {
            let weight = site.options.number(key).unwrap_or(0) as f64;
            (weight * a.min(b), weight * a.max(b))
        };
        let normalized = |key, own: Option<u64>, highest: Option<u64>| {
            let factor = ratio(own.unwrap_or(0), highest.unwrap_or(0));
            weigh(key, factor, factor)
        };
        let (least, most) = self.age(id, status, request, at);
        let age_max = site.options.number("PriorityMaxAge").unwrap_or(7 * 24 * 60) * MINUTE;
        // A pending job counts with its request until a scheduler has tried to place it.
        let [requested, placed] =
            [request.needed_on(&site.nodes[0]), request.allocated_on(&site.nodes[0])]
                .map(|each| each.map(|amount| amount * request.nodes as u64));
        let size = |cpus: u64| {
            let all_cpus = site.nodes.iter().map(|node| node.size[0]).sum();
            let sum = ratio(request.nodes as u64, site.nodes.len() as u64) + ratio(cpus, all_cpus);
            if site.options.has("PriorityFavorSmall", "YES") { 1.0 - sum / 2.0 } else { sum / 2.0 }
        };
        let (weights, total) =
            (site.options.tres("PriorityWeightTRES"), site.total(&partition.nodes));
        let tres = |of: [u64; 3]| {
            let part = |it: usize| of[it] as f64 / total[it].max(1) as f64;
            (0..3).map(|it| weights[it].unwrap_or(0.0) * part(it)).sum()
        };
        let priority = |options: &Options| options.number("Priority");
        let job_factor = |it: &Partition| it.options.number("PriorityJobFactor").unwrap_or(1);
        let mut chain = accounts.chain(request.desc.user_id, &request.account);
        Factors {
            age: weigh("PriorityWeightAge", ratio(least, age_max), ratio(most, age_max)),
            association: normalized(
                "PriorityWeightAssoc",
                chain.find_map(|it| priority(&it.options)),
                accounts.associations.iter().filter_map(|it| priority(&it.options)).max(),
            ),
            fair_share: weigh("PriorityWeightFairshare", 0.0, 1.0),
            size: weigh("PriorityWeightJobSize", size(requested[0]), size(placed[0])),
            partition: normalized(
                "PriorityWeightPartition",
                Some(job_factor(partition)),
                site.partitions.iter().map(job_factor).max(),
            ),
            qos: normalized(
                "PriorityWeightQOS",
                accounts.qos.get(&request.qos).and_then(priority),
                accounts.qos.values().filter_map(priority).max(),
            ),
            tres: (tres(requested), tres(placed)),
        }
    }

    /// With `priority/basic`, only the order of the results has a meaning.
    pub(crate) fn priority(
        &self,
        job: (u32, &JobStatus),
        request: &Request,
        partition: &Partition,
        at: Moment,
    ) -> Bounds {
        let nice = request.nice() as f64;
        if !self.is_multifactor() {
            let rank = -f64::from(job.1.submission) - nice;
            return if self.is_untouched(job.0, job.1, at) {
                (rank, rank)
            } else {
                (f64::MIN, f64::MAX)
            };
        }
        let it = self.factors(job, request, partition, at);
        let all = [it.age, it.association, it.fair_share, it.size, it.partition, it.qos, it.tres];
        let (low, high) = all.iter().fold((-nice, -nice), |sum, it| (sum.0 + it.0, sum.1 + it.1));
        // Fractions that add up to a whole number may fall short of it by a rounding error.
        let error = if all.iter().all(|it| it.0.fract() == 0.0) { 0.0 } else { 1e-6 };
        ((low - error).floor().max(1.0), (high + error).floor().max(1.0))
    }
}
