//! The devices that a credential grants on this node, and their variables.

use std::collections::BTreeMap;

use flurm_base::{AttemptId, BitSet};
use flurm_model::is_shared_gres;
use flurm_model::shape::task::{DeviceBind, DeviceKind, DeviceShare, Scope, Variables};
use flurm_wire::launch_fields::gres_plugin_id;
use flurm_wire::records::{CredentialBody, LaunchTasks};
use flurm_wire::{Bits, INTERACTIVE_STEP, Release};

use super::{LaunchError, LocalNode, StepRequest, step};
use crate::access::index_in;
use crate::devices::{CLOSEST_GPU, CLOSEST_NIC, TaskDevices};
use crate::programs::JobFacts;
use crate::step::launch_flags;

/// One entry of a credential's GRES list, on one node.
struct Entry<'a> {
    plugin_id: u32,
    count: Option<&'a u64>,
    devices: Option<&'a Option<Bits>>,
    /// The units of a shared GRES on each of the node's devices.
    amounts: Option<&'a Option<Vec<u64>>>,
}

/// The GRES of a job or step on one node.
pub(super) struct Grant<'a>(Vec<Entry<'a>>);

impl<'a> Grant<'a> {
    /// The job's GRES on its node with index `node`.
    pub(super) fn of_job(body: &'a CredentialBody, node: usize) -> Self {
        let entries = body.job_gres_list.iter().map(|state| Entry {
            plugin_id: state.plugin_id,
            count: state.nodes.gres_cnt_node_alloc.iter().flatten().nth(node),
            devices: state.nodes.gres_bit_alloc.iter().flatten().nth(node),
            amounts: state.nodes.gres_per_bit_alloc.get(node),
        });
        Self(entries.collect())
    }

    /// The step's GRES on the job's node with index `node`.
    pub(super) fn of_step(body: &'a CredentialBody, node: usize) -> Self {
        let entries = body.step_gres_list.iter().map(|state| Entry {
            plugin_id: state.plugin_id,
            count: state.nodes.gres_cnt_node_alloc.iter().flatten().nth(node),
            devices: state.nodes.gres_bit_alloc.iter().flatten().nth(node),
            amounts: state.nodes.gres_per_bit_alloc.get(node),
        });
        Self(entries.collect())
    }

    /// The GRES that the tasks of `launch` may use.
    pub(super) fn of_launch(launch: &LaunchTasks, body: &'a CredentialBody, node: usize) -> Self {
        if step::uses_whole_job(launch) {
            Self::of_job(body, node)
        } else {
            Self::of_step(body, node)
        }
    }

    /// Returns the indices of the accessible devices. A share of a GPU gives access to that GPU.
    pub(super) fn devices(&self, plugin_id: u32) -> Vec<u32> {
        let shared = ["mps", "shard"].map(gres_plugin_id).into_iter();
        let ids = shared.filter(|_| plugin_id == gres_plugin_id("gpu")).chain([plugin_id]);
        ids.flat_map(|id| self.amounts(id).into_keys()).collect()
    }

    /// Returns whether it includes a device that the node does not have.
    fn has_missing_device(&self, local: &LocalNode<'_>) -> bool {
        let lacks = |name: &String| local.gres.lacks(name, &self.devices(gres_plugin_id(name)));
        local.conf.gres_types.iter().any(lacks)
    }

