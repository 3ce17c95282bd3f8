//! Plans online membership changes, one step at a time.
//!
//! The next step is a function of the membership in the log, the reachable members and the desired
//! members. Every step is a log entry, so a new leader resumes where its predecessor stopped. New
//! members start as learners and are promoted once they have caught up. Removals wait until all
//! desired members are voters, and the leader is removed last. Voters change one at a time, which needs
//! no joint consensus; a leader of an earlier release uses it, and may leave it to be completed.

use std::collections::{BTreeMap, BTreeSet};

use openraft::ChangeMembers;

use super::error::ChangeError;
use crate::config::Member;
use crate::types::{PeerInfo, StoredMembership};

/// Result of one attempt to move toward the desired membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Steered {
    /// The membership is the desired one.
    Settled,
    /// The described step was committed.
    Moved(String),
    /// No step is possible yet, for the given reason.
    Waits(String),
}

/// The leader's view of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct View {
    /// The leader.
    pub(crate) own_id: u64,
    /// Voter sets; two during joint consensus.
    pub(crate) groups: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    pub(crate) nodes: BTreeMap<u64, PeerInfo>,
    /// Connected members, including the leader.
    pub(crate) reached: BTreeSet<u64>,
    /// Members that have caught up with the log and finished joining.
    pub(crate) caught_up: BTreeSet<u64>,
}

/// The next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Nothing is left to do.
    None,
    /// Leaves joint consensus.
    Finish,
    /// Updates a member's name or address.
    Update(u64, PeerInfo),
    /// Adds a learner.
    AddLearner(u64, PeerInfo),
    /// Makes a caught-up learner a voter.
    Promote(u64),
    /// Makes a voter a learner.
    Demote(u64),
    /// Removes a learner.
    Remove(u64),
    /// Removes the leader itself and transfers leadership.
    Leave,
    /// Blocked, for the given reason.
    Wait(String),
}

impl View {
    pub(crate) fn new(own_id: u64, members: &StoredMembership) -> Self {
        Self {
            own_id,
            groups: members.get_joint_config().clone(),
            nodes: members.nodes().map(|(id, info)| (*id, info.clone())).collect(),
            reached: BTreeSet::from([own_id]),
            caught_up: BTreeSet::from([own_id]),
        }
    }

    fn voters(&self) -> BTreeSet<u64> {
        self.groups.iter().flatten().copied().collect()
    }

    fn names(&self, ids: impl IntoIterator<Item = u64>) -> String {
        let name =
            |id| self.nodes.get(&id).map_or_else(|| format!("member {id}"), |n| n.name.clone());
        let names: Vec<String> = ids.into_iter().map(name).collect();
        names.join(", ")
    }

    /// Checks that a majority of `voters` is reachable. `new` members count as reachable, since
    /// they are promoted only when they are.
    fn have_majority(
        &self,
        voters: &BTreeSet<u64>,
        new: &BTreeSet<u64>,
    ) -> Result<(), ChangeError> {
        let silent = voters.iter().filter(|id| !self.reached.contains(id) && !new.contains(id));
        let silent: Vec<u64> = silent.copied().collect();
        if voters.len() < 2 * (voters.len() - silent.len()) {
            return Ok(());
        }
        if voters.is_empty() {
            return Err(ChangeError::Empty);
        }
        Err(ChangeError::NoMajority {
            voters: self.names(voters.iter().copied()),
            silent: self.names(silent),
        })
    }

    /// Validates a change of the membership to `wanted`.
    ///
    /// # Errors
    /// If a member ID would be reassigned, or no quorum would be reachable.
    pub(crate) fn may_become(&self, wanted: &BTreeMap<u64, PeerInfo>) -> Result<(), ChangeError> {
        if wanted.is_empty() {
            return Err(ChangeError::Empty);
        }
        for (id, info) in wanted {
            let Some(known) = self.nodes.get(id).filter(|known| known.name != info.name) else {
                continue;
            };
            return Err(ChangeError::IdTaken {
                id: *id,
                owner: known.name.clone(),
                name: info.name.clone(),
            });
        }
        for (id, info) in wanted {
            if let Some((other, _)) =
                self.nodes.iter().find(|(other, known)| *other != id && known.name == info.name)
            {
                return Err(ChangeError::IdChanged {
                    name: info.name.clone(),
                    old: *other,
                    new: *id,
                });
            }
        }
        let voters = self.voters();
        let all: BTreeSet<u64> = wanted.keys().copied().collect();
        if all == voters {
            return Ok(());
        }
        let new: BTreeSet<u64> = all.difference(&voters).copied().collect();
        self.have_majority(&all, &new)
    }

