//! The CPUs that count in a pending job's size factor, since cluster version 22.
//!
//! Slurm counts the requested CPUs until the scheduler has tried to place the job, and from the next
//! `PriorityCalcPeriod` those that it would be allocated (`total_cpus`).

use std::sync::Arc;

use flurm_base::{JobId, Time};

use crate::{Annotation, Cluster, CoreMap, Job, OverSubscribe, Reason, SelectUnit, Sharing};

impl Cluster {
    /// Notes how far the scheduler got with a job that it has left pending for `reason`. The notes
    /// outlast that reason, which itself depends on the priority.
    pub(crate) fn note_placement_tried(&mut self, at: Time, id: JobId, reason: Reason) {
        if self.version() < crate::CLUSTER_VERSION_LIMITS {
            return;
        }
        let job = &self.jobs[&id];
        let is_limited = || {
            let usage = crate::LimitUsage::idle(self);
            reason.follows_selection()
                && usage.of_job(&job.spec, job.last_tried().0, None).on_node_count().is_none()
        };
        let is_selected = job.spec.requests.annotation(Annotation::Unselected).is_some()
            && match reason {
                Reason::None | Reason::Resources | Reason::Licenses => true,
                Reason::RequiredNodeNotAvailable => job.spec.nodes_required.is_empty(),
                _ => is_limited(),
            };
        // Rounding to cores alone is not worth a note on every job, unless priorities depend on it.
        let is_weighted = self.settings.priority.as_ref().is_some_and(|rules| rules.size > 0);
        let is_placed = (is_weighted || job.spec.sharing == Some(Sharing::Exclusive))
            && self.placed_cpus(job).is_none()
            && self.estimated_cpus(job).is_some_and(|cpus| cpus != job.spec.size.cpus_min)
            && match reason {
                Reason::None => true,
                // Only backfill places a job that has to wait for nodes.
                Reason::Resources | Reason::Priority | Reason::RequiredNodeNotAvailable => {
                    self.settings.jobs_planned_max > 0 && !job.spec.immediate
                }
                _ => is_limited(),
            };
        if is_selected {
            self.change_job(at, id, |job, _| {
                Arc::make_mut(&mut job.spec).requests.annotate(Annotation::Unselected, None)
            });
        }
        if is_placed {
            self.annotate(at, id, Annotation::PlacementTried, "");
        }
    }

    /// The CPUs of a request after its updates and its partition's `MaxMemPerCPU`.
    pub(super) fn requested_cpus(&self, job: &Job) -> u32 {
        let recorded = job.spec.recorded_tres().and_then(|[cpus, ..]| u32::try_from(cpus).ok());
        recorded.unwrap_or_else(|| self.effective_request(job).size.cpus_min)
    }

    /// The CPUs that a job would be allocated, if the scheduler has tried to place it.
    pub fn placed_cpus(&self, job: &Job) -> Option<u32> {
        job.spec.requests.annotation(Annotation::PlacementTried)?;
        self.estimated_cpus(job)
    }

    /// Rounds the request up to whole nodes or cores, of the kind of the job's first possible node.
    pub(crate) fn estimated_cpus(&self, job: &Job) -> Option<u32> {
        let (spec, conf) = (self.effective_request(job), &self.partition(&job.partition)?.conf);
        let node = &self.node(spec.nodes_required.first().or(conf.nodes.first())?)?.conf;
        let is_whole = spec.sharing == Some(Sharing::Exclusive)
            || conf.over_subscribe == OverSubscribe::Exclusive;
        let unit = match (is_whole, self.settings.select.unit) {
            (true, _) | (_, SelectUnit::Node) => node.usable_cpus(),
            (false, SelectUnit::Socket) => node.cpus / u32::from(node.sockets.max(1)),
            (false, SelectUnit::Core) => CoreMap::of(node).cpus_per_core.into(),
            (false, SelectUnit::Cpu) => 1,
        };
        let estimate = spec.requests.annotation(Annotation::NodeEstimate);
        let nodes = estimate.and_then(|text| text.parse().ok()).unwrap_or(spec.size.nodes_min);
        Some(spec.size.cpus_min.div_ceil(unit.max(1)).max(nodes).saturating_mul(unit))
    }
}
