//! Builds a switch tree from the switches of topology.conf or topology.yaml.

use std::collections::{BTreeMap, BTreeSet};

use crate::diagnostic::{Place, Report};
use crate::files::topology::SwitchConf;

/// Maximum height of the switch tree.
const LEVELS_MAX: u16 = 20;

/// A switch or block as its file declares it.
pub(crate) struct Declared {
    pub(crate) conf: SwitchConf,
    /// The expansion of [`SwitchConf::children`].
    pub(crate) children: Vec<String>,
    pub(crate) place: Place,
}

/// Returns the index of each name, and reports those that `key` defines twice.
pub(crate) fn indexes<'d>(
    declared: &'d [Declared],
    key: &str,
    report: &mut Report,
) -> BTreeMap<&'d str, usize> {
    let mut indexes = BTreeMap::new();
    for (at, one) in declared.iter().enumerate() {
        if indexes.insert(one.conf.name.as_str(), at).is_some() {
            report.error(&one.place, Some(key), format!("{} is defined twice", one.conf.name));
        }
    }
    indexes
}

/// Sets the level and the parent of each switch. `key` is the key that names a switch.
///
/// In a fat tree a switch has several parents. Placement follows the one that reaches most leaves.
pub(crate) fn tree(declared: &[Declared], key: &str, report: &mut Report) -> Vec<SwitchConf> {
    let indexes = indexes(declared, key, report);
    let mut below: Vec<Vec<usize>> = vec![Vec::new(); declared.len()];
    for (at, one) in declared.iter().enumerate() {
        for child in &one.children {
            match indexes.get(child.as_str()).filter(|found| **found != at) {
                Some(found) => below[at].push(*found),
                None => {
                    report.error(&one.place, Some(key), format!("invalid child switch {child}"))
                }
            }
        }
    }
    let levels = match levels(&below) {
        Ok(levels) => levels,
        Err(at) => {
            let text = format!("has more than {LEVELS_MAX} levels below it, or is in a cycle");
            report.error(&declared[at].place, Some(key), text);
            return Vec::new();
        }
    };
    let leaves = leaves(&below, &levels);
    let with_level =
        |(one, level): (&Declared, &u16)| SwitchConf { level: *level, ..one.conf.clone() };
    let mut switches: Vec<SwitchConf> = declared.iter().zip(&levels).map(with_level).collect();
    for (at, children) in below.iter().enumerate() {
        for child in children {
            let parent = &mut switches[*child].parent;
            if parent.is_none_or(|other| leaves[other].len() < leaves[at].len()) {
                *parent = Some(at);
            }
        }
    }
    for (at, children) in below.iter().enumerate() {
        let mut parents = children.iter().filter_map(|child| switches[*child].parent);
        if let Some(other) = parents.find(|parent| !leaves[at].is_subset(&leaves[*parent])) {
            let (name, other) = (&switches[at].name, &switches[other].name);
            let text =
                format!("{name} shares only some switches with {other}, which jobs use instead");
            report.warning(&declared[at].place, key, text);
        }
    }
    switches
}

/// Returns the height of each switch, or the index of one that is too high.
fn levels(below: &[Vec<usize>]) -> Result<Vec<u16>, usize> {
    let mut levels = vec![0; below.len()];
    loop {
        let level = |children: &Vec<usize>| children.iter().map(|at| levels[*at] + 1).max();
        let next: Vec<u16> = below.iter().map(|children| level(children).unwrap_or(0)).collect();
        if let Some(at) = next.iter().position(|level| *level > LEVELS_MAX) {
            return Err(at);
        }
        if next == levels {
            return Ok(levels);
        }
        levels = next;
    }
}

/// Returns the leaf switches that each switch reaches.
fn leaves(below: &[Vec<usize>], levels: &[u16]) -> Vec<BTreeSet<usize>> {
    let mut order: Vec<usize> = (0..below.len()).collect();
    order.sort_by_key(|at| levels[*at]);
    let mut leaves: Vec<BTreeSet<usize>> = vec![BTreeSet::new(); below.len()];
    for at in order {
        let reached = below[at].iter().flat_map(|child| leaves[*child].iter().copied());
        leaves[at] = reached.chain((levels[at] == 0).then_some(at)).collect();
    }
    leaves
}
