//! The CPUs that count in a pending job's size factor, since cluster version 22.
//!
//! Slurm counts the requested CPUs until the scheduler has tried to place the job, and from the next
//! `PriorityCalcPeriod` those that it would be allocated (`total_cpus`).

use std::sync::Arc;

use flurm_base::{JobId, Time};

use crate::{Annotation, Cluster, CoreMap, Job, OverSubscribe, Reason, SelectUnit, Sharing};

/// Whether Slurm selects nodes before it gives this reason. It checks TRES limits afterwards.
fn follows_placement(reason: Reason) -> bool {
    let name = reason.text();
    let is_limit = ["Assoc", "QOSGrp", "QOSM", "Max"].iter().any(|scope| name.starts_with(scope));
    let is_earlier =
        name.contains("Jobs") || name.contains("Wall") || reason == Reason::MaxMemPerLimit;
    is_limit && !is_earlier
        || matches!(reason, Reason::Resources | Reason::Priority | Reason::RequiredNodeNotAvailable)
}

impl Cluster {
    /// Notes that a job was tried on nodes. The note outlasts the pending reason, which itself
    /// depends on the priority.
    pub(crate) fn note_placement_tried(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        let is_news = self.stores_priorities()
            && self.settings.priority.as_ref().is_some_and(|rules| rules.size > 0)
            && follows_placement(job.reason)
            && self.placed_cpus(job).is_none()
            && self.estimated_cpus(job).is_some_and(|cpus| cpus != job.spec.size.cpus_min);
        if is_news {
            self.change_job(at, id, |job, _| {
                Arc::make_mut(&mut job.spec)
                    .requests
                    .annotate(Annotation::PlacementTried, Some(""));
            });
        }
    }

    /// The CPUs that a job would be allocated, if the scheduler has tried to place it.
    pub(super) fn placed_cpus(&self, job: &Job) -> Option<u32> {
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
