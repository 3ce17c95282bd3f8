//! The members of a federation, their job IDs, and the clusters that are viable for a job.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use flurm_base::JobId;
use serde::{Deserialize, Serialize};

use super::State;
use crate::cluster::apply::{Context, Outcome};
use crate::{Cluster, Errno, Event, Refusal, Reply};

/// Width of a job ID's local part; the origin's ID is above it.
const LOCAL_ID_BITS: u32 = 26;
/// The highest local part of a job ID.
pub(crate) const LOCAL_ID_MAX: u32 = (1 << LOCAL_ID_BITS) - 1;
const MEMBER_IDS: RangeInclusive<u8> = 1..=63;

/// A member's state (`CLUSTER_FED_STATE_*` in slurmdb.h).
pub mod member_states {
    /// The mask of the base state.
    pub const BASE: u32 = 0x0f;
    /// It accepts and runs federated jobs.
    pub const ACTIVE: u32 = 1;
    /// It does neither.
    pub const INACTIVE: u32 = 2;
    /// It accepts no further jobs.
    pub const DRAIN: u32 = 0x10;
    /// It leaves the federation once it is drained.
    pub const REMOVE: u32 = 0x20;
}

/// The ID of the cluster that a job was submitted to; 0 outside a federation.
pub const fn origin_of(job: JobId) -> u8 {
    (job.0 >> LOCAL_ID_BITS) as u8
}

/// A member's bit in Slurm's sets of siblings; 0 for an invalid ID.
pub fn member_bit(member: u8) -> u64 {
    if MEMBER_IDS.contains(&member) { 1 << (member - 1) } else { 0 }
}

pub(crate) fn job_ids_of(member: u8) -> RangeInclusive<JobId> {
    let first = u32::from(member) << LOCAL_ID_BITS;
    JobId(first)..=JobId(first | LOCAL_ID_MAX)
}

/// A cluster, as the accounting storage describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// `ClusterName`.
    pub name: String,
    /// See [`member_states`].
    pub state: u32,
    /// Features for `--cluster-constraint`.
    pub features: Vec<String>,
    /// The registered controller; empty if there is none.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// Its Slurm protocol version.
    pub release: u16,
}

impl Member {
    /// Whether it may start federated jobs.
    pub const fn is_active(&self) -> bool {
        self.state & member_states::BASE != member_states::INACTIVE
    }

    const fn accepts_jobs(&self) -> bool {
        self.is_active() && self.state & member_states::DRAIN == 0
    }
}

/// A federation, as seen by one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Federation {
    /// Its name.
    pub name: String,
    /// This cluster's ID.
    pub own: u8,
    /// All members by ID, from 1 to 63.
    pub members: BTreeMap<u8, Member>,
    /// Whether `singleton` considers the jobs of the other members.
    pub remote_singleton: bool,
}

impl Federation {
    /// The IDs of the other members.
    pub fn peers(&self) -> impl Iterator<Item = u8> {
        self.members.keys().copied().filter(|id| *id != self.own)
    }

    /// The ID of the member `name`.
    pub fn id_of(&self, name: &str) -> Option<u8> {
        let mut members = self.members.iter();
        members.find(|(_, member)| member.name.eq_ignore_ascii_case(name)).map(|(id, _)| *id)
    }

    /// The names of a set of members, separated by commas.
    pub fn names(&self, set: u64) -> String {
        let members = self.members.iter().filter(|(id, _)| set & member_bit(**id) != 0);
        members.map(|(_, member)| member.name.as_str()).collect::<Vec<_>>().join(",")
    }

    /// Refuses a submission to a cluster that is inactive or draining.
    pub(crate) fn check_accepts_jobs(&self) -> Result<(), Refusal> {
        match self.members[&self.own].accepts_jobs() {
            true => Ok(()),
            false => Err(Refusal::from(Errno::ESLURM_SUBMISSIONS_DISABLED)),
        }
    }

    pub(crate) fn select(&self, wanted: impl Fn(&Member) -> bool) -> u64 {
        let members = self.members.iter().filter(|(_, member)| wanted(member));
        members.fold(0, |set, (id, _)| set | member_bit(*id))
    }

    /// The members that may take a job with these `--clusters` and `--cluster-constraint`. Clusters
    /// outside the federation are ignored, since the client may have chosen among them too.
    ///
    /// # Errors
    /// If no member has a feature, or none is left.
    pub fn viable(&self, clusters: Option<&str>, constraint: Option<&str>) -> Result<u64, Refusal> {
        let mut viable = self.select(Member::accepts_jobs);
        if let Some(list) = clusters.filter(|list| !list.is_empty()) {
            let names = |wanted: &str| list.split(',').any(|it| it.eq_ignore_ascii_case(wanted));
            viable &= self.select(|member| names("all") || names(&member.name));
        }
        if let Some(list) = constraint.filter(|list| !list.is_empty()) {
            viable &= self.with_features(list)?;
        }
        if viable == 0 {
            let text = format!("no active cluster of federation {} matches the job", self.name);
            return Err(Refusal::new(Errno::ESLURM_FED_NO_VALID_CLUSTERS, text));
        }
        Ok(viable)
    }

