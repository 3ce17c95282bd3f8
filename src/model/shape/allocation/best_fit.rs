//! The default strategy: the smallest run of adjacent nodes that suffices, or else the largest.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use super::selection::Selection;

/// An offer's index and the CPUs at which it was evaluated.
type Member = (usize, u64);

/// Adjacent usable nodes of one rank. The amounts exclude required nodes, which are already taken.
struct Run {
    members: Range<usize>,
    /// The first required member.
    anchor: Option<usize>,
    rank: (u32, u8),
    nodes: usize,
    cpus: u64,
    gres: Vec<u64>,
}

impl Run {
    fn suffices(&self, selection: &Selection<'_>) -> bool {
        self.cpus >= selection.cpus_missing
            && self.nodes >= selection.nodes_missing()
            && selection.has_gres_with(|nth| self.gres[nth])
    }
}

/// Takes nodes run by run until the job has enough.
pub(super) fn take_runs(selection: &mut Selection<'_>, open: &[usize], contiguous: bool) {
    if selection.is_over() {
        return;
    }
    let (members, mut runs) = find_runs(selection, open, contiguous);
    if contiguous {
        let anchored = runs.iter().filter(|run| run.anchor.is_some()).count();
        let allowed = runs.iter().filter(|run| anchored == usize::from(run.anchor.is_some()));
        let sufficient = allowed.filter(|run| run.suffices(selection));
        if let Some(run) = sufficient.min_by_key(|run| (run.rank, run.cpus)) {
            take_run(selection, &members, run);
        }
        return;
    }
    runs.retain(|run| run.nodes > 0);
    while !selection.is_over() && runs.iter().any(|run| run.anchor.is_some()) {
        let run = runs.remove(best_with_anchors(selection, &runs));
        take_run(selection, &members, &run);
    }
    runs.sort_by_key(|run| run.rank);
    for equals in runs.chunk_by(|one, other| one.rank == other.rank) {
        take_among_equals(selection, &members, equals);
    }
}

fn find_runs(
    selection: &mut Selection<'_>,
    open: &[usize],
    any_rank: bool,
) -> (Vec<Member>, Vec<Run>) {
    let (mut members, mut runs) = (Vec::with_capacity(open.len()), Vec::<Run>::new());
    let (mut next_index, mut follows_rank) = (None, false);
    for at in open {
        let required = selection.offers[*at].node.required;
        let cpus = if required { 0 } else { selection.evaluate(*at) };
        if cpus == 0 && !required {
            continue;
        }
        let (offer, nth) = (&selection.offers[*at], members.len());
        let rank = offer.rank();
        let continues = |run: &Run| any_rank || run.nodes == 0 || run.rank == rank;
        if next_index != Some(offer.node.index) || !runs.last().is_some_and(continues) {
            follows_rank = next_index == Some(offer.node.index);
            let gres = vec![0; selection.needs.gres.len()];
            runs.push(Run { members: nth..nth, anchor: None, rank, nodes: 0, cpus: 0, gres });
        }
        next_index = offer.node.index.checked_add(1);
        members.push((*at, cpus));
        let run = runs.last_mut().expect("the first member begins a run");
        run.members.end = nth + 1;
        if required {
            run.anchor.get_or_insert(nth);
            continue;
        }
        // As in Slurm, required nodes at a change of rank do not attract the nodes after them.
        if follows_rank && run.nodes == 0 {
            run.anchor = None;
        }
        (run.rank, run.nodes, run.cpus) = (rank, run.nodes + 1, run.cpus + cpus);
        for (request, sum) in run.gres.iter_mut().enumerate() {
            *sum = sum.saturating_add(offer.gres(request));
        }
    }
    (members, runs)
}

/// Whether a later run displaces the best so far. As in Slurm, a run that lacks nodes or GRES
/// displaces a sufficient one if it has more CPUs.
fn displaces(selection: &Selection<'_>, run: &Run, best: &Run) -> bool {
    flurm_base::work::tick();
    match run.suffices(selection) {
        true => run.cpus < best.cpus || !best.suffices(selection),
        false => run.cpus > best.cpus,
    }
}

fn best_with_anchors(selection: &Selection<'_>, runs: &[Run]) -> usize {
    (1..runs.len()).fold(0, |chosen, at| {
        let (run, best) = (&runs[at], &runs[chosen]);
        let is_better = (run.anchor.is_some() && best.anchor.is_none())
            || run.rank < best.rank
            || (run.rank == best.rank && displaces(selection, run, best));
        if is_better { at } else { chosen }
    })
}

/// While no run can suffice, the largest comes from a heap, so that a wide job on a fragmented
/// cluster does not compare all runs for each that it takes.
fn take_among_equals(selection: &mut Selection<'_>, members: &[Member], runs: &[Run]) {
    if selection.is_over() {
        return;
    }
    let longest = runs.iter().map(|run| run.nodes).max().unwrap_or(0);
    let richest = |nth: usize| runs.iter().map(|run| run.gres[nth]).max().unwrap_or(0);
    let richest: Vec<u64> = (0..selection.needs.gres.len()).map(richest).collect();
    let mut by_size: BinaryHeap<(u64, Reverse<usize>)> =
        runs.iter().enumerate().map(|(at, run)| (run.cpus, Reverse(at))).collect();
    let mut is_used = vec![false; runs.len()];
    while let Some((cpus, Reverse(largest))) =
        by_size.peek().copied().filter(|_| !selection.is_over())
    {
        if is_used[largest] {
            by_size.pop();
            continue;
        }
        let may_suffice = cpus >= selection.cpus_missing
            && longest >= selection.nodes_missing()
            && selection.has_gres_with(|nth| richest[nth]);
        let better =
            |best, at| if displaces(selection, &runs[at], &runs[best]) { at } else { best };
        let unused = (0..runs.len()).filter(|at| !is_used[*at]);
        let best = if may_suffice { unused.reduce(better).unwrap_or(largest) } else { largest };
        is_used[best] = true;
        take_run(selection, members, &runs[best]);
    }
}

/// Takes a run's nodes outwards from a required one, or else from its start. If one more node can
/// complete the job, it takes the smallest that does.
fn take_run(selection: &mut Selection<'_>, members: &[Member], run: &Run) {
    let mut own = &members[run.members.clone()];
    if run.anchor.is_none() && selection.nodes_wanted() <= 1 {
        let completes = |(at, cpus): &&Member| {
            // A required node offers no CPUs, because it is already taken.
            *cpus >= selection.cpus_missing.max(1)
                && selection.has_gres_with(|nth| selection.offers[*at].gres(nth))
        };
        let smallest = own.iter().filter(completes).min_by_key(|(_, cpus)| *cpus);
        own = smallest.map_or(own, std::slice::from_ref);
    }
    let (before, after) = own.split_at(run.anchor.map_or(0, |anchor| anchor - run.members.start));
    for (at, cpus) in after.iter().chain(before.iter().rev()) {
        if selection.is_over() {
            break;
        }
        let is_last = run.anchor.is_none() && selection.nodes_allowed() == 1;
        if *cpus > 0 && !(is_last && *cpus < selection.cpus_missing) {
            selection.take(*at, *cpus);
        }
    }
}