    fn entries(&self, plugin_id: u32) -> impl Iterator<Item = &Entry<'a>> {
        self.0.iter().filter(move |entry| entry.plugin_id == plugin_id)
    }

    fn count(&self, name: &str) -> Option<u64> {
        let counts = self.entries(gres_plugin_id(name)).map(|it| it.count.copied().unwrap_or(0));
        counts.reduce(u64::saturating_add)
    }

    /// Returns the units on each device. Credentials before 23.11 have only their sum.
    fn amounts(&self, plugin_id: u32) -> BTreeMap<u32, u64> {
        let mut amounts = BTreeMap::<u32, u64>::new();
        for entry in self.entries(plugin_id) {
            let devices: Vec<u32> =
                entry.devices.into_iter().flatten().flat_map(Bits::iter).collect();
            for device in &devices {
                let given = entry.amounts.and_then(|all| all.as_ref()?.get(*device as usize));
                let even = entry.count.map_or(1, |count| count.div_ceil(devices.len() as u64));
                let sum = amounts.entry(*device).or_default();
                *sum = sum.saturating_add(given.copied().unwrap_or(even));
            }
        }
        if flurm_base::planted::is("host_numbers_devices_anew") {
            return (0..).zip(amounts.into_values()).collect();
        }
        amounts
    }

    /// Returns the name and share of each GRES in `GresTypes` that has variables.
    fn shares(&self, local: &LocalNode<'_>) -> (Vec<&'static str>, Vec<DeviceShare>) {
        let is_known = |name: &str| {
            local.conf.gres_types.iter().any(|known| known == name) || self.count(name).is_some()
        };
        let share = |(kind, name): (DeviceKind, &'static str)| {
            let mut share = local.gres.share(kind, name, &local.cpus());
            share.constrained = local.cgroup.constrains_devices();
            share.count = self.count(name);
            for (index, units) in self.amounts(gres_plugin_id(name)) {
                let units = if is_shared_gres(name) { units } else { 1 };
                share.amounts.insert(local.gres.driver_number(kind, index), units);
            }
            (name, share)
        };
        DeviceKind::ALL.into_iter().filter(|(_, name)| is_known(name)).map(share).unzip()
    }

    /// Sets the variables of the granted devices, and unsets those of other GRES.
    pub(super) fn export(
        &self,
        local: &LocalNode<'_>,
        (scope, client): (Scope, Release),
        variables: &mut Variables,
    ) {
        DeviceShare::export_all(&self.shares(local).1, scope, variables);
        if client < Release::V23_02 {
            // 22.05 also counts GPUs that have no device file.
            variables.set_some("SLURM_GPUS_ON_NODE", self.count("gpu").filter(|it| *it > 0));
        }
    }
}

/// Returns whether a job has been allocated a device that this node does not have.
pub fn lacks_devices(local: &LocalNode<'_>, body: &CredentialBody) -> bool {
    let index = index_in(body.job_hostlist.as_deref(), &local.node.name);
    index.is_ok_and(|index| Grant::of_job(body, index).has_missing_device(local))
}

/// Returns the job attributes for `Prolog` and `Epilog`. GPUs keep their node-wide indices, because
/// these programs see all devices.
pub fn job_facts(
    local: &LocalNode<'_>,
    body: &CredentialBody,
    attempt: AttemptId,
    work_dir: &str,
) -> JobFacts {
    let mut facts = JobFacts::of(body, attempt, work_dir);
    let index = index_in(body.job_hostlist.as_deref(), &local.node.name);
    let (_, mut shares) = Grant::of_job(body, index.unwrap_or(0)).shares(local);
    shares.retain(|share| share.kind != DeviceKind::Nic);
    shares.iter_mut().for_each(|share| share.constrained = false);
    let mut variables = Variables::default();
    DeviceShare::export_all(&shares, Scope::Job, &mut variables);
    variables.unset("SLURM_GPUS_ON_NODE");
    facts.named.extend(variables.values().map(|(key, value)| (key.to_owned(), value.to_owned())));
    facts
}

