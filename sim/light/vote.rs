//! Failure detection and leader election.

use super::ensemble::{Ensemble, later};
use super::state::{Member, RejoinState};
use crate::world::{self, MILLI, Nanos, SECOND, net};

/// Maximum delay before a leader resumes replication to a reachable member.
const RESUME_MAX: Nanos = SECOND;
/// Probability of a split vote.
const SPLIT: f64 = 0.1;

impl Ensemble {
    pub(super) fn linked(&self, a: u64, b: u64) -> bool {
        let (Some(a), Some(b)) = (self.members.get(&a), self.members.get(&b)) else { return false };
        world::with(|w| net::passes_both_ways(w, a.machine, b.machine))
    }

    /// Whether a member leads, or receives heartbeats from a leader whose term is not stale.
    fn has_live_leader(&self, id: u64) -> bool {
        let Some(member) = self.members.get(&id) else { return false };
        let Some(life) = member.life.as_ref() else { return false };
        if member.leads().is_some() {
            return true;
        }
        if world::with(|w| w.now()) < life.suspects_until {
            return false;
        }
        let leads = |other: &Member| other.leads().is_some_and(|term| term >= member.term);
        self.members.values().any(|other| leads(other) && self.linked(other.id, id))
    }

    /// Starts election timers on members without a leader, and schedules the leaders' heartbeats.
    pub(super) fn on_connectivity_change(&mut self) {
        let ids: Vec<u64> = self.members.keys().copied().collect();
        for id in &ids {
            self.look_at_delay(*id);
            self.ask_everyone(*id);
            self.await_election(*id);
        }
        for id in ids {
            if self.members.get(&id).and_then(Member::leads).is_some() {
                let after = self.rng.range(MILLI..=RESUME_MAX);
                later(self.site, after, move |all| all.heartbeat(id));
            }
        }
    }

    /// Sends the heartbeats that an idle light leader otherwise omits. They carry the commit index, and
    /// find followers that have restarted with less than they had.
    pub(super) fn refresh_followers(&mut self) {
        for id in self.voters.clone() {
            let life = self.members.get_mut(&id).and_then(|member| member.life.as_mut());
            life.into_iter()
                .flat_map(|life| life.progress.values_mut())
                .for_each(|it| it.commit_sent = 0);
            self.replicate(id);
        }
    }

    /// Rule *Heartbeat*: a leader contacts its followers even without new entries, and so learns of
    /// any later term.
    fn heartbeat(&mut self, id: u64) {
        self.replicate(id);
        let Some(term) = self.members.get(&id).and_then(Member::leads) else { return };
        let later = |other: &&u64| {
            let other = self.members.get(*other);
            other.is_some_and(|other| other.life.is_some() && other.term > term)
        };
        let reached = |other: &&u64| self.transit_time(id, **other).is_some();
        let newer_peers: Vec<u64> =
            self.voters.iter().filter(later).filter(reached).copied().collect();
        for peer in newer_peers {
            flurm_base::sometimes!("a light leader without news heard of a later term");
            self.reply_with_term(peer, id);
        }
    }

    /// A sudden increase in delay from the leader causes a gap between heartbeats.
    fn look_at_delay(&mut self, id: u64) {
        let Some(member) = self.members.get(&id) else { return };
        let Some(leader) = member.life.as_ref().and_then(|life| life.leader) else { return };
        let Some(source) = self.members.get(&leader.id).map(|leader| leader.machine) else {
            return;
        };
        let target = member.machine;
        let (now, delay) = world::with(|w| (w.now(), w.net.link(source, target).delay));
        let Some(life) = self.members.get_mut(&id).and_then(|member| member.life.as_mut()) else {
            return;
        };
        let slower = delay.saturating_sub(life.delay_seen);
        life.delay_seen = delay;
        if slower > life.settings.election_min {
            life.suspects_until = now + slower + life.settings.election_max;
        }
    }

    /// Rule *Suspect*: election timers may expire spuriously.
    pub(super) fn suspect(&mut self) {
        let (now, healed) = world::with(|w| (w.now(), w.history.healed_at().is_some()));
        if healed {
            return;
        }
        for member in self.members.values_mut() {
            if let Some(life) = member.life.as_mut() {
                life.suspects_until = now + 2 * life.settings.election_max;
            }
        }
        self.on_connectivity_change();
    }

