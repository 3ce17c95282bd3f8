//! The parent cgroup of all containers, in each hierarchy that is used.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::Access;

use super::mounts::{self, Mount, Mounts};
use super::{PARENT, TargetCgroup, enable, lists_controller, make, procs_for_writing};

/// Key of the v2 hierarchy. The other keys are the names of v1 controllers.
pub(super) const UNIFIED: &str = "unified";
/// The controllers that limit resources, in whichever hierarchy has them.
const LIMITING: [&str; 2] = ["memory", "cpuset"];
/// The v1 controllers whose work is built into v2.
const V1_ONLY: [&str; 3] = ["freezer", "cpuacct", "devices"];
/// The v2 file that makes the OOM killer end all processes of a cgroup together.
const OOM_GROUP: &str = "memory.oom.group";
/// Retries when creating a cgroup races with the removal of its parent.
const CREATE_TRIES: u32 = 100;

/// The containers' parent cgroup for one controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hierarchy<'a> {
    V1(&'a Path),
    V2(&'a Path),
}

impl<'a> Hierarchy<'a> {
    pub(crate) fn parent(self) -> &'a Path {
        match self {
            Self::V1(parent) | Self::V2(parent) => parent,
        }
    }
}

/// The parent cgroups by hierarchy. A container has the same name below each of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Layout {
    /// Where processes are tracked: the v2 parent, or else the freezer's.
    pub(crate) tracker: PathBuf,
    parents: BTreeMap<String, PathBuf>,
}

impl Layout {
    pub(super) fn new(parents: BTreeMap<String, PathBuf>) -> Option<Self> {
        let tracker = parents.get(UNIFIED).or_else(|| parents.get("freezer"))?.clone();
        Some(Self { tracker, parents })
    }

    /// Creates the v1 parents below `base`, to go with the v2 `parent`. Returns `None` if no
    /// hierarchy can track processes.
    pub(crate) fn create(
        parent: Option<PathBuf>,
        mounts: &Mounts,
        base: impl Fn(&Mount) -> PathBuf,
    ) -> Option<Self> {
        let v1 = |controller: &str| {
            let parent = base(mounts.v1(controller)?).join(PARENT);
            make(&parent).ok()?;
            rustix::fs::access(&parent, Access::WRITE_OK).ok()?;
            Some((controller.to_owned(), parent))
        };
        let others = V1_ONLY.into_iter().filter(|_| parent.is_none());
        let mut parents: BTreeMap<_, _> = others.chain(LIMITING).filter_map(v1).collect();
        parents.extend(parent.map(|parent| (UNIFIED.to_owned(), parent)));
        Self::new(parents)
    }

    /// Creates the parents without a service manager: in a Kubernetes pod below its container's
    /// cgroup, elsewhere below the root if that is writable, otherwise below this process's own
    /// cgroup. With `evacuate`, a container's cgroup is emptied so that controllers can be enabled
    /// in it.
    pub(crate) fn unmanaged(mounts: &Mounts, evacuate: bool) -> Option<Self> {
        Self::unmanaged_in(
            mounts,
            evacuate,
            &fs::read_to_string("/proc/self/cgroup").unwrap_or_default(),
        )
    }

    /// `cgroups` is the contents of `/proc/self/cgroup`.
    fn unmanaged_in(mounts: &Mounts, evacuate: bool, cgroups: &str) -> Option<Self> {
        let (own, pod) = (mounts::own_cgroup(), mounts::pod_cgroup(cgroups, ""));
        let bases = mounts.v2().flat_map(|mount| match &pod {
            Some(pod) => vec![mount.dir(pod)],
            None => [mount.point.clone()]
                .into_iter()
                .chain(own.iter().map(|it| mount.dir(it)))
                .collect(),
        });
        let base = bases.into_iter().find(|base| is_usable(base));
        if let Some(base) = &base {
            let is_container = pod.is_some() || mounts.v2().any(|mount| mount.point == *base);
            if is_container && kills_as_group(base) {
                // The kubelet sets it, and then one job's OOM kill would end all jobs and this daemon.
                let _ = super::write(base, OOM_GROUP, "0");
            }
            if evacuate
                && is_container
                && !accepts_controllers(base)
                && let Err(error) = super::evacuate(base)
            {
                tracing::warn!("{error}");
            }
            enable_below(base);
        }
        let v1_base = |mount: &Mount| {
            let pod = mount.controllers().find_map(|name| mounts::pod_cgroup(cgroups, name));
            pod.map_or_else(|| mount.point.clone(), |pod| mount.dir(&pod))
        };
        Self::create(base.map(|base| base.join(PARENT)), mounts, v1_base)
    }

