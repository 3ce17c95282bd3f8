//! topology.yaml: named topologies, of which one is the cluster's default (topology.yaml(5)).

use crate::diagnostic::{Place, Report};
use crate::files::blocks;
use crate::files::geometry::{self, Geometry};
use crate::files::switches::{self, Declared};
use crate::files::topologies::{NamedTopology, TopologyKind};
use crate::files::topology::{SwitchConf, TopologyConf, hosts};
use crate::syntax::source::Loader;
use crate::syntax::value;
use crate::syntax::yaml::{self, Entries, Node, Yaml, name};

const KEYS: [&str; 7] = ["topology", "cluster_default", "block", "flat", "ring", "torus3d", "tree"];

/// Returns the topologies of the file, the default first.
pub(crate) fn read(load: Loader<'_>, path: &str, report: &mut Report) -> Vec<NamedTopology> {
    let Some(root) = yaml::read(load, path, report) else { return Vec::new() };
    let items = root.items("topology", report);
    let mut all: Vec<(bool, NamedTopology)> = Vec::new();
    for item in items {
        let entries = item.entries(&KEYS, report);
        let Some(name) = name(&entries, "topology", &item.place, report) else { continue };
        if all.iter().any(|(_, other)| other.name == name) {
            report.error(&item.place, Some("topology"), format!("{name} is defined twice"));
        }
        let is_default = flag(&entries, "cluster_default", report);
        let (kind, conf, geometry) = body(&entries, &item.place, report);
        let options = entries.get("flat").filter(|it| matches!(it.value, Yaml::Map(_)));
        let options = options.map(|it| it.entries(&["alpha_step_rank"], report));
        let orders_by_name = options.is_some_and(|it| flag(&it, "alpha_step_rank", report));
        let place = item.place.clone();
        all.push((is_default, NamedTopology { name, kind, conf, geometry, orders_by_name, place }));
    }
    if items.is_empty() && matches!(root.value, Yaml::Null | Yaml::List(_)) {
        report.error(&root.place, None, "defines no topology; remove the file if none is wanted");
    }
    all.sort_by_key(|(is_default, _)| !is_default);
    all.into_iter().map(|(_, topology)| topology).collect()
}

fn body(
    entries: &Entries<'_>,
    place: &Place,
    report: &mut Report,
) -> (TopologyKind, TopologyConf, Option<Geometry>) {
    let is_flat = match entries.get("flat") {
        Some(options) if matches!(options.value, Yaml::Map(_)) => true,
        Some(_) | None => flag(entries, "flat", report),
    };
    // `scontrol show topoconf` prints unused types as empty mappings.
    let is_set = |node: &&&Node| !matches!(&node.value, Yaml::Map(pairs) if pairs.is_empty());
    let [tree, block, ring, torus] =
        ["tree", "block", "ring", "torus3d"].map(|key| entries.get(key).filter(is_set));
    let none = TopologyConf::default();
    match (is_flat, tree, block, ring, torus) {
        (true, None, None, None, None) => (TopologyKind::Flat, none, None),
        (false, Some(tree), None, None, None) => (TopologyKind::Tree, tree_of(tree, report), None),
        (false, None, Some(block), None, None) => {
            (TopologyKind::Block, blocks_of(block, report), None)
        }
        (false, None, None, Some(ring), None) => {
            (TopologyKind::Ring, none, Some(rings_of(ring, report)))
        }
        (false, None, None, None, Some(torus)) => {
            (TopologyKind::Torus, none, Some(geometry::tori(torus, report)))
        }
        _ => {
            let text = "needs exactly one of block, flat, ring, torus3d and tree";
            report.error(place, Some("topology"), text);
            (TopologyKind::Flat, none, None)
        }
    }
}

fn tree_of(tree: &Node, report: &mut Report) -> TopologyConf {
    let entries = tree.entries(&["switches"], report);
    let declared = units(tree, &entries, "switches", &["switch", "nodes", "children"], report);
    let switches = switches::tree(&declared, "switch", report);
    TopologyConf { switches, ..TopologyConf::default() }
}

fn rings_of(ring: &Node, report: &mut Report) -> Geometry {
    let entries = ring.entries(&["rings"], report);
    geometry::rings(units(ring, &entries, "rings", &["ring", "nodes"], report), "ring", report)
}

fn blocks_of(block: &Node, report: &mut Report) -> TopologyConf {
    let entries = block.entries(&["block_sizes", "blocks"], report);
    let declared = units(block, &entries, "blocks", &["block", "nodes"], report);
    let sizes = entries.get("block_sizes").map(|sizes| {
        let items = sizes.items("block_sizes", report).iter();
        let list: Vec<&str> = items.map(|size| size.text().unwrap_or_default()).collect();
        (list.join(","), &sizes.place)
    });
    let sizes = sizes.filter(|(list, _)| !list.is_empty());
    let (switches, block_size) = blocks::blocks(&declared, sizes, ["block", "block_sizes"], report);
    TopologyConf { switches, block_size, ..TopologyConf::default() }
}

/// Reads the switches, blocks or rings in `list`. The first of their `keys` is the name.
fn units(
    owner: &Node,
    entries: &Entries<'_>,
    list: &str,
    keys: &[&'static str],
    report: &mut Report,
) -> Vec<Declared> {
    let items = yaml::required_items(owner, entries, list, report);
    let unit = |item: &Node| {
        let entries = item.entries(keys, report);
        let name = name(&entries, keys[0], &item.place, report)?;
        let [(_, nodes), (mut written, mut children)] = ["nodes", "children"].map(|key| {
            let Some(node) = entries.get(key) else { return Default::default() };
            if node.text().is_none() {
                report.error(&node.place, Some(key), "expected a hostlist such as n[1-4],m1");
            }
            let text = node.text().unwrap_or_default();
            (text.to_owned(), hosts(text, key, &node.place, report))
        });
        if !nodes.is_empty() && !children.is_empty() {
            report.warning(&item.place, "children", "is ignored because nodes is set too");
            (written, children) = Default::default();
        }
        let conf = SwitchConf { name, nodes, children: written, ..SwitchConf::default() };
        Some(Declared { conf, children, place: item.place.clone() })
    };
    items.iter().filter_map(unit).collect()
}

fn flag(entries: &Entries<'_>, key: &str, report: &mut Report) -> bool {
    let Some(node) = entries.get(key) else { return false };
    let text = node.text().unwrap_or_default().to_ascii_lowercase();
    let found = match text.as_str() {
        "y" | "t" | "on" => Ok(true),
        "n" | "f" | "off" => Ok(false),
        other => value::flag(other),
    };
    found.unwrap_or_else(|_| {
        report.error(&node.place, Some(key), "expected true or false");
        false
    })
}
