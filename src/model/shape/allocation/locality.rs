//! Types and helpers shared by the selections in a topology.

use std::collections::BTreeMap;

use super::selection::Selection;
use super::{blocks, tree};
use crate::Fabric;

/// A job's topology, and its options for segments.
#[derive(Clone, Copy, Debug)]
pub struct Locality<'f> {
    /// The topology of its partition.
    pub fabric: &'f Fabric,
    /// `--segment`; 0 for none.
    pub segment: u32,
    /// `--spread-segments`.
    pub spreads_segments: bool,
    /// `--consolidate-segments`.
    pub consolidates_segments: bool,
    /// In rings and tori, the indexes of the job's nodes, segment by segment.
    pub group: &'f [u32],
}

/// Why an attempt has failed.
pub(super) enum Failure {
    /// No attempt on fewer nodes can succeed.
    Final,
    /// An attempt without the poorest nodes may succeed.
    Unlucky,
    /// The job does not fit on these offers, which are sorted, but may on the others.
    Within(Vec<usize>),
}

/// An offer's index and the CPUs at which it was evaluated.
pub(super) type Member = (usize, u64);

/// The offers of each leaf switch or base block, in order.
pub(super) type ByLeaf<T> = BTreeMap<usize, Vec<T>>;

impl<'f> Locality<'f> {
    /// A job without segments.
    pub const fn new(fabric: &'f Fabric) -> Self {
        Self {
            fabric,
            segment: 0,
            spreads_segments: false,
            consolidates_segments: false,
            group: &[],
        }
    }

    /// Selects among the offers at `open`, and returns those taken.
    pub(super) fn select(
        self,
        mut selection: Selection<'_>,
        open: &[usize],
    ) -> Result<Vec<usize>, Failure> {
        if let Some(groups) = self.fabric.groups() {
            let offers: BTreeMap<u32, usize> =
                open.iter().map(|at| (selection.offers[*at].node.index, *at)).collect();
            let group: Option<Vec<usize>> =
                self.group.iter().map(|index| offers.get(index).copied()).collect();
            // The segments of a job in rings share its CPUs.
            let segment = if groups.is_ring() { 0 } else { self.segment as usize };
            return group.and_then(|all| selection.take_all(&all, segment)).ok_or(Failure::Unlucky);
        }
        let mut by_leaf = ByLeaf::new();
        for at in open {
            let node = &selection.offers[*at].node;
            match self.fabric.leaf_of(node.index) {
                Some(leaf) => by_leaf.entry(leaf).or_default().push(*at),
                None if node.required => return Err(Failure::Final),
                None => {}
            }
        }
        match self.fabric.has_blocks() {
            true => blocks::take(&mut selection, self, by_leaf)?,
            false => tree::take(&mut selection, self.fabric, open, &by_leaf)?,
        }
        selection.finish().ok_or(Failure::Unlucky)
    }
}

/// Goes through the ranks of `offers`, which are not taken, until their nodes suffice. Takes the
/// nodes of every rank but that last one, and returns its nodes by leaf. `None` if all do not suffice.
pub(super) fn take_lighter(
    selection: &mut Selection<'_>,
    fabric: &Fabric,
    mut offers: Vec<usize>,
) -> Option<ByLeaf<Member>> {
    offers.sort_unstable_by_key(|at| (selection.offers[*at].rank(), *at));
    let ranks: Vec<&[usize]> = offers
        .chunk_by(|a, b| selection.offers[*a].rank() == selection.offers[*b].rank())
        .collect();
    let (mut members, mut lighter): (Vec<Member>, usize) = (Vec::new(), 0);
    let mut has_resources = false;
    for rank in ranks {
        lighter = members.len();
        members.extend(rank.iter().map(|at| (*at, selection.evaluate(*at))).filter(|it| it.1 > 0));
        let gres = |nth| {
            members
                .iter()
                .map(|(at, _)| selection.offers[*at].gres(nth))
                .fold(0, u64::saturating_add)
        };
        has_resources = members.iter().map(|(_, cpus)| cpus).sum::<u64>() >= selection.cpus_missing
            && selection.has_gres_with(gres);
        if has_resources && members.len() >= selection.nodes_wanted() {
            break;
        }
    }
    if !has_resources || members.len() < selection.nodes_missing() {
        return None;
    }
    members[..lighter].sort_unstable();
    for (at, cpus) in &members[..lighter] {
        if selection.nodes_allowed() > 0 {
            selection.take(*at, *cpus);
        }
    }
    let mut by_leaf = ByLeaf::new();
    for member in &members[lighter..] {
        let leaf = fabric.leaf_of(selection.offers[member.0].node.index)?;
        by_leaf.entry(leaf).or_default().push(*member);
    }
    Some(by_leaf)
}

/// Takes `members` in order until the job has enough.
pub(super) fn take_members(selection: &mut Selection<'_>, members: &[Member]) {
    for (at, cpus) in members {
        if selection.is_over() {
            break;
        }
        selection.take(*at, *cpus);
    }
}

/// The leaf of each offer taken, from the one at `first` on.
pub(super) fn leaves_taken(selection: &Selection<'_>, fabric: &Fabric, first: usize) -> Vec<usize> {
    let leaf = |at: &usize| fabric.leaf_of(selection.offers[*at].node.index);
    selection.taken[first..].iter().filter_map(leaf).collect()
}
