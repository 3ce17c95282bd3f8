//! Containers for systems without cgroups, tracked by scanning `/proc`.
//!
//! A process is a member if any of these holds:
//! - its initial environment has the container's marker;
//! - it is in the session or process group of a root (a process spawned into the container);
//! - it descends from a member;
//! - it was reparented to the subreaper that spawned the first root.
//!
//! A record file per container lists reapers and roots, so other processes can open it.
//!
//! Unlike with cgroups, a process can escape: it must clear its environment, leave its session, and
//! be orphaned while the reaper is dead or serves a second container.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use flurm_rt::Usage;

use crate::container::UsageTable;
use crate::procfs::{self, Stat};
use crate::{spawner, wait};

/// The variable that marks a process as a member of the container it names.
pub(crate) const MARK: &str = "FLURM_CONTAINER";
/// Mark of a process that a reaper starts outside every container.
pub(crate) const MARK_OUTSIDE: &str = "-";
/// Maximum stop-and-kill rounds before survivors are left to the caller.
const KILL_ROUNDS_MAX: u32 = 200;
/// Maximum scans for new processes while stopping the tree.
const STOP_ROUNDS_MAX: u32 = 1_000;
/// Pause between two rounds of killing.
const KILL_PAUSE: Duration = Duration::from_millis(5);
/// Polling interval of the thread that reaps orphans.
const ORPHAN_PAUSE: Duration = Duration::from_millis(100);

/// A container's record file: its subreapers and root processes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Record {
    reapers: Vec<Stamped>,
    roots: Vec<Stamped>,
}

/// A PID with a start stamp that guards against reuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Stamped {
    pid: u32,
    stamp: u64,
}

impl Stamped {
    fn own() -> io::Result<Self> {
        let pid = std::process::id();
        let stat = Stat::of(pid).ok_or_else(|| io::Error::other("own PID not in /proc"))?;
        Ok(Self { pid, stamp: stat.stamp() })
    }
}

impl Record {
    fn load(name: &str) -> Self {
        let text = fs::read_to_string(record_dir().join(file_name(name))).unwrap_or_default();
        Self::parse(&text)
    }

    fn parse(text: &str) -> Self {
        let mut record = Self::default();
        for line in text.lines() {
            let mut words = line.split(' ');
            let kind = words.next();
            let numbers = (words.next().map(str::parse), words.next().map(str::parse));
            let (Some(Ok(pid)), Some(Ok(stamp))) = numbers else { continue };
            match kind {
                Some("reaper") => record.reapers.push(Stamped { pid, stamp }),
                Some("root") => record.roots.push(Stamped { pid, stamp }),
                _ => {}
            }
        }
        record
    }

    fn add(name: &str, kind: &str, process: Stamped) -> io::Result<()> {
        let dir = create_record_dir()?;
        let mut options = OpenOptions::new();
        options.create(true).append(true).mode(0o600);
        let mut file = options.open(dir.join(file_name(name)))?;
        file.write_all(format!("{kind} {} {}\n", process.pid, process.stamp).as_bytes())
    }
}

/// Replaces `/` in record file names. Container names cannot contain it.
const SLASH: &str = "+";

fn file_name(container: &str) -> String {
    container.replace('/', SLASH)
}

/// Returns the directory of the record files, which is cleared on reboot.
fn record_dir() -> PathBuf {
    let uid = rustix::process::geteuid().as_raw();
    match uid {
        0 => PathBuf::from("/run/flurm-containers"),
        _ => PathBuf::from(format!("/tmp/flurm-containers-{uid}")),
    }
}

fn create_record_dir() -> io::Result<PathBuf> {
    let dir = record_dir();
    match DirBuilder::new().mode(0o700).create(&dir) {
        Ok(()) => return Ok(dir),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
    }
    let metadata = fs::symlink_metadata(&dir)?;
    let ours = metadata.uid() == rustix::process::geteuid().as_raw();
    if metadata.is_dir() && ours {
        return Ok(dir);
    }
    let text = format!("{} is not a directory owned by this user", dir.display());
    Err(io::Error::new(io::ErrorKind::PermissionDenied, text))
}

