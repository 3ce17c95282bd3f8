//! Leases, which let a job restart without a fence by an operator or a BMC.
//!
//! Each node of a leased attempt, a *holder*, runs its processes only while a quorum of up to three
//! other nodes of the job, its *witnesses*, renew its lease. The controllers take no part in that. To
//! fence a holder they revoke its lease at enough witnesses, and wait until it is over. The protocol
//! is specified in `tla/Lease`.

use flurm_base::{AttemptId, JobId, Span, Time, codec, hex};
use serde::{Deserialize, Serialize};

use super::Attribution;
use crate::cluster::apply::Context;
use crate::{Cluster, Job, Node, NodeAllocationState, NodeName, Reply, Start};

/// The first version of flurmd, as major and minor number, that has leases.
const FIRST_VERSION: (u32, u32) = (0, 3);
/// Slurm's major versions are years, from this one on.
const SLURM_MAJOR_MIN: u32 = 14;

/// A node of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LeaseHolder {
    /// Job ID.
    pub job: JobId,
    /// Attempt ID.
    pub attempt: AttemptId,
    /// The node.
    pub node: NodeName,
}

impl LeaseHolder {
    /// Names a node of an attempt.
    pub const fn new(job: JobId, attempt: AttemptId, node: NodeName) -> Self {
        Self { job, attempt, node }
    }
}

/// A node that renews another's lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    /// Its name.
    pub node: NodeName,
    /// Its `NodeAddr`; empty if it has been deleted.
    pub address: String,
    /// Its daemon's port.
    pub port: u16,
}

/// The part of one node in the leases of an attempt. Stored in node records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseTerms {
    /// How long a grant lasts, from the moment at which it was requested.
    pub duration: Span,
    /// The witnesses of its lease.
    pub witnesses: Vec<Witness>,
    /// The nodes of whose leases it is a witness.
    pub holders: Vec<NodeName>,
}

impl LeaseTerms {
    /// The number of witnesses whose grants a holder needs.
    pub const fn grant_quorum(&self) -> usize {
        self.witnesses.len() / 2 + 1
    }

    /// The least number of witnesses that includes one of every grant quorum.
    pub const fn revocation_quorum(&self) -> usize {
        self.witnesses.len() + 1 - self.grant_quorum()
    }

    /// The time between two renewals at a witness.
    pub const fn renewal_interval(&self) -> Span {
        Span(self.duration.0 / 10)
    }

    /// The time after a grant at which its holder has no process left. The margin covers clocks
    /// that are 2 % off in opposite directions, and an eighth of the duration to kill processes.
    pub const fn fence_delay(&self) -> Span {
        Span(self.duration.0 + self.duration.0 / 5)
    }

    /// Encodes the terms for a launch message.
    pub fn text(&self) -> String {
        hex::encode(&codec::encode(self))
    }

    /// Reads [`Self::text`].
    pub fn parse(text: &str) -> Option<Self> {
        codec::decode(&hex::decode(text)?).ok()
    }
}

/// The distances from a holder to its witnesses among `count` nodes in a ring. If up to half of the
/// nodes fail and they are adjacent, as in a rack, each still has a revocation quorum.
pub(super) fn witness_offsets(count: usize) -> Vec<usize> {
    let quarter = (count + 2) / 4;
    if count < 4 { (1..count).collect() } else { vec![quarter, count / 2, count - quarter] }
}

fn has_leases(node: &Node) -> bool {
    let version = || {
        let mut numbers = node.facts.as_ref()?.version.as_deref()?.split('.').map(str::parse);
        Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
    };
    version().is_some_and(|it| (FIRST_VERSION..(SLURM_MAJOR_MIN, 0)).contains(&it))
}

impl Job {
    /// The duration of the current attempt's leases, if it has any.
    pub fn lease(&self) -> Option<Span> {
        self.spec.requests_expediting().then(|| self.spec.requests.details.lease)?
    }

    /// Whether a node has yet to get its first lease. No process of the attempt may start until then.
    pub fn awaits_leases(&self) -> bool {
        !self.unready.is_empty() && self.lease().is_some()
    }
}