    /// Finds the parents that an earlier daemon has left below the roots. Creates nothing.
    pub(crate) fn left_at_root(mounts: &Mounts) -> Option<Self> {
        let v1 = LIMITING.map(|controller| (controller, mounts.v1(controller)));
        let existing = |(key, mount): (&str, Option<&Mount>)| {
            let parent = mount?.point.join(PARENT);
            rustix::fs::access(&parent, Access::WRITE_OK).ok().map(|()| (key.to_owned(), parent))
        };
        let all = v1.into_iter().chain([(UNIFIED, mounts.v2().next())]);
        Self::new(all.filter_map(existing).collect())
    }

    /// Returns one `PREFIXkey=path` line for each parent.
    pub(crate) fn encode(&self, prefix: &str) -> String {
        let line =
            |(key, parent): (&String, &PathBuf)| format!("{prefix}{key}={}\n", parent.display());
        self.parents.iter().map(line).collect()
    }

    /// Reads the lines of [`Layout::encode`], and skips those with another prefix.
    pub(crate) fn decode(text: &str, prefix: &str) -> Option<Self> {
        let pairs = text.lines().filter_map(|line| line.strip_prefix(prefix)?.split_once('='));
        Self::new(pairs.map(|(key, parent)| (key.to_owned(), parent.into())).collect())
    }

    /// Returns each hierarchy's key and parent.
    pub(super) fn parents(&self) -> impl Iterator<Item = (&str, &Path)> {
        self.parents.iter().map(|(key, parent)| (key.as_str(), parent.as_path()))
    }

    pub(crate) fn v2(&self) -> Option<&Path> {
        self.parents.get(UNIFIED).map(PathBuf::as_path)
    }

    pub(crate) fn v1(&self, controller: &str) -> Option<&Path> {
        self.parents.get(controller).map(PathBuf::as_path)
    }

    /// Returns the hierarchy that has `controller`.
    pub(crate) fn hierarchy(&self, controller: &str) -> Option<Hierarchy<'_>> {
        let has = |parent: &&Path| lists_controller(parent, "cgroup.controllers", controller);
        let v2 = || self.v2().filter(has).map(Hierarchy::V2);
        self.v1(controller).map(Hierarchy::V1).or_else(v2)
    }

    /// Creates the cgroups that track a container's processes, unless they exist.
    pub(crate) fn open(&self, name: &str) -> io::Result<()> {
        if self.tracker.join(name).is_dir() {
            return Ok(());
        }
        if let Some(parent) = self.v1("cpuacct") {
            create_group(parent, name)?;
        }
        create_group(&self.tracker, name)?;
        if let Some(parent) = self.v2() {
            // Best effort: `memory.events` exists only with the memory controller enabled.
            let _ = enable_for(parent, name, "memory");
        }
        Ok(())
    }

    /// Opens the v1 cgroups and the v2 cgroup that a new process of the container must join.
    pub(crate) fn enter(&self, name: &str) -> io::Result<(Vec<OwnedFd>, Option<TargetCgroup>)> {
        let v1 = self.parents.iter().filter(|(key, _)| *key != UNIFIED);
        // A container has a memory, cpuset or devices cgroup only if that resource is limited.
        // Without one, it joins its job's if that has others: a task epilog must not escape the limit.
        let has_children = |job: &PathBuf| job.metadata().is_ok_and(|found| found.nlink() > 2);
        let group = |(_, parent): (_, &PathBuf)| {
            let own = Some(parent.join(name)).filter(|it| *parent == self.tracker || it.exists());
            own.or_else(|| outer(name).map(|job| parent.join(job)).filter(has_children))
        };
        let lists = v1.filter_map(group).map(|group| procs_for_writing(&group));
        let home = self.v2().map(|parent| TargetCgroup::open(&parent.join(name)));
        Ok((lists.collect::<io::Result<_>>()?, home.transpose()?))
    }

    /// Removes an empty container. With `with_outer`, its job's cgroups go along with their last child.
    pub(crate) fn remove(&self, name: &str, with_outer: bool) -> io::Result<()> {
        super::remove(&self.tracker.join(name))?;
        for parent in self.parents.values() {
            for name in [name].into_iter().chain(outer(name).filter(|_| with_outer)) {
                let _ = fs::remove_dir(parent.join(name));
            }
        }
        Ok(())
    }
}

/// Returns whether an OOM kill in a v2 cgroup ends all its processes.
pub(crate) fn kills_as_group(group: &Path) -> bool {
    fs::read_to_string(group.join(OOM_GROUP)).is_ok_and(|text| text.trim() == "1")
}

/// Returns the name of the container that `name` is nested in.
pub(crate) fn outer(name: &str) -> Option<&str> {
    name.split_once('/').map(|(outer, _)| outer)
}

