//! CPU binding as task/affinity does it (srun(1), `--cpu-bind`).
//!
//! Computes a CPU mask for each task, and `SLURM_CPU_BIND`, from the allocated cores, srun's
//! options and the CPU topology. If a node is configured with more CPUs than the machine has, CPU
//! IDs wrap around as in slurmd, so a mask is never empty.

use flurm_base::BitSet;
use flurm_wire::Bits;
use serde::{Deserialize, Serialize};

use crate::cpu_layout::{Layout, lay_out};

/// Slurm's encoding of `--cpu-bind` (slurm.h, `CPU_BIND_*`).
pub mod bind {
    /// Report each task's binding.
    pub const VERBOSE: u32 = 1 << 0;
    /// Bind to threads.
    pub const THREADS: u32 = 1 << 1;
    /// Bind to cores.
    pub const CORES: u32 = 1 << 2;
    /// Bind to sockets.
    pub const SOCKETS: u32 = 1 << 3;
    /// Bind to NUMA domains.
    pub const DOMAINS: u32 = 1 << 4;
    /// Do not bind.
    pub const NONE: u32 = 1 << 5;
    /// `rank`: bind to the CPU with the task's local ID.
    pub const RANK: u32 = 1 << 6;
    /// `map_cpu`: bind to listed CPUs.
    pub const MAP: u32 = 1 << 7;
    /// `mask_cpu`: bind to listed CPU masks.
    pub const MASK: u32 = 1 << 8;
    /// `rank_ldom`: bind to the NUMA domain with the task's local ID.
    pub const DOMAIN_RANK: u32 = 1 << 9;
    /// `map_ldom`: bind to listed NUMA domains.
    pub const DOMAIN_MAP: u32 = 1 << 10;
    /// `mask_ldom`: bind to listed masks of NUMA domains.
    pub const DOMAIN_MASK: u32 = 1 << 11;
    /// Use one thread per core.
    pub const ONE_THREAD: u32 = 1 << 13;
    /// Bits that select the granularity of automatic binding.
    pub const TO: u32 = THREADS | CORES | SOCKETS | DOMAINS;
    /// Bits that select an explicit binding.
    pub const BY_HAND: u32 = NONE | RANK | MAP | MASK | DOMAIN_RANK | DOMAIN_MAP | DOMAIN_MASK;
}

const GRANULARITY_KEYWORDS: [(u32, &str); 4] = [
    (bind::THREADS, "threads"),
    (bind::CORES, "cores"),
    (bind::SOCKETS, "sockets"),
    (bind::DOMAINS, "ldoms"),
];
const EXPLICIT_KEYWORDS: [(u32, &str); 7] = [
    (bind::NONE, "none"),
    (bind::RANK, "rank"),
    (bind::MAP, "map_cpu:"),
    (bind::MASK, "mask_cpu:"),
    (bind::DOMAIN_RANK, "rank_ldom"),
    (bind::DOMAIN_MAP, "map_ldom:"),
    (bind::DOMAIN_MASK, "mask_ldom:"),
];
/// Size of an affinity mask (`CPU_SETSIZE`).
const CPUS_MAX: u32 = 1024;

/// CPU topology of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    /// Sockets, as configured.
    pub sockets: u32,
    /// Cores of each socket, as configured.
    pub cores_per_socket: u32,
    /// Threads of each core, as configured.
    pub threads_per_core: u32,
    /// Whether each core counts as one CPU, though it has several threads.
    pub one_thread: bool,
    /// Kernel CPU IDs, sorted by socket and core. Never empty.
    pub order: Vec<u32>,
    /// CPUs of each NUMA domain; empty if unknown.
    pub domains: Vec<BitSet>,
}