    /// Returns the next step toward `wanted`.
    pub(crate) fn next(&self, wanted: &BTreeMap<u64, PeerInfo>) -> Step {
        if self.groups.len() > 1 {
            return Step::Finish;
        }
        let voters = self.voters();
        for (id, info) in wanted {
            match self.nodes.get(id) {
                None => return Step::AddLearner(*id, info.clone()),
                Some(known) if known != info => return Step::Update(*id, info.clone()),
                Some(_) => {}
            }
        }
        let learning: Vec<u64> = wanted.keys().copied().filter(|id| !voters.contains(id)).collect();
        if let Some(id) = learning.iter().find(|id| self.caught_up.contains(id)) {
            return Step::Promote(*id);
        }
        // Remove unwanted learners without waiting for others to catch up.
        let idle = |id: &&u64| !voters.contains(id) && !wanted.contains_key(id);
        if let Some(id) = self.nodes.keys().find(idle) {
            return Step::Remove(*id);
        }
        if !learning.is_empty() {
            return Step::Wait(format!("waiting for {} to catch up", self.names(learning)));
        }
        let leaving: Vec<u64> =
            voters.iter().copied().filter(|id| !wanted.contains_key(id)).collect();
        let Some(id) =
            leaving.iter().copied().find(|id| *id != self.own_id).or(leaving.first().copied())
        else {
            return Step::None;
        };
        let mut remaining = voters;
        remaining.remove(&id);
        if let Err(error) = self.have_majority(&remaining, &BTreeSet::new()) {
            return Step::Wait(format!("{} cannot leave: {error}", self.names([id])));
        }
        if id == self.own_id { Step::Leave } else { Step::Demote(id) }
    }

    /// Describes `step` for the log.
    pub(crate) fn description(&self, step: &Step) -> String {
        match step {
            Step::None => "membership is up to date".to_owned(),
            Step::Finish => "joint consensus completed".to_owned(),
            Step::Update(_, info) => format!("{} has address {}", info.name, info.addr),
            Step::AddLearner(_, info) => format!("{} added as learner", info.name),
            Step::Promote(id) => format!("{} promoted to voter", self.names([*id])),
            Step::Demote(id) => format!("{} demoted to learner", self.names([*id])),
            Step::Remove(id) => format!("{} removed from the membership", self.names([*id])),
            Step::Leave => {
                format!("{} removed; transferring leadership", self.names([self.own_id]))
            }
            Step::Wait(text) => text.clone(),
        }
    }
}

impl Step {
    /// Converts the step to an openraft change; `None` if it changes nothing.
    pub(crate) fn change(&self, own_id: u64) -> Option<ChangeMembers<u64, PeerInfo>> {
        let of = |id: &u64, info: &PeerInfo| BTreeMap::from([(*id, info.clone())]);
        match self {
            Self::None | Self::Wait(_) => None,
            // An empty change moves from the joint configuration to its newer voter set.
            Self::Finish => Some(ChangeMembers::AddVoterIds(BTreeSet::new())),
            // Safe even with a wrong address: the handshake verifies the member ID.
            Self::Update(id, info) => Some(ChangeMembers::SetNodes(of(id, info))),
            Self::AddLearner(id, info) => Some(ChangeMembers::AddNodes(of(id, info))),
            Self::Promote(id) => Some(ChangeMembers::AddVoterIds(BTreeSet::from([*id]))),
            Self::Demote(id) => Some(ChangeMembers::RemoveVoters(BTreeSet::from([*id]))),
            Self::Leave => Some(ChangeMembers::RemoveVoters(BTreeSet::from([own_id]))),
            Self::Remove(id) => Some(ChangeMembers::RemoveNodes(BTreeSet::from([*id]))),
        }
    }
}

