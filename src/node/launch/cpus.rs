//! CPU affinity of batch scripts and tasks (task/affinity), from the cores in a credential.

use flurm_base::BitSet;
use flurm_conf::Conf;
use flurm_wire::NO_VAL16;
use flurm_wire::records::{CredentialBody, LaunchTasks};

use super::LocalNode;
use crate::binding::{BindRequest, Binding, bind};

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
    let topology = local.topology;
    let each = if topology.one_thread { 1 } else { topology.threads_per_core };
    let (cores, _) = granted(body, node as usize, true);
    u32::try_from(cores.len()).unwrap_or(u32::MAX).saturating_mul(each).max(1)
}

/// Returns the kernel CPU IDs of the job's or step's cores on the job's node with index `node`.
pub(super) fn granted_cpus(
    local: &LocalNode<'_>,
    body: &CredentialBody,
    node: usize,
    of_step: bool,
) -> BitSet {
    let (cores, count) = granted(body, node, of_step);
    let topology = local.topology;
    Binding::of_batch(topology, &cores, count).cpus(topology, 0).unwrap_or_default()
}

/// Returns the CPU affinity of a batch script; empty if unbound.
pub(super) fn of_batch(local: &LocalNode<'_>, body: &CredentialBody) -> BitSet {
    if !binds(local.conf) {
        return BitSet::new();
    }
    // The script runs on the first node of its job.
    granted_cpus(local, body, 0, false)
}

/// Returns a step's binding and each task's CPU affinity (empty if unbound).
///
/// # Errors
/// A message for the user if `--cpu-bind` cannot be satisfied.
pub(super) fn of_step(
    local: &LocalNode<'_>,
    launch: &LaunchTasks,
    body: &CredentialBody,
    node: usize,
    tasks: usize,
) -> Result<(Binding, Vec<BitSet>), String> {
    let conf = local.conf;
    let kind = u32::from(launch.cpu_bind_type);
    if !binds(conf) {
        return Ok((Binding { kind, list: launch.cpu_bind.clone() }, Vec::new()));
    }
    let (cores, cores_said) = granted(body, node, true);
    let tasks = u32::try_from(tasks).unwrap_or(u32::MAX);
    let param = conf.number("TaskPluginParam").unwrap_or(0);
    let named = param & u64::from(bind::TO | bind::NONE | bind::VERBOSE);
    let usual = if kind == 0 { u32::try_from(named).unwrap_or(0) } else { 0 };
    let auto = AUTO.iter().find(|(bit, _)| param & bit != 0).map_or(0, |(_, to)| *to);
    let given = |value: u16| if value == NO_VAL16 || value == u16::MAX { 0 } else { value.into() };
    let topology = local.topology;
    let binding = Binding::of_step(
        topology,
        &BindRequest {
            kind: kind | usual,
            list: launch.cpu_bind.clone(),
            tasks,
            cpus_per_task: u32::from(launch.cpus_per_task.max(1)),
            tasks_per_core: given(launch.ntasks_per_core),
            tasks_per_socket: given(launch.ntasks_per_socket),
            threads_per_core: given(launch.threads_per_core),
            distribution: launch.task_dist,
            overcommit: launch.flags & crate::step::launch_flags::OVERCOMMIT != 0,
            cores,
            cores_said,
            usual: (auto, conf.select_type_parameters & BLOCKS != 0),
        },
    )?;
    let cpus = (0..tasks).map(|task| binding.cpus(topology, task).unwrap_or_default()).collect();
    Ok((binding, cpus))
}