/// A step's binding options and allocated cores on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BindRequest {
    /// See [`bind`].
    pub kind: u32,
    /// CPUs, masks or domains, separated by commas.
    pub list: Option<String>,
    /// Number of tasks on this node.
    pub tasks: u32,
    /// `--cpus-per-task`.
    pub cpus_per_task: u32,
    /// `--ntasks-per-core`; 0 for any.
    pub tasks_per_core: u32,
    /// `--ntasks-per-socket`; 0 for any.
    pub tasks_per_socket: u32,
    /// `--threads-per-core`; 0 for any.
    pub threads_per_core: u32,
    /// Slurm's encoding of `--distribution`.
    pub distribution: u32,
    /// Tasks may share CPUs.
    pub overcommit: bool,
    /// Allocated cores, numbered in socket order.
    pub cores: BitSet,
    /// The node's core count according to the credential.
    pub cores_said: u32,
    /// Site defaults: binding granularity (`TaskPluginParam`) and block distribution
    /// (`CR_CORE_DEFAULT_DIST_BLOCK`).
    pub usual: (u32, bool),
}

/// A resolved binding, in the form exported as `SLURM_CPU_BIND`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// See [`bind`]; 0 binds nothing.
    pub kind: u32,
    /// CPUs, masks or domains, separated by commas.
    pub list: Option<String>,
}

impl Topology {
    /// Number of CPUs of the machine.
    fn size(&self) -> u32 {
        u32::try_from(self.order.len()).unwrap_or(CPUS_MAX).clamp(1, CPUS_MAX)
    }

    /// Returns the abstract CPU IDs (indices into `order`) of `cores`.
    fn cpus_of(&self, cores: &BitSet, core_count: u32) -> BitSet {
        let (size, threads) = (self.size(), self.threads_per_core.max(1));
        let real = (self.sockets * self.cores_per_socket).min(core_count).max(1);
        let mut cpus = BitSet::new();
        for core in cores.iter().filter_map(|core| u32::try_from(core).ok()) {
            let core = core % real;
            for thread in 0..threads {
                cpus.insert(((core * threads + thread) % size) as usize);
            }
        }
        cpus
    }

    /// Maps abstract CPU IDs to kernel CPU IDs.
    fn kernel_ids(&self, cpus: &BitSet) -> BitSet {
        let mut kernel_ids = BitSet::new();
        let all = cpus.iter().filter_map(|at| self.order.get(at));
        all.for_each(|cpu| _ = kernel_ids.insert(*cpu as usize));
        kernel_ids
    }

    /// Returns the CPUs of a NUMA domain. The index wraps around.
    fn domain(&self, number: u32) -> BitSet {
        if self.domains.is_empty() {
            let cores = self.cores_per_socket as usize;
            let socket = (number % self.sockets.max(1)) as usize;
            let mut all = BitSet::new();
            (socket * cores..(socket + 1) * cores).for_each(|core| _ = all.insert(core));
            return self.kernel_ids(&self.cpus_of(&all, u32::MAX));
        }
        self.domains[number as usize % self.domains.len()].clone()
    }

    /// Widens `mask` to all NUMA domains that it intersects.
    fn whole_domains(&self, mask: &BitSet) -> BitSet {
        let mut whole = mask.clone();
        self.domains.iter().filter(|cpus| cpus.intersects(mask)).for_each(|cpus| {
            whole.union_with(cpus);
        });
        whole
    }

    fn mask(&self, cpus: &BitSet) -> String {
        let last = cpus.iter().last().and_then(|cpu| u32::try_from(cpu + 1).ok()).unwrap_or(0);
        let size = self.size().max(last);
        Bits::from_indices(size, cpus.iter().filter_map(|cpu| u32::try_from(cpu).ok())).to_hex()
    }
}

/// Allocated CPUs, with counts of whole and partial sockets and cores.
struct Granted {
    cpus: BitSet,
    whole_node: bool,
    sockets: u32,
    cores: u32,
    parts_of_sockets: u32,
    parts_of_cores: u32,
}

