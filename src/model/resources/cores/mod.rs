//! Core layout of nodes and core selection (slurm.conf(5), `SelectTypeParameters`; srun(1),
//! `--distribution`).
//!
//! The scheduler only counts CPUs; specific cores are selected when the start is applied. Cores are
//! numbered socket by socket, and threads are not numbered.

#[cfg(test)]
mod tests;

use flurm_base::BitSet;

use crate::NodeConf;

/// Mask for the socket level of a distribution (slurm.h, `SLURM_DIST_SOCKMASK`).
const DIST_SOCKETS: u32 = 0x00f0;
const DIST_SOCKETS_BLOCK: u32 = 0x0020;
const DIST_SOCKETS_FULL: u32 = 0x0030;
/// Mask that removes the flags from a distribution.
const DIST_BASE: u32 = 0xffff;
const DIST_PLANE: u32 = 4;

/// The distribution of cores over sockets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spread {
    /// One socket after the other.
    Block,
    /// Each task on the next socket.
    Cyclic,
    /// Each CPU on the next socket.
    Full,
}

impl Spread {
    /// The socket level of a `--distribution`; `None` if unspecified.
    pub(crate) fn of(distribution: u32) -> Option<Self> {
        match distribution & DIST_SOCKETS {
            _ if distribution & DIST_BASE == DIST_PLANE => Some(Self::Block),
            0 => None,
            DIST_SOCKETS_BLOCK => Some(Self::Block),
            DIST_SOCKETS_FULL => Some(Self::Full),
            _ => Some(Self::Cyclic),
        }
    }
}

/// A job's request for cores on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CoreRequest {
    /// CPUs.
    pub(crate) cpus: u32,
    /// CPUs of each task.
    pub(crate) cpus_per_task: u32,
    /// `--ntasks-per-socket`.
    pub(crate) tasks_per_socket: Option<u32>,
    /// Distribution over sockets.
    pub(crate) spread: Spread,
}

/// How a node's cores are arranged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoreMap {
    /// Sockets.
    pub sockets: u16,
    /// Cores per socket.
    pub per_socket: u16,
    /// CPUs per core.
    pub cpus_per_core: u16,
}

impl CoreMap {
    /// The layout of a node. If it has more CPUs than hardware threads, each CPU counts as a core.
    pub fn of(conf: &NodeConf) -> Self {
        let (sockets, per_socket) = (conf.sockets.max(1), conf.cores_per_socket.max(1));
        let cores = u32::from(sockets) * u32::from(per_socket);
        let cpus_per_core = if conf.cpus <= cores { 1 } else { conf.threads_per_core.max(1) };
        if cores.saturating_mul(u32::from(cpus_per_core)) < conf.cpus {
            let per_socket = u16::try_from(conf.cpus).unwrap_or(u16::MAX);
            return Self { sockets: 1, per_socket, cpus_per_core: 1 };
        }
        Self { sockets, per_socket, cpus_per_core }
    }

    /// Total number of cores.
    pub fn count(self) -> u32 {
        u32::from(self.sockets) * u32::from(self.per_socket)
    }

    /// Number of cores needed for `cpus`.
    pub fn cores_of(self, cpus: u32) -> u32 {
        cpus.div_ceil(u32::from(self.cpus_per_core)).min(self.count())
    }

    /// Cores available to jobs. The `kept` specialized cores (`CoreSpecCount`) are taken
    /// round-robin from the end of each socket.
    pub fn usable(self, kept: u16) -> BitSet {
        let mut cores = BitSet::full(self.count() as usize);
        let kept = usize::from(kept).min(self.count() as usize);
        for core in self.round_robin().rev().take(kept) {
            cores.remove(core);
        }
        cores
    }

    /// All cores, round-robin over the sockets.
    fn round_robin(self) -> impl DoubleEndedIterator<Item = usize> {
        let (sockets, per_socket) = (usize::from(self.sockets), usize::from(self.per_socket));
        (0..sockets * per_socket).map(move |nth| nth % sockets * per_socket + nth / sockets)
    }

    /// The free cores of each socket.
    fn by_socket(self, free: &BitSet) -> Vec<Vec<usize>> {
        let per_socket = usize::from(self.per_socket);
        let mut sockets = vec![Vec::new(); usize::from(self.sockets)];
        for core in free.iter().take_while(|core| *core < self.count() as usize) {
            sockets[core / per_socket].push(core);
        }
        sockets
    }

    /// Selects a job's cores from `free`; fewer than requested if too few are free.
    pub(crate) fn choose(self, free: &BitSet, request: &CoreRequest) -> BitSet {
        let mut sockets = self.by_socket(free);
        if let Some(tasks) = request.tasks_per_socket {
            let most = self.cores_of(tasks.saturating_mul(request.cpus_per_task)) as usize;
            sockets.iter_mut().for_each(|cores| cores.truncate(most));
        }
        let needed = self.cores_of(request.cpus) as usize;
        let mut chosen = match request.spread {
            Spread::Block => best_fit(&mut sockets, needed),
            Spread::Cyclic | Spread::Full => self.select_cyclic(&mut sockets, request),
        };
        let rest = free.iter().filter(|core| *core < self.count() as usize);
        for core in rest {
            if chosen.len() >= needed {
                break;
            }
            chosen.insert(core);
        }
        chosen
    }

