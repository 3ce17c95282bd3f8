//! resources.yaml: hierarchical resources (resources.yaml(5)).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Conf;
use crate::diagnostic::{Diagnostic, Report};
use crate::files::topology::hosts;
use crate::syntax::source::Loader;
use crate::syntax::yaml::{self, Entries, Node, Yaml, name, number};

/// Most nodes of all layers together. The scheduler reads them for a job that requests a resource.
const MEMBERS_MAX: usize = 1_000_000;

/// How the layers of a resource are charged. Stored: append variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResourceMode {
    /// `MODE_1`: one of the layers that have a node of the job.
    OneLayer = 1,
    /// `MODE_2`: each of them.
    AllLayers = 2,
    /// `MODE_3`: each of them, once for each of those nodes.
    PerNode = 3,
}

/// A pool for some nodes. Stored: append fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceLayer {
    /// Its nodes.
    pub nodes: BTreeSet<String>,
    /// `count` less `base`, in `MODE_3` also that of the layers below; [`crate::INFINITE`] for no limit.
    pub count: u32,
}

/// One hierarchical resource. Stored: append fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HierarchicalResource {
    /// The name by which jobs request it, like a license.
    pub name: String,
    /// `mode`.
    pub mode: ResourceMode,
    /// Names that a job may give instead of a count.
    pub variables: BTreeMap<String, u32>,
    /// In the file's order.
    pub layers: Vec<ResourceLayer>,
}

/// The contents of resources.yaml.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourcesConf {
    /// In the file's order.
    pub resources: Vec<HierarchicalResource>,
    /// Warnings from parsing.
    pub warnings: Vec<Diagnostic>,
}

impl ResourcesConf {
    /// Parses resources.yaml at `path`.
    ///
    /// # Errors
    /// All diagnostics, if any is an error.
    pub fn parse(load: Loader<'_>, path: &str, conf: &Conf) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let root = yaml::read(load, path, &mut report);
        let known: BTreeSet<&String> = conf.nodes.iter().map(|node| &node.name).collect();
        let mut names: BTreeSet<String> = conf.licenses.iter().map(|it| it.0.clone()).collect();
        let (mut resources, mut room) = (Vec::new(), MEMBERS_MAX);
        for item in root.as_ref().map(|it| it.items("resource", &mut report)).unwrap_or_default() {
            let Some(resource) = resource(item, &mut room, &mut report) else { continue };
            let mut members = resource.layers.iter().flat_map(|layer| &layer.nodes);
            let fault = if !names.insert(resource.name.clone()) {
                "is the name of a license or of another resource".to_owned()
            } else if resource.name.contains([',', ':', '|', ';', '(', ')', '@', '*', '=', ' ']) {
                "has a character that separates the parts of --licenses".to_owned()
            } else if let Some(node) = members.find(|node| !known.contains(node)) {
                format!("has the node {node}, which slurm.conf lacks")
            } else if resource.mode == ResourceMode::PerNode && tree(&resource.layers).is_none() {
                "needs layers that form a tree with one root".to_owned()
            } else {
                resources.push(resource);
                continue;
            };
            report.error(&item.place, Some("resource"), format!("{} {fault}", resource.name));
        }
        Ok(Self { resources, warnings: report.into_result()? })
    }
}

/// `room` is the number of nodes that layers may still list.
fn resource(item: &Node, room: &mut usize, report: &mut Report) -> Option<HierarchicalResource> {
    let entries = item.entries(&["resource", "mode", "topology", "variables", "layers"], report);
    let name = name(&entries, "resource", &item.place, report)?;
    let mode = entries.get("mode").and_then(|it| it.text()).unwrap_or_default();
    let mode = match mode.to_ascii_uppercase().as_str() {
        "MODE_1" => ResourceMode::OneLayer,
        "MODE_2" => ResourceMode::AllLayers,
        "MODE_3" => ResourceMode::PerNode,
        _ => {
            report.error(&item.place, Some("mode"), "must be MODE_1, MODE_2 or MODE_3");
            return None;
        }
    };
    let (mut layers, mut bases) = (Vec::new(), Vec::new());
    for item in yaml::required_items(item, &entries, "layers", report) {
        let (layer, base) = layer(item, report);
        let Some(left) = room.checked_sub(layer.nodes.len()) else {
            let text = format!("all layers together have more than {MEMBERS_MAX} nodes");
            report.error(&item.place, Some("nodes"), text);
            return None;
        };
        *room = left;
        layers.push(layer);
        bases.push((base, &item.place));
    }
    let edges = tree(&layers).filter(|_| mode == ResourceMode::PerNode).unwrap_or_default();
    for (child, parent) in edges.into_iter().rev() {
        bases[parent].0 = bases[parent].0.saturating_add(bases[child].0);
    }
    let limited = layers.iter_mut().zip(bases).filter(|(it, _)| it.count != crate::INFINITE);
    for (layer, (base, place)) in limited {
        if base > layer.count {
            report.error(place, Some("base"), "exceeds count");
        }
        layer.count = layer.count.saturating_sub(base);
    }
    let variables = amounts(&entries, "variables", report).into_iter().collect();
    Some(HierarchicalResource { name, mode, variables, layers })
}