impl Granted {
    fn of(cpus: BitSet, topology: &Topology) -> Self {
        let size = topology.size();
        let mut all = Self {
            cpus,
            whole_node: true,
            sockets: 0,
            cores: 0,
            parts_of_sockets: 0,
            parts_of_cores: 0,
        };
        let mut next = 0;
        for _ in 0..topology.sockets {
            let (mut some, mut whole) = (false, true);
            for _ in 0..topology.cores_per_socket {
                let threads = (0..topology.threads_per_core.max(1)).filter(|_| {
                    next += 1;
                    all.cpus.contains(((next - 1) % size) as usize)
                });
                let threads = u32::try_from(threads.count()).unwrap_or(u32::MAX);
                some |= threads > 0;
                match threads == topology.threads_per_core.max(1) {
                    true => all.cores += 1,
                    false => {
                        whole = false;
                        all.parts_of_cores += u32::from(threads > 0);
                    }
                }
            }
            all.whole_node &= whole;
            all.sockets += u32::from(whole);
            all.parts_of_sockets += u32::from(!whole && some);
        }
        all
    }
}

impl Binding {
    /// Binds a batch script to all of its job's cores on the node.
    pub fn of_batch(topology: &Topology, cores: &BitSet, cores_said: u32) -> Self {
        let cpus = topology.kernel_ids(&topology.cpus_of(cores, cores_said));
        match cpus.is_empty() {
            true => Self::default(),
            false => Self { kind: bind::MASK, list: Some(topology.mask(&cpus)) },
        }
    }

    /// Resolves the binding of a step's tasks.
    ///
    /// # Errors
    /// A message for the user if the request cannot be satisfied.
    pub fn of_step(topology: &Topology, request: &BindRequest) -> Result<Self, String> {
        let mut kind = request.kind;
        if topology.one_thread {
            kind |= bind::ONE_THREAD;
        }
        let granted = Granted::of(topology.cpus_of(&request.cores, request.cores_said), topology);
        if kind & bind::BY_HAND != 0 {
            return explicit_binding(topology, request, kind, &granted);
        }
        if kind & bind::TO == 0 {
            let cpus = request.tasks.saturating_mul(request.cpus_per_task);
            kind |= match cpus {
                _ if cpus == granted.sockets && granted.parts_of_sockets == 0 => bind::SOCKETS,
                _ if cpus == granted.cores && granted.parts_of_cores == 0 => bind::CORES,
                _ if cpus as usize == granted.cpus.len() => bind::THREADS,
                _ => request.usual.0 & bind::TO,
            };
        }
        if kind & bind::TO == 0 {
            let list = topology.mask(&topology.kernel_ids(&granted.cpus));
            return Ok(Self { kind: kind | bind::MASK, list: Some(list) });
        }
        let layout = Layout {
            kind,
            tasks: request.tasks,
            cpus_per_task: request.cpus_per_task,
            tasks_per_core: request.tasks_per_core,
            tasks_per_socket: request.tasks_per_socket,
            threads_per_core: match (request.threads_per_core, kind & bind::ONE_THREAD) {
                (0, 0) => 0,
                (0, _) => 1,
                (given, _) => given,
            },
            distribution: request.distribution,
            in_blocks: request.usual.1,
        };
        let Some(masks) = lay_out(topology, &layout, &granted.cpus) else {
            if request.overcommit {
                let list = topology.mask(&topology.kernel_ids(&granted.cpus));
                return Ok(Self { kind: kind & bind::VERBOSE | bind::MASK, list: Some(list) });
            }
            return Err("the step has too few CPUs for its tasks".into());
        };
        let mask = |cpus: &BitSet| {
            let cpus = topology.kernel_ids(cpus);
            let cpus = if kind & bind::DOMAINS == 0 { cpus } else { topology.whole_domains(&cpus) };
            topology.mask(&cpus)
        };
        let list: Vec<String> = masks.iter().map(mask).collect();
        Ok(Self { kind: kind & !bind::TO | bind::MASK, list: Some(list.join(",")) })
    }

    /// Returns the CPUs of the task with this local ID; `None` if unbound.
    pub fn cpus(&self, topology: &Topology, task: u32) -> Option<BitSet> {
        if self.kind & bind::NONE != 0 {
            return None;
        }
        if self.kind & bind::RANK != 0 {
            return Some(one(task % topology.size()));
        }
        if self.kind & bind::DOMAIN_RANK != 0 {
            return Some(topology.domain(task));
        }
        let items: Vec<&str> = self.list.as_deref()?.split(',').collect();
        let item = items.get(task as usize % items.len())?;
        match self.kind & bind::BY_HAND {
            bind::MASK => mask_of(item),
            bind::MAP => number_of(item).map(one),
            bind::DOMAIN_MAP => number_of(item).map(|domain| topology.domain(domain)),
            bind::DOMAIN_MASK => {
                let mut cpus = BitSet::new();
                for domain in mask_of(item)?.iter().filter_map(|at| u32::try_from(at).ok()) {
                    cpus.union_with(&topology.domain(domain));
                }
                Some(cpus)
            }
            _ => None,
        }
    }

