//! Changing the nodes or licenses of a running job, on request or after a node failure.

use flurm_base::JobId;

use crate::cluster::apply::{Context, Outcome};
use crate::job::lifecycle::{end_shares, open_nodes};
use crate::{
    Actor, CLUSTER_VERSION_DETAILS, Cluster, Errno, Event, Job, JobBase, JobChanges, NodeName,
    Refusal,
};

/// The nodes that an update releases from a running job (`_update_job`, `permit_job_shrink`).
/// `NodeList` names the nodes to keep and `NumNodes` their count. The batch host is always kept.
pub(crate) fn released_nodes(job: &Job, changes: &JobChanges) -> Result<Vec<NodeName>, Refusal> {
    let shares = job.allocation.iter().flat_map(|all| &all.shares);
    let names: Vec<&NodeName> = shares.map(|share| &share.node).collect();
    let mut stay = names.clone();
    if let Some(list) = &changes.nodes_required {
        let host = crate::job::lifecycle::batch_host(job);
        let has_host = !job.is_batch() || host.is_some_and(|host| list.contains(host));
        if list.is_empty() || !has_host || list.iter().any(|name| !names.contains(&name)) {
            return Err(Refusal::from(Errno::ESLURM_INVALID_NODE_NAME));
        }
        stay.retain(|name| list.contains(name));
    }
    if let Some((count, _)) = changes.nodes {
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        if count == 0 || count > stay.len() {
            return Err(Refusal::from(Errno::ESLURM_INVALID_NODE_COUNT));
        }
        let host = crate::job::lifecycle::batch_host(job);
        stay.sort_by_key(|name| Some(*name) != host);
        stay.truncate(count);
    }
    if stay.len() < names.len() && job.lease().is_some() {
        let text =
            "a job with --requeue=expedite cannot shrink: its nodes renew each other's leases";
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    Ok(names.into_iter().filter(|name| !stay.contains(name)).cloned().collect())
}

impl Job {
    /// A job that has shrunk requests what it has kept (`job_post_resize_acctg`), except after
    /// `NodeList=`.
    pub(crate) fn requests_its_allocation(&self) -> bool {
        self.resized.is_some()
            && self.allocation.is_some()
            && !self.spec.requests.details.has_kept_request
    }
}

impl Cluster {
    /// Applies an update, including the nodes and licenses of a running job.
    pub(super) fn update_and_resize(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        by: Actor,
        changes: &JobChanges,
    ) -> Outcome {
        let job = self.find_job(id)?;
        if !matches!(job.base, JobBase::Running | JobBase::Suspended) {
            return self.update_fields(cx, id, by, changes);
        }
        let gone = released_nodes(job, changes)?;
        // Slurm begins another record even if the list names all of the job's nodes.
        let is_resized = !gone.is_empty()
            || changes.nodes_required.is_some() && self.version() >= CLUSTER_VERSION_DETAILS;
        let mut others = JobChanges { nodes: None, nodes_required: None, ..changes.clone() };
        let licenses = others.licenses.take_if(|_| job.base == JobBase::Running);
        let licenses = licenses.map(|text| self.running_licenses(job, by, text)).transpose()?;
        let reply = self.update_fields(cx, id, by, &others)?;
        if let Some((text, held)) = licenses {
            self.change_job(cx.at, id, |job, _| {
                job.spec_mut().requests.licenses = text;
                job.licenses = held;
            });
            self.charge_layers(id);
        }
        if is_resized {
            flurm_base::sometimes!("a running job gave nodes back");
            let has_shrunk = self.jobs[&id].requests_its_allocation();
            self.shrink_job(cx, id, &gone);
            if changes.nodes.is_none() && !has_shrunk {
                self.change_details(cx.at, id, |it| it.set_kept_request(true));
            }
        }
        Ok(reply)
    }

    /// Removes `nodes` from a running attempt and terminates the attempt on them.
    pub(crate) fn shrink_job(&mut self, cx: &mut Context<'_>, id: JobId, nodes: &[NodeName]) {
        let at = cx.at;
        if self.version() >= crate::CLUSTER_VERSION_LIMITS {
            if !flurm_base::planted::is("model_forgets_usage_at_a_resize") {
                self.charge_usage(id, Some(at));
            }
            self.log_resize(at, id);
        }
        let open = open_nodes(&self.jobs[&id]);
        let rules = self.settings.programs;
        self.change_job(at, id, |job, known| {
            end_shares(job, known, at, |share| nodes.contains(share));
            if let Some(allocation) = &mut job.allocation {
                allocation.leave(|share| nodes.contains(share));
            }
            if let Some(suspension) = &mut job.suspension {
                suspension.untold.retain(|untold| !nodes.contains(untold));
            }
            job.unready.retain(|unready| !nodes.contains(unready));
            job.update_prolog_reason(rules);
            job.resized = Some(at);
            job.details_mut().set_kept_request(false);
            job.details_mut().set_fixed_billing(None);
        });
        self.charge_layers(id);
        self.orphan_unconfirmed(cx, id, &open);
        self.complete_freed_steps(cx, id);
        self.touch_nodes_of(cx, id);
        cx.events.push(Event::JobChanged(id));
    }
}
