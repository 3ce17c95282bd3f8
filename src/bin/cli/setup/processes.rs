//! The processes of this machine, read from `/proc`.

use std::fs;
use std::path::Path;

use rustix::process::{Pid, PidfdFlags, Signal};

/// A process that was alive when it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) pid: u32,
    pub(super) parent: u32,
    /// Clock ticks after boot at which it started, which tells it from a later user of its ID.
    start_ticks: u64,
}

impl Process {
    /// Lists the living processes other than this one.
    pub(super) fn all() -> Vec<Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.filter(|pid| *pid != std::process::id()).filter_map(Self::of).collect()
    }

    fn of(pid: u32) -> Option<Self> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        // The command name may contain anything. Fields are numbered as in proc(5).
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3).copied();
        // A zombie's other threads still hold its sockets and locks.
        let has_ended = matches!(field(3)?, "Z" | "X") && field(20)?.parse::<u32>().ok()? <= 1;
        let (parent, start_ticks) = (field(4)?.parse().ok()?, field(22)?.parse().ok()?);
        (!has_ended).then_some(Self { pid, parent, start_ticks })
    }

    /// Whether it is still running.
    pub(super) fn is_alive(&self) -> bool {
        Self::of(self.pid).is_some_and(|now| now.start_ticks == self.start_ticks)
    }

    /// A file of its directory in `/proc`; empty if it cannot be read.
    pub(super) fn read(&self, file: &str) -> String {
        let bytes = fs::read(format!("/proc/{}/{file}", self.pid)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Its real user ID.
    pub(super) fn uid(&self) -> Option<u32> {
        let status = self.read("status");
        let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
        ids.split_whitespace().next()?.parse().ok()
    }

    /// The file name of its program, and its other arguments.
    pub(super) fn command(&self) -> (String, Vec<String>) {
        let line = self.read("cmdline");
        let mut words = line.split('\0');
        let program = words.next().and_then(|path| Path::new(path).file_name()?.to_str());
        (program.unwrap_or_default().to_owned(), words.map(str::to_owned).collect())
    }

    /// Sends a signal, unless the process has ended. Never reaches a later user of its ID.
    pub(super) fn signal(&self, signal: Signal) {
        let Some(pid) = i32::try_from(self.pid).ok().and_then(Pid::from_raw) else { return };
        // Opened before the check, the descriptor refers to the process that was checked.
        let descriptor = rustix::process::pidfd_open(pid, PidfdFlags::empty());
        if self.is_alive() {
            // Callers watch for the process to end. Linux before 5.3 has no pidfd.
            let _ = match descriptor {
                Ok(descriptor) => rustix::process::pidfd_send_signal(descriptor, signal),
                Err(_) => rustix::process::kill_process(pid, signal),
            };
        }
    }
}

/// Returns the argument that follows `option`.
pub(super) fn value_of<'a>(arguments: &'a [String], option: &str) -> Option<&'a str> {
    arguments.windows(2).find(|pair| pair[0] == option).map(|pair| pair[1].as_str())
}
