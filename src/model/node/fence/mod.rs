//! Lost nodes, and the fences that let their jobs run again.
//!
//! A node is *lost* once it has been unresponsive for `SlurmdTimeout` with attempts whose end it has
//! not confirmed. It may only be partitioned, so those attempts may be alive. A job that will not
//! run again is released at once. Any other job waits until the node responds or is *fenced*: known
//! to run nothing.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use flurm_base::{AttemptId, JobId, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Context;
use crate::{
    Cluster, Errno, Event, Job, JobBase, JobFlags, Node, NodeAllocationState, NodeFlags, NodeName,
    Refusal, Reply,
};

/// Evidence that a lost node runs nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FenceKind {
    /// An operator set the node DOWN.
    Operator,
    /// `FenceProgram` succeeded.
    Program,
    /// `SuspendProgram` succeeded. It counts once `SuspendTimeout` has passed.
    PowerDown,
}

/// One outage of a lost node. It ends when the node responds or its power-down completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLoss {
    /// When the node was declared lost. Identifies the outage.
    pub since: Time,
    /// The fence, once there is one.
    pub fence: Option<FenceKind>,
}

impl Node {
    /// Whether the node is lost and known to run nothing.
    pub fn is_fenced(&self) -> bool {
        match self.loss.and_then(|loss| loss.fence) {
            Some(FenceKind::Operator | FenceKind::Program) => true,
            Some(FenceKind::PowerDown) => !self.flags.has(NodeFlags::POWERING_DOWN),
            None => false,
        }
    }
}

impl Cluster {
    /// Nodes that have yet to confirm the end of an attempt.
    pub fn nodes_unconfirmed(&self) -> impl Iterator<Item = &Node> {
        let ending = self.index.ending.iter().flat_map(|id| ending_nodes(&self.jobs[id]));
        let names: BTreeSet<&NodeName> = ending.chain(self.index.orphaned.iter()).collect();
        names.into_iter().filter_map(|name| self.nodes.get(name))
    }

    /// Whether [`crate::Operation::NodeLost`] would change the state. `timed_out` is the leader's
    /// verdict that the node has not responded for `SlurmdTimeout`.
    pub fn is_loss_due(&self, node: &Node, timed_out: bool) -> bool {
        // A node that an operator has fenced need not wait for the timeout to power down.
        let is_given_up = node.is_answered_for() && node.flags.has(NodeFlags::POWER_DOWN);
        match node.loss {
            None => (timed_out || is_given_up) && may_be_lost(node),
            Some(_) => is_off_and_fenced(node) || self.releasable(node).next().is_some(),
        }
    }

    /// Whether the jobs of a lost node may run again: it is fenced, or `RequeueOnTimeout` is set.
    pub fn allows_requeue_from(&self, node: &Node) -> bool {
        node.is_fenced() || node.loss.is_some() && self.settings.requeue_on_timeout
    }

    /// The lost nodes that keep a job from running again until they are fenced.
    pub fn fences_awaited<'a>(&'a self, job: &'a Job) -> impl Iterator<Item = &'a NodeName> {
        let waits = job.flags.has(JobFlags::COMPLETING) && self.may_run_again(job);
        let nodes = waits.then(|| ending_nodes(job)).into_iter().flatten();
        nodes.filter(|name| self.nodes.get(*name).is_some_and(|node| node.loss.is_some()))
    }

    /// Declares a node lost, and releases the allocations that need not wait for it.
    pub(crate) fn node_lost(&mut self, cx: &mut Context<'_>, name: &NodeName) -> Reply {
        let at = cx.at;
        let Some(node) = self.nodes.get(name) else { return Reply::Stale };
        if node.loss.is_none() {
            if !may_be_lost(node) {
                return Reply::Stale;
            }
            self.change_node(cx, name, |node| {
                let fence = node.is_answered_for().then_some(FenceKind::Operator);
                node.loss = Some(NodeLoss { since: at, fence });
                node.last_busy = Some(at);
            });
        }
        self.release_lost(cx, name);
        Reply::Done
    }

    /// Records a fence for the outage that began at `since`. A fence from an earlier outage proves
    /// nothing: the node may have started jobs in between.
    pub(crate) fn node_fenced(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        since: Time,
        fence: FenceKind,
    ) -> Reply {
        let is_open = |node: &Node| node.loss.is_some_and(|loss| loss.since == since);
        if !self.nodes.get(name).is_some_and(|node| is_open(node) && !node.is_fenced()) {
            return Reply::Stale;
        }
        let loss = Some(NodeLoss { since, fence: Some(fence) });
        self.change_node(cx, name, |node| node.loss = loss);
        self.release_lost(cx, name);
        Reply::Done
    }

