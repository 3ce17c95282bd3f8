//! topology.conf: the switch tree or the blocks of a cluster (topology.conf(5)).

use std::collections::BTreeSet;

use flurm_base::Hostlist;

use crate::diagnostic::{Diagnostic, Report};
use crate::keys::table;
use crate::syntax::fields::Fields;
use crate::syntax::source::{self, Loader, Record};

/// Maximum height of the switch tree.
const LEVELS_MAX: u16 = 20;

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
    /// All diagnostics, if any is an error, such as an empty switch, an unknown child or a cycle.
    pub fn parse(load: Loader<'_>, path: &str) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let source = source::read(table::TOPOLOGY, load, path, &mut report);
        let mut switches = Vec::new();
        let mut below = Vec::new();
        let (blocks, block_size) = crate::files::blocks::blocks(&source, &mut report);
        let is_switch = |record: &&Record| record.key == "SwitchName";
        for record in source.records.iter().filter(is_switch) {
            if let Some((switch, children)) = switch(record, &mut report) {
                switches.push(switch);
                below.push((record, children));
            }
        }
        connect(&mut switches, &below, &mut report);
        compute_levels(&mut switches, &below, &mut report);
        if let Some((record, _)) = below.first().filter(|_| block_size > 0) {
            report.error(&record.place, Some("SwitchName"), "cannot be combined with BlockName");
        }
        let warnings = report.into_result()?;
        let switches = if block_size > 0 { blocks } else { switches };
        Ok(Self { switches, block_size, warnings })
    }
}

/// Parses a `SwitchName` line into the switch and the names of its children.
fn switch(record: &Record, report: &mut Report) -> Option<(SwitchConf, Vec<String>)> {
    let none = std::collections::BTreeMap::new();
    let fields = Fields::new(record, &none);
    let mut listed = |key: &str| match Hostlist::parse(fields.text(key).unwrap_or_default()) {
        Ok(list) => Some(list.iter().collect::<Vec<String>>()),
        Err(error) => {
            report.error(fields.place(key), Some(key), error.to_string());
            None
        }
    };
    let (nodes, children) = (listed("Nodes")?, listed("Switches")?);
    if nodes.is_empty() == children.is_empty() {
        let text = "needs either Nodes or Switches";
        report.error(&record.place, Some("SwitchName"), text);
        return None;
    }
    let switch = SwitchConf {
        name: record.name.clone(),
        link_speed: fields.small("LinkSpeed", 1),
        children: fields.some_text("Switches").unwrap_or_default(),
        nodes,
        ..SwitchConf::default()
    };
    Some((switch, children))
}

/// Sets the parent of each switch.
fn connect(switches: &mut [SwitchConf], below: &[(&Record, Vec<String>)], report: &mut Report) {
    let names: Vec<String> = switches.iter().map(|switch| switch.name.clone()).collect();
    let mut seen = BTreeSet::new();
    for (at, (record, children)) in below.iter().enumerate() {
        if !seen.insert(&names[at]) {
            report.error(
                &record.place,
                Some("SwitchName"),
                format!("{} is defined twice", names[at]),
            );
        }
        for child in children {
            let found = names.iter().position(|name| name == child).filter(|found| *found != at);
            match found {
                None => {
                    let text = format!("invalid child switch {child}");
                    report.error(&record.place, Some("Switches"), text);
                }
                Some(found) if switches[found].parent.is_some() => {
                    let text = format!("{child} is already a child of another switch");
                    report.error(&record.place, Some("Switches"), text);
                }
                Some(found) => switches[found].parent = Some(at),
            }
        }
    }
}

/// Sets the level of each switch and detects cycles.
fn compute_levels(
    switches: &mut [SwitchConf],
    below: &[(&Record, Vec<String>)],
    report: &mut Report,
) {
    for at in 0..switches.len() {
        let (mut level, mut next) = (0, switches[at].parent);
        while let Some(above) = next {
            level += 1;
            if level > LEVELS_MAX {
                let text = format!("has more than {LEVELS_MAX} levels above it, or is in a cycle");
                return report.error(&below[at].0.place, Some("SwitchName"), text);
            }
            switches[above].level = switches[above].level.max(level);
            next = switches[above].parent;
        }
    }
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
        assert_eq!(parse(&text.replace("BlockSizes=4,8", "")).unwrap().switches.len(), 3);
    }

    #[test]
    fn invalid_trees_are_rejected_with_a_location() {
        let message = |text: &str| parse(text).unwrap_err()[0].to_string();
        assert!(message("SwitchName=a").contains("topology.conf:1:"));
        assert!(message("SwitchName=a Switches=b").contains("invalid child switch b"));
        assert!(message("SwitchName=a Nodes=n1\nSwitchName=a Nodes=n2").contains("twice"));
        assert!(message("SwitchName=a Switches=b\nSwitchName=b Switches=a").contains("cycle"));
        let shared = "SwitchName=a Nodes=n1\nSwitchName=b Switches=a\nSwitchName=c Switches=a";
        assert!(message(shared).contains("another switch"));
    }
}
