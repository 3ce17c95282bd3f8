//! The replica oracle, which is always on: all replicas have the same state at each checkpoint and
//! after a discard or a restore, and no controller stops as diverged, fenced or too old unless a
//! workload has given it cause. No upgrade changes whether a cluster keeps the policies of 0.2.0.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use flurm_host::Replica;
use flurm_model::{ClusterAct, Command, Operation};
use flurm_raft::StateMachine;

use crate::leaders::applied_by;
use crate::restores::{self, Restores};
use crate::world::history::Violation;
use crate::world::history::{Content, Effect, History};
use crate::world::{self, MachineId};

/// Failure kind of a violation.
pub(crate) const NAME: &str = "replicas_agree";

/// Time after the last job in which a replica must catch up.
const CATCH_UP_MAX: world::Nanos = 60 * world::SECOND;
/// Observation that a controller has exited; its value is a [`Stop`].
const STOPPED: &str = "stopped";
/// Observation that a controller has been given cause for a [`Stop`].
const MUST_STOP: &str = "must stop";

/// A reason for which a controller refuses to run until an administrator acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    TooOld,
    Diverged,
    Fenced,
}

impl Stop {
    pub(crate) const ALL: [Self; 3] = [Self::TooOld, Self::Diverged, Self::Fenced];

    /// Classifies a controller's error message.
    pub(crate) fn of(reason: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|stop| reason.contains(stop.message()))
    }

    fn message(self) -> &'static str {
        match self {
            Self::TooOld => "this flurmctld is too old",
            Self::Diverged => "this controller has diverged",
            Self::Fenced => "this controller is fenced",
        }
    }

    fn effect(self, host: &str, what: &str) -> Effect {
        Effect::Observed { who: host.to_owned(), what: what.to_owned(), value: self as u64 }
    }

    fn record(self, machine: MachineId, what: &str) {
        world::with(|w| w.history.push(w.now(), self.effect(&w.machine(machine).name, what)));
    }

    /// Declares that the controller on `machine` has cause to stop for this reason.
    pub(crate) fn expect_on(self, machine: MachineId) {
        self.record(machine, MUST_STOP);
    }

    /// How often the controller on `machine` has stopped, or refused to start, for this reason.
    pub(crate) fn count_on(self, machine: MachineId) -> usize {
        world::with(|w| {
            let stopped = self.effect(&w.machine(machine).name, STOPPED);
            w.history.effects().iter().filter(|(_, effect)| *effect == stopped).count()
        })
    }
}

/// The epoch and index of a log entry.
type Position = (u64, u64);

#[derive(Default)]
struct State {
    /// The state at each checkpoint of each site, once an intact replica has reached it.
    checkpoints: BTreeMap<(usize, Position), Option<Content>>,
    /// Number of `Discard` commands.
    discards: u64,
    /// The last `Configure` command.
    configure: Option<Command>,
    /// The member whose state is to be corrupted at its next entry.
    to_corrupt: Option<u64>,
    /// The member whose state has been corrupted.
    corrupt: Option<u64>,
    /// By site.
    restores: BTreeMap<usize, Restores>,
    /// By site and epoch, whether the first configured state kept the policies of release 0.2.0.
    old_policies: BTreeMap<(usize, u64), bool>,
    violation: Option<Violation>,
}

impl State {
    /// Keeps the first violation.
    fn record(&mut self, verdict: Result<(), String>) {
        if let (Err(text), None) = (verdict, &self.violation) {
            self.violation = Some(Violation { oracle: NAME, at: world::with(|w| w.now()), text });
        }
    }
}

thread_local! {
    static STATE: RefCell<State> = RefCell::default();
}

/// Starts checking this thread's run.
pub(crate) fn begin() {
    STATE.take();
}

/// Stops checking and returns the first violation.
pub(crate) fn end(history: &History) -> Option<Violation> {
    STATE.take().violation.or_else(|| stop_without_cause(history))
}

/// Notes a command when the first member applies it.
pub(crate) fn note(site: usize, position: Position, command: &Command) {
    STATE.with_borrow_mut(|state| match &command.operation {
        Operation::OfCluster { act: ClusterAct::Checkpoint, .. } => {
            state.checkpoints.insert((site, position), None);
        }
        Operation::OfCluster { act: ClusterAct::Discard { .. }, .. } => {
            state.checkpoints.insert((site, position), None);
            state.discards += 1;
        }
        Operation::Configure { .. } => state.configure = Some(command.clone()),
        _ => {}
    });
}

/// Number of times that a leader has discarded an entry so far.
pub(crate) fn discards() -> u64 {
    STATE.with_borrow(|state| state.discards)
}

/// Checks a snapshot that was just taken of `replica`.
pub(crate) fn check_snapshot(replica: &Replica, snapshot: &[u8]) {
    if STATE.with_borrow(|state| state.violation.is_none()) {
        let verdict = restores::check_snapshot(replica.cluster(), snapshot);
        STATE.with_borrow_mut(|state| state.record(verdict));
    }
}

/// Notes that a member's state comes from a snapshot.
pub(crate) fn note_restore(site: usize, member: u64) {
    STATE.with_borrow_mut(|state| state.restores.entry(site).or_default().note_restore(member));
}