    /// The members with any of the features or, after a leading `!`, with none of them.
    fn with_features(&self, list: &str) -> Result<u64, Refusal> {
        let is_negated = list.starts_with('!');
        let mut found = 0;
        for feature in list.split(',').filter(|feature| !feature.is_empty()) {
            let feature = feature.strip_prefix('!').filter(|_| is_negated).unwrap_or(feature);
            let has = |it: &Member| it.features.iter().any(|has| has.eq_ignore_ascii_case(feature));
            match self.select(has) {
                0 => {
                    let text = format!("no cluster has the feature {feature:?}");
                    return Err(Refusal::new(Errno::ESLURM_INVALID_CLUSTER_FEATURE, text));
                }
                members => found |= members,
            }
        }
        match if is_negated { self.select(|_| true) & !found } else { found } {
            0 => Err(Refusal::new(
                Errno::ESLURM_INVALID_CLUSTER_FEATURE,
                "it excludes every cluster",
            )),
            members => Ok(members),
        }
    }
}

impl Cluster {
    /// Whether the cluster's state in its federation forbids it to start jobs.
    pub(crate) fn is_inactive(&self) -> bool {
        self.federation().is_some_and(|it| !it.members[&it.own].is_active())
    }

    pub(super) fn set_membership(
        &mut self,
        cx: &mut Context<'_>,
        next: Option<&Federation>,
    ) -> Outcome {
        if let Some(next) = next
            && (!next.members.contains_key(&next.own)
                || next.members.keys().any(|id| !MEMBER_IDS.contains(id)))
        {
            return Err(Refusal::new(
                Errno::ESLURM_INVALID_CLUSTER_NAME,
                "a cluster's ID is not 1 to 63",
            ));
        }
        if let Some(before) = self.federation().cloned() {
            let kept = next.filter(|next| (&next.name, next.own) == (&before.name, before.own));
            let name =
                |federation: &Federation, id| Some(federation.members.get(&id)?.name.clone());
            for peer in before.peers() {
                if kept.and_then(|next| name(next, peer)) != name(&before, peer) {
                    self.remove_peer(cx, peer);
                }
            }
            if kept.is_none() {
                self.leave_federation(cx, before.own);
            }
        }
        if self.is_inactive() {
            // Makes the scheduler run, in case the cluster is active again.
            cx.events.extend(self.pending().next().map(|job| Event::JobChanged(job.id)));
        }
        if self.federation().is_none() && next.is_some() {
            self.federation.begin_epoch(cx.at);
        }
        for peer in next.into_iter().flat_map(Federation::peers) {
            self.federation.peers.entry(peer).or_default();
        }
        *self.federation.membership = next.cloned();
        self.evaluate_singletons(cx);
        Ok(Reply::Done)
    }

    /// Started copies of the peer's jobs continue as local jobs.
    fn remove_peer(&mut self, cx: &mut Context<'_>, peer: u8) {
        self.fail_remote_dependencies(cx, peer);
        for id in self.federation.jobs_of(peer) {
            let record = self.federation.take(id);
            match record.is_some_and(|record| record.is_unstarted_copy()) {
                true => self.remove_copy(cx, id),
                false => self.keep_as_local(cx, id),
            }
        }
        let own = self.federation().map(|federation| self.federation.jobs_of(federation.own));
        own.into_iter().flatten().for_each(|id| self.forget_sibling(cx, id, peer));
        self.federation.peers.remove(&peer);
        self.federation.awaited &= !member_bit(peer);
        self.touch_own_jobs(cx);
    }

    /// A finished copy cannot be requeued, because its origin may run the job again.
    fn keep_as_local(&mut self, cx: &mut Context<'_>, id: JobId) {
        if self.jobs.get(&id).is_some_and(|job| job.base.is_terminal()) {
            self.change_job(cx.at, id, |job, _| job.spec_mut().requeue = Some(false));
        }
        self.touch_federated(cx, id);
    }

    fn leave_federation(&mut self, cx: &mut Context<'_>, own: u8) {
        for id in self.federation.jobs_of(own) {
            self.make_local(cx, id);
        }
        self.federation = State { clock: self.federation.clock, ..State::default() };
    }
}
