//! Heterogeneous jobs: submission, listing, and the per-component environment.

use std::collections::BTreeSet;

use flurm_model::{Errno, Job, JobSpec, Mail, Memory, NodeName, Operation, Refusal, TaskSet};
use flurm_wire::records::{Allocation, AllocationList, JobDescList, JobInfo};
use flurm_wire::{Message, StepId};

use crate::access::job::visible_job;
use crate::access::visibility::Visibility;
use crate::action::Action;
use crate::job::admission::{admit, submitter_of};
use crate::job::allocate::client_of;
use crate::job::submit::{allocation_job, batch_job, owner_uid};
use crate::request::{ReplyKind, Rpc};
use crate::view::context::{ViewContext, ordered_hosts};

/// Validates a hetjob submission, or an allocation request if `interactive`.
pub(crate) fn submit(
    rpc: Rpc<'_>,
    list: &JobDescList,
    interactive: bool,
) -> Result<Action, Refusal> {
    let Rpc { request, cluster, now, .. } = rpc;
    let Some(first) = list.components.first() else { return Err(Errno::SLURM_ERROR.into()) };
    let mut specs = Vec::with_capacity(list.components.len());
    for (offset, desc) in list.components.iter().enumerate() {
        // As in `_slurm_rpc_allocate_het_job`, even on an idle cluster.
        if interactive && desc.immediate != 0 {
            return Err(Refusal::from(Errno::ESLURM_CAN_NOT_START_IMMEDIATELY));
        }
        let submitter = submitter_of(request, desc, cluster);
        let spec = match interactive || offset > 0 {
            true => allocation_job(desc, &submitter),
            false => batch_job(desc, &submitter),
        };
        let mut spec = spec.map_err(|refused| of_component(offset, refused))?;
        crate::job::remote::note_origin(&mut spec, desc, cluster);
        admit(request, desc, &mut spec, cluster)
            .map_err(|refused| of_component(offset, refused))?;
        check(offset, &spec)?;
        if owner_uid(desc, request.identity.uid) != owner_uid(first, request.identity.uid) {
            let text = format!("component {offset} has a different owner than the first");
            return Err(Refusal::new(Errno::ESLURM_USER_ID_MISSING, text));
        }
        specs.push(spec);
    }
    exclude_required_nodes(&mut specs);
    for (offset, spec) in specs.iter_mut().enumerate() {
        if let Some(name) = spec.required_and_excluded() {
            let text = format!("component {offset}: another component requires {name}");
            return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, text));
        }
        if offset > 0 {
            // Only the hetjob leader sends mail.
            spec.mail = Mail::default().into();
        }
    }

    let (client, kind) = match interactive {
        true => {
            let client = Box::new(client_of(request, first));
            (Some(client), ReplyKind::HetAllocated { immediate: false })
        }
        false => (None, ReplyKind::Submitted),
    };
    let by = request.identity.actor(cluster.settings());
    let command =
        Operation::SubmitHet { key: request.key, by, specs, client, submit_key: None }.at(now);
    Ok(Action::Propose(Box::new(command), kind))
}

