//! `--spread-job`: as many nodes as the job may have, with its tasks dealt out in turn.

use super::selection::Selection;
use super::tasks::in_turn;

/// An offer's index and the tasks that it has CPUs for.
type Usable = (usize, u64);

/// Takes nodes among the offers at `open`; `None` if a required one is of no use.
pub(super) fn take(selection: &mut Selection<'_>, open: &[usize]) -> Option<()> {
    let needs = selection.needs;
    let room = |at: &usize| (*at, selection.evaluate(*at).div_ceil(needs.cpus_per_task));
    let nodes: Vec<Usable> = open.iter().map(room).collect();
    let (required, mut others): (Vec<Usable>, _) =
        nodes.into_iter().partition(|(at, _)| selection.offers[*at].node.required);
    if required.iter().any(|(_, room)| *room == 0) {
        return None;
    }
    others.retain(|(_, room)| *room > 0);
    for (at, tasks) in deal(selection, required, others) {
        let cpus = needs.cpus_per_node.max(tasks * needs.cpus_per_task);
        if !selection.take(at, cpus) && selection.offers[at].node.required {
            return None;
        }
    }
    Some(())
}

/// Returns the offers to take, in order, with their tasks. Rounds add nodes until the tasks fit.
///
/// In each round Slurm takes at least one node of every rank, even beyond the job's maximum.
fn deal(selection: &Selection<'_>, mut round: Vec<Usable>, mut others: Vec<Usable>) -> Vec<Usable> {
    let needs = selection.needs;
    let rank = |(at, _): &Usable| selection.offers[*at].rank();
    others.sort_by_key(rank);
    let mut ranks: Vec<&[Usable]> = others.chunk_by(|one, next| rank(one) == rank(next)).collect();
    let allowed = selection.nodes_allowed();
    let limit = if round.len() < allowed { selection.nodes_limit() } else { round.len() };
    let wanted = selection.nodes_wanted().min(allowed);
    let (mut dealt, mut left) = (Vec::new(), needs.cpus.div_ceil(needs.cpus_per_task));
    loop {
        for nodes in &mut ranks {
            let have = dealt.len() + round.len();
            let count = wanted.saturating_sub(have).max(1).min(limit - have).min(nodes.len());
            round.extend_from_slice(&nodes[..count]);
            *nodes = &nodes[count..];
        }
        ranks.retain(|nodes| !nodes.is_empty());
        round.sort_unstable();
        let tasks = in_turn(&round.iter().map(|(_, room)| *room).collect::<Vec<_>>(), left);
        left = left.saturating_sub(tasks.iter().sum());
        dealt.extend(round.drain(..).map(|(at, _)| at).zip(tasks));
        let needs_more = left > 0 || needs.has_totals();
        if !needs_more || ranks.is_empty() || [allowed, limit].contains(&dealt.len()) {
            dealt.sort_unstable();
            return dealt;
        }
    }
}