/// Adds a step's device variables to `variables`, and returns those of each task; empty if the
/// step binds no devices. `cpus` holds the masks of bound tasks.
///
/// # Errors
/// `--tres-bind` has an unknown rule, or a device is missing.
pub(super) fn of_step(
    local: &LocalNode<'_>,
    request: StepRequest<'_>,
    node: usize,
    (tasks, cpus): (usize, &[BitSet]),
    variables: &mut Variables,
) -> Result<Vec<TaskDevices>, LaunchError> {
    let StepRequest { launch, credential: body, release, .. } = request;
    let is_interactive = launch.step_id.step_id == INTERACTIVE_STEP;
    // An external launcher has no devices of its own, so with a binding its variables name none.
    let of_step = match step::uses_whole_job(launch) {
        true => Grant(Vec::new()),
        false => Grant::of_step(body, node),
    };
    if of_step.has_missing_device(local) {
        return Err(LaunchError::Unsupported("a step on a device that is missing"));
    }
    // Before 25.11, a task that is alone on its node keeps all devices, whatever binding it inherits.
    let binds = !is_interactive && (tasks > 1 || release >= Release::V25_11);
    let given = launch.tres_bind.as_ref().filter(|_| binds || is_interactive);
    variables.set_some("SLURMD_TRES_BIND", given);
    let Some(bindings) = bindings(launch, &of_step, release).filter(|_| binds) else {
        let scope = if is_interactive { Scope::Job } else { Scope::Step };
        Grant::of_launch(launch, body, node).export(local, (scope, release), variables);
        return Ok(Vec::new());
    };
    of_step.export(local, (Scope::Step, release), variables);
    let mut all = vec![(Variables::default(), Vec::new()); tasks];
    let (names, shares) = of_step.shares(local);
    for (name, mut share) in names.into_iter().zip(shares).filter(|it| !it.1.amounts.is_empty()) {
        // A step that binds one GRES gets no device lists for those that it does not bind.
        share.hide(Scope::Step, variables);
        let Some(text) = DeviceBind::find(bindings, name) else { continue };
        let bind = DeviceBind::parse(text, is_shared_gres(name));
        let bind = bind.ok_or(LaunchError::Unsupported("this rule of --tres-bind"))?;
        if launch.flags & launch_flags::ALLOW_TASK_SHARING != 0 {
            share.allow_task_sharing();
        }
        for (mut devices, (own, lines)) in
            share.assign(&bind.rule, tasks, cpus).into_iter().zip(&mut all)
        {
            if devices.is_empty() {
                devices = share.fallback();
                lines.push(format!(
                    "error: the binding selects no {name} of the step for this task, \
                     which gets the first one"
                ));
            }
            share.show(Scope::Step, &devices, own);
            lines.extend(bind.verbose.then(|| share.report(&devices)));
        }
    }
    let of_task = |(own, lines): (Variables, Vec<String>)| TaskDevices {
        variables: own.applied_to(&[]),
        said: (!lines.is_empty()).then(|| lines.join("\n")),
    };
    Ok(all.into_iter().map(of_task).collect())
}

/// Makes the first task of a step with GPUs report that `--gpu-freq` has no effect, in the words of
/// a Slurm without a GPU library.
pub(super) fn with_frequency_notice(
    mut tasks: Vec<TaskDevices>,
    launch: &LaunchTasks,
    grant: &Grant<'_>,
) -> Vec<TaskDevices> {
    const NOTICE: &str = "GpuFreq=control_disabled";
    let is_requested = launch.tres_freq.as_ref().is_some_and(|text| text.contains("gpu:"));
    if !is_requested
        || step::uses_whole_job(launch)
        || grant.devices(gres_plugin_id("gpu")).is_empty()
    {
        return tasks;
    }
    match tasks.first_mut().map(|first| &mut first.said) {
        Some(Some(lines)) => *lines = format!("{NOTICE}\n{lines}"),
        Some(lines) => *lines = Some(NOTICE.to_owned()),
        None => tasks.push(TaskDevices { variables: Vec::new(), said: Some(NOTICE.to_owned()) }),
    }
    tasks
}

/// Returns the step's `--tres-bind`. `--accel-bind` counts only where there is a choice of devices,
/// and since 23.11 it acts as a binding that names no GRES.
fn bindings<'a>(launch: &'a LaunchTasks, grant: &Grant<'_>, client: Release) -> Option<&'a str> {
    let has_bit = |bit: u16, name| launch.accel_bind_type & bit != 0 && grant.count(name) > Some(1);
    let given = launch.tres_bind.as_deref();
    match (has_bit(CLOSEST_GPU, "gpu"), has_bit(CLOSEST_NIC, "nic")) {
        (false, false) => given,
        _ if client >= Release::V23_11 => given.or(Some("")),
        (true, false) => Some("gpu:closest+nic:none"),
        (false, true) => Some("gpu:none+nic:closest"),
        (true, true) => Some("gpu:closest+nic:closest"),
    }
}
