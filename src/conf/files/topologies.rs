//! The topologies of a cluster, from topology.yaml or else from `TopologyPlugin` and topology.conf.

use std::collections::BTreeSet;

use flurm_base::hostlist;

use crate::diagnostic::{Diagnostic, Place, Report};
use crate::files::topology::{self, TopologyConf};
use crate::files::topology_yaml;
use crate::syntax::source::Loader;
use crate::{Conf, Geometry};

/// The plugin of a topology.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TopologyKind {
    /// No structure.
    #[default]
    Flat,
    /// A hierarchy of switches.
    Tree,
    /// Blocks of nodes.
    Block,
    /// Rings.
    Ring,
    /// Three-dimensional tori.
    Torus,
}

impl TopologyKind {
    /// The kind that `TopologyPlugin` selects.
    pub fn of(conf: &Conf) -> Self {
        match conf.text("TopologyPlugin").trim_start_matches("topology/") {
            "tree" => Self::Tree,
            "block" => Self::Block,
            "ring" => Self::Ring,
            "torus3d" | "3d_torus" => Self::Torus,
            _ => Self::Flat,
        }
    }
}

/// One topology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedTopology {
    /// The name by which partitions and nodes refer to it.
    pub name: String,
    /// Its plugin.
    pub kind: TopologyKind,
    /// Its switches or blocks.
    pub conf: TopologyConf,
    /// Its rings or tori.
    pub geometry: Option<Geometry>,
    /// `alpha_step_rank` of a flat topology.
    pub orders_by_name: bool,
    pub(crate) place: Place,
}

/// All topologies of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topologies {
    /// Never empty; the first is the default.
    all: Vec<NamedTopology>,
    /// Warnings from parsing.
    pub warnings: Vec<Diagnostic>,
}

impl Default for Topologies {
    /// One flat topology.
    fn default() -> Self {
        let flat = NamedTopology {
            name: Self::DEFAULT_NAME.to_owned(),
            kind: TopologyKind::Flat,
            conf: TopologyConf::default(),
            geometry: None,
            orders_by_name: false,
            place: Place::default(),
        };
        Self { all: vec![flat], warnings: Vec::new() }
    }
}

impl Topologies {
    /// The name of the only topology of a cluster without topology.yaml.
    pub const DEFAULT_NAME: &str = "default";

    /// The topology of a cluster that has no topology.yaml and needs no topology.conf.
    pub fn without_file(conf: &Conf) -> Result<Self, Vec<Diagnostic>> {
        let path = conf.files.first().map_or("slurm.conf", String::as_str);
        Self::single(Default::default(), path, conf, Report::default())
    }

    /// Reads topology.conf at `path`.
    pub fn parse_conf(load: Loader<'_>, path: &str, conf: &Conf) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let read = topology::read(load, path, &mut report);
        let (wanted, key) = match TopologyKind::of(conf) {
            TopologyKind::Block => (read.0.block_size > 0, "BlockName"),
            TopologyKind::Ring => (read.1.is_some(), "RingName"),
            _ => (read.0.block_size == 0 && !read.0.switches.is_empty(), "SwitchName"),
        };
        if !wanted && !report.has_errors() {
            let text = format!("no line sets it, as {} requires", conf.text("TopologyPlugin"));
            report.error(&Place { file: path.to_owned(), ..Place::default() }, Some(key), text);
        }
        Self::single(read, path, conf, report)
    }

    /// Reads topology.yaml at `path`, which overrides `TopologyPlugin`.
    pub fn parse_yaml(load: Loader<'_>, path: &str, conf: &Conf) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let all = topology_yaml::read(load, path, &mut report);
        Self::checked(all, conf, report)
    }

    /// The topology of the partitions that name none.
    pub fn cluster_default(&self) -> &NamedTopology {
        &self.all[0]
    }

    /// All topologies, the default first.
    pub fn iter(&self) -> impl Iterator<Item = &NamedTopology> {
        self.all.iter()
    }