/// Returns the layer with its whole count, and its `base`.
fn layer(item: &Node, report: &mut Report) -> (ResourceLayer, u32) {
    let entries = item.entries(&["nodes", "count", "base"], report);
    let lists = match entries.get("nodes") {
        Some(Node { value: Yaml::List(lists), .. }) => &lists[..],
        Some(list) => std::slice::from_ref(*list),
        None => &[],
    };
    let mut nodes = BTreeSet::new();
    for list in lists {
        if nodes.len() <= MEMBERS_MAX {
            nodes.extend(hosts(list.text().unwrap_or_default(), "nodes", &list.place, report));
        }
    }
    if nodes.is_empty() {
        report.error(&item.place, Some("nodes"), "must list at least one");
    }
    let count = match entries.get("count").and_then(|it| it.text()) {
        Some("-1") => crate::INFINITE,
        _ => number(&entries, "count", &item.place, report),
    };
    let base = amounts(&entries, "base", report).into_iter().map(|(_, value)| value);
    (ResourceLayer { nodes, count }, base.fold(0, u32::saturating_add))
}

/// Reads a list of names and values.
fn amounts(entries: &Entries<'_>, key: &str, report: &mut Report) -> Vec<(String, u32)> {
    let items = entries.get(key).map(|it| it.items(key, report)).unwrap_or_default();
    let amount = |item: &Node| {
        let entries = item.entries(&["name", "value"], report);
        let value = number(&entries, "value", &item.place, report);
        Some((name(&entries, "name", &item.place, report)?, value))
    };
    items.iter().filter_map(amount).collect()
}

/// The position of each layer but the root with that of its parent, from the top down. `None` unless one
/// layer has all nodes, and two layers overlap only if one contains the other.
fn tree(layers: &[ResourceLayer]) -> Option<Vec<(usize, usize)>> {
    let mut order = Vec::from_iter(0..layers.len());
    order.sort_by_key(|at| std::cmp::Reverse(layers[*at].nodes.len()));
    // The smallest layer so far that has each node.
    let mut smallest = BTreeMap::new();
    let mut parents = order.into_iter().map(|at| {
        let own = BTreeSet::from_iter(layers[at].nodes.iter().map(|it| smallest.insert(it, at)));
        Some((at, (*own.first().filter(|_| own.len() == 1)?)?))
    });
    parents.next();
    parents.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<ResourcesConf, Vec<Diagnostic>> {
        let site = "ClusterName=c\nSlurmctldHost=c\nLicenses=seat:1\nNodeName=n[1-4]\n";
        let conf = crate::parse(&|_| Ok(site.to_owned()), "slurm.conf").unwrap();
        ResourcesConf::parse(&|_| Ok(text.to_owned()), "resources.yaml", &conf)
    }

    #[test]
    fn base_is_taken_from_its_layer_and_those_above() {
        let conf = parse(
            "- {resource: power, mode: MODE_3, variables: [{name: full, value: 9}], layers: [\
             {nodes: ['n[1-2]', n3], count: 40, base: [{name: disks, value: 5}]},\
             {nodes: 'n[1-4]', count: -1}, {nodes: n1, count: 9, base: [{name: fan, value: 2}]}]}",
        );
        let power = &conf.unwrap().resources[0];
        let layers = Vec::from_iter(power.layers.iter().map(|it| (it.nodes.len(), it.count)));
        assert_eq!(layers, [(3, 33), (4, crate::INFINITE), (1, 7)]);
        assert_eq!((power.mode, power.variables["full"]), (ResourceMode::PerNode, 9));
    }

    #[test]
    fn errors_name_their_cause() {
        for (name, mode, layers, cause) in [
            ("seat", "MODE_1", "{nodes: n1, count: 1}", "name of a license"),
            ("'a:b'", "MODE_1", "{nodes: n1, count: 1}", "separates"),
            ("r", "MODE_4", "{nodes: n1, count: 1}", "MODE_1"),
            ("r", "MODE_1", "", "at least one"),
            ("r", "MODE_1", "{nodes: n9, count: 1}", "n9"),
            ("r", "MODE_1", "{nodes: n1}", "number"),
            ("r", "MODE_1", "{nodes: n1, count: 1, base: [{name: b, value: 2}]}", "exceeds"),
            ("r", "MODE_3", "{nodes: n1, count: 1}, {nodes: n2, count: 1}", "tree"),
        ] {
            let text = format!("- {{resource: {name}, mode: {mode}, layers: [{layers}]}}");
            let found = parse(&text).unwrap_err();
            assert!(found.iter().any(|it| it.message.contains(cause)), "{text}: {found:?}");
        }
    }
}