    /// A member that lost its disk asks all others for the newest term that any of them knows.
    fn ask_everyone(&mut self, id: u64) {
        let shut = |member: &Member| member.rejoin == RejoinState::Shut && member.life.is_some();
        if !self.members.get(&id).is_some_and(shut) {
            return;
        }
        let mut others = self.voters.iter().filter(|other| **other != id);
        let answers = |other: &u64| {
            let other_up = self.members.get(other).is_some_and(|other| other.life.is_some());
            other_up && self.linked(id, *other)
        };
        if !others.all(answers) {
            return;
        }
        let term = self.members.values().map(|member| member.term).max().unwrap_or(0);
        if let Some(member) = self.members.get_mut(&id) {
            member.rejoin = RejoinState::Follows { term, upto: 0 };
        }
    }

    fn await_election(&mut self, id: u64) {
        if self.has_live_leader(id) {
            return;
        }
        let Some(member) = self.members.get_mut(&id) else { return };
        let full = member.rejoin == RejoinState::Full;
        let Some(life) = member.life.as_mut().filter(|life| full && !life.campaigning) else {
            return;
        };
        life.campaigning = true;
        let number = life.number;
        let after = self.rng.range(life.settings.election_min..=life.settings.election_max);
        // A sole voter has no leader to wait for.
        let after = if self.voters.len() == 1 { MILLI } else { after };
        later(self.site, after, move |all| all.stand(id, number));
    }

    /// Rule *Stand*: after its election timeout, a member holds a pre-vote.
    fn stand(&mut self, id: u64, number: u64) {
        let Some(life) = self.members.get_mut(&id).and_then(|member| member.life(number)) else {
            return;
        };
        life.campaigning = false;
        if !self.bootstrapped || self.has_live_leader(id) {
            return;
        }
        if self.would_vote(id).len() + 1 < self.majority() {
            // Retry after a timeout if votes were refused, otherwise when links change.
            if self.reaches_majority(id) {
                self.await_election(id);
            }
            return;
        }
        if let Some(life) = self.members.get_mut(&id).and_then(|member| member.life(number)) {
            life.campaigning = true;
        }
        let others = self.voters.iter().filter(|other| **other != id);
        let rounds = others.filter_map(|other| {
            Some(self.transit_time(id, *other)? + self.transit_time(*other, id)?)
        });
        // One round trip for the pre-vote and one for the vote, which is synced.
        let round = rounds.min().unwrap_or(0);
        let votes = 2 * round + self.sync_time(id);
        later(self.site, votes, move |all| all.elect(id, number));
    }

    fn reaches_majority(&self, id: u64) -> bool {
        let others = self.voters.iter().filter(|other| **other != id);
        let up = |other: &u64| self.members.get(other).is_some_and(|other| other.life.is_some());
        others.filter(|other| up(other) && self.linked(id, **other)).count() + 1 >= self.majority()
    }

    /// Returns the reachable voters that have no leader and whose logs are not ahead of the
    /// candidate's.
    fn would_vote(&self, id: u64) -> Vec<u64> {
        let Some(own) = self.members.get(&id).map(|member| member.entries.last()) else {
            return Vec::new();
        };
        let votes = |other: &Member| {
            let last = other.entries.last();
            other.id != id
                && other.life.is_some()
                && other.rejoin == RejoinState::Full
                && (last.term, last.index) <= (own.term, own.index)
                && self.linked(id, other.id)
                && !self.has_live_leader(other.id)
        };
        self.members.values().filter(|other| votes(other)).map(|other| other.id).collect()
    }

    /// Rule *Elect*: a quorum votes in a term that is new to all its members.
    fn elect(&mut self, id: u64, number: u64) {
        let Some(life) = self.members.get_mut(&id).and_then(|member| member.life(number)) else {
            return;
        };
        life.campaigning = false;
        let voters = self.would_vote(id);
        let enough = voters.len() + 1 >= self.majority();
        if !enough || self.has_live_leader(id) || self.rng.chance(SPLIT) {
            return self.await_election(id);
        }
        let known = |member: &u64| self.members.get(member).map_or(0, |member| member.term);
        let term = 1 + voters.iter().chain([&id]).map(known).max().unwrap_or(0);
        for voter in voters.iter().chain([&id]) {
            if let Some(member) = self.members.get_mut(voter) {
                member.observe_term(term);
            }
            self.publish(*voter);
        }
        flurm_base::sometimes!(term > 1, "light members elected another leader");
        self.begin_term(id, term);
    }
}
