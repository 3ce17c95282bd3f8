//! CPU affinity of batch scripts and tasks (task/affinity), from the cores in a credential.

use flurm_base::BitSet;
use flurm_conf::Conf;
use flurm_model::shape::task::{BindError, BindRequest, Binding, NodeCpus, bind};
use flurm_wire::launch_fields::task_cpus_of;
use flurm_wire::records::{CredentialBody, LaunchTasks, Runs};
use flurm_wire::{INTERACTIVE_STEP, NO_VAL16};

use super::LocalNode;

/// `TaskPluginParam` bits that select a default binding (slurm.h, `CPU_AUTO_BIND_*`).
const AUTO: [(u64, u32); 3] =
    [(0x4000, bind::THREADS), (0x1_0000, bind::CORES), (0x2_0000, bind::SOCKETS)];
/// `CR_CORE_DEFAULT_DIST_BLOCK` among `SelectTypeParameters`.
const BLOCKS: u16 = 1 << 12;

/// Returns whether task/affinity is enabled.
pub(super) fn binds(conf: &Conf) -> bool {
    conf.text("TaskPlugin").split(',').any(|name| name.trim().ends_with("affinity"))
}

/// Returns the cores that a credential allocates on the job's node with index `node`, and that
/// node's core count.
pub(super) fn granted(body: &CredentialBody, node: usize, of_step: bool) -> (BitSet, u32) {
    let runs = &body.cores;
    let shapes = runs.sockets_per_node.iter().zip(&runs.cores_per_socket);
    let counts = shapes.map(|(sockets, cores)| u32::from(*sockets) * u32::from(*cores));
    let mut each = counts.zip(&runs.sock_core_rep_count).flat_map(|(count, nodes)| {
        std::iter::repeat_n(count, usize::try_from(*nodes).unwrap_or(usize::MAX))
    });
    let first = each.by_ref().take(node).fold(0_u32, u32::saturating_add);
    let count = each.next().unwrap_or(0);
    let bits = if of_step { &body.step_core_bitmap } else { &body.job_core_bitmap };
    let mut cores = BitSet::new();
    let own = bits.iter().flat_map(|bits| bits.iter());
    let own = own.filter_map(|core| core.checked_sub(first)).filter(|core| *core < count);
    own.for_each(|core| _ = cores.insert(core as usize));
    if flurm_base::planted::is("host_binds_to_the_first_cores") {
        return (BitSet::full(cores.len()), count);
    }
    (cores, count)
}

/// Returns a step's `SLURM_CPUS_ON_NODE` on the job's node with index `node`.
pub(super) fn step_cpus(local: &LocalNode<'_>, body: &CredentialBody, node: u32) -> u32 {
    let (cores, count) = granted(body, node as usize, true);
    let each = u32::from(local.node.cpus).checked_div(count).unwrap_or(1).max(1);
    u32::try_from(cores.len()).unwrap_or(u32::MAX).max(1).saturating_mul(each)
}

/// Returns the kernel CPU IDs of the job's or step's cores on the job's node with index `node`.
pub(super) fn granted_cpus(
    local: &LocalNode<'_>,
    body: &CredentialBody,
    node: usize,
    of_step: bool,
) -> BitSet {
    local.cpus().cpus_of(&granted(body, node, of_step).0)
}

/// Returns the node's CPUs with the job's core specialization.
fn specialized<'a>(local: &'a LocalNode<'_>, body: &CredentialBody) -> NodeCpus<'a> {
    let mut cpus = local.cpus();
    cpus.core_spec = Some(body.job_core_spec).filter(|spec| *spec < NO_VAL16);
    cpus
}

/// Returns the CPU affinity of a batch script on the job's node with index `node`; empty if unbound.
pub(super) fn of_batch(local: &LocalNode<'_>, body: &CredentialBody, node: usize) -> BitSet {
    if !binds(local.conf) {
        return BitSet::new();
    }
    specialized(local, body).cpus_of(&granted(body, node, false).0)
}

/// Returns the binding that a step asks for, or else that of `TaskPluginParam`.
fn requested(launch: &LaunchTasks, param: u64) -> Binding {
    if super::step::uses_whole_job(launch) {
        return Binding { kind: bind::NONE, list: None };
    }
    let mut kind = u32::from(launch.cpu_bind_type);
    if kind & !bind::VERBOSE == 0 {
        // srun forwards the default in a field of 16 bits.
        kind |= u32::try_from(param & 0xffff).unwrap_or(0);
    }
    Binding { kind, list: launch.cpu_bind.clone() }
}

/// Returns a step's binding and each task's CPU affinity (empty if unbound), given this node's
/// indices in the job and in the step.
///
/// # Errors
/// `--cpu-bind` cannot be satisfied.
pub(super) fn of_step(
    local: &LocalNode<'_>,
    launch: &LaunchTasks,
    body: &CredentialBody,
    (in_job, in_step): (usize, u32),
    tasks: usize,
) -> Result<(Binding, Vec<BitSet>), BindError> {
    let param = local.conf.number("TaskPluginParam").unwrap_or(0);
    let requested_binding = requested(launch, param);
    if !binds(local.conf) || launch.step_id.step_id == INTERACTIVE_STEP {
        return Ok((requested_binding, Vec::new()));
    }
    let (cores, cores_said) = granted(body, in_job, true);
    let auto = AUTO.iter().find(|(bit, _)| param & bit != 0).map_or(0, |(_, to)| *to);
    let given = |value: u16| if value >= NO_VAL16 { 0 } else { value.into() };
    // With `--cpus-per-gpu`, the controller decides the CPUs per task of each node.
    let of_nodes =
        Runs { values: launch.cpt_compact_array.clone(), repeats: launch.cpt_compact_reps.clone() };
    let decided = of_nodes.at(in_step).or_else(|| task_cpus_of(body).at(in_step));
    let request = BindRequest {
        kind: requested_binding.kind,
        list: requested_binding.list,
        tasks: u32::try_from(tasks).unwrap_or(u32::MAX),
        cpus_per_task: decided.unwrap_or(launch.cpus_per_task).max(1).into(),
        tasks_per_core: given(launch.ntasks_per_core),
        tasks_per_socket: given(launch.ntasks_per_socket),
        threads_per_core: given(launch.threads_per_core),
        distribution: launch.task_dist,
        overcommit: launch.flags & crate::step::launch_flags::OVERCOMMIT != 0,
        cores,
        cores_said,
        usual: (auto, local.conf.select_type_parameters & BLOCKS != 0),
    };
    let binding = Binding::resolve(&specialized(local, body), &request)?;
    let mut cpus = binding.masks(local.topology, tasks);
    if binding.kind & bind::VERBOSE != 0 && binding.kind & bind::NONE != 0 {
        // The report shows the CPUs that an unbound task may use.
        cpus.fill(local.topology.order.iter().map(|cpu| *cpu as usize).collect());
    }
    Ok((binding, cpus))
}
