//! Checks the directories of this host's daemons: access, file system and free space.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use flurm_conf::Paths;
use flurm_host::admin::health::DISK_FREE_MIN;
use flurm_rt::User;

use super::report::Section;
use super::site::{Kind, Site};

/// Free space for two snapshots of a busy cluster and a controller's log.
const DISK_FREE_WANTED: u64 = 2 << 30;
/// The magic numbers of statfs(2) for file systems that are not a local disk.
const NOT_LOCAL_DISKS: [(u32, &str); 7] = [
    (0x6969, "NFS"),
    (0x0BD0_0BD0, "Lustre"),
    (0x4750_4653, "GPFS"),
    (0x00C3_6400, "CephFS"),
    (0x1983_0326, "BeeGFS"),
    (0xFF53_4D42, "CIFS"),
    (0x0102_1994, "tmpfs"),
];

/// The purpose of a directory, which determines its checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// A controller's data. The daemon creates the directory.
    Data,
    /// A node's spool. The daemon creates the directory.
    Spool,
    /// It holds a log file, which is opened before a daemon drops its privileges.
    Log,
}

pub(super) fn check(site: &Site, out: &mut Section<'_>) {
    let paths = &site.conf.paths;
    let log_dir = |file: &str| Path::new(file).parent().map(Path::to_owned);
    let mut wanted: BTreeMap<PathBuf, (Purpose, Option<&User>)> = BTreeMap::new();
    for name in site.local(Kind::Controller).map(|daemon| &daemon.endpoint.name) {
        let own = site.flurm.accounting_dir_pattern.as_ref().map(|it| it.replace("%h", name));
        let data = own.into_iter().chain([site.flurm.data_dir(name)]);
        wanted.extend(data.map(|dir| (dir.into(), (Purpose::Data, site.slurm_user.as_ref()))));
        wanted.extend(log_dir(&paths.slurmctld_log_file).map(|dir| (dir, (Purpose::Log, None))));
    }
    let user = site.slurmd_user.as_ref();
    for node in site.local(Kind::Node).filter_map(|it| site.conf.node(&it.endpoint.name)) {
        wanted.insert(paths.slurmd_spool_dir(node).into(), (Purpose::Spool, user));
        let log = Paths::for_node(&paths.slurmd_log_file, node);
        wanted.extend(log_dir(&log).map(|dir| (dir, (Purpose::Log, user))));
    }
    wanted.remove(Path::new(""));
    if wanted.is_empty() {
        return out.skip("this host runs no daemon");
    }
    for (dir, (purpose, user)) in &wanted {
        check_one(dir, *purpose, *user, out);
    }
    out.otherwise_ok("the state, spool and log directories are writable and have room");
}

fn check_one(dir: &Path, purpose: Purpose, user: Option<&User>, out: &mut Section<'_>) {
    let Some((nearest, found)) = dir.ancestors().find_map(|it| Some((it, it.metadata().ok()?)))
    else {
        return;
    };
    let shown = dir.display();
    let below = dir.ancestors().take_while(|it| *it != nearest).last();
    let denied = |it: &Path| {
        it.metadata().is_err_and(|it| it.kind() == std::io::ErrorKind::PermissionDenied)
    };
    if below.is_some_and(denied) {
        return out.skip(format!("only root can examine {shown}"));
    }
    let name = user.map_or("root", |user| &user.name);
    let create = format!("install -d -o {name} {shown}");
    if !found.is_dir() {
        return out.fail(format!("{} is not a directory", nearest.display()), "move it away");
    } else if nearest != dir && purpose == Purpose::Log {
        return out.fail(format!("the log directory {shown} does not exist"), create);
    } else if user.is_some_and(|user| !may_write(user, &found)) {
        return match nearest == dir {
            true => out.fail(
                format!("{name} cannot write to {shown}"),
                format!("chown -R {name} {shown}"),
            ),
            false => out.fail(format!("{name} cannot create {shown}"), create),
        };
    }
    let (Ok(space), Ok(system)) = (rustix::fs::statvfs(nearest), rustix::fs::statfs(nearest))
    else {
        return;
    };
    let free = space.f_bavail.saturating_mul(space.f_frsize);
    let message = format!("{shown} has {} MiB free", free >> 20);
    let remedy = "make room, or move the directory to a larger file system";
    if space.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY) {
        out.fail(format!("{shown} is on a read-only file system"), "remount it for writing");
    } else if free < DISK_FREE_MIN {
        out.fail(message, remedy);
    } else if free < DISK_FREE_WANTED && purpose == Purpose::Data {
        out.warn(message, remedy);
    }
    let kind = NOT_LOCAL_DISKS.iter().find(|(magic, _)| *magic == system.f_type as u32);
    if let (Some((_, kind)), Purpose::Data) = (kind, purpose) {
        let message = format!("{shown} is on {kind}, but a controller needs a local disk");
        out.warn(
            message,
            "set DataDir in flurm.conf, and move the stopped controller's data there",
        );
    }
}

/// Whether the mode lets `user` create entries in a directory. ACLs are not considered.
fn may_write(user: &User, dir: &Metadata) -> bool {
    let shift = match (dir.uid() == user.uid, user.groups.contains(&dir.gid())) {
        (true, _) => 6,
        (false, true) => 3,
        (false, false) => 0,
    };
    user.uid == 0 || (dir.mode() >> shift) & 0o3 == 0o3
}
