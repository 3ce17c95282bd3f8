//! [`Container`] implementation over the cgroup and process-tree backends.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::{Arc, MutexGuard};

use flurm_base::Bounds;
use flurm_base::sync::Mutex;
use flurm_rt::{Container, Usage};

use crate::cgroup::{Layout, Placement, TargetCgroup};
use crate::disk::blocking;
use crate::{cgroup, procfs, tree, wait};

/// Maximum length of a container name, which is used as a file name.
const NAME_BYTES_MAX: usize = 200;

/// Which kind of container to use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Containment {
    /// Cgroups if writable, otherwise the process tree.
    Best,
    /// Always the process tree, scanned through `/proc`.
    ProcessTree,
}

/// Resource usage of exited processes, by container. The kernel accumulates CPU time for cgroups;
/// everything else is only known from `wait4(2)`.
#[derive(Clone, Debug, Default)]
pub(crate) struct UsageTable(Arc<Mutex<BTreeMap<String, Usage>>>);

impl UsageTable {
    pub(crate) fn add(&self, name: &str, usage: Usage) {
        let mut accounts = self.accounts();
        let account = accounts.entry(name.to_owned()).or_default();
        account.user_us = account.user_us.saturating_add(usage.user_us);
        account.system_us = account.system_us.saturating_add(usage.system_us);
        account.max_rss_kib = account.max_rss_kib.max(usage.max_rss_kib);
    }

    /// Records an RSS sample and returns the container's totals.
    fn seen(&self, name: &str, max_rss_kib: u64) -> Usage {
        self.add(name, Usage { max_rss_kib, ..Usage::default() });
        self.accounts().get(name).copied().unwrap_or_default()
    }

    fn close(&self, name: &str) {
        self.accounts().remove(name);
    }

    fn accounts(&self) -> MutexGuard<'_, BTreeMap<String, Usage>> {
        self.0.lock()
    }
}

/// A container of this machine.
#[derive(Clone, Debug)]
pub struct SystemContainer {
    name: Arc<str>,
    kind: Kind,
    usages: UsageTable,
}

#[derive(Clone, Debug)]
enum Kind {
    Cgroup(Arc<Group>),
    Tree,
}

/// A container's cgroups.
#[derive(Debug)]
struct Group {
    /// The cgroup that tracks its processes.
    path: PathBuf,
    layout: Arc<Layout>,
    /// Their name in `layout`.
    name: String,
    /// Whether the job has claimed Slurm's paths. Its cgroups then stay until it releases them.
    is_claimed: bool,
}

impl Kind {
    fn cgroup(layout: Arc<Layout>, name: String, is_claimed: bool) -> Self {
        Self::Cgroup(Arc::new(Group { path: layout.tracker.join(&name), layout, name, is_claimed }))
    }
}

impl SystemContainer {
    /// Creates or opens a container for a new process. May block.
    pub(crate) fn open(placement: &Placement, name: &str, usages: &UsageTable) -> io::Result<Self> {
        check_name(name)?;
        let _ordered = cgroup::CLAIMS.lock();
        let kind = match (placement.claim_of(name)?, placement.layout_of(name)) {
            (Some(claim), _) => {
                let name = claim.open(name)?;
                Kind::cgroup(Arc::new(claim.layout), name, true)
            }
            (None, Some(layout)) => {
                layout
                    .open(name)
                    .or_else(|_| placement.revive().and_then(|()| layout.open(name)))?;
                Kind::cgroup(layout.clone(), name.to_owned(), false)
            }
            (None, None) => Kind::Tree,
        };
        Ok(Self { name: name.into(), kind, usages: usages.clone() })
    }

    /// Like [`SystemContainer::open`], but also finds the process tree of an earlier version.
    pub(crate) fn find(placement: &Placement, name: &str, usages: &UsageTable) -> io::Result<Self> {
        check_name(name)?;
        if placement.may_be_tree(name) && !tree::members(name).is_empty() {
            return Ok(Self { name: name.into(), kind: Kind::Tree, usages: usages.clone() });
        }
        Self::open(placement, name, usages)
    }

    /// Opens the cgroups that a new process must join.
    pub(crate) fn enter(&self) -> io::Result<(Vec<OwnedFd>, Option<TargetCgroup>)> {
        match &self.kind {
            Kind::Cgroup(group) => group.layout.enter(&group.name),
            Kind::Tree => Ok(Default::default()),
        }
    }

    fn inside(&self) -> io::Result<Vec<u32>> {
        match &self.kind {
            Kind::Cgroup(group) => cgroup::pids(&group.path),
            Kind::Tree => Ok(tree::members(&self.name).iter().map(|stat| stat.pid).collect()),
        }
    }

    async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let container = self.clone();
        blocking(move || work(&container)).await
    }
}

/// Validates a name, which becomes a path in directories that other programs read.
fn check_name(name: &str) -> io::Result<()> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-');
    let part = |part: &str| {
        part.starts_with(|c: char| c.is_ascii_alphanumeric()) && part.chars().all(plain)
    };
    let (outer, own) = name.split_once('/').unwrap_or(("x", name));
    if name.len() <= NAME_BYTES_MAX && part(outer) && part(own) {
        return Ok(());
    }
    let text = format!("invalid container name {name:?}");
    Err(io::Error::new(io::ErrorKind::InvalidInput, text))
}

