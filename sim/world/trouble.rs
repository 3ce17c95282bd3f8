//! Machine-local faults of the disk, `fork`, name services and socket buffers. Overlapping faults
//! combine to the worst value of each setting.

use std::io;

use serde::{Deserialize, Serialize};

use super::{MachineId, Nanos, World};

/// `EIO`.
const EIO: i32 = 5;

/// One machine-local fault, or a combination of several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Trouble {
    /// Percent of syncs that fail and make nothing durable.
    pub sync_percent: u8,
    /// Percent of reads that fail.
    pub read_percent: u8,
    /// Percent of writes that fail.
    pub write_percent: u8,
    /// The disk is full: files cannot grow or be created.
    pub full: bool,
    /// Users' processes block in writes to the scratch mount.
    pub writes_hang: bool,
    /// Added to every sync, nanoseconds.
    pub slower: Nanos,
    /// Percent of forks that fail.
    pub fork_percent: u8,
    /// Maximum extra delay of a fork, and again of the child's startup, in nanoseconds.
    pub fork_slower: Nanos,
    /// No name resolves.
    pub names_fail: bool,
    /// Added to every lookup of a host name, nanoseconds.
    pub names_slower: Nanos,
    /// Lookups of ordinary users and their groups fail.
    pub users_fail: bool,
    /// Added to every lookup of an ordinary user or group, nanoseconds.
    pub users_slower: Nanos,
    /// Reduced receive buffer size.
    pub buffer_bytes: Option<usize>,
    /// Percent of database operations that fail. A commit may fail after it took effect.
    pub store_percent: u8,
}

impl Trouble {
    fn with(self, other: Self) -> Self {
        Self {
            sync_percent: self.sync_percent.max(other.sync_percent),
            read_percent: self.read_percent.max(other.read_percent),
            write_percent: self.write_percent.max(other.write_percent),
            full: self.full || other.full,
            writes_hang: self.writes_hang || other.writes_hang,
            slower: self.slower.max(other.slower),
            fork_percent: self.fork_percent.max(other.fork_percent),
            fork_slower: self.fork_slower.max(other.fork_slower),
            names_fail: self.names_fail || other.names_fail,
            names_slower: self.names_slower.max(other.names_slower),
            users_fail: self.users_fail || other.users_fail,
            users_slower: self.users_slower.max(other.users_slower),
            buffer_bytes: self.buffer_bytes.into_iter().chain(other.buffer_bytes).min(),
            store_percent: self.store_percent.max(other.store_percent),
        }
    }

    /// Describes the fault.
    pub fn words(&self) -> String {
        let mut words = Vec::new();
        let parts = [
            (self.sync_percent, "of syncs fail"),
            (self.read_percent, "of reads fail"),
            (self.write_percent, "of writes fail"),
            (self.fork_percent, "of processes cannot be made"),
            (self.store_percent, "of database operations fail"),
        ];
        for (percent, what) in parts.into_iter().filter(|(percent, _)| *percent > 0) {
            words.push(format!("{percent} % {what}"));
        }
        if self.full {
            words.push("the disk is full".to_owned());
        }
        if self.writes_hang {
            words.push("writes to the scratch mount hang".to_owned());
        }
        if self.slower > 0 {
            words.push(format!("syncs take {} ms longer", self.slower / super::MILLI));
        }
        if self.fork_slower > 0 {
            words.push(format!(
                "processes start up to {} ms later",
                self.fork_slower / super::MILLI
            ));
        }
        if self.names_fail {
            words.push("no name resolves".to_owned());
        }
        if self.users_fail {
            words.push("user lookups fail".to_owned());
        }
        for (slower, what) in [(self.names_slower, "host"), (self.users_slower, "user")] {
            if slower > 0 {
                words.push(format!("{what} lookups take {} ms longer", slower / super::MILLI));
            }
        }
        words.extend(self.buffer_bytes.map(|bytes| format!("sockets hold {bytes} bytes")));
        words.join(", ")
    }
}

/// The active faults of one machine, by ID.
#[derive(Clone, Debug, Default)]
pub struct Troubles {
    list: Vec<(u64, Trouble)>,
    sum: Trouble,
}

impl Troubles {
    /// The combined fault.
    pub fn sum(&self) -> Trouble {
        self.sum
    }

    /// Adds a fault.
    pub fn begin(&mut self, number: u64, trouble: Trouble) {
        self.list.push((number, trouble));
        self.add_up();
    }

    /// Removes a fault.
    pub fn end(&mut self, number: u64) {
        self.list.retain(|(own, _)| *own != number);
        self.add_up();
    }

    fn add_up(&mut self) {
        let sum = self.list.iter().fold(Trouble::default(), |sum, (_, one)| sum.with(*one));
        self.sum = sum;
    }
}

/// Draws whether an operation with this failure rate fails.
pub(super) fn strikes(w: &mut World, percent: u8) -> bool {
    percent > 0 && w.rng.trouble.below(100) < u64::from(percent)
}

/// Draws the extra delay of a fork or a startup.
pub(super) fn fork_delay(w: &mut World, machine: MachineId) -> Nanos {
    match w.machine(machine).troubles.sum().fork_slower {
        0 => 0,
        most => w.rng.trouble.range(0..=most),
    }
}

/// Injects read errors.
pub(super) fn reading(w: &mut World, machine: MachineId) -> io::Result<()> {
    let percent = w.machine(machine).troubles.sum().read_percent;
    if strikes(w, percent) {
        flurm_base::sometimes!("a read from a disk failed");
        return Err(io::Error::from_raw_os_error(EIO));
    }
    Ok(())
}

/// Injects write errors. `grows` is set if the write needs free space.
pub(super) fn writing(w: &mut World, machine: MachineId, grows: bool) -> io::Result<()> {
    let trouble = w.machine(machine).troubles.sum();
    if strikes(w, trouble.write_percent) {
        flurm_base::sometimes!("a write to a disk failed");
        return Err(io::Error::from_raw_os_error(EIO));
    }
    if trouble.full && grows {
        flurm_base::sometimes!("a disk had no room");
        return Err(io::ErrorKind::StorageFull.into());
    }
    Ok(())
}

/// Whether a sync fails.
pub(crate) fn sync_fails(w: &mut World, machine: MachineId) -> bool {
    let percent = w.machine(machine).troubles.sum().sync_percent;
    let fails = strikes(w, percent);
    flurm_base::sometimes!(fails, "a sync failed");
    fails
}

/// The error of a failed sync.
pub(super) fn sync_error() -> io::Error {
    io::Error::from_raw_os_error(EIO)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn troubles_add_up_and_go_one_by_one() {
        let mut troubles = Troubles::default();
        troubles.begin(1, Trouble { sync_percent: 10, full: true, ..Trouble::default() });
        troubles.begin(2, Trouble { sync_percent: 40, slower: 7, ..Trouble::default() });
        let both = Trouble { sync_percent: 40, full: true, slower: 7, ..Trouble::default() };
        assert_eq!(troubles.sum(), both);
        assert_eq!(both.words(), "40 % of syncs fail, the disk is full, syncs take 0 ms longer");
        troubles.end(2);
        assert_eq!((troubles.sum().sync_percent, troubles.sum().slower), (10, 0));
        troubles.end(1);
        assert_eq!(troubles.sum(), Trouble::default());
    }
}
