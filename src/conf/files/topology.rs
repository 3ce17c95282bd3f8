//! topology.conf: the switch tree or the blocks of a cluster (topology.conf(5)).

use std::collections::BTreeMap;

use flurm_base::Hostlist;

use crate::diagnostic::{Diagnostic, Place, Report};
use crate::files::blocks;
use crate::files::switches::{self, Declared};
use crate::keys::table;
use crate::syntax::fields::Fields;
use crate::syntax::source::{self, Loader, Record};

/// A switch and its position in the tree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SwitchConf {
    /// `SwitchName`.
    pub name: String,
    /// `LinkSpeed`, for display only.
    pub link_speed: u32,
    /// 0 for a leaf switch, otherwise one more than its highest child.
    pub level: u16,
    /// Index of the parent switch.
    pub parent: Option<usize>,
    /// `Switches`, as written.
    pub children: String,
    /// Directly attached nodes.
    pub nodes: Vec<String>,
}

/// The contents of topology.conf.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopologyConf {
    /// In the file's order.
    pub switches: Vec<SwitchConf>,
    /// Nodes per base block, or 0 for a tree topology. Base and aggregated blocks are listed in
    /// `switches`.
    pub block_size: u32,
    /// Warnings.
    pub warnings: Vec<Diagnostic>,
}

impl TopologyConf {
    /// Parses topology.conf at `path`.
    ///
    /// # Errors
    /// All diagnostics, if any is an error, such as an unknown child or a cycle.
    pub fn parse(load: Loader<'_>, path: &str) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let (conf, _) = read(load, path, &mut report);
        Ok(Self { warnings: report.into_result()?, ..conf })
    }
}

/// Reads topology.conf and its rings, leaving the diagnostics in `report`.
pub(crate) fn read(
    load: Loader<'_>,
    path: &str,
    report: &mut Report,
) -> (TopologyConf, Option<crate::Geometry>) {
    let source = source::read(table::TOPOLOGY, load, path, report);
    let [switches, blocks, rings] = ["SwitchName", "BlockName", "RingName"].map(|key| {
        let records = source.records.iter().filter(|record| record.key == key);
        records.map(|record| declared(record, report)).collect::<Vec<Declared>>()
    });
    if !rings.is_empty() {
        if let Some(other) = switches.first().or(blocks.first()) {
            report.error(&other.place, None, "cannot be combined with RingName");
        }
        return (TopologyConf::default(), Some(super::geometry::rings(rings, "RingName", report)));
    }
    if blocks.is_empty() {
        let switches = switches::tree(&switches, "SwitchName", report);
        return (TopologyConf { switches, ..TopologyConf::default() }, None);
    }
    if let Some(switch) = switches.first() {
        report.error(&switch.place, Some("SwitchName"), "cannot be combined with BlockName");
    }
    let sizes = source.last("BlockSizes");
    let sizes = sizes.map(|written| (written.value.text.clone(), &written.place));
    let (switches, block_size) =
        blocks::blocks(&blocks, sizes, ["BlockName", "BlockSizes"], report);
    (TopologyConf { switches, block_size, ..TopologyConf::default() }, None)
}

/// Parses a `SwitchName`, `BlockName` or `RingName` line. One without nodes is for nodes that join later.
fn declared(record: &Record, report: &mut Report) -> Declared {
    let none = BTreeMap::new();
    let fields = Fields::new(record, &none);
    let [nodes, children] = ["Nodes", "Switches"]
        .map(|key| hosts(fields.text(key).unwrap_or_default(), key, fields.place(key), report));
    if !nodes.is_empty() && !children.is_empty() {
        report.error(&record.place, Some(record.key), "has both Nodes and Switches");
    }
    let conf = SwitchConf {
        name: record.name.clone(),
        link_speed: fields.small("LinkSpeed", 1),
        children: fields.some_text("Switches").unwrap_or_default(),
        nodes,
        ..SwitchConf::default()
    };
    Declared { conf, children, place: record.place.clone() }
}