impl Container for SystemContainer {
    async fn signal(&self, signal: i32) -> io::Result<bool> {
        self.with(move |this| match &this.kind {
            Kind::Cgroup(group) => cgroup::signal(&group.path, signal),
            Kind::Tree => tree::signal(&this.name, signal),
        })
        .await
    }

    async fn wake(&self) -> io::Result<bool> {
        self.with(|this| {
            let inside = this.inside()?;
            for pid in inside.iter().filter(|pid| !procfs::is_traced(**pid)) {
                // The process may have just exited.
                let _ = wait::send_signal(*pid, libc::SIGCONT);
            }
            Ok(!inside.is_empty())
        })
        .await
    }

    async fn signal_first(&self, signal: i32) -> io::Result<bool> {
        self.with(move |this| {
            let inside = this.inside()?;
            let living =
                inside.into_iter().filter_map(procfs::Stat::of).filter(|stat| stat.living());
            let Some(first) = living.min_by_key(|stat| (stat.stamp(), stat.pid)) else {
                return Ok(false);
            };
            match wait::send_signal(first.pid, signal) {
                Ok(()) => Ok(true),
                Err(error) if error.raw_os_error() == Some(libc::ESRCH) => Ok(false),
                Err(error) => Err(error),
            }
        })
        .await
    }

    async fn kill(&self) -> io::Result<bool> {
        self.with(|this| match &this.kind {
            Kind::Cgroup(group) => cgroup::kill(&group.path),
            Kind::Tree => tree::kill(&this.name),
        })
        .await
    }

    async fn adopt(&self, pid: u32) -> io::Result<()> {
        self.with(move |this| match &this.kind {
            Kind::Cgroup(_) => {
                let (mut lists, home) = this.enter()?;
                lists.extend(home.map(|home| home.list));
                let text = pid.to_string();
                lists.iter().try_for_each(|list| Ok(_ = rustix::io::write(list, text.as_bytes())?))
            }
            Kind::Tree => tree::add_root(&this.name, pid),
        })
        .await
    }

    async fn pids(&self) -> io::Result<Vec<u32>> {
        self.with(Self::inside).await
    }

    async fn hold(&self, bounds: &Bounds) -> io::Result<()> {
        let bounds = bounds.clone();
        self.with(move |this| match &this.kind {
            Kind::Cgroup(group) => group.layout.constrain(&group.name, &bounds),
            Kind::Tree => {
                let text = "resource limits require cgroups, which are disabled or not writable";
                Err(io::Error::new(io::ErrorKind::Unsupported, text))
            }
        })
        .await
    }

    async fn killed_for_memory(&self) -> io::Result<u64> {
        self.with(|this| match &this.kind {
            Kind::Cgroup(group) => group.layout.killed_for_memory(&group.name),
            Kind::Tree => Ok(0),
        })
        .await
    }

    async fn usage(&self) -> io::Result<Usage> {
        self.with(|this| match &this.kind {
            Kind::Cgroup(group) => {
                let counted = cgroup::usage(&group.layout, &group.name)?;
                let seen = this.usages.seen(&this.name, counted.max_rss_kib);
                let is_counted = group.layout.v2().or(group.layout.v1("cpuacct")).is_some();
                Ok(if is_counted {
                    Usage { max_rss_kib: seen.max_rss_kib, ..counted }
                } else {
                    seen
                })
            }
            Kind::Tree => {
                let living = tree::usage(&this.name);
                let ended = this.usages.seen(&this.name, living.max_rss_kib);
                Ok(Usage {
                    user_us: ended.user_us.saturating_add(living.user_us),
                    system_us: ended.system_us.saturating_add(living.system_us),
                    max_rss_kib: ended.max_rss_kib,
                })
            }
        })
        .await
    }

    async fn remove(&self) -> io::Result<()> {
        self.with(|this| {
            match &this.kind {
                Kind::Cgroup(group) if group.is_claimed && !group.name.contains('/') => {}
                Kind::Cgroup(group) => group.layout.remove(&group.name, !group.is_claimed)?,
                Kind::Tree => tree::remove(&this.name)?,
            }
            this.usages.close(&this.name);
            Ok(())
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsafe_names_are_rejected() {
        for good in ["job7.0x1f", "a", "0-_.", "job7/step3"] {
            check_name(good).unwrap();
        }
        let long = "x".repeat(NAME_BYTES_MAX + 1);
        for bad in
            ["", ".", "..", "-x", "a/..", "/a", "a/", "a/b/c", "a b", "a\0", "ä", long.as_str()]
        {
            assert_eq!(check_name(bad).unwrap_err().kind(), io::ErrorKind::InvalidInput, "{bad}");
        }
    }

    #[test]
    fn usage_sums_cpu_time_and_keeps_peak_rss() {
        let usages = UsageTable::default();
        usages.add("a", Usage { user_us: 1, system_us: 2, max_rss_kib: 30 });
        usages.add("a", Usage { user_us: 10, system_us: 20, max_rss_kib: 3 });
        usages.add("b", Usage { user_us: 100, system_us: 0, max_rss_kib: 0 });
        let seen = usages.seen("a", 25);
        assert_eq!(seen, Usage { user_us: 11, system_us: 22, max_rss_kib: 30 });
        usages.close("a");
        assert_eq!(usages.seen("a", 0), Usage::default());
    }
}
