//! How many cores of each socket a job gets (srun(1), `--distribution`, second level).

use std::cmp::Reverse;

use super::{Candidate, Needs};
use crate::{NodeRoom, SelectUnit};

/// The cores of each socket that a job could get. `CR_Socket` leaves out partly used sockets.
pub(super) fn free(needs: &Needs, node: &Candidate, room: &NodeRoom) -> Vec<u64> {
    let mut cores = room.free_by_socket();
    if needs.needs_whole_sockets(node) {
        room.used_sockets().for_each(|socket| cores[socket] = 0);
    }
    cores
}

/// Picks cores for `cpus` CPUs from the `open` cores of each socket; `None` if they are too few.
/// `CR_Socket` adds the other `free` cores of these sockets.
pub(super) fn pick(
    needs: &Needs,
    free: &[u64],
    open: &[u64],
    cpus: u64,
    per_core: u64,
) -> Option<Vec<u64>> {
    let mut passed = vec![false; open.len()];
    let (mut taken, missing) = match needs.fills_sockets {
        true => block(open, needs.cores_for(cpus, per_core)),
        false => cyclic(needs, open.to_vec(), cpus, per_core, &mut passed),
    };
    for socket in (0..open.len()).filter(|_| needs.select.unit == SelectUnit::Socket) {
        // Slurm does not complete a socket that ran out of open cores before the job had enough.
        if taken[socket] > 0 && !passed[socket] {
            taken[socket] = free[socket];
        }
    }
    // In blocks, Slurm settles for the open cores, whose other threads then take the tasks.
    let may_lack = needs.overcommit || needs.fills_sockets;
    (missing == 0 || may_lack).then_some(taken)
}

/// The smallest socket that holds all cores, or else the largest sockets first.
fn block(open: &[u64], cores: u64) -> (Vec<u64>, u64) {
    let mut order: Vec<usize> = (0..open.len()).collect();
    order.sort_by_key(|at| {
        (if open[*at] >= cores { open[*at] } else { u64::MAX }, Reverse(open[*at]))
    });
    let (mut taken, mut left) = (vec![0; open.len()], cores);
    for socket in order {
        taken[socket] = left.min(open[socket]);
        left -= taken[socket];
    }
    (taken, left)
}

/// A core of each socket in turn. Tasks of several CPUs first fill the sockets one after the other,
/// so that they do not straddle two. Marks the sockets that had no core at their turn as `passed`.
fn cyclic(
    needs: &Needs,
    mut open: Vec<u64>,
    mut cpus: u64,
    per_core: u64,
    passed: &mut [bool],
) -> (Vec<u64>, u64) {
    let each = needs.cpus_per_task;
    let mut taken = vec![0; open.len()];
    if needs.tasks_per_socket > 0 {
        close_spare_sockets(&mut open, u64::from(needs.tasks_per_socket) * each, cpus, per_core);
    } else if each > 1 {
        let mut of_task = each;
        for (open, taken) in open.iter().zip(&mut taken) {
            let mut room = open * per_core / each * each;
            while *taken < *open && room > 0 && cpus > 0 {
                let used =
                    if needs.aligns_tasks(per_core) { of_task.min(per_core) } else { per_core };
                of_task = if of_task > used { of_task - used } else { each };
                let less = |count: u64| if count < per_core { 0 } else { count - used };
                (room, cpus, *taken) = (less(room), less(cpus), *taken + 1);
            }
        }
    }
    while cpus > 0 && taken != open {
        for ((open, taken), passed) in open.iter().zip(&mut taken).zip(&mut *passed) {
            *passed |= *taken == *open && cpus > 0;
            if *taken < *open && cpus > 0 {
                *taken += 1;
                cpus = cpus.saturating_sub(per_core);
            }
        }
    }
    (taken, cpus)
}

/// Closes the first sockets as long as the others hold `cpus`, at up to `limit` CPUs each.
fn close_spare_sockets(open: &mut [u64], limit: u64, cpus: u64, per_core: u64) {
    let room = |cores: &u64| limit.min(cores * per_core);
    let mut spare = open.iter().map(room).sum::<u64>().saturating_sub(cpus);
    for cores in open {
        if let Some(rest) = spare.checked_sub(room(cores)) {
            (spare, *cores) = (rest, 0);
        }
    }
}
