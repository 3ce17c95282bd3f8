//! Blocks in topology.conf (`TopologyPlugin=topology/block`), represented as switches. Adjacent
//! blocks are aggregated into one level per entry of `BlockSizes`.

use std::collections::BTreeSet;

use flurm_base::{Hostlist, hostlist};

use crate::diagnostic::Report;
use crate::files::topology::SwitchConf;
use crate::syntax::fields::Fields;
use crate::syntax::source::Source;

/// Returns all blocks and the base block size, which is 0 if there are no blocks.
pub(crate) fn blocks(source: &Source, report: &mut Report) -> (Vec<SwitchConf>, u32) {
    let none = std::collections::BTreeMap::new();
    let mut blocks: Vec<SwitchConf> = Vec::new();
    let mut seen = BTreeSet::new();
    for record in source.records.iter().filter(|record| record.key == "BlockName") {
        let fields = Fields::new(record, &none);
        if !seen.insert(&record.name) {
            report.error(
                &record.place,
                Some("BlockName"),
                format!("{} is defined twice", record.name),
            );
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

/// Parses `BlockSizes`: the base size, then increasing power-of-two multiples of it.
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
            "expected a base size of 1 to {smallest} nodes (the smallest block), then that size times increasing powers of two"
        );
        report.error(&written.place, Some("BlockSizes"), text);
        return vec![smallest];
    }
    sizes
}

/// Counts the base blocks under block `at`.
fn count_of(blocks: &[SwitchConf], at: usize) -> usize {
    let below = blocks.iter().enumerate().filter(|(_, block)| block.parent == Some(at));
    below.map(|(below, _)| count_of(blocks, below)).sum::<usize>().max(1)
}

/// Returns the names of the base blocks under block `above`.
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
