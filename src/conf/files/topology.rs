//! topology.conf: the switches that connect nodes, or the blocks that they stand in (topology.conf(5)).

use std::collections::BTreeSet;

use flurm_base::Hostlist;

use crate::diagnostic::{Diagnostic, Report};
use crate::keys::table;
use crate::syntax::fields::Fields;
use crate::syntax::source::{self, Loader, Record};

/// The most levels of switches above each other.
const LEVELS_MAX: u16 = 20;

/// A switch, its place in the tree settled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SwitchConf {
    /// `SwitchName`.
    pub name: String,
    /// `LinkSpeed`, which is only shown.
    pub link_speed: u32,
    /// 0 where nodes are connected, one more than those below otherwise.
    pub level: u16,
    /// The switch above, by its place in the list.
    pub parent: Option<usize>,
    /// `Switches`, as written.
    pub children: String,
    /// The nodes right there.
    pub nodes: Vec<String>,
}

/// The tree of switches, and what may not be meant as it is written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopologyConf {
    /// In the file's order.
    pub switches: Vec<SwitchConf>,
    /// Nodes of a block, where the file has blocks instead: each is a switch here, as are those that
    /// several blocks make together.
    pub block_size: u32,
    /// Warnings.
    pub warnings: Vec<Diagnostic>,
}

impl TopologyConf {
    /// Reads topology.conf at `path`.
    ///
    /// # Errors
    /// What is wrong, with file and line: a switch that connects nothing or what is not there, or a
    /// circle.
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
        settle_levels(&mut switches, &below, &mut report);
        if let Some((record, _)) = below.first().filter(|_| block_size > 0) {
            report.error(&record.place, Some("SwitchName"), "there are blocks too");
        }
        let warnings = report.verdict()?;
        let switches = if block_size > 0 { blocks } else { switches };
        Ok(Self { switches, block_size, warnings })
    }
}

/// What a line says of a switch, and the names of the switches below it.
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

/// Finds what is above each switch.
fn connect(switches: &mut [SwitchConf], below: &[(&Record, Vec<String>)], report: &mut Report) {
    let names: Vec<String> = switches.iter().map(|switch| switch.name.clone()).collect();
    let mut seen = BTreeSet::new();
    for (at, (record, children)) in below.iter().enumerate() {
        if !seen.insert(&names[at]) {
            report.error(&record.place, Some("SwitchName"), format!("{} stands twice", names[at]));
        }
        for child in children {
            let found = names.iter().position(|name| name == child).filter(|found| *found != at);
            match found {
                None => {
                    let text = format!("there is no other switch {child}");
                    report.error(&record.place, Some("Switches"), text);
                }
                Some(found) if switches[found].parent.is_some() => {
                    let text = format!("{child} is below another switch too");
                    report.error(&record.place, Some("Switches"), text);
                }
                Some(found) => switches[found].parent = Some(at),
            }
        }
    }
}

/// A switch is one level above the highest of those below it.
fn settle_levels(
    switches: &mut [SwitchConf],
    below: &[(&Record, Vec<String>)],
    report: &mut Report,
) {
    for at in 0..switches.len() {
        let (mut level, mut next) = (0, switches[at].parent);
        while let Some(above) = next {
            level += 1;
            if level > LEVELS_MAX {
                let text = format!("has more than {LEVELS_MAX} levels above it, or a circle");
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
    fn blocks_that_stand_together_make_larger_ones() {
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
    fn what_is_no_tree_is_refused_with_its_place() {
        let said = |text: &str| parse(text).unwrap_err()[0].to_string();
        assert!(said("SwitchName=a").contains("topology.conf:1:"));
        assert!(said("SwitchName=a Switches=b").contains("no other switch b"));
        assert!(said("SwitchName=a Nodes=n1\nSwitchName=a Nodes=n2").contains("twice"));
        assert!(said("SwitchName=a Switches=b\nSwitchName=b Switches=a").contains("circle"));
        let shared = "SwitchName=a Nodes=n1\nSwitchName=b Switches=a\nSwitchName=c Switches=a";
        assert!(said(shared).contains("another switch"));
    }
}