    /// Selects cores round-robin over the sockets. Multi-CPU tasks stay on one socket as long as
    /// whole tasks fit (`_cyclic_sync_core_bitmap`).
    fn select_cyclic(self, sockets: &mut [Vec<usize>], request: &CoreRequest) -> BitSet {
        let each = u32::from(self.cpus_per_core);
        let room = |cores: &Vec<usize>| u32::try_from(cores.len()).unwrap_or(u32::MAX) * each;
        let mut left = request.cpus;
        let mut chosen = BitSet::new();
        let mut next = vec![0; sockets.len()];
        if let Some(tasks) = request.tasks_per_socket {
            let limit = tasks.saturating_mul(request.cpus_per_task);
            drop_unneeded_sockets(sockets, room, limit, request.cpus);
        } else if request.cpus_per_task > 1 {
            for (cores, next) in sockets.iter().zip(&mut next) {
                let mut whole = room(cores) / request.cpus_per_task * request.cpus_per_task;
                while whole > 0 && left > 0 {
                    chosen.insert(cores[*next]);
                    *next += 1;
                    whole = whole.saturating_sub(each);
                    left = left.saturating_sub(each);
                }
            }
        }
        loop {
            let before = left;
            for (cores, next) in sockets.iter().zip(&mut next) {
                if let Some(core) = cores.get(*next).filter(|_| left > 0) {
                    chosen.insert(*core);
                    *next += 1;
                    left = left.saturating_sub(each);
                }
            }
            if left == 0 || left == before {
                return chosen;
            }
        }
    }

    /// Selects `count` of a job's cores for a step with `per_task` cores per task
    /// (`_handle_core_select`).
    pub(crate) fn pick(
        self,
        from: &BitSet,
        count: usize,
        per_task: usize,
        spread: Spread,
    ) -> BitSet {
        let mut picked = BitSet::new();
        let mut take = |core: usize| {
            if picked.len() < count {
                picked.insert(core);
            }
        };
        match spread {
            Spread::Block => from.iter().for_each(take),
            Spread::Full => self.round_robin().filter(|core| from.contains(*core)).for_each(take),
            Spread::Cyclic => {
                let sockets = self.by_socket(from);
                let most = sockets.iter().map(Vec::len).max().unwrap_or(0);
                let per_task = per_task.max(1);
                for from in (0..most).step_by(per_task) {
                    for cores in &sockets {
                        cores.iter().skip(from).take(per_task).for_each(|core| take(*core));
                    }
                }
            }
        }
        picked
    }
}

/// Uses the smallest sufficient socket or, if none suffices, the largest first
/// (`_block_sync_core_bitmap`).
fn best_fit(sockets: &mut [Vec<usize>], needed: usize) -> BitSet {
    let mut chosen = BitSet::new();
    while chosen.len() < needed {
        let open = sockets.iter_mut().filter(|cores| !cores.is_empty());
        let fit = |cores: &&mut Vec<usize>| match cores.len() >= needed {
            true => (false, cores.len()),
            false => (true, usize::MAX - cores.len()),
        };
        let Some(best) = open.min_by_key(fit) else { break };
        let more = (needed - chosen.len()).min(best.len());
        best.drain(..more).for_each(|core| _ = chosen.insert(core));
    }
    chosen
}

/// Drops sockets that are not needed when each supplies at most `limit` CPUs.
fn drop_unneeded_sockets(
    sockets: &mut [Vec<usize>],
    room: impl Fn(&Vec<usize>) -> u32,
    limit: u32,
    cpus: u32,
) {
    let mut rooms: Vec<u32> = sockets.iter().map(room).collect();
    let mut total: u32 = rooms.iter().sum();
    for room in &mut rooms {
        if total > cpus && *room > limit {
            total -= *room - limit;
            *room = limit;
        }
    }
    for (cores, room) in sockets.iter_mut().zip(rooms) {
        if total > cpus && total - room >= cpus {
            total -= room;
            cores.clear();
        }
    }
}

/// The allocated cores of a node, as a multiset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CoreUse {
    /// Cores allocated to at least one job.
    pub(crate) taken: BitSet,
    /// One sorted entry per additional job on a core (suspension, oversubscription).
    again: Vec<usize>,
}

impl CoreUse {
    /// Adds or removes a job's cores.
    pub(crate) fn count(&mut self, cores: &BitSet, add: bool) {
        if add && !self.taken.intersects(cores) {
            self.taken.union_with(cores);
        } else if !add && self.again.is_empty() {
            self.taken.subtract(cores);
        } else {
            cores.iter().for_each(|core| self.count_one(core, add));
        }
    }

    fn count_one(&mut self, core: usize, add: bool) {
        let place = self.again.binary_search(&core);
        match (add, place) {
            (true, _) if self.taken.insert(core) => {}
            (true, Ok(at) | Err(at)) => self.again.insert(at, core),
            (false, Ok(at)) => _ = self.again.remove(at),
            (false, Err(_)) => _ = self.taken.remove(core),
        }
    }
}
