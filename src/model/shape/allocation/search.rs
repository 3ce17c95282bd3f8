//! Repeats node selection with fewer restrictions and fewer poor nodes until the job fits.

use super::locality::Failure;
use super::offer::Offer;
use super::selection::Selection;
use super::{Candidate, Locality, Needs, NodeCounts, Rooms, Strategy, strategy};

/// Attempts that drop a single node. Later ones drop a quarter of the surplus, so that the number
/// of attempts is logarithmic in the nodes.
const SINGLE_DROPS_MAX: usize = 16;

/// Returns the selected offers in order of position.
pub(super) fn select(
    needs: &Needs,
    (mut counts, locality): (NodeCounts, Option<Locality<'_>>),
    candidates: impl Iterator<Item = Candidate>,
    rooms: Rooms<'_>,
) -> Option<Vec<Offer>> {
    if counts.max < counts.min || counts.required > counts.max as usize {
        return None;
    }
    if counts.max == 1 && counts.strategy != Strategy::LeastLoaded {
        return first_fit(needs, counts, candidates, rooms).map(|offer| vec![offer]);
    }
    let tasks = u32::try_from(needs.tasks).unwrap_or(u32::MAX);
    match u32::try_from(needs.tasks_per_node).unwrap_or(u32::MAX) {
        _ if tasks == 0 => {}
        0 => counts.max = counts.max.min(tasks.max(counts.min)),
        each => counts.min = counts.min.max(tasks.div_ceil(each)),
    }
    if tasks > 0 && matches!(counts.strategy, Strategy::LeastLoaded | Strategy::Spread) {
        counts.max = counts.max.min(tasks.max(counts.min));
    }
    let most = needs.cpus_max.filter(|_| needs.whole_node).map_or(u64::MAX, u64::from);
    let mut offers = Vec::with_capacity(candidates.size_hint().1.unwrap_or(0));
    let all = candidates.filter_map(|node| Offer::of(needs, node, rooms));
    offers.extend(all.filter(|offer| offer.cpus <= most));
    if !may_suffice(needs, counts, &offers) {
        return None;
    }
    offers.sort_unstable_by_key(|offer| offer.node.position);
    let mut taken = attempts(needs, (counts, locality), &mut offers)?;
    taken.sort_unstable();
    let mut selected: Vec<Offer> =
        taken.into_iter().rev().map(|at| offers.swap_remove(at)).collect();
    selected.reverse();
    for offer in &mut selected {
        if let Some(devices) = &offer.devices {
            offer.cpus = offer.cpus.min(devices.cores.iter().sum::<u64>() * offer.node.threads());
        }
    }
    Some(selected)
}

/// A job that is limited to one node gets the first that fits, whatever the topology, preferring
/// local cores.
fn first_fit(
    needs: &Needs,
    counts: NodeCounts,
    candidates: impl Iterator<Item = Candidate>,
    rooms: Rooms<'_>,
) -> Option<Offer> {
    // Returns the offer if it completes the job, and the units that then count towards its totals.
    let fit = |offer: Offer, is_local: bool, counted: &[u64]| {
        let mut offers = [offer];
        let mut selection = Selection::new(needs, counts, &mut offers, is_local);
        selection.gres_taken[..counted.len()].copy_from_slice(counted);
        let cpus = selection.evaluate(0);
        selection.take(0, cpus);
        let units = selection.gres_taken.clone();
        (selection.finish().and(offers.into_iter().next()), units)
    };
    let (mut remote, mut passed) = (None, vec![0u64; needs.gres.len()]);
    for node in candidates.filter(|node| node.required || counts.required == 0) {
        let offer = || Offer::of(needs, node, rooms);
        let Some((local, units)) = offer().map(|offer| fit(offer, true, &[])) else { continue };
        if local.is_some() {
            // Slurm still counts the devices of the nodes that it has passed over, and so looks for
            // cores beside fewer devices.
            let is_affected = passed.iter().any(|units| *units > 0)
                && needs.gres.iter().all(|one| one.per_task == 0 && needs.cpus_each(one) == 0)
                && !needs.enforce_binding;
            let again = is_affected.then(offer).flatten();
            return again.and_then(|offer| fit(offer, true, &passed).0).or(local);
        }
        passed.iter_mut().zip(units).for_each(|(sum, units)| *sum = sum.saturating_add(units));
        if remote.is_none() && !needs.gres.is_empty() {
            remote = offer().and_then(|offer| fit(offer, false, &[]).0);
        }
    }
    remote
}

/// Whether the largest offers together have the job's nodes, CPUs and GRES.
fn may_suffice(needs: &Needs, counts: NodeCounts, offers: &[Offer]) -> bool {
    let best = |amount: &dyn Fn(&Offer) -> u64| {
        let mut amounts: Vec<u64> = offers.iter().map(amount).collect();
        let surplus = amounts.len().saturating_sub(counts.max as usize);
        if surplus > 0 {
            amounts.select_nth_unstable(surplus - 1);
        }
        amounts[surplus..].iter().fold(0, |sum, amount| amount.saturating_add(sum))
    };
    let mut totals = needs.gres.iter().enumerate();
    offers.len() >= counts.min as usize
        && offers.iter().filter(|offer| offer.node.required).count() >= counts.required
        && best(&|offer| offer.cpus) >= needs.cpus
        && totals.all(|(nth, request)| best(&|offer| offer.gres(nth)) >= request.per_job)
}

/// As in Slurm, an offer that one attempt has lowered stays so in the next.
fn attempts(
    needs: &Needs,
    (counts, locality): (NodeCounts, Option<Locality<'_>>),
    offers: &mut [Offer],
) -> Option<Vec<usize>> {
    let size = |offer: &Offer| {
        offer.cpus.saturating_mul(offer.devices.as_ref().map_or(1, |devices| devices.gpus))
    };
    let sizes: Vec<u64> = offers.iter().map(size).collect();
    let attempt = |offers: &mut [Offer], open: &[usize], is_local: bool| {
        let selection = Selection::new(needs, counts, offers, is_local);
        match locality {
            Some(locality) => locality.select(selection, open),
            None => strategy::run(selection, counts.strategy, open).ok_or(Failure::Unlucky),
        }
    };
    let mut open: Vec<usize> = (0..offers.len()).collect();
    if let Ok(taken) = attempt(offers, &open, true) {
        return Some(taken);
    }
    let mut poorest: Vec<usize> =
        (0..offers.len()).filter(|at| !offers[*at].node.required).collect();
    poorest.sort_by_key(|at| sizes[*at]);
    let mut dropped = 0;
    loop {
        match attempt(offers, &open, false) {
            Ok(taken) => return Some(taken),
            Err(Failure::Final) => return None,
            Err(Failure::Unlucky) => {}
            Err(Failure::Within(useless)) => {
                open.retain(|at| useless.binary_search(at).is_err());
                continue;
            }
        }
        let surplus = open.len().checked_sub(counts.min as usize).filter(|count| *count > 0)?;
        dropped += if dropped < SINGLE_DROPS_MAX { 1 } else { surplus.div_ceil(4) };
        let first = *poorest.get(dropped)?;
        open.retain(|at| offers[*at].node.required || (sizes[*at], *at) >= (sizes[first], first));
    }
}