    /// Returns the task's `--cpu-bind=verbose` line, if requested.
    pub fn said(
        &self,
        node: &str,
        (task, local, pid): (u32, u32, u32),
        cpus: &BitSet,
    ) -> Option<String> {
        if self.kind & bind::VERBOSE == 0 {
            return None;
        }
        let kinds = [
            (bind::RANK, "RANK"),
            (bind::MAP, "MAP "),
            (bind::MASK, "MASK"),
            (bind::DOMAIN_RANK, "LDRANK"),
            (bind::DOMAIN_MAP, "LDMAP "),
            (bind::DOMAIN_MASK, "LDMASK"),
        ];
        let found = kinds.iter().find(|(bit, _)| self.kind & bit != 0);
        let (name, action) = match found {
            _ if self.kind & bind::NONE != 0 => ("NONE", ""),
            Some((_, name)) => (*name, " set"),
            None => ("NULL", ""),
        };
        let mask = short_mask(cpus);
        Some(format!(
            "cpu-bind={name} - {node}, task {task:>2} {local:>2} [{pid}]: mask 0x{mask}{action}"
        ))
    }

    /// Returns the `SLURM_CPU_BIND*` variables; empty without a binding.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        if self.kind == 0 {
            return Vec::new();
        }
        let verbose = if self.kind & bind::VERBOSE != 0 { "verbose" } else { "quiet" };
        let first = |words: &[(u32, &'static str)]| {
            words.iter().find(|(bit, _)| self.kind & bit != 0).map(|(_, word)| *word)
        };
        let words: Vec<&str> = [first(&GRANULARITY_KEYWORDS), first(&EXPLICIT_KEYWORDS)]
            .into_iter()
            .flatten()
            .collect();
        let (kind, list) = (words.join(","), self.list.clone().unwrap_or_default());
        let whole = match kind.is_empty() {
            true => verbose.to_owned(),
            false => format!("{verbose},{kind}{list}"),
        };
        vec![
            ("SLURM_CPU_BIND", whole),
            ("SLURM_CPU_BIND_LIST", list),
            ("SLURM_CPU_BIND_TYPE", kind),
            ("SLURM_CPU_BIND_VERBOSE", verbose.to_owned()),
        ]
    }
}

/// Resolves an explicit binding, which must stay within the allocation.
fn explicit_binding(
    topology: &Topology,
    request: &BindRequest,
    kind: u32,
    granted: &Granted,
) -> Result<Binding, String> {
    let own = topology.kernel_ids(&granted.cpus);
    let mask = topology.mask(&own);
    let outside =
        || format!("CPU binding outside of job step allocation, allocated CPUs are: {mask}.");
    if kind & (bind::MAP | bind::MASK) == 0 {
        if granted.whole_node {
            return Ok(Binding { kind, list: request.list.clone() });
        }
        if kind & bind::NONE == 0 {
            return Err(format!("Entire node must be allocated for {}", words(kind)));
        }
        // `none` still confines tasks to the allocation.
        let kind = kind & !bind::BY_HAND | bind::MASK;
        return Ok(Binding { kind, list: Some(mask) });
    }
    let list = request.list.as_deref().filter(|list| !list.is_empty());
    let list = list.ok_or("No list of CPUs was given to --cpu-bind")?;
    let inside = |item: &str| match kind & bind::MAP != 0 {
        true => number_of(item).filter(|cpu| own.contains(*cpu as usize)).map(|_| item.to_owned()),
        false => mask_of(item).filter(|mask| mask.is_subset(&own)).map(|mask| short_mask(&mask)),
    };
    let items: Option<Vec<String>> = list.split(',').map(inside).collect();
    let items = items.ok_or_else(outside)?;
    Ok(Binding { kind, list: Some(items.join(",")) })
}

