//! The mapping of allocated cores to a machine's CPUs.
//!
//! The controller counts the cores that slurm.conf describes, while tasks are laid out on those
//! that the machine has. With `config_overrides` the two differ, and core numbers wrap around. An
//! abstract CPU ID is an index into [`Topology::order`].

use flurm_base::BitSet;
use flurm_conf::NodeConf;

use super::mask::wide_mask;

/// Marks a count of specialized threads instead of cores (slurm.h, `CORE_SPEC_THREAD`).
const SPECIALIZED_THREADS: u16 = 0x8000;

/// CPU topology of a node's machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// Sockets.
    pub sockets: u32,
    /// Cores of each socket.
    pub cores_per_socket: u32,
    /// Threads of each core.
    pub threads_per_core: u32,
    /// Whether each core counts as one CPU, though it has several threads.
    pub one_thread: bool,
    /// Kernel CPU IDs, sorted by socket and core. Never empty.
    pub order: Vec<u32>,
    /// CPUs of each NUMA domain; empty if unknown.
    pub domains: Vec<BitSet>,
}

/// A machine, with the node definition and the job's core specialization.
#[derive(Clone, Copy, Debug)]
pub struct NodeCpus<'a> {
    /// The machine.
    pub machine: &'a Topology,
    /// The job's `--core-spec` or `--thread-spec`, in Slurm's encoding.
    pub core_spec: Option<u16>,
    /// Configured sockets, cores per socket and threads per core.
    configured: [usize; 3],
}

impl<'a> From<&'a Topology> for NodeCpus<'a> {
    /// A node that is configured as its machine is built.
    fn from(machine: &'a Topology) -> Self {
        Self { machine, core_spec: None, configured: machine.counts() }
    }
}

impl Topology {
    /// Sockets, cores per socket and threads per core, each at least 1.
    pub(super) fn counts(&self) -> [usize; 3] {
        [self.sockets, self.cores_per_socket, self.threads_per_core].map(|it| it.max(1) as usize)
    }

    /// The number of CPUs.
    pub(super) fn size(&self) -> usize {
        self.order.len().max(1)
    }

    /// Maps abstract CPU IDs to the kernel's.
    pub(super) fn kernel_ids(&self, cpus: &BitSet) -> BitSet {
        cpus.iter().filter_map(|at| Some(*self.order.get(at)? as usize)).collect()
    }

    /// Formats kernel CPU IDs as a mask as wide as the machine.
    pub(super) fn mask(&self, cpus: &BitSet) -> String {
        wide_mask(cpus, self.size())
    }

    /// Returns the kernel CPU IDs of a NUMA domain, or of a socket if no domains are known. The
    /// number wraps around, and domain 0 includes the CPUs that no domain lists.
    pub(super) fn domain(&self, number: usize) -> BitSet {
        let [sockets, cores, threads] = self.counts();
        match number.checked_rem(self.domains.len()) {
            None => {
                let first = number % sockets * cores * threads;
                let cpus = (first..first + cores * threads).map(|cpu| cpu % self.size());
                self.kernel_ids(&cpus.collect())
            }
            Some(0) => {
                let mut cpus: BitSet = self.order.iter().map(|cpu| *cpu as usize).collect();
                self.domains[1..].iter().for_each(|other| cpus.subtract(other));
                cpus
            }
            Some(number) => self.domains[number].clone(),
        }
    }

    /// Widens kernel CPU IDs to the NUMA domains that they touch.
    pub(super) fn whole_domains(&self, cpus: &BitSet) -> BitSet {
        let mut whole = cpus.clone();
        let domains = (0..self.domains.len()).map(|number| self.domain(number));
        domains.filter(|domain| domain.intersects(cpus)).for_each(|it| whole.union_with(&it));
        whole
    }
}

impl<'a> NodeCpus<'a> {
    /// The node `conf` on `machine`.
    pub fn new(machine: &'a Topology, conf: &NodeConf) -> Self {
        let counts = [conf.sockets, conf.cores_per_socket, conf.threads_per_core];
        Self { machine, core_spec: None, configured: counts.map(|it| usize::from(it.max(1))) }
    }

    /// Returns the kernel CPU IDs of `cores`, without specialized threads.
    pub fn cpus_of(&self, cores: &BitSet) -> BitSet {
        self.machine.kernel_ids(&self.abstract_cpus(cores))
    }

    /// The configured threads per core.
    pub(super) const fn threads(&self) -> usize {
        self.configured[2]
    }

    pub(super) fn specialized_threads(&self) -> usize {
        self.core_spec.and_then(|spec| spec.checked_sub(SPECIALIZED_THREADS)).map_or(0, usize::from)
    }

    /// Returns the abstract IDs of the configured threads of `cores`.
    pub(super) fn abstract_cpus(&self, cores: &BitSet) -> BitSet {
        let [sockets, per_socket, stride] = self.machine.counts();
        let firsts = cores.iter().map(|core| core % (sockets * per_socket) * stride);
        let all = firsts.flat_map(|first| first..first + self.threads());
        let mut cpus: BitSet = all.map(|cpu| cpu % self.machine.size()).collect();
        // Specialization takes the last thread of the last cores first, alternating over sockets.
        let [sockets, cores, threads] = self.configured;
        for nth in (0..sockets * cores * threads).rev().take(self.specialized_threads()) {
            let core = nth % sockets * cores + nth / sockets % cores;
            cpus.remove((core * threads + nth / (sockets * cores)) % self.machine.size());
        }
        cpus
    }
}