fn check(offset: usize, spec: &JobSpec) -> Result<(), Refusal> {
    if spec.array.is_some() {
        let text = format!("component {offset}: a hetjob cannot be a job array");
        return Err(Refusal::new(Errno::ESLURM_INVALID_ARRAY, text));
    }
    if spec.requests_expediting() {
        let text = format!("component {offset}: a hetjob cannot have --requeue=expedite");
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    if offset > 0 && spec.requests.licenses.is_some() {
        let text = format!("{offset}: license request allowed only on leader job");
        return Err(Refusal::new(Errno::ESLURM_INVALID_LICENSES, text));
    }
    Ok(())
}

/// Excludes each component's required nodes from all others (`_exclude_het_job_nodes`).
fn exclude_required_nodes(specs: &mut [JobSpec]) {
    let lists = Vec::from_iter(
        specs.iter().map(|it| (it.chooses_among_nodes(), it.nodes_required.clone())),
    );
    for (offset, spec) in specs.iter_mut().enumerate() {
        // Components may choose from the same list.
        let others = lists.iter().enumerate().filter(|(other, (is_choice, _))| {
            *other != offset && (!is_choice || spec.nodes_required.is_empty())
        });
        let mut added: BTreeSet<&NodeName> = others.flat_map(|(_, (_, names))| names).collect();
        spec.nodes_excluded.iter().for_each(|name| _ = added.remove(name));
        spec.nodes_excluded.extend(added.into_iter().cloned());
    }
}

fn of_component(offset: usize, refused: Refusal) -> Refusal {
    if refused.text.is_empty() {
        return refused;
    }
    Refusal { text: format!("component {offset}: {}", refused.text), ..refused }
}

/// Fills in the hetjob fields.
pub(crate) fn put(job: &Job, info: &mut JobInfo) {
    let Some(het) = &job.het else { return };
    info.het_job_id = het.leader.0;
    info.het_job_offset = het.offset;
    // As Slurm lists them: `7-9,12`.
    let set: TaskSet = het.members.iter().map(|id| id.0).collect();
    info.het_job_id_set = Some(set.to_string().into());
}

/// Returns the allocations of all components. `step` must name the hetjob leader.
pub(crate) fn components(
    visibility: Visibility<'_>,
    step: StepId,
    view: &ViewContext<'_>,
) -> Result<Message, Refusal> {
    // `srun --jobid=ARRAY_TASK` of 26.05 sends the task ID in place of the step ID.
    let array = view.cluster.array_index(flurm_base::JobId(step.job_id));
    let task = array.and_then(|array| array.tasks.get(&step.step_id));
    let step = task.map_or(step, |task| StepId::job(task.0));
    let job = visible_job(visibility, view.cluster, step.job_id)?;
    if job.is_led() {
        return Err(Refusal::from(Errno::ESLURM_NOT_HET_JOB_LEADER));
    }
    crate::job::allocate::info(visibility, step, view)?;
    let ids = view.cluster.components(job);
    let jobs = ids.iter().filter_map(|id| view.cluster.job(*id));
    let components = jobs.map(|job| view.allocation_info(job)).collect();
    Ok(Message::ResponseHetJobAllocation(AllocationList { components }))
}

impl ViewContext<'_> {
    /// Builds one allocation record per component.
    pub fn allocations(&self, leader: &Job) -> AllocationList {
        let ids = self.cluster.components(leader);
        let jobs = ids.iter().filter_map(|id| self.cluster.job(*id));
        let components: Vec<Allocation> = jobs.map(|job| self.allocation(job)).collect();
        AllocationList { components }
    }

    /// Like [`Self::allocations`], but reports all components as pending.
    pub fn waiting_allocations(&self, leader: &Job) -> AllocationList {
        let ids = self.cluster.components(leader);
        let jobs = ids.iter().filter_map(|id| self.cluster.job(*id)).cloned().map(|mut job| {
            job.base = flurm_model::JobBase::Pending;
            job.allocation = None;
            job
        });
        AllocationList { components: jobs.map(|job| self.allocation(&job)).collect() }
    }

    /// Builds the per-component variables for the leader's batch script (`_set_het_job_env`).
    pub(crate) fn het_environment(&self, leader: &Job) -> Vec<String> {
        let Some(het) = &leader.het else { return Vec::new() };
        let mut environment = Vec::new();
        for (offset, job) in het.members.iter().filter_map(|id| self.cluster.job(*id)).enumerate() {
            for (name, value) in self.component_variables(job) {
                environment.push(format!("{name}_PACK_GROUP_{offset}={value}"));
                environment.push(format!("{name}_HET_GROUP_{offset}={value}"));
            }
        }
        let size = het.members.len();
        environment.push(format!("SLURM_PACK_SIZE={size}"));
        environment.push(format!("SLURM_HET_SIZE={size}"));
        environment
    }

    fn component_variables(&self, job: &Job) -> Vec<(&'static str, String)> {
        let spec = &job.spec;
        let shares = job.allocation.as_ref().map_or(&[][..], |all| &all.shares);
        let cpus = compressed(shares.iter().map(|share| self.usable_cpus(job, share)));
        let nodes = ordered_hosts(shares.iter().map(|share| &share.node));
        let (per_cpu, per_node) = match spec.size.memory {
            Some(Memory::PerCpu(mb)) => (Some(mb), None),
            Some(Memory::PerNode(mb)) => (None, Some(mb).filter(|mb| *mb > 0)),
            None => (None, None),
        };
        let segment = spec.requests.segment;
        let variables = [
            ("SLURM_JOB_ACCOUNT", spec.account.clone()),
            ("SLURM_JOB_CPUS_PER_NODE", Some(cpus)),
            ("SLURM_JOB_ID", Some(job.id.to_string())),
            ("SLURM_JOB_NAME", Some(spec.name.clone())),
            ("SLURM_JOB_NODELIST", Some(nodes)),
            ("SLURM_JOB_NUM_NODES", Some(shares.len().to_string())),
            ("SLURM_JOB_PARTITION", Some(job.partition.to_string())),
            ("SLURM_JOB_QOS", spec.qos.clone()),
            ("SLURM_JOB_RESERVATION", spec.requests.reservation_text()),
            ("SLURM_JOB_SEGMENT_SIZE", (segment > 0).then(|| segment.to_string())),
            ("SLURM_MEM_PER_CPU", per_cpu.map(|mb| mb.to_string())),
            ("SLURM_MEM_PER_NODE", per_node.map(|mb| mb.to_string())),
            ("SLURM_TASKS_PER_NODE", self.tasks_per_node(job)),
        ];
        variables.into_iter().filter_map(|(name, value)| Some(name).zip(value)).collect()
    }
}

/// Slurm's compressed form of counts per node: `4(x2),2`.
pub(crate) fn compressed(counts: impl Iterator<Item = u32>) -> String {
    let mut runs: Vec<(u32, u32)> = Vec::new();
    for count in counts {
        match runs.last_mut() {
            Some((last, times)) if *last == count => *times += 1,
            Some(_) | None => runs.push((count, 1)),
        }
    }
    let one = |(count, times): &(u32, u32)| match times {
        1 => count.to_string(),
        _ => format!("{count}(x{times})"),
    };
    runs.iter().map(one).collect::<Vec<_>>().join(",")
}