/// Compares a member's state with the others' after it has applied an entry.
pub(crate) fn compare(site: usize, member: u64, position: Position, replica: &Replica) {
    STATE.with_borrow_mut(|state| {
        if state.corrupt == Some(member) || state.violation.is_some() {
            return;
        }
        let verdict =
            state.restores.entry(site).or_default().compare(member, position, replica.cluster());
        state.record(verdict);
        let keeps = replica.cluster().predates_limits();
        if replica.cluster().is_configured()
            && *state.old_policies.entry((site, position.0)).or_insert(keeps) != keeps
        {
            state.record(Err(format!("member {member} changed policies at entry {}", position.1)));
        }
        let Some(known) = state.checkpoints.get_mut(&(site, position)) else { return };
        let own = Content::of(&replica.snapshot());
        if *known.get_or_insert(own) != own {
            let text = format!("the state of member {member} differs at entry {}", position.1);
            state.record(Err(text));
        }
    });
}

/// Corrupts a member's state in memory before it applies its next entry; `None` ends that.
pub(crate) fn corrupt(member: Option<u64>) {
    STATE.with_borrow_mut(|state| (state.to_corrupt, state.corrupt) = (member, member));
}

/// Returns the command that only this member is to apply. It changes `MaxJobId`, which no client
/// notices, so every other oracle stays in force while that member leads.
pub(crate) fn take_corruption(member: u64, replica: &Replica) -> Option<Vec<u8>> {
    let mut command = STATE.with_borrow_mut(|state| {
        state.to_corrupt.take_if(|victim| *victim == member)?;
        state.configure.clone()
    })?;
    if let Operation::Configure { config, .. } = &mut command.operation {
        config.settings.job_id_max -= 1;
    }
    command.encode_for(replica.cluster()).ok()
}

/// Records the error with which a controller exited, if it is a [`Stop`].
pub(crate) fn note_exit(machine: MachineId, reason: &str) {
    if let Some(stop) = Stop::of(reason) {
        stop.record(machine, STOPPED);
    }
}

/// Returns the first [`Stop`] for which no cause was declared.
pub(crate) fn stop_without_cause(history: &History) -> Option<Violation> {
    let mut causes = BTreeSet::new();
    for (at, effect) in history.effects() {
        let Effect::Observed { who, what, value } = effect else { continue };
        if what == MUST_STOP {
            causes.insert((who, value));
        } else if what == STOPPED && !causes.contains(&(who, value)) {
            let stop = Stop::ALL.into_iter().find(|stop| *stop as u64 == *value)?;
            let text = format!("{who} stopped without cause: {}", stop.message());
            return Some(Violation { oracle: NAME, at: *at, text });
        }
    }
    None
}

/// Describes the first controller that had cause for `stop` and has not stopped.
pub(crate) fn missed_stop(history: &History, stop: Stop) -> Option<String> {
    let effects = || history.effects().iter().map(|(_, effect)| effect);
    effects().find_map(|effect| {
        let Effect::Observed { who, .. } = effect else { return None };
        let is_missed = *effect == stop.effect(who, MUST_STOP)
            && effects().all(|other| *other != stop.effect(who, STOPPED));
        is_missed.then(|| format!("{who} did not stop with `{}`", stop.message()))
    })
}

/// Waits until every configured controller that was healed has applied what any has applied by now.
pub(crate) async fn await_catch_up(cluster: &crate::cluster::Cluster) {
    let limit = world::with(|w| w.now()) + CATCH_UP_MAX;
    for site in 0..cluster.sites() {
        let is_healed =
            |it: &MachineId| world::with(|w| !w.history.left_broken.contains(&w.machine(*it).name));
        let machines =
            cluster.members().into_iter().map(|id| cluster.controllers_of(site)[id as usize - 1]);
        let members: Vec<u64> = machines.filter(is_healed).map(|it| u64::from(it.0) + 1).collect();
        let newest = members.iter().filter_map(|member| applied_by(*member)).max();
        while let Some(member) = members.iter().find(|member| applied_by(**member) < newest) {
            if world::with(|w| w.now()) >= limit {
                let text = format!(
                    "member {member} stays at entry {:?} of {newest:?}",
                    applied_by(*member)
                );
                return STATE.with_borrow_mut(|state| state.record(Err(text)));
            }
            crate::light::send_heartbeat(site);
            world::wait(world::SECOND / 10).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_needs_its_own_cause_on_its_own_host() {
        let verdict = |cause: Stop, host| {
            let mut history = History::default();
            history.push(1, cause.effect(host, MUST_STOP));
            history.push(2, Stop::Diverged.effect("ctl1", STOPPED));
            stop_without_cause(&history).map(|violation| violation.text)
        };
        let text = Some("ctl1 stopped without cause: this controller has diverged".to_owned());
        assert_eq!(verdict(Stop::Diverged, "ctl1"), None);
        assert_eq!(verdict(Stop::Diverged, "ctl2"), text);
        assert_eq!(verdict(Stop::Fenced, "ctl1"), text);
    }
}
