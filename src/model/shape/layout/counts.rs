//! The number of tasks on each node, given how many fit there. Every node has room for one.

/// Block: equal counts as far as the nodes have room.
pub(super) fn balanced(tasks: u32, room: &[u32]) -> Vec<u32> {
    overcommit(tasks, level(tasks, room))
}

/// Block with `Pack`: a task for each node, then the first nodes are filled.
pub(super) fn packed(tasks: u32, room: &[u32]) -> Vec<u32> {
    let (mut counts, mut left) = one_each(tasks, room.len());
    for (count, room) in counts.iter_mut().zip(room) {
        let more = left.min(room - *count);
        *count += more;
        left -= more;
    }
    overcommit(tasks, counts)
}

/// Cyclic: like [`balanced`], except that an excess enlarges every node from the start.
pub(super) fn cyclic(tasks: u32, room: &[u32]) -> Vec<u32> {
    let excess = tasks.saturating_sub(sum(room)).div_ceil(room.len() as u32);
    level(tasks, &room.iter().map(|room| room + excess).collect::<Vec<_>>())
}

/// Plane: a task for each node, then rounds that complete a plane of `size` on each.
///
/// The room stops counting after a round in which no node took a task with room left for another.
/// With a size of 1 that is the first round, so such planes ignore the room.
pub(super) fn planes(tasks: u32, room: &[u32], size: u32) -> Vec<u32> {
    let (mut counts, mut left) = one_each(tasks, room.len());
    let (mut turn, mut is_limited) = (size - 1, true);
    while left > 0 {
        flurm_base::work::count(room.len());
        if !is_limited {
            // All complete rounds at once: with `--overcommit` their number is the user's choice.
            let each = left / room.len() as u32 / size * size;
            counts.iter_mut().for_each(|count| *count += each);
            left -= each * room.len() as u32;
        }
        let mut has_room = false;
        for (count, room) in counts.iter_mut().zip(room) {
            let free = if is_limited { room - *count } else { u32::MAX };
            let more = turn.min(free).min(left);
            has_room |= more > 0 && free > 1;
            *count += more;
            left -= more;
        }
        is_limited &= has_room;
        turn = size;
    }
    counts
}

fn one_each(tasks: u32, nodes: usize) -> (Vec<u32>, u32) {
    let counts: Vec<u32> = (0..nodes).map(|node| u32::from(node < tasks as usize)).collect();
    let left = tasks - sum(&counts);
    (counts, left)
}

/// The result of dealing tasks round-robin to the nodes that have room.
fn level(tasks: u32, room: &[u32]) -> Vec<u32> {
    let dealt = |rounds: u32| room.iter().map(|room| u64::from(rounds.min(*room))).sum::<u64>();
    let (mut rounds, mut most) = (0, room.iter().copied().max().unwrap_or(0));
    while rounds < most {
        let middle = rounds + (most - rounds).div_ceil(2);
        match dealt(middle) <= u64::from(tasks) {
            true => rounds = middle,
            false => most = middle - 1,
        }
    }
    let mut left = u64::from(tasks) - dealt(rounds);
    let count = |room: &u32| {
        let one_more = left > 0 && *room > rounds;
        left -= u64::from(one_more);
        rounds.min(*room) + u32::from(one_more)
    };
    room.iter().map(count).collect()
}

/// Deals the tasks that found no room round-robin to all nodes.
fn overcommit(tasks: u32, mut counts: Vec<u32>) -> Vec<u32> {
    let (left, nodes) = (tasks - sum(&counts), counts.len() as u32);
    for (count, node) in counts.iter_mut().zip(0..) {
        *count += left / nodes + u32::from(node < left % nodes);
    }
    counts
}

fn sum(counts: &[u32]) -> u32 {
    counts.iter().copied().fold(0, u32::saturating_add)
}
