//! The order in which one attempt takes nodes.

use std::collections::BTreeSet;

use super::needs::or_unlimited;
use super::selection::Selection;
use super::{Strategy, best_fit, spread};

/// Selects among the offers at `open`. Returns those taken, if they suffice.
pub(super) fn run(
    mut selection: Selection<'_>,
    strategy: Strategy,
    open: &[usize],
) -> Option<Vec<usize>> {
    match strategy {
        Strategy::Spread => spread::take(&mut selection, open)?,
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

pub(super) fn take_required(selection: &mut Selection<'_>, open: &[usize]) -> Option<()> {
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
    if by_load {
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
