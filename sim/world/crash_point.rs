//! Crash points: moments in a protocol at which a fault can be injected. Each lasts microseconds,
//! so a fault at a random time would rarely hit one.

use flurm_base::sometimes;
use serde::{Deserialize, Serialize};

use super::{Event, MachineId, Nanos, World};

/// A moment in a protocol, on the machine that reaches it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Point {
    /// A controller has written to its Raft log, and not synced it.
    LogWrite,
    /// A controller has applied a committed command.
    Commit,
    /// A controller takes or restores a snapshot.
    Snapshot,
    /// An operator has requested a membership change.
    Membership,
    /// A daemon is about to execute another release.
    Reload,
    /// An accounting store has committed, and its daemon does not know yet.
    StoreCommit,
    /// A node has written its ledger, and not synced it.
    LedgerWrite,
    /// A node has synced its ledger, and not acted on it.
    LedgerSync,
    /// A job's process has started.
    JobStart,
    /// A job's process has exited, and that is not reported.
    JobExit,
}

impl Point {
    /// Records that a fault was injected at this point.
    pub(crate) fn mark(self) {
        match self {
            Self::LogWrite => sometimes!("a fault followed a log write"),
            Self::Commit => sometimes!("a fault followed a commit"),
            Self::Snapshot => sometimes!("a fault followed a snapshot"),
            Self::Membership => sometimes!("a fault followed a membership request"),
            Self::Reload => sometimes!("a fault followed a reload"),
            Self::StoreCommit => sometimes!("a fault followed an accounting commit"),
            Self::LedgerWrite => sometimes!("a fault followed a ledger write"),
            Self::LedgerSync => sometimes!("a fault followed a ledger sync"),
            Self::JobStart => sometimes!("a fault followed a job's start"),
            Self::JobExit => sometimes!("a fault followed a job's exit"),
        }
    }
}

/// A fault that waits for a crash point.
pub(crate) struct Armed {
    pub(crate) point: Point,
    /// Occurrences of the point to let pass.
    pub(crate) skip: u64,
    /// Time from the point to the fault.
    pub(crate) delay: Nanos,
    pub(crate) action: Box<dyn FnOnce(MachineId)>,
}

impl World {
    /// Reports that `machine` is at a crash point, and schedules the faults that wait for it.
    pub(crate) fn reach(&mut self, point: Point, machine: MachineId) {
        let is_due = |armed: &mut Armed| {
            let is_due = armed.point == point && armed.skip == 0;
            armed.skip = armed.skip.saturating_sub(u64::from(armed.point == point));
            is_due
        };
        let due: Vec<Armed> = self.armed.extract_if(.., is_due).collect();
        for Armed { delay, action, .. } in due {
            self.schedule(self.now + delay, Event::Call(Box::new(move || action(machine))));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_is_scheduled_once_after_the_skipped_occurrences_of_its_point() {
        let mut world = World::new(0, false);
        world.armed.push(Armed { point: Point::Commit, skip: 1, delay: 7, action: Box::new(drop) });
        for point in [Point::JobExit, Point::Commit, Point::JobExit] {
            world.reach(point, MachineId(0));
            assert_eq!(world.next_event_at(), None);
        }
        world.reach(Point::Commit, MachineId(0));
        assert_eq!((world.next_event_at(), world.armed.len()), (Some(7), 0));
    }
}
