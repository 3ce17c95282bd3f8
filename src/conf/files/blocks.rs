//! The blocks of topology.conf (`TopologyPlugin=topology/block`), which are kept as switches: blocks that
//! stand next to each other make a larger one, for as long as `BlockSizes` says.

use std::collections::BTreeSet;

use flurm_base::{Hostlist, hostlist};

use crate::diagnostic::Report;
use crate::files::topology::SwitchConf;
use crate::syntax::fields::Fields;
use crate::syntax::source::Source;

/// The blocks of a file, and how many nodes count as one. Nothing without any.
pub(crate) fn blocks(source: &Source, report: &mut Report) -> (Vec<SwitchConf>, u32) {
    let none = std::collections::BTreeMap::new();
    let mut blocks: Vec<SwitchConf> = Vec::new();
    let mut seen = BTreeSet::new();
    for record in source.records.iter().filter(|record| record.key == "BlockName") {
        let fields = Fields::new(record, &none);
        if !seen.insert(&record.name) {
            report.error(&record.place, Some("BlockName"), format!("{} stands twice", record.name));
        }
        match Hostlist::parse(fields.text("Nodes").unwrap_or_default()) {
            Ok(nodes) if !nodes.is_empty() => {
                let (name, nodes) = (record.name.clone(), nodes.iter().collect());
                blocks.push(SwitchConf { name, nodes, link_speed: 1, ..SwitchConf::default() });
            }
            Ok(_) => report.error(&record.place, Some("BlockName"), "has no Nodes"),
            Err(error) => report.error(fields.place("Nodes"), Some("Nodes"), error.to_string()),
        }
    }
    let Some(smallest) = blocks.iter().map(|block| block.nodes.len()).min() else {
        return (blocks, 0);
    };
    let smallest = u32::try_from(smallest).unwrap_or(u32::MAX);
    let sizes = sizes(source, smallest, report);
    let base = sizes.first().copied().unwrap_or(smallest);
    let count = blocks.len();
    let mut below: Vec<usize> = (0..count).collect();
    for size in sizes.iter().skip(1) {
        let level = blocks[below[0]].level + 1;
        let each = (size / base) as usize / (count_of(&blocks, below[0]));
        let groups: Vec<Vec<usize>> =
            below.chunks_exact(each.max(1)).map(<[usize]>::to_vec).collect();
        below.clear();
        for group in groups {
            let above = blocks.len();
            group.iter().for_each(|at| blocks[*at].parent = Some(above));
            let names = leaves(&blocks, count, above);
            let children = hostlist::compress(names.iter().map(String::as_str));
            let (name, link_speed) = (children.clone(), 1);
            blocks.push(SwitchConf { name, link_speed, level, children, ..SwitchConf::default() });
            below.push(above);
        }
        if below.is_empty() {
            break;
        }
    }
    (blocks, base)
}

/// `BlockSizes`: the first is that of a block, each other one a power of two times as much.
fn sizes(source: &Source, smallest: u32, report: &mut Report) -> Vec<u32> {
    let Some(written) = source.settings.get("BlockSizes").and_then(|values| values.last()) else {
        return vec![smallest];
    };
    let sizes: Option<Vec<u32>> =
        written.value.text.split(',').map(|size| size.trim().parse().ok()).collect();
    let sizes = sizes.unwrap_or_default();
    let base = sizes.first().copied().unwrap_or(0);
    let doubles = |size: &u32| size.is_multiple_of(base) && (size / base).is_power_of_two();
    let grows = sizes.windows(2).all(|pair| pair[0] < pair[1]);
    if base == 0 || base > smallest || !grows || !sizes.iter().all(doubles) {
        let text = format!(
            "expected a size of up to {smallest} nodes, the smallest block, and powers of two times that"
        );
        report.error(&written.place, Some("BlockSizes"), text);
        return vec![smallest];
    }
    sizes
}

/// How many of the lowest blocks one consists of.
fn count_of(blocks: &[SwitchConf], at: usize) -> usize {
    let below = blocks.iter().enumerate().filter(|(_, block)| block.parent == Some(at));
    below.map(|(below, _)| count_of(blocks, below)).sum::<usize>().max(1)
}

/// The names of the lowest blocks below one.
fn leaves(blocks: &[SwitchConf], count: usize, above: usize) -> Vec<String> {
    let is_below = |mut at: usize| {
        while let Some(parent) = blocks.get(at).and_then(|block| block.parent) {
            if parent == above {
                return true;
            }
            at = parent;
        }
        false
    };
    (0..count).filter(|at| is_below(*at)).map(|at| blocks[at].name.clone()).collect()
}