/// Makes this process the container's subreaper. Call before the first spawn.
pub(crate) fn become_reaper(name: &str, usages: &UsageTable) -> io::Result<()> {
    let own = Stamped::own()?;
    if !Record::load(name).reapers.contains(&own) {
        Record::add(name, "reaper", own)?;
    }
    static REAPING: OnceLock<Result<(), i32>> = OnceLock::new();
    let usages = usages.clone();
    let reaping = REAPING.get_or_init(|| {
        let any = rustix::process::Pid::from_raw(1);
        rustix::process::set_child_subreaper(any).map_err(|errno| errno.raw_os_error())?;
        let builder = std::thread::Builder::new().name("flurm-orphans".to_owned());
        let started = builder.spawn(move || reap_orphans(own, &usages));
        started.map(|_| ()).map_err(|error| error.raw_os_error().unwrap_or(libc::EAGAIN))
    });
    reaping.map_err(io::Error::from_raw_os_error)
}

/// Records `pid` as a root of the container.
pub(crate) fn add_root(name: &str, pid: u32) -> io::Result<()> {
    match Stat::of(pid) {
        Some(stat) => Record::add(name, "root", Stamped { pid, stamp: stat.stamp() }),
        None => Ok(()),
    }
}

/// Reaps orphans that were reparented to this process. Never returns.
fn reap_orphans(own: Stamped, usages: &UsageTable) {
    loop {
        let orphans: Vec<u32> = {
            let _idle = spawner::idle();
            let all = procfs::all();
            let awaited = spawner::awaited();
            all.values()
                .filter(|stat| stat.parent == own.pid && !stat.living())
                .filter(|stat| !awaited.contains(&stat.pid))
                .map(|stat| stat.pid)
                .collect()
        };
        for pid in orphans {
            if let Ok(Some(ended)) = wait::try_reap(pid)
                && let [only] = containers_of(own).as_slice()
            {
                usages.add(only, ended.usage);
            }
        }
        std::thread::sleep(ORPHAN_PAUSE);
    }
}

/// Returns the containers that have `reaper` as a subreaper.
fn containers_of(reaper: Stamped) -> Vec<String> {
    let Ok(entries) = fs::read_dir(record_dir()) else { return Vec::new() };
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let names = names.map(|name| name.replace(SLASH, "/"));
    names.filter(|name| Record::load(name).reapers.contains(&reaper)).collect()
}

/// The living processes of a container.
pub(crate) fn members(name: &str) -> Vec<Stat> {
    let record = Record::load(name);
    let all = procfs::all();
    let living_reapers: BTreeSet<u32> = record
        .reapers
        .iter()
        .filter(|reaper| all.get(&reaper.pid).is_some_and(|stat| stat.stamp() == reaper.stamp))
        .map(|reaper| reaper.pid)
        .collect();
    let marks: BTreeMap<u32, String> =
        all.keys().filter_map(|pid| Some((*pid, procfs::environment(*pid, MARK)?))).collect();
    let sole = |reaper: &Stamped| containers_of(*reaper).len() == 1;
    let adopting: BTreeSet<u32> = record
        .reapers
        .iter()
        .filter(|reaper| living_reapers.contains(&reaper.pid) && sole(reaper))
        .map(|reaper| reaper.pid)
        .collect();
    let sessions = sessions(&record, &all);
    let awaited = spawner::awaited().clone();
    let belongs = |stat: &Stat| match marks.get(&stat.pid) {
        Some(mark) if mark == name => true,
        // Until it execs, a root has the environment of the daemon that forked it.
        Some(mark) if mark == MARK_OUTSIDE => sessions.contains(&stat.pid),
        Some(_) => false,
        None => {
            // An adopted root leads neither a session nor a group, so match its PID too.
            let ids = [stat.session, stat.group, stat.pid];
            let in_session = ids.iter().any(|id| sessions.contains(id));
            let orphaned = adopting.contains(&stat.parent) && !awaited.contains(&stat.pid);
            in_session || orphaned
        }
    };
    let outside = |pid: u32| pid == 1 || pid == std::process::id() || living_reapers.contains(&pid);
    let mut inside: BTreeSet<u32> =
        all.values().filter(|stat| belongs(stat)).map(|stat| stat.pid).collect();
    inside.retain(|pid| !outside(*pid));
    // Add all descendants. Zombies count as parents until they are reaped.
    loop {
        let before = inside.len();
        for stat in all.values() {
            if inside.contains(&stat.parent) && !outside(stat.pid) {
                inside.insert(stat.pid);
            }
        }
        if inside.len() == before {
            break;
        }
    }
    all.into_values().filter(|stat| inside.contains(&stat.pid) && stat.living()).collect()
}

