//! The network tap: triggers faults on specific traffic.
//!
//! Triggers see only machines and ports, never a component's state.

use super::{Action, MachineId};

/// A fault that fires when a machine sends a reply.
pub struct Trap {
    /// The replying machine.
    pub machine: MachineId,
    /// The port on which it accepted the connection.
    pub port: u16,
    /// Whether to drop the reply.
    pub swallow: bool,
    /// The action to run.
    pub action: Action,
}

impl std::fmt::Debug for Trap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "trap on {:?} port {}", self.machine, self.port)
    }
}

/// Watches traffic between machines.
#[derive(Debug, Default)]
pub struct Tap {
    traps: Vec<Trap>,
}

impl Tap {
    /// Sets a trap.
    pub fn set(&mut self, trap: Trap) {
        self.traps.push(trap);
    }

    /// Removes all traps.
    pub fn clear(&mut self) {
        self.traps.clear();
    }

    /// Fires the traps that match a reply. Returns whether to drop it, and the actions to run.
    pub(super) fn answered(&mut self, source: MachineId, port: u16) -> (bool, Vec<Action>) {
        let hit = |trap: &Trap| trap.machine == source && trap.port == port;
        let (hits, rest) = std::mem::take(&mut self.traps).into_iter().partition::<Vec<_>, _>(hit);
        self.traps = rest;
        let swallow = hits.iter().any(|trap| trap.swallow);
        (swallow, hits.into_iter().map(|trap| trap.action).collect())
    }
}

/// Returns [`words`] in parentheses for the trace, or an empty string.
pub fn describe(bytes: &[u8]) -> String {
    let words = words(bytes);
    if words.is_empty() { words } else { format!(" ({words})") }
}

/// Describes the Slurm or Raft message that `bytes` starts with; empty if there is none.
pub fn words(bytes: &[u8]) -> String {
    slurm_message(bytes).or_else(|| flurm_raft::describe(bytes)).unwrap_or_default()
}

fn slurm_message(bytes: &[u8]) -> Option<String> {
    const PREFIX: usize = 4;
    const TYPE_AT: usize = PREFIX + 4;
    let version = bytes.get(PREFIX..PREFIX + 2)?;
    let version = u16::from_be_bytes([version[0], version[1]]);
    if !(0x2500..=0x2d00).contains(&version) {
        return None;
    }
    let kind = bytes.get(TYPE_AT..TYPE_AT + 2)?;
    let kind = u16::from_be_bytes([kind[0], kind[1]]);
    Some(flurm_wire::names::name(kind).map_or_else(|| format!("message {kind}"), str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trap_springs_once_and_only_for_its_machine() {
        let mut tap = Tap::default();
        let (a, b) = (MachineId(1), MachineId(2));
        let action: Action = Box::new(|| {});
        tap.set(Trap { machine: a, port: 6817, swallow: true, action });
        assert!(!tap.answered(b, 6817).0);
        assert!(!tap.answered(a, 6818).0);
        let (swallowed, actions) = tap.answered(a, 6817);
        assert!(swallowed);
        assert_eq!(actions.len(), 1);
        assert!(!tap.answered(a, 6817).0);
    }
}
