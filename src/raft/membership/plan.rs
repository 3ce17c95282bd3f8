//! How the members become others while the cluster lives.
//!
//! Input: the membership in the log, who is reached, and who is wanted. Output: the one next step. The
//! leader takes it, looks again, and so on; a new leader goes on where the last one stopped, because
//! each step is in the log. New members learn first and vote once they have caught up; others leave only
//! when everybody who is wanted votes, the leader last. Voters change by joint consensus, one at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use openraft::ChangeMembers;

use crate::config::Member;
use crate::types::{PeerInfo, StoredMembership};

/// What became of an attempt to come nearer to the members that are wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Steered {
    /// The members are those that are wanted.
    Settled,
    /// A step was taken: which one.
    Moved(String),
    /// Nothing can be done yet: why.
    Waits(String),
}

/// What the leader sees of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct View {
    /// The leader.
    pub(crate) own_id: u64,
    /// Groups of voters; two while a change is on its way.
    pub(crate) groups: Vec<BTreeSet<u64>>,
    /// Everybody who gets the log, voters among them.
    pub(crate) nodes: BTreeMap<u64, PeerInfo>,
    /// Who is connected, the leader itself among them.
    pub(crate) reached: BTreeSet<u64>,
    /// Who has caught up with the log, and remembers what it said.
    pub(crate) caught_up: BTreeSet<u64>,
}

/// The next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Nothing is left to do.
    None,
    /// Ends a change that was begun.
    Finish,
    /// Notes another name or address.
    Describe(u64, PeerInfo),
    /// A new member gets the log.
    Teach(u64, PeerInfo),
    /// A member that has caught up votes.
    Promote(u64),
    /// A member votes no longer.
    Demote(u64),
    /// A member that does not vote gets the log no longer.
    Dismiss(u64),
    /// The leader is no member any more, and another one leads.
    Leave,
    /// Something has to happen first.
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

    /// Whether these voters could agree on anything with the members that are reached. `new` ones are
    /// taken for reached: they vote only once they are.
    fn have_majority(&self, voters: &BTreeSet<u64>, new: &BTreeSet<u64>) -> Result<(), String> {
        let silent = voters.iter().filter(|id| !self.reached.contains(id) && !new.contains(id));
        let silent: Vec<u64> = silent.copied().collect();
        if voters.len() < 2 * (voters.len() - silent.len()) {
            return Ok(());
        }
        let mut text = format!("{} would have no majority", self.names(voters.iter().copied()));
        if !silent.is_empty() {
            write!(text, ": no connection to {}", self.names(silent))
                .expect("writing to a string cannot fail");
        }
        Err(text)
    }

    /// Whether the members may become these.
    ///
    /// # Errors
    /// Why not: a number would mean another machine, or there would be no majority.
    pub(crate) fn may_become(&self, wanted: &BTreeMap<u64, PeerInfo>) -> Result<(), String> {
        if wanted.is_empty() {
            return Err("no controllers would be left".to_owned());
        }
        for (id, info) in wanted {
            let Some(known) = self.nodes.get(id).filter(|known| known.name != info.name) else {
                continue;
            };
            return Err(format!(
                "Id {id} belongs to {}: give {} its own Id in flurm.conf",
                known.name, info.name
            ));
        }
        for (id, info) in wanted {
            if let Some((other, _)) =
                self.nodes.iter().find(|(other, known)| *other != id && known.name == info.name)
            {
                return Err(format!(
                    "{} is the controller with Id {other}, not {id}: say so in flurm.conf",
                    info.name
                ));
            }
        }
        let voters = self.voters();
        let all: BTreeSet<u64> = wanted.keys().copied().collect();
        let new: BTreeSet<u64> = all.difference(&voters).copied().collect();
        self.have_majority(&all, &new)
    }

    /// The next step towards the members that are wanted.
    pub(crate) fn next(&self, wanted: &BTreeMap<u64, PeerInfo>) -> Step {
        if self.groups.len() > 1 {
            return Step::Finish;
        }
        let voters = self.voters();
        for (id, info) in wanted {
            match self.nodes.get(id) {
                None => return Step::Teach(*id, info.clone()),
                Some(known) if known != info => return Step::Describe(*id, info.clone()),
                Some(_) => {}
            }
        }
        let learning: Vec<u64> = wanted.keys().copied().filter(|id| !voters.contains(id)).collect();
        if let Some(id) = learning.iter().find(|id| self.caught_up.contains(id)) {
            return Step::Promote(*id);
        }
        // What does not vote any more is told so first, whoever else is still learning.
        let idle = |id: &&u64| !voters.contains(id) && !wanted.contains_key(id);
        if let Some(id) = self.nodes.keys().find(idle) {
            return Step::Dismiss(*id);
        }
        if !learning.is_empty() {
            return Step::Wait(format!("{} has yet to catch up", self.names(learning)));
        }
        let leaving: Vec<u64> =
            voters.iter().copied().filter(|id| !wanted.contains_key(id)).collect();
        let Some(id) =
            leaving.iter().copied().find(|id| *id != self.own_id).or(leaving.first().copied())
        else {
            return Step::None;
        };
        let mut staying = voters;
        staying.remove(&id);
        if let Err(text) = self.have_majority(&staying, &BTreeSet::new()) {
            return Step::Wait(format!("{} cannot leave: {text}", self.names([id])));
        }
        if id == self.own_id { Step::Leave } else { Step::Demote(id) }
    }

    /// What a step is, for people.
    pub(crate) fn words(&self, step: &Step) -> String {
        match step {
            Step::None => "nothing is left to do".to_owned(),
            Step::Finish => "a change that was begun is done".to_owned(),
            Step::Describe(_, info) => format!("{} is reached at {}", info.name, info.addr),
            Step::Teach(_, info) => format!("{} gets the log", info.name),
            Step::Promote(id) => format!("{} votes", self.names([*id])),
            Step::Demote(id) => format!("{} votes no longer", self.names([*id])),
            Step::Dismiss(id) => format!("{} is no member any more", self.names([*id])),
            Step::Leave => format!("{} leaves its place to another", self.names([self.own_id])),
            Step::Wait(text) => text.clone(),
        }
    }
}