/// Converts configured members to their representation in the log.
pub(crate) fn peer_infos(members: &[Member]) -> BTreeMap<u64, PeerInfo> {
    let info =
        |member: &Member| PeerInfo { name: member.name.clone(), addr: member.addr.to_string() };
    members.iter().map(|member| (member.id, info(member))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(ids: &[u64]) -> BTreeMap<u64, PeerInfo> {
        let info = |id: u64| PeerInfo { name: format!("c{id}"), addr: format!("127.0.0.{id}:1") };
        ids.iter().map(|id| (*id, info(*id))).collect()
    }

    /// A cluster led by member 1, with all members connected and caught up.
    fn cluster(ids: &[u64]) -> View {
        let all: BTreeSet<u64> = ids.iter().copied().collect();
        View {
            own_id: 1,
            groups: vec![all.clone()],
            nodes: named(ids),
            reached: all.clone(),
            caught_up: all,
        }
    }

    /// Applies every possible step as openraft would, and returns their descriptions.
    fn steps(view: &mut View, wanted: &[u64]) -> Vec<String> {
        let wanted = named(wanted);
        let mut message = Vec::new();
        for _ in 0..20 {
            let step = view.next(&wanted);
            let description = view.description(&step);
            match &step {
                Step::None | Step::Wait(_) | Step::Leave => {
                    message.push(description);
                    return message;
                }
                Step::Finish => drop(view.groups.remove(0)),
                Step::AddLearner(id, info) | Step::Update(id, info) => {
                    view.nodes.insert(*id, info.clone());
                }
                Step::Promote(id) => drop(view.groups[0].insert(*id)),
                Step::Demote(id) => drop(view.groups[0].remove(id)),
                Step::Remove(id) => drop(view.nodes.remove(id)),
            }
            assert!(step.change(1).is_some());
            message.push(description);
        }
        panic!("the plan does not converge: {message:?}");
    }

    #[test]
    fn a_new_member_learns_before_it_votes() {
        let mut view = cluster(&[1, 2, 3]);
        assert_eq!(
            steps(&mut view, &[1, 2, 3, 4]),
            ["c4 added as learner", "waiting for c4 to catch up"]
        );
        view.caught_up.insert(4);
        view.reached.insert(4);
        assert_eq!(
            steps(&mut view, &[1, 2, 3, 4]),
            ["c4 promoted to voter", "membership is up to date"]
        );
    }

    #[test]
    fn replaced_member_stays_until_its_successor_votes() {
        let mut view = cluster(&[1, 2, 3]);
        view.reached.remove(&3);
        assert_eq!(
            steps(&mut view, &[1, 2, 4]),
            ["c4 added as learner", "waiting for c4 to catch up"]
        );
        view.caught_up.insert(4);
        view.reached.insert(4);
        let rest =
            ["c4 promoted to voter", "c3 demoted to learner", "c3 removed from the membership"];
        assert_eq!(steps(&mut view, &[1, 2, 4])[..3], rest);
    }

    #[test]
    fn a_leader_that_is_to_leave_goes_last() {
        let mut view = cluster(&[1, 2, 3, 4, 5]);
        let message = steps(&mut view, &[2, 3, 4]);
        assert_eq!(
            message,
            [
                "c5 demoted to learner",
                "c5 removed from the membership",
                "c1 removed; transferring leadership"
            ]
        );
    }

    #[test]
    fn joint_consensus_is_completed_first() {
        let mut view = cluster(&[1, 2, 3]);
        view.groups.push(BTreeSet::from([1, 2]));
        assert_eq!(view.next(&named(&[1, 2, 3])), Step::Finish);
    }

    #[test]
    fn removal_that_would_lose_quorum_is_refused() {
        let mut view = cluster(&[1, 2, 3]);
        view.reached.remove(&3);
        let text = "c2 cannot leave: c1, c3 would have no majority: no connection to c3";
        assert_eq!(steps(&mut view, &[1, 3]), [text]);
        let refused = view.may_become(&named(&[1, 3])).unwrap_err();
        assert_eq!(refused.to_string(), "c1, c3 would have no majority: no connection to c3");
        assert_eq!(view.may_become(&named(&[1, 2])), Ok(()));
        assert_eq!(view.may_become(&named(&[1, 2, 4])), Ok(()));
        assert!(view.may_become(&named(&[])).is_err());
    }

    #[test]
    fn an_unchanged_membership_needs_no_connections() {
        let mut view = cluster(&[1, 2, 3]);
        view.reached = BTreeSet::from([1]);
        assert_eq!(view.may_become(&named(&[1, 2, 3])), Ok(()));
    }

    #[test]
    fn member_ids_cannot_be_reassigned() {
        let view = cluster(&[1, 2, 3]);
        let mut wanted = named(&[1, 2, 3]);
        wanted.get_mut(&3).unwrap().name = "c9".to_owned();
        let refused = view.may_become(&wanted).unwrap_err();
        assert_eq!(refused.to_string(), "Id 3 belongs to c3: give c9 its own Id in flurm.conf");
        let mut moved = named(&[1, 2]);
        moved.insert(7, named(&[3])[&3].clone());
        let refused = view.may_become(&moved).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "c3 is the controller with Id 3, not 7: correct its Id in flurm.conf"
        );
    }
}