/// Returns the IDs of the sessions and groups that roots lead. The kernel does not reuse such an ID
/// while the session exists, so the same PID with another stamp proves that it has ended.
fn sessions(record: &Record, all: &BTreeMap<u32, Stat>) -> BTreeSet<u32> {
    let reused = |root: &Stamped| all.get(&root.pid).is_some_and(|s| s.stamp() != root.stamp);
    record.roots.iter().filter(|root| !reused(root)).map(|root| root.pid).collect()
}

/// Signals every member. Returns whether there were any.
pub(crate) fn signal(name: &str, signal: i32) -> io::Result<bool> {
    let members = members(name);
    for member in &members {
        signal_same(member, signal)?;
    }
    Ok(!members.is_empty())
}

/// Kills every member. First sends SIGSTOP until no new member appears, so that a fork bomb cannot
/// outrun it.
pub(crate) fn kill(name: &str) -> io::Result<bool> {
    let mut found = false;
    for _ in 0..KILL_ROUNDS_MAX {
        let mut stopped: BTreeSet<(u32, u64)> = BTreeSet::new();
        for _ in 0..STOP_ROUNDS_MAX {
            let mut fresh = members(name);
            fresh.retain(|member| stopped.insert((member.pid, member.stamp())));
            if fresh.is_empty() {
                break;
            }
            for member in &fresh {
                signal_same(member, libc::SIGSTOP)?;
            }
        }
        if stopped.is_empty() {
            return Ok(found);
        }
        found = true;
        for (pid, stamp) in stopped {
            if let Some(member) = Stat::of(pid).filter(|stat| stat.stamp() == stamp) {
                signal_same(&member, libc::SIGKILL)?;
            }
        }
        std::thread::sleep(KILL_PAUSE);
    }
    tracing::warn!(container = name, "processes remain after SIGKILL");
    Ok(found)
}

/// Signals `member` unless its PID has been reused.
fn signal_same(member: &Stat, signal: i32) -> io::Result<()> {
    let same = Stat::of(member.pid).is_some_and(|stat| stat.start_ticks == member.start_ticks);
    if !same {
        return Ok(());
    }
    match wait::send_signal(member.pid, signal) {
        Err(error) if error.raw_os_error() == Some(libc::ESRCH) => Ok(()),
        result => result,
    }
}

/// Returns the resource usage of live members and the children that they reaped.
pub(crate) fn usage(name: &str) -> Usage {
    let mut sum = Usage::default();
    for member in members(name) {
        sum.user_us = sum.user_us.saturating_add(procfs::ticks_us(member.user_ticks));
        sum.system_us = sum.system_us.saturating_add(procfs::ticks_us(member.system_ticks));
        sum.max_rss_kib = sum.max_rss_kib.max(procfs::peak_rss_kib(member.pid).unwrap_or(0));
    }
    sum
}

/// Removes the record of an empty container.
pub(crate) fn remove(name: &str) -> io::Result<()> {
    if !members(name).is_empty() {
        return Err(io::ErrorKind::ResourceBusy.into());
    }
    match fs::remove_file(record_dir().join(file_name(name))) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn torn_record_lines_are_skipped() {
        let record = Record::parse("reaper 7 70\nroot 8 80\nroot 9 90\nroot 1");
        assert_eq!(record.reapers, [Stamped { pid: 7, stamp: 70 }]);
        let roots = [Stamped { pid: 8, stamp: 80 }, Stamped { pid: 9, stamp: 90 }];
        assert_eq!(record.roots, roots);
    }

    #[test]
    fn a_reused_pid_ends_its_session() {
        let all = procfs::all();
        let own = all[&std::process::id()];
        let roots =
            |stamp| Record { reapers: vec![], roots: vec![Stamped { pid: own.pid, stamp }] };
        assert!(sessions(&roots(own.stamp()), &all).contains(&own.pid));
        assert!(sessions(&roots(own.stamp() - 1), &all).is_empty());
        let ended = Record { reapers: vec![], roots: vec![Stamped { pid: u32::MAX, stamp: 1 }] };
        assert!(sessions(&ended, &all).contains(&u32::MAX));
    }
}
