//! Block and cyclic distribution of tasks over a step's CPUs on one node (source:
//! `_task_layout_lllp_block`, `_task_layout_lllp_cyclic`).

use flurm_base::BitSet;

use super::{BindRequest, NodeCpus, Topology, bind};
use crate::shape::layout::Distribution;

/// Layout constraints; 0 means unlimited.
#[derive(Clone, Copy, Debug)]
struct Layout {
    kind: u32,
    tasks: u32,
    cpus_per_task: u32,
    tasks_per_core: u32,
    tasks_per_socket: u32,
    threads_per_core: u32,
}

/// Returns the abstract CPU IDs of each task, bound to the unit in `kind`; `None` if there are too
/// few CPUs.
pub(super) fn lay_out(
    node: &NodeCpus<'_>,
    request: &BindRequest,
    kind: u32,
    granted: &BitSet,
) -> Option<Vec<BitSet>> {
    let topology = node.machine;
    let cpus_per_task = request.cpus_per_task.max(1);
    let threads_per_core = request.threads_per_core.max(u32::from(kind & bind::ONE_THREAD != 0));
    // One task must fit with the threads that it leaves idle, if the machine has these threads.
    if let Some(each) = node.threads().checked_div(threads_per_core as usize)
        && node.threads() <= topology.threads_per_core as usize
        && granted.len() < each.saturating_mul(cpus_per_task as usize)
    {
        return None;
    }
    let count = u32::try_from(granted.len()).unwrap_or(u32::MAX);
    let most = count.checked_div(request.tasks).filter(|most| *most > 0)?;
    let layout = Layout {
        kind,
        tasks: request.tasks,
        cpus_per_task: cpus_per_task.min(most),
        tasks_per_core: request.tasks_per_core,
        tasks_per_socket: request.tasks_per_socket,
        threads_per_core,
    };
    let distribution = Distribution::from_bits(request.distribution);
    let full = distribution.alternates_sockets();
    let blocks = distribution.fills_sockets_or(request.usual.1);
    let mut table = Table::new(topology, layout, granted);
    let done = if blocks { table.in_blocks() } else { table.cyclic(full) };
    done.then(|| table.masks.iter().map(|mask| widened(topology, &layout, mask, granted)).collect())
}

/// Widens a task's mask to whole cores or sockets, within the allocation.
fn widened(topology: &Topology, layout: &Layout, mask: &BitSet, granted: &BitSet) -> BitSet {
    let size = topology.order.len().max(1);
    let width = match layout.kind {
        kind if kind & bind::THREADS != 0 => 1,
        kind if kind & bind::CORES != 0 => topology.threads_per_core.max(1) as usize,
        kind if kind & bind::SOCKETS != 0 => (size / topology.sockets.max(1) as usize).max(1),
        _ => 1,
    };
    let mut wide = mask.clone();
    for cpu in mask.iter() {
        let start = cpu / width * width;
        let more = (start..start + width).filter(|other| granted.contains(*other));
        more.for_each(|other| _ = wide.insert(other));
    }
    wide
}

/// State of a layout in progress.
struct Table<'a> {
    layout: Layout,
    granted: &'a BitSet,
    /// CPUs of the machine.
    size: usize,
    sockets: usize,
    threads: usize,
    socket_cpus: usize,
    masks: Vec<BitSet>,
    /// CPUs already assigned to the current task.
    begun: u32,
    core_tasks: Vec<u32>,
    core_threads: Vec<u32>,
    socket_tasks: Vec<u32>,
}

impl<'a> Table<'a> {
    fn new(topology: &Topology, layout: Layout, granted: &'a BitSet) -> Self {
        let sockets = topology.sockets.max(1) as usize;
        let threads = topology.threads_per_core.max(1) as usize;
        let socket_cpus = topology.cores_per_socket.max(1) as usize * threads;
        let size = topology.order.len().max(1);
        let cores = size.max(sockets * socket_cpus).div_ceil(threads);
        Self {
            layout,
            granted,
            size,
            sockets,
            threads,
            socket_cpus,
            masks: Vec::new(),
            begun: 0,
            core_tasks: vec![0; cores],
            core_threads: vec![0; cores],
            socket_tasks: vec![0; cores],
        }
    }

    /// Resets the usage counts so that CPUs can be assigned again.
    fn reset_counts(&mut self) {
        self.core_tasks.fill(0);
        self.core_threads.fill(0);
        self.socket_tasks.fill(0);
    }

    /// Number of fully placed tasks.
    fn placed(&self) -> usize {
        self.masks.len() - usize::from(self.begun > 0)
    }

    fn is_done(&self) -> bool {
        self.placed() == self.layout.tasks as usize
    }

    fn may_have(&self, cpu: usize) -> bool {
        let core = cpu / self.threads;
        let below = |most: u32, count: u32| most == 0 || count < most;
        self.granted.contains(cpu)
            && below(self.layout.tasks_per_core, self.core_tasks[core])
            && below(self.layout.threads_per_core, self.core_threads[core])
    }

    /// Assigns `cpu` to the current task. If that completes the task, returns the number of CPUs to
    /// skip.
    fn assign(&mut self, cpu: usize) -> Option<usize> {
        if self.begun == 0 {
            self.masks.push(BitSet::new());
        }
        self.masks.last_mut().expect("a task was begun").insert(cpu);
        let core = cpu / self.threads;
        self.core_threads[core] += 1;
        self.begun += 1;
        if self.begun < self.layout.cpus_per_task {
            return None;
        }
        self.begun = 0;
        self.core_tasks[core] += 1;
        self.socket_tasks[cpu / self.socket_cpus] += 1;
        let whole = self.layout.kind & bind::CORES != 0 || self.layout.tasks_per_core == 1;
        let cpus = self.layout.cpus_per_task as usize;
        Some(match whole {
            false => 0,
            true if cpus < self.threads => self.threads - cpus,
            true => cpus % self.threads,
        })
    }

    fn in_blocks(&mut self) -> bool {
        while !self.is_done() {
            let before = self.placed();
            if before > 0 {
                self.reset_counts();
            }
            let mut cpu = 0;
            while cpu < self.size && !self.is_done() {
                let most = self.layout.tasks_per_socket;
                let room = most == 0 || self.socket_tasks[cpu / self.socket_cpus] < most;
                if room && self.may_have(cpu) {
                    cpu += self.assign(cpu).unwrap_or(0);
                }
                cpu += 1;
            }
            if self.placed() == before {
                return false;
            }
        }
        true
    }

    /// With `full` (`fcyclic`), the CPUs of a single task also cycle over the sockets.
    fn cyclic(&mut self, full: bool) -> bool {
        let mut next = vec![0; self.sockets];
        let mut socket = 0;
        while !self.is_done() {
            let before = self.placed();
            for _ in 0..self.size {
                let open = (0..self.sockets).map(|more| (socket + more) % self.sockets);
                match open.into_iter().find(|at| next[*at] < self.socket_cpus) {
                    Some(at) => socket = at,
                    None => {
                        next.fill(0);
                        self.reset_counts();
                    }
                }
                let cpu = (next[socket] + socket * self.socket_cpus) % self.size;
                next[socket] += 1;
                if !self.may_have(cpu) {
                    continue;
                }
                let last = self.assign(cpu);
                next[socket] += last.unwrap_or(0);
                if full || last.is_some() {
                    socket = (socket + 1) % self.sockets;
                }
                if self.is_done() {
                    return true;
                }
            }
            if self.placed() == before {
                return false;
            }
        }
        true
    }
}
