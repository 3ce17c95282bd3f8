//! Replicated access state: users' groups, deleted users, and dashboard sign-outs.

use std::collections::BTreeSet;

use flurm_base::JobId;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Context;
use crate::{Cluster, Event, Job, JobBase, JobSpec};

/// Most jobs of one [`AccessChange::Groups`].
const JOBS_MAX: usize = 256;

/// A user's groups, as the name service has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The primary group.
    pub gid: u32,
    /// All groups.
    pub gids: Vec<u32>,
    /// The names of those that a partition has in `AllowGroups`.
    pub allowed: Vec<String>,
}

/// A change of a user's access, from cluster version 28. Stored: append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessChange {
    /// Gives those of the jobs that are pending their owner's present groups.
    Groups(Vec<JobId>, Membership),
    /// The name service denies this UID, so its jobs may not start.
    Unknown(u32),
    /// Ends [`Self::Unknown`].
    Known(u32),
    /// Ends the dashboard sessions of this UID.
    SignOut(u32),
}

/// The result of the [`AccessChange`]s that concern no job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Access {
    unknown: OrdSet<u32>,
    /// The number of sign-outs, by UID.
    sign_outs: OrdMap<u32, u64>,
}

impl Cluster {
    /// How often the user has signed out. A session is valid until this passes its own number.
    pub fn sign_outs(&self, uid: u32) -> u64 {
        self.access.sign_outs.get(&uid).copied().unwrap_or(0)
    }

    /// The owners of pending jobs whom the name service denies.
    pub fn unknown_users(&self) -> &OrdSet<u32> {
        &self.access.unknown
    }

    /// The groups that partitions have in `AllowGroups`.
    pub fn allowed_groups(&self) -> BTreeSet<&str> {
        self.partitions().flat_map(|it| &it.conf.allow_groups).map(String::as_str).collect()
    }

    /// Whether the state differs from the name service in what decides if and how `job` starts.
    /// `owner` is `None` for a user who does not exist.
    pub fn has_outdated_owner(&self, job: &Job, owner: Option<&Membership>) -> bool {
        let is_unknown = self.access.unknown.contains(&job.spec.uid);
        owner.map_or(!is_unknown, |owner| is_unknown || self.has_other_groups(&job.spec, owner))
    }

    fn has_other_groups(&self, spec: &JobSpec, owner: &Membership) -> bool {
        let stored = spec.requests.details.groups.as_ref();
        let differs = |name: &String| {
            // A job without names has been admitted everywhere.
            stored.is_none_or(|it| it.contains(name)) != owner.allowed.contains(name)
        };
        spec.groups != owner.gids
            && BTreeSet::from_iter(&spec.groups) != BTreeSet::from_iter(&owner.gids)
            || self.partitions().flat_map(|it| &it.conf.allow_groups).any(differs)
    }

    /// The changes after which no pending job of `uid` [is outdated](Self::has_outdated_owner).
    pub fn owner_changes(&self, uid: u32, owner: Option<&Membership>) -> Vec<AccessChange> {
        let mut pending = self.pending_of(uid).peekable();
        let is_unknown = owner.is_none() && pending.peek().is_some();
        let mut changes = Vec::new();
        if let Some(owner) = owner {
            let outdated = pending.filter(|job| self.has_other_groups(&job.spec, owner));
            let jobs = Vec::from_iter(outdated.map(|job| job.id));
            let change = |jobs: &[JobId]| AccessChange::Groups(jobs.to_vec(), owner.clone());
            changes.extend(jobs.chunks(JOBS_MAX).map(change));
        }
        if is_unknown != self.access.unknown.contains(&uid) {
            changes.push(if is_unknown { AccessChange::Unknown } else { AccessChange::Known }(uid));
        }
        changes
    }

    fn pending_of(&self, uid: u32) -> impl Iterator<Item = &Job> {
        self.jobs_of_user(uid).filter(|job| job.base == JobBase::Pending)
    }

    pub(crate) fn change_access(&mut self, cx: &mut Context<'_>, change: &AccessChange) {
        match change {
            AccessChange::Groups(jobs, owner) => {
                for id in jobs {
                    if self.job(*id).is_some_and(|job| job.base == JobBase::Pending) {
                        self.change_job(cx.at, *id, |job, _| put_groups(job.spec_mut(), owner));
                        cx.events.push(Event::JobChanged(*id));
                    }
                }
            }
            AccessChange::Unknown(uid) | AccessChange::Known(uid) => {
                match matches!(change, AccessChange::Unknown(_)) {
                    true => self.access.unknown.insert(*uid),
                    false => self.access.unknown.remove(uid),
                };
                // One event is enough to start a scheduling pass.
                cx.events.extend(self.pending_of(*uid).next().map(|job| Event::JobChanged(job.id)));
            }
            AccessChange::SignOut(_) if flurm_base::planted::is("model_forgets_sign_outs") => {}
            AccessChange::SignOut(uid) => *self.access.sign_outs.entry(*uid).or_default() += 1,
        }
    }
}

fn put_groups(spec: &mut JobSpec, owner: &Membership) {
    // The job's own group can be one that its owner had chosen with `newgrp`.
    if spec.groups.contains(&spec.gid) && !owner.gids.contains(&spec.gid) {
        spec.gid = owner.gid;
    }
    spec.groups.clone_from(&owner.gids);
    spec.requests.details.set_groups(Some(owner.allowed.clone()));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::test_support::{ALICE, Fixture, spec};
    use crate::{ClusterAct, Operation, job_spec};

    /// Group `n` is named `gn`, and the partition allows `g1` and `g2`.
    fn membership() -> impl Strategy<Value = Option<Membership>> {
        prop::option::weighted(0.8, prop::collection::btree_set(1..5_u32, 0..4)).prop_map(|gids| {
            let gids = Vec::from_iter(gids?.into_iter().chain([9]));
            let allowed = gids.iter().filter(|gid| **gid < 3).map(|gid| format!("g{gid}"));
            Some(Membership { gid: 9, allowed: allowed.collect(), gids })
        })
    }

    proptest! {
        #[test]
        fn a_job_may_start_exactly_while_its_owner_exists_and_is_in_an_allowed_group(
            history in prop::collection::vec(membership(), 1..6),
        ) {
            let mut fixture = Fixture::new(1);
            let id = fixture.submit_with(None, ALICE, job_spec! { gid: 3, groups: vec![3], ..spec() });
            let (id, at) = (id.unwrap(), fixture.now);
            let mut conf = (*fixture.cluster.partitions().next().unwrap().conf).clone();
            conf.allow_groups = vec!["g1".into(), "g2".into()];
            let (by, partition) = (crate::test_support::ROOT, Box::new(conf.clone()));
            fixture.apply(&Operation::UpdatePartition { by, create: false, partition }.at(at));
            for owner in history {
                let uid = fixture.job(id).spec.uid;
                for change in fixture.cluster.owner_changes(uid, owner.as_ref()) {
                    fixture.apply(&Operation::OfCluster { act: ClusterAct::Access(change) }.at(at));
                }
                let (cluster, job) = (&fixture.cluster, fixture.job(id));
                prop_assert!(!cluster.has_outdated_owner(job, owner.as_ref()));
                let is_member = owner.as_ref().is_some_and(|it| it.gids[0] < 3);
                prop_assert_eq!(cluster.access_reason(&job.spec, &conf).is_none(), is_member);
                if let Some(owner) = owner {
                    prop_assert_eq!(&job.spec.groups, &owner.gids);
                    prop_assert!(owner.gids.contains(&job.spec.gid));
                }
            }
        }
    }
}
