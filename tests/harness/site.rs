//! Several clusters that share a MUNGE key, an accounting storage and a working directory.
//!
//! The first cluster runs munged and the storage. The others are in its `clusters` directory.
//! Their nodes count from `n101`, `n201`, …: clients from 23.11 on look a name up in their own
//! slurm.conf first, so the names must differ.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use crate::accounting::Accounting;
use crate::cluster::{self, Cluster};
use crate::conf::{self, ClusterSpec};
use crate::wait::eventually;

/// The names of a site's clusters, in order.
pub const NAMES: [&str; 8] = ["alpha", "beta", "gamma", "delta", "epsilon", "zeta", "eta", "theta"];
/// The name of the federation that [`Site::federate`] creates.
pub const FEDERATION: &str = "union";
/// The starts of the slurm.conf keys that the other clusters take from the first.
const SHARED_KEYS: [&str; 3] = ["AuthInfo", "AccountingStorage", "JobAcctGatherType"];

/// Clusters that can reach each other with `--clusters`.
#[derive(Debug)]
pub struct Site {
    /// The clusters, in the order of [`NAMES`].
    pub clusters: Vec<Cluster>,
}

impl Site {
    /// Starts one cluster per shape in a new temporary directory. The first selects the storage.
    pub fn start(shapes: &[ClusterSpec]) -> Self {
        Self::prepared(shapes, |_| {})
    }

    /// Like [`Site::start`], but first lets `prepare` add files to each cluster's directory.
    pub fn prepared(shapes: &[ClusterSpec], prepare: impl Fn(&Path)) -> Self {
        let site = Self::lay_out(shapes, &cluster::temporary_dir());
        site.clusters.iter().for_each(|cluster| prepare(&cluster.folder));
        site.start_all();
        site
    }

    /// Writes the configurations and starts munged, but no other daemon.
    pub fn lay_out(shapes: &[ClusterSpec], dir: &Path) -> Self {
        assert!((1..=NAMES.len()).contains(&shapes.len()), "unsupported number of clusters");
        assert!(!shapes[0].storage().dbd_names().is_empty(), "a site needs flurmdbd or slurmdbd");
        assert!(shapes.iter().all(|shape| !shape.auth_slurm), "a site uses MUNGE");
        let named = |at: usize| shapes[at].clone().line(format!("ClusterName={}", NAMES[at]));
        let mut site = Self::from(Cluster::lay_out(&named(0), dir));
        let text = fs::read_to_string(site.clusters[0].slurm_conf()).expect("read slurm.conf");
        let is_shared = |line: &&str| SHARED_KEYS.iter().any(|key| line.starts_with(key));
        for (at, name) in NAMES.iter().enumerate().take(shapes.len()).skip(1) {
            let first_node = format!("{}{}", conf::FIRST_NODE, at * 100 + 1);
            let mut shape = named(at).accounting(Accounting::None).line(first_node);
            for line in text.lines().filter(is_shared) {
                if shape.lines.iter().all(|own| conf::key(own) != conf::key(line)) {
                    shape = shape.line(line);
                }
            }
            let own = dir.join("clusters").join(name);
            fs::create_dir_all(&own).expect("make a cluster's directory");
            symlink(dir.join("work"), own.join("work")).expect("share the working directory");
            site.clusters.push(Cluster::write_files(&shape, &own));
        }
        site
    }

    /// Attaches to the cluster in `dir` and to any others of its site; see [`Cluster::adopt`].
    pub fn adopt(dir: &Path) -> Result<Self, String> {
        let others = NAMES.iter().map(|name| dir.join("clusters").join(name));
        let others: Vec<PathBuf> = others.filter(|own| own.join("slurm.conf").exists()).collect();
        let dirs = std::iter::once(dir).chain(others.iter().map(PathBuf::as_path));
        Ok(Self { clusters: dirs.map(Cluster::adopt).collect::<Result<_, _>>()? })
    }

    /// Starts every daemon, and waits until all nodes are idle and all clusters have registered.
    pub fn start_all(&self) {
        self.clusters.iter().for_each(Cluster::start_all);
        self.clusters.iter().for_each(Cluster::wait_idle);
        let root = self.clusters[0].client();
        eventually("every cluster has registered", || {
            let ran = root.run("sacctmgr", &["-nP", "show", "cluster", "format=ControlPort"]);
            let registered = ran.out.lines().filter(|port| *port != "0").count();
            if registered == self.clusters.len() { Ok(()) } else { Err(ran) }
        });
    }

    /// The names of its clusters.
    pub fn names(&self) -> &'static [&'static str] {
        &NAMES[..self.clusters.len()]
    }

    /// The cluster with this name.
    pub fn cluster(&self, name: &str) -> &Cluster {
        let at = self.names().iter().position(|other| *other == name);
        &self.clusters[at.unwrap_or_else(|| panic!("no cluster {name}"))]
    }

    /// Adds [`FEDERATION`] with all clusters, whose IDs count from 1 in the order of [`NAMES`].
    pub fn add_federation(&self) {
        let members = format!("clusters={}", self.names().join(","));
        let root = self.clusters[0].client();
        root.run("sacctmgr", &["-i", "add", "federation", FEDERATION, &members]).ok();
    }

    /// Waits until every cluster has synchronized with all others.
    pub fn wait_synced(&self) {
        for cluster in &self.clusters {
            eventually("a cluster has synchronized with its siblings", || {
                let ran = cluster.client().run("scontrol", &["show", "federation"]);
                let synced = ran.out.matches("Synced:Yes").count();
                if synced + 1 == self.clusters.len() { Ok(()) } else { Err(ran) }
            });
        }
    }

    /// Joins all clusters in [`FEDERATION`] and waits until it works.
    pub fn federate(&self) {
        self.add_federation();
        self.wait_synced();
    }

    /// Panics if a daemon has exited or logged a panic.
    #[track_caller]
    pub fn assert_healthy(&self) {
        self.clusters.iter().for_each(Cluster::assert_healthy);
    }

    /// Kills every process of the site.
    pub fn stop_all(&self) {
        self.clusters.iter().rev().for_each(Cluster::stop_all);
    }
}

impl From<Cluster> for Site {
    fn from(cluster: Cluster) -> Self {
        Self { clusters: vec![cluster] }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // The first cluster goes last: the others are in its directory and use its daemons.
        while self.clusters.pop().is_some() {}
    }
}