/// Creates a container's cgroup and its ancestors up to `parent`.
pub(crate) fn create_group(parent: &Path, name: &str) -> io::Result<PathBuf> {
    let group = parent.join(name);
    let mut tries = 0;
    loop {
        make(parent)?;
        if let Some(outer) = outer(name) {
            make(&parent.join(outer))?;
        }
        match make(&group) {
            // The outer cgroup was removed along with its last child.
            Err(error) if super::removed(&error) && tries < CREATE_TRIES => tries += 1,
            made => return made.map(|()| group),
        }
    }
}

/// Enables a v2 controller for an existing container.
pub(crate) fn enable_for(parent: &Path, name: &str, controller: &str) -> io::Result<()> {
    enable(parent, controller)?;
    outer(name).map_or(Ok(()), |outer| enable(&parent.join(outer), controller))
}

/// Enables the controllers in `base` and in the parent below it. The kernel then refuses to disable
/// them further up. A failure shows later, as an unavailable controller.
pub(crate) fn enable_below(base: &Path) {
    if !accepts_controllers(base) {
        return;
    }
    for controller in LIMITING {
        let _ = enable(base, controller).and_then(|()| enable(&base.join(PARENT), controller));
    }
}

/// Enables the controllers in all ancestors of `base`, from `root` down (`EnableControllers`).
pub(crate) fn enable_above(root: &Path, base: &Path) {
    let above: Vec<_> = base.ancestors().skip(1).filter(|dir| dir.starts_with(root)).collect();
    for controller in LIMITING {
        let _ = above.iter().rev().try_for_each(|group| enable(group, controller));
    }
}

/// Returns whether the no-internal-processes rule allows controllers in `group`. Only the true root,
/// which has no `cgroup.events`, is exempt. Elsewhere the kernel would accept cpuset, but turn the
/// subtree into a threaded one that no process can join.
fn accepts_controllers(group: &Path) -> bool {
    !group.join("cgroup.events").exists()
        || fs::read(group.join("cgroup.procs")).is_ok_and(|pids| pids.is_empty())
}

/// Probes `base` by creating a cgroup below its parent and opening `cgroup.procs` for writing.
fn is_usable(base: &Path) -> bool {
    // Migration also requires write access to `cgroup.procs` of the common ancestor.
    if procs_for_writing(base).is_err() || make(&base.join(PARENT)).is_err() {
        return false;
    }
    let probe = base.join(PARENT).join(format!(".probe-{}", std::process::id()));
    let is_writable = make(&probe).is_ok() && procs_for_writing(&probe).is_ok();
    // Fails harmlessly if the probe was not created.
    let _ = fs::remove_dir(&probe);
    is_writable
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layouts_share_one_text() {
        let text = "a.freezer=/f/flurm\na.memory=/m/x=y/flurm\nb.unified=/u/flurm\nc.memory=/m\n";
        let [v1, v2] = ["a.", "b."].map(|prefix| Layout::decode(text, prefix).unwrap());
        assert_eq!(v1.tracker, Path::new("/f/flurm"));
        assert_eq!(v1.v1("memory"), Some(Path::new("/m/x=y/flurm")));
        assert_eq!(v2.v2(), Some(Path::new("/u/flurm")));
        assert!(text.starts_with(&(v1.encode("a.") + &v2.encode("b."))));
        assert_eq!(Layout::decode(text, "c."), None, "nothing tracks processes");
    }

    /// Plain files stand in for the hierarchies.
    #[test]
    fn jobs_of_a_privileged_pod_stay_in_its_cgroup_and_are_killed_alone() {
        let root = std::env::temp_dir().join(format!("flurm-pod-{}", std::process::id()));
        let pod = "kubepods/pod1/container";
        let (v2, v1) = (root.join("v2").join(pod), root.join("v1").join(pod));
        let probe = v2.join(PARENT).join(format!(".probe-{}", std::process::id()));
        for dir in [&probe, &v1, &v2] {
            fs::create_dir_all(dir).unwrap();
            fs::write(dir.join("cgroup.procs"), "").unwrap();
        }
        fs::write(v2.join(OOM_GROUP), "1").unwrap();
        let mounts = Mounts::parse(&format!(
            "1 1 0:1 / {0}/v2 rw - cgroup2 none rw\n2 1 0:2 / {0}/v1 rw - cgroup none rw,memory",
            root.display()
        ));
        let cgroups = format!("3:memory:/{pod}\n0::/{pod}/system\n");
        let layout = Layout::unmanaged_in(&mounts, false, &cgroups).unwrap();
        assert_eq!(layout.v2(), Some(&*v2.join(PARENT)));
        assert_eq!(layout.v1("memory"), Some(&*v1.join(PARENT)));
        assert!(!kills_as_group(&v2));
        fs::remove_dir_all(root).unwrap();
    }
}
