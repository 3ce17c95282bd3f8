//! Finds the processes of a local cluster.
//!
//! No PID is ever stored. A daemon is recognized by its owner and arguments, and a job's process by
//! its container or its ancestors.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::directory::Directory;
use crate::cli::setup::processes::{Process, value_of};
use crate::daemon::startup::own_uid;

/// The role of a process in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Munged,
    /// The controller of this name.
    Controller(String),
    /// The daemon of this node.
    Node(String),
    /// A step daemon, or the process that forks them.
    StepDaemon,
    /// A process of a job, or another descendant of a daemon.
    Task,
}

/// The start of the names of the cluster's containers.
pub(super) fn container_prefix(dir: &Directory) -> String {
    format!("flurm_{}-", dir.cluster_name())
}

/// Lists the cluster's processes.
pub(super) fn find(dir: &Directory) -> Vec<(Role, Process)> {
    let (mut members, mut others) = (Vec::new(), Vec::new());
    for process in Process::all() {
        let role = daemon_role(dir, &process).or_else(|| in_container(dir, &process));
        match role.filter(|_| !sees_other_directory(dir, &process)) {
            Some(role) => members.push((role, process)),
            None => others.push(process),
        }
    }
    loop {
        let parents: BTreeSet<u32> = members.iter().map(|(_, process)| process.pid).collect();
        let children = others.extract_if(.., |process| parents.contains(&process.parent));
        members.extend(children.map(|process| (Role::Task, process)));
        if members.len() == parents.len() {
            return members;
        }
    }
}

fn daemon_role(dir: &Directory, process: &Process) -> Option<Role> {
    let (program, arguments) = process.command();
    let value = |option| value_of(&arguments, option);
    let has_conf = value("-f").map(Path::new) == Some(&dir.slurm_conf());
    let role = match program.as_str() {
        "munged" if value("--socket").map(Path::new) == Some(&dir.munge_socket()) => Role::Munged,
        "flurmctld" if has_conf => Role::Controller(value("--host")?.to_owned()),
        "flurmd" if has_conf => Role::Node(value("-N")?.to_owned()),
        "flurmstepd" | "flurm-nursery" if has_conf => Role::StepDaemon,
        _ => return None,
    };
    (process.uid() == Some(own_uid())).then_some(role)
}

/// `SLURM_CONF` and `SLURM_JOB_ID` would not do: a shell in a job of another cluster may have both.
fn in_container(dir: &Directory, process: &Process) -> Option<Role> {
    let prefix = container_prefix(dir);
    let mark = format!("FLURM_CONTAINER={prefix}");
    let is_inside = process.read("cgroup").contains(&format!("/{prefix}"))
        || process.read("environ").split('\0').any(|variable| variable.starts_with(&mark));
    (is_inside && (own_uid() == 0 || process.uid() == Some(own_uid()))).then_some(Role::Task)
}

/// Whether the process is in a mount namespace in which the same path is another cluster's.
fn sees_other_directory(dir: &Directory, process: &Process) -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
    let theirs =
        identity(Path::new(&format!("/proc/{}/root{}", process.pid, dir.path().display())));
    theirs.is_some() && theirs != identity(dir.path())
}