/// Formats binding bits as `--cpu-bind` keywords.
fn words(kind: u32) -> String {
    let all = GRANULARITY_KEYWORDS
        .iter()
        .chain(&EXPLICIT_KEYWORDS)
        .chain(&[(bind::ONE_THREAD, "one_thread")]);
    let words = all.filter(|(bit, _)| kind & bit != 0).map(|(_, word)| word.trim_end_matches(':'));
    words.collect::<Vec<_>>().join(",")
}

fn one(cpu: u32) -> BitSet {
    let mut cpus = BitSet::new();
    cpus.insert((cpu % CPUS_MAX) as usize);
    cpus
}

fn number_of(text: &str) -> Option<u32> {
    let number = match text.strip_prefix("0x") {
        Some(digits) => u32::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    };
    number.filter(|number| *number < CPUS_MAX)
}

/// Parses a hexadecimal mask with an optional `0x` prefix.
pub fn mask_of(text: &str) -> Option<BitSet> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    if digits.is_empty() || digits.len() > (CPUS_MAX / 4) as usize {
        return None;
    }
    let mut cpus = BitSet::new();
    for (at, digit) in digits.chars().rev().enumerate() {
        let digit = digit.to_digit(16)?;
        (0..4).filter(|bit| digit >> bit & 1 == 1).for_each(|bit| _ = cpus.insert(at * 4 + bit));
    }
    Some(cpus)
}

/// A mask without leading zeros and prefix.
pub(crate) fn short_mask(cpus: &BitSet) -> String {
    let size = cpus.iter().last().map_or(1, |last| last + 1);
    let size = u32::try_from(size).unwrap_or(CPUS_MAX);
    let bits = Bits::from_indices(size, cpus.iter().filter_map(|cpu| u32::try_from(cpu).ok()));
    bits.to_hex().trim_start_matches("0x").to_owned()
}

// Released names.
#[doc(hidden)]
pub use self::BindRequest as Wish;

#[cfg(test)]
mod tests {
    use super::*;

    /// Two sockets of two cores of two threads, whose second threads are numbered last.
    fn topology() -> Topology {
        Topology {
            sockets: 2,
            cores_per_socket: 2,
            threads_per_core: 2,
            one_thread: false,
            order: vec![0, 4, 1, 5, 2, 6, 3, 7],
            domains: Vec::new(),
        }
    }

    fn request(cores: &[usize], tasks: u32, cpus_per_task: u32) -> BindRequest {
        let mut set = BitSet::new();
        cores.iter().for_each(|core| _ = set.insert(*core));
        BindRequest { tasks, cpus_per_task, cores: set, cores_said: 4, ..BindRequest::default() }
    }

    fn list(request: &BindRequest) -> Result<String, String> {
        Binding::of_step(&topology(), request).map(|binding| binding.list.unwrap_or_default())
    }

    #[test]
    fn tasks_that_fill_cores_or_sockets_are_bound_to_them() {
        assert_eq!(list(&request(&[0, 2], 2, 1)), Ok("0x11,0x44".into()), "a core for each");
        assert_eq!(
            list(&request(&[0, 1, 2, 3], 2, 1)),
            Ok("0x33,0xCC".into()),
            "a socket for each"
        );
        assert_eq!(list(&request(&[0], 2, 1)), Ok("0x01,0x10".into()), "a thread for each");
        assert_eq!(list(&request(&[0, 1, 2], 1, 1)), Ok("0x77".into()), "all for one");
    }

