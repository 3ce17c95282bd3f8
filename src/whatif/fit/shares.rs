//! Divides a recorded allocation among its nodes. Accounting has only the totals.

use std::collections::{BTreeMap, BTreeSet};

use flurm_model::{Cluster, CoreMap, GresPart, Node, SelectUnit};

use crate::workload::Resources;

/// The number of nodes with one grain that are tried with their fewest CPUs.
const RETRIES_MAX: u64 = 8;

/// The size of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Class {
    pub(super) cpus: u64,
    /// It allocates multiples of this many CPUs.
    pub(super) grain: u64,
    pub(super) memory_mb: u64,
    /// The count of each tracked GRES, by the name under which it can be requested.
    pub(super) gres: BTreeMap<String, u64>,
}

/// A job's part of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Share {
    pub(super) cpus: u64,
    pub(super) memory_mb: u64,
    pub(super) gres: BTreeMap<String, u64>,
}

impl Class {
    pub(super) fn of(cluster: &Cluster, node: &Node) -> Self {
        let (map, tracked) = (CoreMap::of(&node.conf), &cluster.settings().accounting.tres);
        let grain = match cluster.settings().select.unit {
            SelectUnit::Cpu | SelectUnit::Node => 1,
            SelectUnit::Core => map.cpus_per_core.into(),
            SelectUnit::Socket => u64::from(map.cpus_per_core) * u64::from(map.per_socket),
        };
        let mut gres = BTreeMap::new();
        for GresPart { name, kind, count, .. } in cluster.gres_of(&node.conf.name) {
            // The type matters only if accounting tells any of them apart.
            let name = format!("gres/{name}");
            let has_types =
                tracked.iter().any(|it| it.split_once(':').is_some_and(|it| it.0 == name));
            if has_types || tracked.contains(&name) {
                let typed =
                    kind.as_ref().filter(|_| has_types).map(|kind| format!("{name}:{kind}"));
                *gres.entry(typed.unwrap_or(name)).or_default() += count;
            }
        }
        let (cpus, memory_mb) = (node.conf.usable_cpus().into(), node.conf.usable_memory_mb());
        Self { cpus, grain: grain.max(1), memory_mb, gres }
    }

    /// Whether a request for `share` gets no more than that.
    pub(super) fn gives(&self, share: &Share, is_whole: bool) -> bool {
        let mut gpus = self.gres.iter().filter(|(name, _)| name.starts_with("gres/gpu"));
        match is_whole {
            true => {
                self.cpus == share.cpus
                    && gpus.all(|(name, count)| share.gres.get(name) == Some(count))
            }
            false => share.cpus.is_multiple_of(self.grain),
        }
    }
}

/// Returns shares that are as equal as the nodes allow; `None` if they cannot hold the allocation.
/// `tracked` are the TRES of accounting.
pub(super) fn divide(all: &Resources, nodes: &[&Class], tracked: &[String]) -> Option<Vec<Share>> {
    // With grains of several sizes, the most equal division may leave a rest that none of them fits.
    let attempt = |(grain, most): (u64, u64)| {
        let mut cpus = Vec::from_iter(nodes.iter().map(|node| node.grain));
        let mut capped = (0..nodes.len()).filter(|at| nodes[*at].grain == grain);
        let last = capped.nth(usize::try_from(most).ok()?).unwrap_or(usize::MAX);
        let bounds = |at: usize| {
            (
                nodes[at].grain,
                if nodes[at].grain == grain && at <= last { grain } else { nodes[at].cpus },
            )
        };
        fill(&mut cpus, all.cpus?, &bounds).map(|()| cpus)
    };
    let grains = BTreeSet::from_iter(nodes.iter().map(|node| node.grain));
    let retries = (0..RETRIES_MAX).flat_map(|most| grains.iter().map(move |grain| (*grain, most)));
    let cpus =
        [(0, 0)].into_iter().chain(retries.filter(|_| grains.len() > 1)).find_map(attempt)?;
    let mut shares =
        Vec::from_iter(cpus.iter().map(|cpus| Share { cpus: *cpus, ..Share::default() }));
    if let Some(total) = all.memory_mb {
        let each = Some(total / all.cpus?).filter(|each| each * all.cpus.unwrap_or(0) == total);
        let fits =
            |each: &u64| cpus.iter().zip(nodes).all(|(cpus, node)| cpus * each <= node.memory_mb);
        let mut amounts =
            Vec::from_iter(cpus.iter().map(|cpus| cpus * each.filter(fits).unwrap_or(0)));
        fill(&mut amounts, total, &|at| (1, nodes[at].memory_mb))?;
        shares.iter_mut().zip(amounts).for_each(|(share, mb)| share.memory_mb = mb);
    }
    let recorded = all.gres.as_ref()?;
    let base = |name: &str| name.split(':').next().unwrap_or_default().to_owned();
    // The types come first, and then the units of other types that the total leaves.
    for (name, total) in recorded.iter().rev() {
        let counts = |own: &String| own == name || !tracked.contains(own) && base(own) == *name;
        let of_base = |share: &Share| {
            share.gres.iter().filter(|it| base(it.0) == base(name)).map(|it| it.1).sum::<u64>()
        };
        let before = Vec::from_iter(shares.iter().map(of_base));
        let most = |at: usize| {
            before[at] + nodes[at].gres.iter().filter(|it| counts(it.0)).map(|it| it.1).sum::<u64>()
        };
        let total =
            if name.contains(':') { total.saturating_add(before.iter().sum()) } else { *total };
        let mut after = before.clone();
        fill(&mut after, total, &|at| (1, most(at)))?;
        for (at, share) in shares.iter_mut().enumerate() {
            let mut left = after[at] - before[at];
            for (own, count) in nodes[at].gres.iter().filter(|it| counts(it.0)) {
                let taken = left.min(*count);
                share.gres.extend((taken > 0).then(|| (own.clone(), taken)));
                left -= taken;
            }
        }
    }
    Some(shares)
}

/// Raises the smallest amounts until their sum is `total`. `bounds` gives the step and maximum of each.
fn fill(amounts: &mut [u64], total: u64, bounds: &dyn Fn(usize) -> (u64, u64)) -> Option<()> {
    let mut left = total.checked_sub(amounts.iter().sum())?;
    while left > 0 {
        let has_room =
            |at: &usize| bounds(*at).0 <= left.min(bounds(*at).1.saturating_sub(amounts[*at]));
        let mut open = Vec::from_iter((0..amounts.len()).filter(has_room));
        let least = open.iter().map(|at| amounts[*at]).min()?;
        let next = open.iter().map(|at| amounts[*at] - least).filter(|more| *more > 0).min();
        open.retain(|at| amounts[*at] == least);
        let each = (left / open.len() as u64).min(next.unwrap_or(u64::MAX));
        for at in open {
            let (step, most) = bounds(at);
            let added = each.max(step).min(most - amounts[at]).min(left) / step * step;
            (amounts[at], left) = (amounts[at] + added, left - added);
        }
    }
    Some(())
}
