//! The blocks of a block topology, represented as switches. Adjacent blocks are aggregated into one
//! level per block size.

use flurm_base::hostlist;

use crate::diagnostic::{Place, Report};
use crate::files::switches::{self, Declared};
use crate::files::topology::SwitchConf;

/// Returns all blocks and the base block size. `sizes` is the comma-separated list of sizes; `keys`
/// are the keys of a block's name and of that list.
pub(crate) fn blocks(
    declared: &[Declared],
    sizes: Option<(String, &Place)>,
    [name_key, sizes_key]: [&str; 2],
    report: &mut Report,
) -> (Vec<SwitchConf>, u32) {
    switches::indexes(declared, name_key, report);
    let mut blocks: Vec<SwitchConf> = declared.iter().map(|one| one.conf.clone()).collect();
    let Some(first) = declared.first() else { return (blocks, 0) };
    let sizes = match sizes {
        Some((list, place)) => listed_sizes(&list).unwrap_or_else(|| {
            let text = "expected a base size, then that size times increasing powers of two";
            report.error(place, Some(sizes_key), text);
            vec![1]
        }),
        None => default_sizes(&blocks).unwrap_or_else(|| {
            report.error(&first.place, Some(sizes_key), "must be set if no block has nodes");
            vec![1]
        }),
    };
    let base = sizes[0];
    let count = blocks.len();
    let mut below: Vec<usize> = (0..count).collect();
    for (level, pair) in (1..).zip(sizes.windows(2)) {
        let groups: Vec<Vec<usize>> =
            below.chunks((pair[1] / pair[0]) as usize).map(<[usize]>::to_vec).collect();
        below.clear();
        for group in groups {
            // A last block without a sibling moves up unchanged.
            if let [alone] = group[..] {
                below.push(alone);
                continue;
            }
            let above = blocks.len();
            group.iter().for_each(|at| blocks[*at].parent = Some(above));
            let names = leaves(&blocks, count, above);
            let children = hostlist::compress(names.iter().map(String::as_str));
            let (name, link_speed) = (children.clone(), 1);
            blocks.push(SwitchConf { name, link_speed, level, children, ..SwitchConf::default() });
            below.push(above);
        }
    }
    (blocks, base)
}

/// Parses the base size and the increasing power-of-two multiples of it that follow.
fn listed_sizes(list: &str) -> Option<Vec<u32>> {
    let sizes = list.split(',').map(|size| size.trim().parse().ok());
    let sizes: Vec<u32> = sizes.collect::<Option<_>>()?;
    let base = sizes.first().copied().filter(|base| *base > 0)?;
    let doubles = |size: &u32| size.is_multiple_of(base) && (size / base).is_power_of_two();
    let grows = sizes.windows(2).all(|pair| pair[0] < pair[1]);
    (grows && sizes.iter().all(doubles)).then_some(sizes)
}

/// Returns the size of the first block with nodes, doubled until it covers all blocks or, as in
/// Slurm, 16 of them.
fn default_sizes(blocks: &[SwitchConf]) -> Option<Vec<u32>> {
    let base = blocks.iter().map(|block| block.nodes.len()).find(|count| *count > 0)?;
    let levels = 0..=blocks.len().next_power_of_two().ilog2().min(4);
    levels.map(|level| u32::try_from(base << level).ok()).collect()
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