impl Cluster {
    /// The terms of a node of a leased attempt.
    pub fn lease_terms(&self, job: &Job, node: &NodeName) -> Option<LeaseTerms> {
        let (duration, shares) = (job.lease()?, &job.allocation.as_ref()?.shares);
        let (own, count) = (shares.iter().position(|it| it.node == *node)?, shares.len());
        let at = |offset: usize| shares[(own + offset) % count].node.clone();
        let witness = |node: NodeName| {
            let endpoint = self.node(&node).map(|it| (it.conf.address.clone(), it.conf.port));
            let (address, port) = endpoint.unwrap_or_default();
            Witness { node, address, port }
        };
        let offsets = witness_offsets(count);
        Some(LeaseTerms {
            duration,
            witnesses: offsets.iter().map(|offset| witness(at(*offset))).collect(),
            holders: offsets.iter().map(|offset| at(count - offset)).collect(),
        })
    }

    /// The job and the state of its allocation on the holder, unless that is freed or has no lease.
    pub fn open_lease(&self, holder: &LeaseHolder) -> Option<(&Job, NodeAllocationState)> {
        let job = self.jobs.get(&holder.job).filter(|job| job.attempt == holder.attempt)?;
        let share = job.allocation.as_ref()?.share(&holder.node)?;
        (share.is_open() && job.lease().is_some()).then_some((job, share.state))
    }

    /// The lost nodes that have yet to confirm the end of a leased attempt.
    pub fn lost_holders(&self) -> Vec<LeaseHolder> {
        let jobs = self.index.ending.iter().map(|id| &self.jobs[id]);
        let mut holders = Vec::new();
        for job in jobs.filter(|job| job.lease().is_some()) {
            let is_lost = |name: &NodeName| self.node(name).is_some_and(|it| it.loss.is_some());
            let lost = crate::job::lifecycle::open_nodes(job).into_iter().filter(is_lost);
            holders.extend(lost.map(|node| LeaseHolder::new(job.id, job.attempt, node)));
        }
        holders
    }

    /// Gives leases to a starting attempt, if the job has asked for them and its nodes can keep them.
    pub(in crate::job) fn begin_leases(&mut self, at: Time, start: &Start) {
        let job = &self.jobs[&start.job];
        let is_wanted =
            self.may_expedite(job) && self.may_requeue(job) && job.spec.kill_on_node_fail;
        let is_possible = || {
            start.placements.len() > 1
                && !job.spec.is_external()
                && start.placements.iter().all(|it| has_leases(&self.nodes[&it.node]))
        };
        let duration = self
            .settings
            .expedited
            .lease_s
            .filter(|_| crate::legacy::rules::has_leases(self))
            .filter(|it| *it > 0);
        if let Some(duration) = duration.filter(|_| is_wanted && is_possible()) {
            self.change_details(at, start.job, |it| {
                it.set_lease(Some(Span::secs(duration.into())))
            });
        }
    }

    pub(crate) fn lease_lost(&mut self, cx: &mut Context<'_>, holder: &LeaseHolder) -> Reply {
        if self.open_lease(holder).is_none() {
            return Reply::Stale;
        }
        self.fail_on_node_with(cx, holder.job, &holder.node, Attribution::Possible);
        Reply::Done
    }

    /// Frees the holder's allocation. The attempt becomes its orphan, so that a node that returns
    /// cleans up before it gets new jobs.
    pub(crate) fn lease_fenced(&mut self, cx: &mut Context<'_>, holder: &LeaseHolder) -> Reply {
        let Some((_, NodeAllocationState::Ending { .. })) = self.open_lease(holder) else {
            return Reply::Stale;
        };
        flurm_base::sometimes!("a job was released by the end of a lease");
        self.note_node_fault(cx.at, holder.job, &holder.node, Attribution::Certain);
        self.note_orphans(cx, &holder.node, &[(holder.job, holder.attempt)]);
        self.free_share(cx, holder.job, &holder.node);
        Reply::Done
    }
}
