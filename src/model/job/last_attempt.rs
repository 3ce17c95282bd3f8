//! The billing and `AllocTRES` that a requeued job shows until its next start, from cluster version 22.

use std::sync::Arc;

use flurm_base::{JobId, Time};

use crate::{Amounts, Annotation, CLUSTER_VERSION_LIMITS, Cluster, Job};

impl Job {
    /// The billing of the previous attempt.
    pub fn last_billing(&self) -> Option<f64> {
        self.spec.requests.annotation(Annotation::LastBilling)?.parse().ok()
    }

    /// The TRES of the previous attempt without billing, if it had finished or lost its only node.
    pub fn last_tres(&self) -> Option<Amounts> {
        let mut fields = self.spec.requests.annotation(Annotation::LastTres)?.split(',');
        let mut next = || fields.next()?.parse::<u64>().ok();
        let [restarts, cpus, memory_mb, nodes] = [next()?, next()?, next()?, next()?];
        let others = fields.filter_map(|field| {
            let (name, count) = field.rsplit_once('=')?;
            Some((name.to_owned(), count.parse().ok()?))
        });
        let amounts =
            Amounts { cpus, memory_mb, nodes, others: others.collect(), ..Amounts::default() };
        (restarts + 1 == u64::from(self.restarts)).then_some(amounts)
    }
}

impl Cluster {
    pub(super) fn remember_billing(&mut self, at: Time, id: JobId) {
        let Some(held) = self.held_by(id) else { return };
        let job = &self.jobs[&id];
        let billing = self.exact_job_billing(&job.spec, &job.partition, &held);
        self.annotate(at, id, Annotation::LastBilling, &billing.to_string());
    }

    /// Keeps the partition, QOS and node count of the attempt, which a requeued job still shows.
    pub(super) fn remember_selection(&mut self, at: Time, id: JobId) {
        let Some(held) = self.held_by(id) else { return };
        let job = &self.jobs[&id];
        let target = job.spec.target(&job.partition);
        let nodes = held.nodes.max(job.spec.size.nodes_min.into());
        self.set_last_tried(at, id, &target);
        self.change_job(at, id, |job, _| {
            let requests = &mut Arc::make_mut(&mut job.spec).requests;
            requests.annotate(Annotation::NodeEstimate, Some(&nodes.to_string()));
            requests.annotate(Annotation::Unselected, None);
            requests.annotate(Annotation::PlacementTried, None);
            requests.annotate(Annotation::FixedBilling, None);
        });
    }

    pub(super) fn remember_tres(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        let is_kept = |held: &Amounts| job.is_finished() || held.nodes == 1;
        let Some(held) = self.held_by(id).filter(is_kept) else { return };
        let counts = [job.restarts.into(), held.cpus, held.memory_mb, held.nodes];
        let mut fields = counts.map(|count| count.to_string()).to_vec();
        fields.extend(held.others.iter().map(|(name, count)| format!("{name}={count}")));
        if !job.is_finished() {
            self.annotate(at, id, Annotation::LostNode, "");
        }
        self.annotate(at, id, Annotation::LastTres, &fields.join(","));
    }

    fn held_by(&self, id: JobId) -> Option<Amounts> {
        let job = &self.jobs[&id];
        (job.allocation.is_some() && self.version() >= CLUSTER_VERSION_LIMITS)
            .then(|| Amounts::held(job))
    }

    pub(crate) fn annotate(&mut self, at: Time, id: JobId, kind: Annotation, value: &str) {
        self.change_job(at, id, |job, _| {
            Arc::make_mut(&mut job.spec).requests.annotate(kind, Some(value))
        });
    }
}
