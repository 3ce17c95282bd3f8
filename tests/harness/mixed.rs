//! Clusters that mix Slurm's daemons with FLURM's.
//!
//! A daemon runs the program of [`ClusterSpec::daemons`] unless a file in the cluster's `kind` directory
//! selects another. All of Slurm's daemons in a cluster share one `cgroup.conf`, so 22.05 cannot be
//! mixed with a later release.

use std::fs;
use std::path::Path;

use crate::client::Release;
use crate::cluster::{Cluster, Daemons};
use crate::conf::{self, ClusterSpec};

const CONTROLLER_KEY: &str = "SlurmctldHost=";

impl Cluster {
    /// Like [`Cluster::start`], but the named daemons run the given implementation.
    pub fn mixed(shape: &ClusterSpec, kinds: &[(&str, Daemons)]) -> Self {
        Self::prepared(shape, |dir| {
            for (name, kind) in kinds {
                select(dir, name, *kind);
            }
        })
    }

    /// Selects the implementation that a controller or node runs from its next start on.
    pub fn set_kind(&self, name: &str, kind: Daemons) {
        select(&self.folder, name, kind);
    }

    /// Stops a controller or node daemon if it is running, and starts `kind` in its place. State
    /// and spool directories are kept.
    pub fn switch(&self, name: &str, kind: Daemons) {
        if self.daemon(name).is_some_and(|daemon| daemon.alive()) {
            self.stop(name);
        }
        self.set_kind(name, kind);
        self.start_daemon(name);
    }

    /// Adds FLURM controllers to `slurm.conf` until there are `count`. Starts none of them.
    pub fn grow_controllers(&mut self, count: u16) {
        let mut added = String::new();
        for number in self.controllers + 1..=count {
            let (name, address) = conf::controller(Daemons::Flurm, number);
            self.set_kind(&name, Daemons::Flurm);
            added = format!("{added}{CONTROLLER_KEY}{name}({address})\n");
        }
        let text = fs::read_to_string(self.slurm_conf()).expect("read slurm.conf");
        fs::write(self.slurm_conf(), text + &added).expect("write slurm.conf");
        self.controllers = self.controllers.max(count);
    }

    /// The `SlurmctldHost` name of a controller: the host name for `c1` if slurmctld has run there.
    pub fn controller_host(&self, name: &str) -> String {
        let text = fs::read_to_string(self.slurm_conf()).expect("read slurm.conf");
        let own = format!("{CONTROLLER_KEY}{}(", conf::hostname());
        if name == "c1" && text.contains(&own) { conf::hostname() } else { name.to_owned() }
    }

    /// The implementation selected for a daemon, if it differs from the cluster's default.
    pub(crate) fn selected(&self, name: &str) -> Option<Daemons> {
        let text = fs::read_to_string(self.folder.join("kind").join(name)).ok()?;
        let release = Release::ALL.into_iter().find(|release| release.number() == text);
        Some(release.map_or(Daemons::Flurm, Daemons::Slurm))
    }

    /// The oldest release selected for any controller or node.
    pub(crate) fn oldest_selected(&self) -> Option<Release> {
        let names = [self.controller_names(), self.node_names()].concat();
        names.iter().filter_map(|name| self.selected(name)?.release()).min()
    }
}

/// Writes the `cgroup.conf` that a release of Slurm, or FLURM, needs in a test.
pub(crate) fn write_cgroup_conf(dir: &Path, kind: Daemons) {
    let newer = kind.release().is_some_and(|release| release != Release::V22_05);
    let plugin = if newer { "disabled" } else { "cgroup/v1" };
    fs::write(dir.join("cgroup.conf"), format!("CgroupPlugin={plugin}\n"))
        .expect("write cgroup.conf");
}

/// Selects a daemon's implementation in a cluster directory, for use with [`Cluster::prepared`].
pub fn select(dir: &Path, name: &str, kind: Daemons) {
    fs::create_dir_all(dir.join("kind")).expect("create the kind directory");
    let text = kind.release().map_or("flurm", Release::number);
    fs::write(dir.join("kind").join(name), text).expect("record the kind");
    if kind == Daemons::Flurm {
        return;
    }
    write_cgroup_conf(dir, kind);
    if name == "c1" {
        // slurmctld identifies its entry by the host name.
        let path = dir.join("slurm.conf");
        let text = fs::read_to_string(&path).expect("read slurm.conf");
        let own = format!("{CONTROLLER_KEY}{}(", conf::hostname());
        fs::write(path, text.replace(&format!("{CONTROLLER_KEY}c1("), &own))
            .expect("write slurm.conf");
    }
}
