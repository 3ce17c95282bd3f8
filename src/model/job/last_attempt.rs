//! The billing and `AllocTRES` that a requeued job shows until its next start.

use flurm_base::{JobId, Time};

use crate::job::details::{Float, LastTres};
use crate::{Amounts, CLUSTER_VERSION_DETAILS, Cluster, Job};

impl Job {
    /// The billing of the previous attempt.
    pub fn last_billing(&self) -> Option<f64> {
        self.spec.requests.details.last_billing.map(|billing| billing.0)
    }

    /// The TRES of the previous attempt without billing, if it had finished or lost all its nodes.
    pub fn last_tres(&self) -> Option<Amounts> {
        let LastTres { restarts, cpus, memory_mb, nodes, others } =
            *self.details().last_tres.clone()?;
        let amounts = Amounts { cpus, memory_mb, nodes, others, ..Amounts::default() };
        (restarts + 1 == u64::from(self.restarts)).then_some(amounts)
    }
}

impl Cluster {
    pub(super) fn remember_billing(&mut self, at: Time, id: JobId) {
        let Some(held) = self.held_by(id) else { return };
        let job = &self.jobs[&id];
        let billing = self.exact_job_billing(&job.spec, &job.partition, &held);
        self.change_details(at, id, |it| it.set_last_billing(Some(Float(billing))));
    }

    /// Keeps the partition, QOS and node count of the attempt, which a requeued job still shows.
    pub(super) fn remember_selection(&mut self, at: Time, id: JobId) {
        let Some(held) = self.held_by(id) else { return };
        let job = &self.jobs[&id];
        let target = job.spec.target(&job.partition);
        let nodes = u32::try_from(held.nodes).unwrap_or(u32::MAX).max(job.spec.size.nodes_min);
        self.set_last_tried(at, id, &target);
        self.change_job(at, id, |job, _| {
            let requests = &mut job.spec_mut().requests;
            requests.details.set_node_estimate(Some(nodes));
            requests.details.set_unselected(false);
            requests.details.set_placement_tried(None);
            requests.details.set_fixed_billing(None);
        });
    }

    pub(super) fn remember_tres(&mut self, at: Time, id: JobId) {
        let job = &self.jobs[&id];
        let is_kept = |held: &Amounts| {
            job.is_finished()
                || (held.nodes == 1 || self.has_no_node_up(job)) && self.skips_cleanup(job)
        };
        let Some(held) = self.held_by(id).filter(is_kept) else { return };
        let Amounts { cpus, memory_mb, nodes, others, .. } = held;
        let last =
            Box::new(LastTres { restarts: job.restarts.into(), cpus, memory_mb, nodes, others });
        if !job.is_finished() {
            self.change_details(at, id, |it| it.set_lost_node(true));
        }
        self.change_details(at, id, |it| it.set_last_tres(Some(last)));
    }

    /// Whether slurmctld requeues a job without a cleanup when its only node fails. It does not wait for
    /// a DOWN node, but for `EpilogSlurmctld`, and it finds a lost script before the node goes DOWN.
    fn skips_cleanup(&self, job: &Job) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return true;
        }
        let node = job.failed_node.as_ref().and_then(|name| self.nodes.get(name));
        let is_down = node.is_some_and(|node| node.is_down() && !node.is_down_for_reboot());
        // Nor does it wait for one that has yet to boot.
        let is_down = is_down || node.is_some_and(crate::Node::boots_for_jobs);
        is_down && !self.settings.programs.epilog
    }

    /// Whether all nodes of a job are DOWN or have yet to boot.
    fn has_no_node_up(&self, job: &Job) -> bool {
        let shares = job.allocation.iter().flat_map(|all| &all.shares);
        let mut nodes = shares.filter_map(|share| self.nodes.get(&share.node));
        self.version() >= CLUSTER_VERSION_DETAILS
            && nodes.all(|node| node.is_down() || node.boots_for_jobs())
    }

    fn held_by(&self, id: JobId) -> Option<Amounts> {
        Some(&self.jobs[&id]).filter(|job| job.allocation.is_some()).map(Amounts::held)
    }
}
