//! The full system's paths and names, its list of controllers, and the programs that it may start.

use std::net::IpAddr;
use std::path::PathBuf;

use flurm_ctld::Identity;
use flurm_host::stepd;

use crate::cluster::Cluster;
use crate::world::env::{ProcessRef, SimEnv};
use crate::world::process::Start;
use crate::world::programs;
use crate::world::{self, TaskFuture};

/// Path of slurm.conf on every machine.
pub(crate) const CONF: &str = "/etc/slurm/slurm.conf";
/// `ClusterName` of the first site.
pub(crate) const CLUSTER: &str = "sim";
/// `AccountingStoragePort`.
pub(crate) const DBD_PORT: u16 = 6819;
/// Path of the auth/slurm key.
pub(crate) const KEY: &str = "/etc/slurm/slurm.key";
/// Path of flurm.conf.
pub(crate) const FLURM_CONF: &str = "/etc/slurm/flurm.conf";

/// The `ClusterName` of a site.
pub(crate) fn cluster_name(site: usize) -> String {
    if site == 0 { CLUSTER.to_owned() } else { format!("{CLUSTER}{}", site + 1) }
}

/// The lines of slurm.conf that name the controllers.
pub(crate) fn controller_lines(cluster: &Cluster, site: usize, by_name: bool) -> String {
    let line = |(_, name, ip)| match by_name {
        true => format!("SlurmctldHost={name}"),
        false => format!("SlurmctldHost={name}({ip})"),
    };
    named(cluster, site).into_iter().map(line).collect::<Vec<_>>().join("\n")
}

/// The `Peer` lines of flurm.conf, for scenarios with membership changes.
pub(crate) fn peer_lines(cluster: &Cluster) -> String {
    named(cluster, 0).into_iter().map(|(id, name, _)| format!("Peer={name} Id={id}\n")).collect()
}

/// ID, name and address of each configured controller.
fn named(cluster: &Cluster, site: usize) -> Vec<(u64, String, IpAddr)> {
    let one = |id: u64| {
        let place = usize::try_from(id - 1).expect("controllers are few");
        world::with(|w| {
            let machine = w.machine(cluster.controllers_of(site)[place]);
            (id, machine.name.clone(), machine.ip)
        })
    };
    cluster.members().into_iter().map(one).collect()
}

/// Writes the current controller list into the configuration files of every machine that has them.
pub(crate) fn configure_controllers(cluster: &Cluster) {
    let is_controller = |line: &&str| line.starts_with("SlurmctldHost=");
    let is_peer = |line: &&str| line.starts_with("Peer=");
    let (controllers, peers) = (controller_lines(cluster, 0, false), peer_lines(cluster));
    world::with(|w| {
        for machine in &mut w.machines {
            let disk = &mut machine.disk;
            for (path, head, is_old) in [
                (CONF, &controllers, &is_controller as &dyn Fn(&&str) -> bool),
                (FLURM_CONF, &peers, &is_peer),
            ] {
                let Ok(text) = disk.peek(path.as_ref()) else { continue };
                let text = String::from_utf8_lossy(&text).into_owned();
                // Only controllers name their peers.
                if path == FLURM_CONF && !text.lines().any(|line| is_old(&line)) {
                    continue;
                }
                let rest = text.lines().filter(|line| !is_old(line));
                let lines: Vec<&str> = head.lines().chain(rest).collect();
                let installed = disk.install(path.as_ref(), (lines.join("\n") + "\n").as_bytes());
                installed.expect("the disk has room for the file");
            }
        }
    });
}

/// Logs the error with which a daemon exited.
pub(crate) fn log_exit(daemon: &str, ended: Result<(), impl std::fmt::Display>) {
    if let Err(reason) = ended {
        tracing::error!("{daemon} ended: {reason}");
    }
}

/// Returns the main task of a spawned program: the step daemon, the power program or a site
/// program.
pub(crate) fn program(start: &Start) -> Option<TaskFuture> {
    if start.spawn.program.ends_with(programs::NODE_POWER) {
        return super::power::program(start);
    }
    if start.spawn.program.ends_with(programs::NODE_FENCE) {
        return super::fence::program(start);
    }
    if start.spawn.program.ends_with(programs::SITE_PROGRAM) {
        return super::site_program::program(start);
    }
    if start.spawn.program.ends_with(programs::LUA) {
        return super::lua::program(start);
    }
    if start.spawn.program.ends_with(programs::FEATURE_HELPER) {
        return Some(super::feature_helper::program(start));
    }
    if start.spawn.program.ends_with(programs::GPU) {
        return Some(super::gpus::program(start));
    }
    if start.spawn.program.ends_with(programs::NODE_REBOOT) {
        return Some(super::hooks::reboot(start));
    }
    if start.spawn.program.ends_with(programs::MAIL_PROGRAM) {
        return super::hooks::mail(start);
    }
    if start.spawn.program.ends_with(programs::TRIGGER_PROGRAM) {
        return super::hooks::trigger(start);
    }
    let argument = |name: &str| {
        let at = start.spawn.argv.iter().position(|word| word == name)?;
        start.spawn.argv.get(at + 1).map(PathBuf::from)
    };
    let (dir, spool, conf) = (argument("--folder")?, argument("--spool")?, argument("-f")?);
    let env = SimEnv::new(ProcessRef { machine: start.machine, process: start.key });
    Some(Box::pin(async move {
        let own = Identity { uid: 0, gid: 0 }.into();
        let ended = match stepd::load(env, &conf, &own).await {
            Ok(setup) => stepd::run(setup, &dir, &spool).await.map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        log_exit("flurmstepd", ended);
    }))
}