    /// Finds a topology by its name.
    pub fn named(&self, name: &str) -> Option<&NamedTopology> {
        self.all.iter().find(|topology| topology.name == name)
    }

    fn single(
        (read, geometry): (TopologyConf, Option<Geometry>),
        path: &str,
        conf: &Conf,
        report: Report,
    ) -> Result<Self, Vec<Diagnostic>> {
        let (name, kind) = (Self::DEFAULT_NAME.to_owned(), TopologyKind::of(conf));
        let place = Place { file: path.to_owned(), ..Place::default() };
        let only = NamedTopology { name, kind, conf: read, geometry, orders_by_name: false, place };
        Self::checked(vec![only], conf, report)
    }

    /// Compares the topologies with the nodes and partitions of slurm.conf.
    fn checked(
        all: Vec<NamedTopology>,
        conf: &Conf,
        mut report: Report,
    ) -> Result<Self, Vec<Diagnostic>> {
        if let Some(first) = all.first().filter(|_| !report.has_errors()) {
            first.check_nodes(conf, &mut report);
            for (name, user) in references(conf) {
                let text = match all.iter().find(|topology| topology.name == name) {
                    Some(named) if named.is_enforced() || name == first.name => continue,
                    Some(_) => "jobs are placed as in a flat one",
                    None => "no topology has this name",
                };
                let text = format!("`{name}` is not enforced for {user}: {text}");
                report.warning(&first.place, "Topology", text);
            }
        }
        let warnings = report.into_result()?;
        assert!(!all.is_empty(), "a file without a topology is an error");
        Ok(Self { all, warnings })
    }
}

impl NamedTopology {
    /// Whether FLURM can place jobs by it.
    pub fn is_enforced(&self) -> bool {
        self.geometry.is_some() || !matches!(self.kind, TopologyKind::Ring | TopologyKind::Torus)
    }

    fn check_nodes(&self, conf: &Conf, report: &mut Report) {
        let listed = self.conf.switches.iter().flat_map(|switch| &switch.nodes);
        let grouped = self.geometry.iter().flat_map(Geometry::units).flat_map(|(_, nodes)| nodes);
        let listed: BTreeSet<&str> = listed.map(String::as_str).chain(grouped).collect();
        // A node is not missed if its partitions all have other topologies.
        let (own, others): (Vec<_>, Vec<_>) = (conf.partitions.iter())
            .partition(|it| it.topology.as_ref().is_none_or(|name| *name == self.name));
        let mut elsewhere: BTreeSet<String> =
            others.iter().flat_map(|it| it.nodes.iter()).collect();
        for node in own.iter().flat_map(|it| it.nodes.iter()) {
            elsewhere.remove(&node);
        }
        let outside = conf.nodes.iter().filter(|node| !listed.contains(&*node.name));
        let outside = outside.filter(|node| !elsewhere.contains(&node.name));
        let outside = outside.filter(|node| node.topology.is_none()).map(|node| node.name.as_str());
        let outside = hostlist::compress(outside);
        if !outside.is_empty() && (!self.conf.switches.is_empty() || self.geometry.is_some()) {
            let text = format!("{} does not connect {outside}: no job can span them", self.name);
            report.warning(&self.place, "topology", text);
        }
    }
}

/// Returns each topology that slurm.conf names, with the partitions and the first node that do.
fn references(conf: &Conf) -> Vec<(&str, String)> {
    let partitions = conf.partitions.iter().filter_map(|partition| {
        Some((partition.topology.as_deref()?, format!("partition {}", partition.name)))
    });
    let mut found: Vec<(&str, String)> = partitions.collect();
    let mut seen = BTreeSet::new();
    for node in &conf.nodes {
        let entries = node.topology.iter().flat_map(|entries| entries.split(','));
        let names = entries.filter_map(|entry| entry.split(':').next());
        let new = names.filter(|name| seen.insert(*name));
        found.extend(new.map(|name| (name, format!("node {}", node.name))));
    }
    found
}
