//! The scene: data for drawing a timeline. It is not part of the digest and never affects the run.

use std::collections::BTreeMap;

use super::net::{End, Link};
use super::{MachineId, Nanos};

/// Maximum number of messages; later ones are not recorded.
const SENDS_MAX: usize = 400_000;

/// One write from one machine to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Send {
    /// Send time.
    pub at: Nanos,
    /// Arrival time; `None` if the data was lost or the link stayed cut.
    pub arrives: Option<Nanos>,
    /// Sender.
    pub source: MachineId,
    /// Receiver.
    pub target: MachineId,
    /// The port that was connected to.
    pub port: u16,
    /// Whether the sender made the connection.
    pub asks: bool,
    /// Size in bytes.
    pub bytes: usize,
    /// The connection.
    pub conn: u64,
    /// Description of the message; empty if it is not recognized.
    pub what: String,
}

/// The start or exit of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Life {
    /// Virtual time.
    pub at: Nanos,
    /// The machine.
    pub machine: MachineId,
    /// Process key.
    pub key: u32,
    /// Its process id.
    pub pid: u32,
    /// Program or component.
    pub name: String,
    /// Job ID and submission key.
    pub job: Option<(Option<u32>, String)>,
    /// Exit description; `None` for a start.
    pub ended: Option<String>,
}

/// All timeline data of a run.
#[derive(Clone, Debug, Default)]
pub struct Scene {
    /// Messages, in the order they were sent.
    pub sends: Vec<Send>,
    /// Processes.
    pub lives: Vec<Life>,
    /// Machines that lost power (false) and got it back (true).
    pub power: Vec<(Nanos, MachineId, bool)>,
    /// Links that changed.
    pub links: Vec<(Nanos, MachineId, MachineId, Link)>,
    held: BTreeMap<End, Vec<usize>>,
}

impl Scene {
    /// Records a message sent to `end`.
    pub(super) fn send(&mut self, end: End, send: Send, held: bool) {
        if self.sends.len() >= SENDS_MAX {
            return;
        }
        if held {
            self.held.entry(end).or_default().push(self.sends.len());
        }
        self.sends.push(send);
    }

    /// Sets the arrival time of the held messages to `end`.
    pub(super) fn release(&mut self, end: End, at: Nanos) {
        for index in self.held.remove(&end).unwrap_or_default() {
            self.sends[index].arrives = Some(at);
        }
    }
}
