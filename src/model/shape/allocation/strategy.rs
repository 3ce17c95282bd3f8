//! The order in which one attempt takes nodes.

use std::collections::BTreeSet;

use super::needs::or_unlimited;
use super::selection::Selection;
use super::{Strategy, best_fit};

/// Selects among the offers at `open`. Returns those taken, if they suffice.
pub(super) fn run(
    mut selection: Selection<'_>,
    strategy: Strategy,
    open: &[usize],
) -> Option<Vec<usize>> {
    match strategy {
        Strategy::Spread => spread(&mut selection, open)?,
        Strategy::BestFit | Strategy::Contiguous => {
            take_required(&mut selection, open)?;
            best_fit::take_runs(&mut selection, open, strategy == Strategy::Contiguous);
        }
        Strategy::LeastLoaded | Strategy::InOrder => {
            take_required(&mut selection, open)?;
            in_order(&mut selection, open, strategy == Strategy::LeastLoaded);
        }
    }
    selection.finish()
}

fn take_required(selection: &mut Selection<'_>, open: &[usize]) -> Option<()> {
    for at in open {
        if selection.offers[*at].node.required {
            let cpus = selection.evaluate(*at);
            selection.take(*at, cpus).then_some(())?;
        }
    }
    Some(())
}

fn in_order(selection: &mut Selection<'_>, open: &[usize], by_load: bool) {
    let offers = &*selection.offers;
    let mut order: Vec<usize> =
        open.iter().copied().filter(|at| !offers[*at].node.required).collect();
    // The free fraction of one node's cores, multiplied by the cores of both.
    let free = |one: usize, other: usize| match by_load {
        true => offers[one].node.cores_free() * u64::from(offers[other].node.map.count()),
        false => 0,
    };
    order.sort_by(|a, b| (offers[*a].rank(), free(*b, *a)).cmp(&(offers[*b].rank(), free(*a, *b))));
    if by_load && !selection.needs.rules.is_legacy {
        return take_least_loaded(selection, &order);
    }
    for at in order {
        if selection.is_over() {
            break;
        }
        let cpus = selection.evaluate(at);
        selection.take(at, cpus);
    }
}

/// Slurm credits a node with the CPUs of the last one of its rank that is still open, unless it has
/// as many free as the node taken before. A small last node thus spreads a job further.
fn take_least_loaded(selection: &mut Selection<'_>, order: &[usize]) {
    let mut open: BTreeSet<_> =
        order.iter().map(|at| (selection.offers[*at].rank(), *at)).collect();
    let mut previous = None;
    for &at in order {
        if selection.is_over() {
            break;
        }
        let (rank, free) = (selection.offers[at].rank(), selection.offers[at].node.cpus_free);
        let last = open.range(..=(rank, usize::MAX)).next_back().map(|(_, last)| *last);
        let last = last.filter(|last| *last != at && previous != Some((rank, free)));
        let most = or_unlimited(last.map_or(0, |last| selection.evaluate(last)));
        let cpus = selection.evaluate(at).min(most);
        if selection.take(at, cpus) {
            previous = Some((rank, free));
        }
        open.remove(&(rank, at));
    }
}

/// Takes as many nodes as the job may have, and deals its tasks out to them in turn.
fn spread(selection: &mut Selection<'_>, open: &[usize]) -> Option<()> {
    let needs = selection.needs;
    let evaluated = open.iter().map(|at| (*at, selection.evaluate(*at)));
    let mut nodes: Vec<(usize, u64)> = evaluated.collect();
    let offers = &*selection.offers;
    nodes.retain(|(at, cpus)| *cpus > 0 || offers[*at].node.required);
    nodes.sort_by_key(|(at, _)| (!offers[*at].node.required, offers[*at].rank()));
    let (wanted, mut cpus) = (selection.nodes_wanted(), 0);
    let is_needed = |(nth, (at, more)): &(usize, &(usize, u64))| {
        cpus += more;
        *nth < wanted || cpus - more < needs.cpus || needs.has_totals() || offers[*at].node.required
    };
    let count = nodes.iter().enumerate().take_while(is_needed).count();
    nodes.truncate(count.min(selection.nodes_allowed()));
    nodes.sort_unstable();
    let room: Vec<u64> = nodes.iter().map(|(_, cpus)| cpus.div_ceil(needs.cpus_per_task)).collect();
    let tasks = super::tasks::in_turn(&room, needs.cpus.div_ceil(needs.cpus_per_task));
    for ((at, offered), tasks) in nodes.into_iter().zip(tasks) {
        let cpus = needs.cpus_per_node.max(tasks * needs.cpus_per_task);
        let is_taken = offered > 0 && selection.take(at, cpus);
        if !is_taken && selection.offers[at].node.required {
            return None;
        }
    }
    Some(())
}