impl Step {
    /// What openraft is to make of the membership; `None` for a step that leaves it as it is.
    pub(crate) fn change(&self, own_id: u64) -> Option<ChangeMembers<u64, PeerInfo>> {
        let of = |id: &u64, info: &PeerInfo| BTreeMap::from([(*id, info.clone())]);
        match self {
            Self::None | Self::Wait(_) => None,
            // Without a change of its own it leaves the newer of the two groups.
            Self::Finish => Some(ChangeMembers::AddVoterIds(BTreeSet::new())),
            // Safe with a wrong address too: whoever is called checks the number.
            Self::Describe(id, info) => Some(ChangeMembers::SetNodes(of(id, info))),
            Self::Teach(id, info) => Some(ChangeMembers::AddNodes(of(id, info))),
            Self::Promote(id) => Some(ChangeMembers::AddVoterIds(BTreeSet::from([*id]))),
            Self::Demote(id) => Some(ChangeMembers::RemoveVoters(BTreeSet::from([*id]))),
            Self::Leave => Some(ChangeMembers::RemoveVoters(BTreeSet::from([own_id]))),
            Self::Dismiss(id) => Some(ChangeMembers::RemoveNodes(BTreeSet::from([*id]))),
        }
    }
}

/// Members as the log has them.
pub(crate) fn described(members: &[Member]) -> BTreeMap<u64, PeerInfo> {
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

    /// A cluster that member 1 leads, with everybody there and up to date.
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

    /// Takes all steps there are, each as openraft does; says them.
    fn steps(view: &mut View, wanted: &[u64]) -> Vec<String> {
        let wanted = named(wanted);
        let mut said = Vec::new();
        for _ in 0..20 {
            let step = view.next(&wanted);
            let words = view.words(&step);
            match &step {
                Step::None | Step::Wait(_) | Step::Leave => {
                    said.push(words);
                    return said;
                }
                Step::Finish => drop(view.groups.remove(0)),
                Step::Teach(id, info) | Step::Describe(id, info) => {
                    view.nodes.insert(*id, info.clone());
                }
                Step::Promote(id) => drop(view.groups[0].insert(*id)),
                Step::Demote(id) => drop(view.groups[0].remove(id)),
                Step::Dismiss(id) => drop(view.nodes.remove(id)),
            }
            assert!(step.change(1).is_some());
            said.push(words);
        }
        panic!("it never ends: {said:?}");
    }

    #[test]
    fn a_new_member_learns_before_it_votes() {
        let mut view = cluster(&[1, 2, 3]);
        assert_eq!(steps(&mut view, &[1, 2, 3, 4]), ["c4 gets the log", "c4 has yet to catch up"]);
        view.caught_up.insert(4);
        view.reached.insert(4);
        assert_eq!(steps(&mut view, &[1, 2, 3, 4]), ["c4 votes", "nothing is left to do"]);
    }

    #[test]
    fn who_is_replaced_stays_until_the_new_one_votes() {
        let mut view = cluster(&[1, 2, 3]);
        view.reached.remove(&3);
        assert_eq!(steps(&mut view, &[1, 2, 4]), ["c4 gets the log", "c4 has yet to catch up"]);
        view.caught_up.insert(4);
        view.reached.insert(4);
        let rest = ["c4 votes", "c3 votes no longer", "c3 is no member any more"];
        assert_eq!(steps(&mut view, &[1, 2, 4])[..3], rest);
    }

    #[test]
    fn a_leader_that_is_to_leave_goes_last() {
        let mut view = cluster(&[1, 2, 3, 4, 5]);
        let said = steps(&mut view, &[2, 3, 4]);
        assert_eq!(
            said,
            ["c5 votes no longer", "c5 is no member any more", "c1 leaves its place to another"]
        );
    }

    #[test]
    fn a_change_that_was_begun_is_finished_first() {
        let mut view = cluster(&[1, 2, 3]);
        view.groups.push(BTreeSet::from([1, 2]));
        assert_eq!(view.next(&named(&[1, 2, 3])), Step::Finish);
    }

    #[test]
    fn nobody_leaves_whom_the_majority_needs() {
        let mut view = cluster(&[1, 2, 3]);
        view.reached.remove(&3);
        let text = "c2 cannot leave: c1, c3 would have no majority: no connection to c3";
        assert_eq!(steps(&mut view, &[1, 3]), [text]);
        let refused = view.may_become(&named(&[1, 3])).unwrap_err();
        assert_eq!(refused, "c1, c3 would have no majority: no connection to c3");
        assert_eq!(view.may_become(&named(&[1, 2])), Ok(()));
        assert_eq!(view.may_become(&named(&[1, 2, 4])), Ok(()));
        assert!(view.may_become(&named(&[])).is_err());
    }

    #[test]
    fn a_number_never_means_another_machine() {
        let view = cluster(&[1, 2, 3]);
        let mut wanted = named(&[1, 2, 3]);
        wanted.get_mut(&3).unwrap().name = "c9".to_owned();
        let refused = view.may_become(&wanted).unwrap_err();
        assert_eq!(refused, "Id 3 belongs to c3: give c9 its own Id in flurm.conf");
        let mut moved = named(&[1, 2]);
        moved.insert(7, named(&[3])[&3].clone());
        let refused = view.may_become(&moved).unwrap_err();
        assert_eq!(refused, "c3 is the controller with Id 3, not 7: say so in flurm.conf");
    }
}