    /// Frees the releasable allocations on a lost node. Their attempts become its orphans, so a
    /// node that returns terminates them before it gets new jobs.
    fn release_lost(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        let node = &self.nodes[name];
        let unfenced = !self.allows_requeue_from(node);
        let attempts: Vec<_> = self.releasable(node).map(|job| (job.id, job.attempt)).collect();
        self.note_orphans(cx, name, &attempts);
        for (id, _) in attempts {
            flurm_base::sometimes!(unfenced, "a job ended on a lost node without a fence");
            flurm_base::sometimes!(!unfenced, "a job was released by a fence");
            self.set_unfenced(cx, id, name, unfenced);
            self.free_share(cx, id, name);
        }
        if !unfenced {
            self.confirm_orphans(cx, name);
        }
        if self.nodes.get(name).is_some_and(is_off_and_fenced) {
            flurm_base::sometimes!("a lost node was fenced by a power-down");
            // With orphans the node would never be selected, and so never be powered up to confirm.
            self.change_node(cx, name, |node| {
                node.orphans.clear();
                node.loss = None;
            });
        }
    }

    /// Jobs whose terminating allocation on a lost node can be freed now.
    fn releasable<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a Job> {
        let name = &node.conf.name;
        let all = self.allows_requeue_from(node)
            || flurm_base::planted::is("model_requeues_without_a_fence");
        let ending = self.jobs_on(name).filter(move |job| ending_nodes(job).any(|on| on == name));
        ending.filter(move |job| all || !self.may_run_again(job))
    }

    /// Whether a job can get another attempt without a request from a user. A crontab job recurs,
    /// and a hetjob component is requeued with its leader.
    fn may_run_again(&self, job: &Job) -> bool {
        let recurs = job.is_cron() && !matches!(job.base, JobBase::Cancelled | JobBase::Deadline);
        let leader = job.het.as_ref().and_then(|het| self.jobs.get(&het.leader));
        let follows = leader.is_some_and(|leader| !leader.base.is_terminal());
        !job.base.is_terminal() || recurs || follows
    }

    /// Treats all orphans of a node as dead, so that their jobs may be requeued.
    pub(crate) fn confirm_orphans(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        let orphans = self.nodes.get(name).map(|node| node.orphans.clone()).unwrap_or_default();
        for orphan in orphans {
            self.confirm_orphan(cx, name, orphan);
        }
    }

    /// Treats one orphan as dead.
    pub(crate) fn confirm_orphan(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        (id, attempt): (JobId, AttemptId),
    ) {
        let job = self.jobs.get(&id).filter(|job| job.attempt == attempt);
        if job.is_some_and(|job| job.unfenced_nodes().any(|node| node == name)) {
            self.set_unfenced(cx, id, name, false);
        }
    }

    fn set_unfenced(&mut self, cx: &mut Context<'_>, id: JobId, on: &NodeName, to: bool) {
        self.change_job(cx.at, id, |job, _| {
            let shares = job.allocation.iter_mut().flat_map(|all| all.all_mut());
            shares.filter(|share| share.node == *on).for_each(|share| share.unfenced = to);
        });
        cx.events.push(Event::JobChanged(id));
    }

    /// Refuses to requeue a finished job that may still be alive on a lost node.
    pub(crate) fn check_fenced(&self, job: &Job) -> Result<(), Refusal> {
        if flurm_base::planted::is("model_requeues_unfenced_jobs") {
            return Ok(());
        }
        let components = self.components(job).into_iter().filter_map(|id| self.jobs.get(&id));
        let Some(node) = components.flat_map(Job::unfenced_nodes).next() else { return Ok(()) };
        flurm_base::sometimes!("a requeue was refused for lack of a fence");
        let text = format!(
            "job {} may still run on {node}; it can be requeued once that node responds or is fenced",
            job.id
        );
        Err(Refusal::new(Errno::ESLURM_TRANSITION_STATE_NO_UPDATE, text))
    }
}

impl Job {
    /// Lost nodes that were released without confirmation or fence. The job may be alive there.
    pub fn unfenced_nodes(&self) -> impl Iterator<Item = &NodeName> {
        let shares = self.allocation.iter().flat_map(|all| all.all());
        shares.filter(|share| share.unfenced).map(|share| &share.node)
    }
}

fn may_be_lost(node: &Node) -> bool {
    node.is_down() && !node.is_responding()
}

fn is_off_and_fenced(node: &Node) -> bool {
    node.is_fenced() && node.flags.has(NodeFlags::POWERED_DOWN)
}

/// Nodes on which a job is being terminated.
fn ending_nodes(job: &Job) -> impl Iterator<Item = &NodeName> {
    let shares = job.allocation.iter().flat_map(|all| all.all());
    let ending = shares.filter(|share| matches!(share.state, NodeAllocationState::Ending { .. }));
    ending.map(|share| &share.node)
}