/// Expands the hostlist that `key` is set to.
pub(crate) fn hosts(text: &str, key: &str, place: &Place, report: &mut Report) -> Vec<String> {
    let list =
        Hostlist::parse(text).map_err(|error| report.error(place, Some(key), error.to_string()));
    list.map(|list| list.iter().collect()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<TopologyConf, Vec<Diagnostic>> {
        TopologyConf::parse(&|_| Ok(text.to_owned()), "/etc/slurm/topology.conf")
    }

    #[test]
    fn switches_make_a_tree() {
        let text = "SwitchName=top Switches=s[0-1]\nSwitchName=s0 Nodes=n[1-2] LinkSpeed=9\n\
            SwitchName=s1 Nodes=n3\n";
        let conf = parse(text).unwrap();
        let short: Vec<_> = conf
            .switches
            .iter()
            .map(|one| (&*one.name, one.level, one.parent, one.nodes.len(), one.link_speed))
            .collect();
        assert_eq!(
            short,
            [("top", 1, None, 0, 1), ("s0", 0, Some(0), 2, 9), ("s1", 0, Some(0), 1, 1)]
        );
        assert_eq!(conf.switches[0].children, "s[0-1]");
    }

    #[test]
    fn adjacent_blocks_are_aggregated() {
        let text = "BlockName=b1 Nodes=n[1-4]\nBlockName=b2 Nodes=n[5-8]\n\
            BlockName=b3 Nodes=n[9-12]\nBlockSizes=4,8\n";
        let conf = parse(text).unwrap();
        let short: Vec<_> =
            conf.switches.iter().map(|one| (&*one.name, one.level, one.parent)).collect();
        let expected =
            [("b1", 0, Some(3)), ("b2", 0, Some(3)), ("b3", 0, None), ("b[1-2]", 1, None)];
        assert_eq!((short, conf.block_size), (expected.to_vec(), 4));
        let wrong = parse(&text.replace("4,8", "4,12")).unwrap_err();
        assert!(wrong[0].to_string().contains("powers of two"), "{}", wrong[0]);
        let doubled = parse(&text.replace("BlockSizes=4,8", "")).unwrap().switches;
        let names: Vec<&str> = doubled.iter().skip(3).map(|one| &*one.name).collect();
        assert_eq!(names, ["b[1-2]", "b[1-3]"]);
    }

    #[test]
    fn invalid_trees_are_rejected_with_a_location() {
        let message = |text: &str| parse(text).unwrap_err()[0].to_string();
        assert!(message("SwitchName=a Nodes=n1 Switches=b").contains("topology.conf:1:"));
        assert!(message("SwitchName=a Switches=b").contains("invalid child switch b"));
        assert!(message("SwitchName=a Nodes=n1\nSwitchName=a Nodes=n2").contains("twice"));
        assert!(message("SwitchName=a Switches=b\nSwitchName=b Switches=a").contains("cycle"));
    }

    #[test]
    fn a_switch_of_a_fat_tree_follows_the_parent_that_reaches_most() {
        let leaves = "SwitchName=s0 Nodes=n0\nSwitchName=s1 Nodes=n1\nSwitchName=s2\n";
        let spines = "SwitchName=a Switches=s[0-1]\nSwitchName=b Switches=s[0-2]\n\
            SwitchName=c Switches=s[0-2]";
        let conf = parse(&format!("{leaves}{spines}")).unwrap();
        let short: Vec<_> = conf.switches.iter().map(|one| (one.level, one.parent)).collect();
        assert_eq!(short, [[(0, Some(4)); 3], [(1, None); 3]].concat());
        assert_eq!(conf.warnings, []);
        let mesh = "SwitchName=a Switches=s[0-1]\nSwitchName=b Switches=s[1-2]";
        let conf = parse(&format!("{leaves}{mesh}")).unwrap();
        assert!(conf.warnings[0].message.starts_with("b shares only some switches with a"));
    }
}