    #[test]
    fn granularity_can_be_requested() {
        let with =
            |kind, distribution| BindRequest { kind, distribution, ..request(&[0, 1, 2, 3], 2, 1) };
        assert_eq!(list(&with(bind::CORES, 0)), Ok("0x11,0x44".into()));
        assert_eq!(list(&with(bind::CORES, 0x22)), Ok("0x11,0x22".into()), "in blocks");
        assert_eq!(list(&with(bind::THREADS, 0x22)), Ok("0x01,0x10".into()));
        assert_eq!(list(&with(bind::SOCKETS, 0x22)), Ok("0x33,0x33".into()));
        let two = BindRequest {
            distribution: 0x32,
            ..BindRequest { kind: bind::CORES, ..request(&[0, 1, 2, 3], 1, 2) }
        };
        assert_eq!(list(&two), Ok("0x55".into()), "fcyclic spreads one task over sockets");
    }

    #[test]
    fn lists_stay_within_what_is_granted() {
        let with = |kind, list: &str| BindRequest {
            kind,
            list: Some(list.into()),
            ..request(&[0, 1], 2, 1)
        };
        assert_eq!(list(&with(bind::MAP, "0,5")), Ok("0,5".into()));
        assert!(list(&with(bind::MAP, "0,2")).unwrap_err().contains("allocated CPUs are: 0x33."));
        assert_eq!(list(&with(bind::MASK, "0x3,11")), Ok("3,11".into()));
        assert!(list(&with(bind::MASK, "0x7")).is_err());
        let rank = list(&with(bind::RANK, "")).unwrap_err();
        assert_eq!(rank, "Entire node must be allocated for rank");
        assert_eq!(list(&with(bind::NONE, "")), Ok("0x33".into()), "confined to the allocation");
        let whole = BindRequest { kind: bind::NONE, ..request(&[0, 1, 2, 3], 1, 1) };
        let binding = Binding::of_step(&topology(), &whole).unwrap();
        assert_eq!((binding.kind, binding.cpus(&topology(), 0)), (bind::NONE, None));
    }

    #[test]
    fn cpu_ids_wrap_on_a_smaller_machine() {
        let small = Topology { order: vec![0, 1], ..topology() };
        let binding = Binding::of_step(&small, &request(&[3], 1, 1)).unwrap();
        let cpus: Vec<usize> = binding.cpus(&small, 0).unwrap().iter().collect();
        assert_eq!(cpus, [0, 1]);
    }

    #[test]
    fn each_task_finds_its_own_item() {
        let binding = |kind, list: &str| Binding { kind, list: Some(list.into()) };
        let cpus = |binding: &Binding, task| {
            binding.cpus(&topology(), task).map(|cpus| cpus.iter().collect::<Vec<usize>>())
        };
        let masks = binding(bind::MASK, "0x1,0x12");
        assert_eq!(
            [0, 1, 2].map(|task| cpus(&masks, task)),
            [vec![0], vec![1, 4], vec![0]].map(Some)
        );
        assert_eq!(cpus(&binding(bind::MAP, "0x3"), 5), Some(vec![3]));
        assert_eq!(cpus(&binding(bind::DOMAIN_MAP, "1"), 0), Some(vec![2, 3, 6, 7]));
        assert_eq!(cpus(&binding(bind::DOMAIN_MASK, "0x3"), 0), Some((0..8).collect()));
        assert_eq!(cpus(&binding(bind::MASK, "xyz"), 0), None);
        assert_eq!(cpus(&Binding::default(), 0), None);
    }

    #[test]
    fn binding_is_exported_and_reported() {
        let binding = Binding { kind: bind::VERBOSE | bind::MASK, list: Some("0x01,0x10".into()) };
        let variables: Vec<String> =
            binding.variables().into_iter().map(|(key, value)| format!("{key}={value}")).collect();
        let expected = [
            "SLURM_CPU_BIND=verbose,mask_cpu:0x01,0x10",
            "SLURM_CPU_BIND_LIST=0x01,0x10",
            "SLURM_CPU_BIND_TYPE=mask_cpu:",
            "SLURM_CPU_BIND_VERBOSE=verbose",
        ];
        assert_eq!(variables, expected);
        let cpus = binding.cpus(&topology(), 1).unwrap();
        let said = binding.said("n1", (3, 1, 77), &cpus).unwrap();
        assert_eq!(said, "cpu-bind=MASK - n1, task  3  1 [77]: mask 0x10 set");
        assert_eq!(Binding::default().variables(), []);
    }
}
