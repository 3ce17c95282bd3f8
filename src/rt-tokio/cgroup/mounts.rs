//! The mounted cgroup hierarchies.

use std::fs;
use std::path::{Path, PathBuf};

/// One mount of a hierarchy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mount {
    pub(crate) point: PathBuf,
    /// The cgroup that is mounted, which inside a container may not be the root.
    root: PathBuf,
    /// The superblock options of a v1 hierarchy, which name its controllers; `None` for v2.
    options: Option<Vec<String>>,
}

impl Mount {
    /// Parses a line of `/proc/self/mountinfo`.
    fn parse(line: &str) -> Option<Self> {
        let (before, after) = line.split_once(" - ")?;
        let mut paths = before.split(' ').skip(3);
        // Skip paths with octal escapes (whitespace), which cgroup mounts do not have in practice.
        let (root, point) = (paths.next()?, paths.next().filter(|path| !path.contains('\\'))?);
        let mut words = after.split(' ');
        let options = match words.next()? {
            "cgroup2" => None,
            "cgroup" => Some(words.nth(1)?.split(',').map(str::to_owned).collect()),
            _ => return None,
        };
        Some(Self { point: point.into(), root: root.into(), options })
    }

    /// Its options, among them the names of its controllers; none for v2.
    pub(crate) fn controllers(&self) -> impl Iterator<Item = &str> {
        self.options.iter().flatten().map(String::as_str)
    }

    /// Returns the directory of a cgroup, given as in `/proc/<pid>/cgroup`.
    pub(crate) fn dir(&self, cgroup: &Path) -> PathBuf {
        let relative = cgroup.strip_prefix(&self.root).or_else(|_| cgroup.strip_prefix("/"));
        self.point.join(relative.unwrap_or(cgroup))
    }
}

/// The cgroup mounts of this process's mount namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mounts(Vec<Mount>);

impl Mounts {
    pub(crate) fn read() -> Self {
        Self::parse(&fs::read_to_string("/proc/self/mountinfo").unwrap_or_default())
    }

    pub(super) fn parse(mountinfo: &str) -> Self {
        Self(mountinfo.lines().filter_map(Mount::parse).collect())
    }

    /// Keeps the hierarchies that are mounted on `dir` or on one of its entries, which may be
    /// symbolic links.
    pub(crate) fn at(mut self, dir: &Path) -> Self {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
        let points: Vec<_> = entries.chain([dir.into()]).flat_map(fs::canonicalize).collect();
        self.0.retain(|mount| points.contains(&mount.point));
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the mounts of the v2 hierarchy.
    pub(crate) fn v2(&self) -> impl Iterator<Item = &Mount> {
        self.0.iter().filter(|mount| mount.options.is_none())
    }

    /// Returns the mounts of all v1 hierarchies, named ones included.
    pub(crate) fn all_v1(&self) -> impl Iterator<Item = &Mount> {
        self.0.iter().filter(|mount| mount.options.is_some())
    }

    /// Returns the mount of a v1 controller.
    pub(crate) fn v1(&self, controller: &str) -> Option<&Mount> {
        self.0.iter().find(|mount| mount.options.iter().flatten().any(|word| word == controller))
    }
}

/// Returns the cgroup of this process's container if that is in a Kubernetes pod, from the contents
/// of `/proc/self/cgroup`. `controller` is empty for v2. A container with a cgroup namespace has
/// none: its root is its own cgroup.
pub(crate) fn pod_cgroup(cgroups: &str, controller: &str) -> Option<PathBuf> {
    let path = cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        controllers.split(',').any(|own| own == controller).then_some(path)
    })?;
    // A daemon that has replaced itself is in the leaf to which it has moved.
    let path = path.strip_suffix(super::LEAF).and_then(|it| it.strip_suffix('/')).unwrap_or(path);
    path.contains("kubepods").then(|| path.into())
}

/// Returns this process's v2 cgroup.
pub(crate) fn own_cgroup() -> Option<PathBuf> {
    let text = fs::read_to_string("/proc/self/cgroup").ok()?;
    text.lines().find_map(|line| line.strip_prefix("0::")).map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point(mount: Option<&Mount>) -> Option<&str> {
        mount?.point.to_str()
    }

    #[test]
    fn finds_the_hierarchies_of_a_hybrid_host() {
        let mounts = Mounts::parse(
            "25 20 0:22 / /sys/fs/cgroup rw - tmpfs tmpfs rw,mode=755\n\
             26 25 0:23 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n\
             27 25 0:24 / /sys/fs/cgroup/memory rw,nosuid shared:9 - cgroup cgroup rw,memory\n\
             28 25 0:25 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw,cpuset",
        );
        assert_eq!(point(mounts.v2().next()), Some("/sys/fs/cgroup/unified"));
        assert_eq!(point(mounts.v1("memory")), Some("/sys/fs/cgroup/memory"));
        assert_eq!(point(mounts.v1("cpu")), Some("/sys/fs/cgroup/cpu,cpuacct"));
        assert_eq!(point(mounts.v1("cpuset")), None);
        assert!(Mounts::parse("garbage\n\n - \n1 2 - cgroup2").is_empty());
    }

    #[test]
    fn a_cgroup_is_relative_to_the_root_of_the_mount() {
        let dir = |root: &str, cgroup: &str| {
            let line = format!("30 23 0:26 {root} /cg rw shared:4 - cgroup2 cgroup2 rw");
            Mount::parse(&line).unwrap().dir(Path::new(cgroup))
        };
        assert_eq!(dir("/", "/system.slice/x"), Path::new("/cg/system.slice/x"));
        assert_eq!(dir("/docker/1", "/docker/1/system.slice"), Path::new("/cg/system.slice"));
    }
}
