//! From `--cpu-bind` and a step's cores to a [`Binding`], as task/affinity decides it.

use flurm_base::BitSet;

use super::cpu_layout::lay_out;
use super::mask::{mask_of, number_of, short_mask};
use super::{Binding, NodeCpus, Topology, bind};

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

/// Why a step's tasks cannot be bound. srun shows the message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BindError {
    /// A map or mask names a CPU outside this mask of the step's.
    #[error("CPU binding outside of job step allocation, allocated CPUs are: {0}.")]
    OutsideAllocation(String),
    /// The binding with these keywords could use any CPU of the node.
    #[error("Entire node must be allocated for {0}")]
    NeedsWholeNode(String),
    /// A map or mask binding has no list.
    #[error("No list of CPUs was given to --cpu-bind")]
    NoList,
    /// The tasks do not fit on the step's CPUs.
    #[error("{}", Self::TOO_FEW_CPUS)]
    TooFewCpus,
}

impl BindError {
    /// The message of [`Self::TooFewCpus`].
    pub const TOO_FEW_CPUS: &str = "the step has too few CPUs for its tasks";
}

impl Binding {
    /// Binds a batch script to all of its job's cores, on a node of `core_count` cores.
    pub fn of_batch(topology: &Topology, cores: &BitSet, core_count: u32) -> Self {
        let cores = cores.iter().map(|core| core % core_count.max(1) as usize).collect();
        let cpus = NodeCpus::from(topology).cpus_of(&cores);
        match cpus.is_empty() {
            true => Self::default(),
            false => Self { kind: bind::MASK, list: Some(topology.mask(&cpus)) },
        }
    }

    /// [`Self::resolve`] for a node that is configured as its machine is built.
    ///
    /// # Errors
    /// The message of a [`BindError`].
    pub fn of_step(topology: &Topology, request: &BindRequest) -> Result<Self, String> {
        Self::resolve(&topology.into(), request).map_err(|error| error.to_string())
    }

    /// Resolves the binding of a step's tasks on one node.
    ///
    /// # Errors
    /// The request cannot be satisfied with the step's cores.
    pub fn resolve(node: &NodeCpus<'_>, request: &BindRequest) -> Result<Self, BindError> {
        let machine = node.machine;
        let mut kind = request.kind | if machine.one_thread { bind::ONE_THREAD } else { 0 };
        let allocated = node.abstract_cpus(&request.cores);
        let kernel_ids = |cpus: &BitSet| match request.kind & bind::DOMAINS {
            0 => machine.kernel_ids(cpus),
            _ => machine.whole_domains(&machine.kernel_ids(cpus)),
        };
        let own = kernel_ids(&allocated);
        let confined = |kind: u32| Self {
            kind: kind & !bind::BY_HAND | bind::MASK,
            list: Some(machine.mask(&own)),
        };
        if kind & (bind::MAP | bind::MASK) != 0 {
            return Ok(Self { kind, list: Some(checked_list(machine, request, &own)?) });
        }
        if kind & bind::BY_HAND != 0 {
            let has_node = allocated.len() >= machine.size().min(machine.counts().iter().product());
            return match has_node || node.core_spec.is_some() {
                true => Ok(Self { kind, list: request.list.clone() }),
                false if kind & bind::NONE != 0 => Ok(confined(kind)),
                false => Err(BindError::NeedsWholeNode(bind::describe(kind))),
            };
        }
        if kind & bind::TO == 0 {
            kind |= matching_unit(node, request, &allocated).unwrap_or(request.usual.0 & bind::TO);
        }
        if kind & bind::TO == 0 {
            return Ok(confined(kind));
        }
        let Some(masks) = lay_out(node, request, kind, &allocated) else {
            return request.overcommit.then(|| confined(kind)).ok_or(BindError::TooFewCpus);
        };
        let list: Vec<String> = masks.iter().map(|cpus| machine.mask(&kernel_ids(cpus))).collect();
        Ok(Self { kind: kind & !bind::TO | bind::MASK, list: Some(list.join(",")) })
    }
}

/// Returns the largest unit of which the step has exactly as many as its tasks have CPUs. A unit
/// that is partly allocated rules its kind out, unless the job has specialized threads.
fn matching_unit(node: &NodeCpus<'_>, request: &BindRequest, allocated: &BitSet) -> Option<u32> {
    let [sockets, cores, threads] = node.machine.counts();
    let all = 0..sockets * cores * threads;
    let held: Vec<bool> = all.map(|cpu| allocated.contains(cpu % node.machine.size())).collect();
    let wanted = request.tasks.saturating_mul(request.cpus_per_task) as usize;
    let matches = |width: usize| {
        let mut units = held.chunks(width).filter(|unit| unit.contains(&true));
        units.clone().count() == wanted
            && (node.specialized_threads() > 0 || units.all(|unit| !unit.contains(&false)))
    };
    let units = [(bind::SOCKETS, cores * threads), (bind::CORES, threads), (bind::THREADS, 1)];
    units.into_iter().find(|(_, width)| matches(*width)).map(|(unit, _)| unit)
}

/// Checks that a map or mask list stays within `own`, and normalizes masks. An empty mask stands
/// for all of `own`.
fn checked_list(
    machine: &Topology,
    request: &BindRequest,
    own: &BitSet,
) -> Result<String, BindError> {
    let list = request.list.as_deref().filter(|list| !list.is_empty()).ok_or(BindError::NoList)?;
    let checked = |item: &str| {
        if request.kind & bind::MASK == 0 {
            return own.contains(number_of(item)? as usize).then(|| item.to_owned());
        }
        let mask = mask_of(item).filter(|mask| mask.is_subset(own))?;
        Some(short_mask(if mask.is_empty() { own } else { &mask }))
    };
    let items: Option<Vec<String>> = list.split_terminator(',').map(checked).collect();
    Ok(items.ok_or_else(|| BindError::OutsideAllocation(machine.mask(own)))?.join(","))
}
