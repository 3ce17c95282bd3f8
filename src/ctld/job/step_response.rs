//! Task layouts and credentials for srun and sbcast.

use std::collections::BTreeSet;

use flurm_base::Span;
use flurm_model::{Allocation, Job, NodeAllocation, Step};
use flurm_wire::launch_fields::{ATTEMPT_MARK, mixed_aliases, task_cpus_aliases};
use flurm_wire::records::{
    Credential, CredentialBody, Runs, SbcastBody, StepCreated, StepLayout, SwitchJobInfo,
};
use flurm_wire::{NO_VAL, Release, StepId, UnixTime};

use crate::view::context::{ViewContext, ordered_hosts};

/// Lifetime of an sbcast credential for a job without a time limit.
const SBCAST_MAX: Span = Span::secs(365 * 24 * 3600);
/// slurm.h, `CPU_BIND_VERBOSE`.
const BIND_VERBOSE: u32 = 0x1;
/// Binding to threads, cores, sockets or NUMA domains (slurm.h, `CPU_BIND_T_TO_MASK`).
const BIND_TO: u32 = 0x1e;

impl ViewContext<'_> {
    /// Returns the mapping of a step's tasks to nodes.
    pub(crate) fn layout(&self, step: &Step) -> StepLayout {
        let nodes = step.parts.iter().map(|part| &part.node);
        StepLayout {
            node_list: Some(ordered_hosts(nodes)),
            node_cnt: u32::try_from(step.parts.len()).unwrap_or(u32::MAX),
            start_protocol_ver: step.spec.client_release,
            task_cnt: step.tasks(),
            task_dist: if step.is_special() { 0 } else { step.spec.effective_distribution() },
            tids: step.parts.iter().map(|part| part.tasks.clone()).collect(),
            ..StepLayout::default()
        }
    }

    /// Builds the unsigned step credential for `release`.
    pub fn step_credential(&self, job: &Job, step: &Step, release: Release) -> CredentialBody {
        let shares = job.allocation.as_deref().map_or(&[][..], |all: &Allocation| &all.shares);
        let nodes = ordered_hosts(shares.iter().map(|share| &share.node));
        let own = |share: &&NodeAllocation| step.parts.iter().any(|part| part.node == share.node);
        let cores = |share: &NodeAllocation| {
            let part = step.parts.iter().find(|part| part.node == share.node);
            part.map(|part| &part.cores)
        };
        let memory = step.parts.iter().map(|part| {
            let share = shares.iter().find(|share| share.node == part.node);
            let whole = share.map_or(0, |share| share.memory_mb);
            if part.memory_mb == 0 { whole } else { part.memory_mb }
        });
        let step_nodes = shares.iter().filter(own).map(|share| &share.node);
        let known = step.parts.iter().filter_map(|part| self.cluster.node(&part.node));
        let mut aliases: Vec<String> = known.filter_map(crate::node::addresses::alias).collect();
        let is_mixed = crate::slurmd::is_among(self.cluster, step.parts.iter().map(|it| &it.node));
        if step.spec.has_implied_cpus && !is_mixed {
            aliases.extend(task_cpus_aliases(self.implied_cpus(job, step)));
        }
        let is_leased = job.lease().is_some();
        aliases.extend(is_leased.then(|| crate::launch::LEASE_MARK.to_owned()));
        aliases.push(match is_mixed {
            true => mixed_aliases(job.attempt.0),
            false => format!("{ATTEMPT_MARK}{:x}", job.attempt.0),
        });
        CredentialBody {
            step_gres_list: crate::node::gres::step_states(self.cluster, shares, step),
            step_id: StepId::numbered(job.id.0, step.number).with_sluid(job.attempt.0),
            step_hostlist: Some(ordered_hosts(step_nodes)),
            step_core_bitmap: Some(self.job_cores(shares).bits(shares.iter().map(cores))),
            step_mem_alloc: Runs::of(memory),
            switch_step: self.imex_channels(job, release),
            job_alias_list: (release < Release::V24_11 || is_mixed || is_leased)
                .then(|| aliases.join(",")),
            ..self.credential(job, shares, nodes)
        }
    }

    /// The CPUs per task on each node of a step: those of its GPUs, its own, or else the job's.
    fn implied_cpus(&self, job: &Job, step: &Step) -> Runs<u16> {
        let details = self.cluster.step_details(job.id, step.number);
        let of_gpus = |nth: usize| details?.cpus_per_task.get(nth).copied();
        let own = Some(step.cpus_per_task).filter(|count| *count > 0);
        let each = own.or(job.spec.size.cpus_per_task).unwrap_or(1);
        Runs::of((0..step.parts.len()).map(|nth| of_gpus(nth).unwrap_or(each)))
    }

    /// Builds the unsigned sbcast credential for the nodes of a job or step. It expires at the time
    /// limit.
    pub fn sbcast(&self, job: &Job, step: u32) -> Option<SbcastBody> {
        let allocation = job.allocation.as_ref()?;
        let parts = self.cluster.step(job.id, step).map(|step| &step.parts);
        let nodes = match parts {
            Some(parts) => self.host_list(parts.iter().map(|part| &part.node)),
            None => self.host_list(allocation.shares.iter().map(|share| &share.node)),
        };
        let spec = &job.spec;
        let forever = self.now + SBCAST_MAX;
        let expiration = crate::launch::end_time(job).unwrap_or(forever);
        Some(SbcastBody {
            step_id: StepId::numbered(job.id.0, step).with_sluid(job.attempt.0),
            id: crate::launch::owner_identity(spec),
            ctime: UnixTime(self.now.secs()),
            expiration: UnixTime(expiration.secs()),
            job_id: job.id.0,
            het_job_id: NO_VAL,
            step,
            uid: spec.uid,
            gid: spec.gid,
            user_name: spec.user_name.clone(),
            gids: spec.groups.clone(),
            nodes: Some(nodes),
        })
    }

    /// Returns the default CPU binding: that of the srun that allocated the job, the nodes'
    /// `CpuBind` if all that set one agree, or else the partition's (`_set_def_cpu_bind`). Nodes
    /// apply the cluster-wide default themselves.
    fn binding(&self, job: &Job, step: &Step) -> u32 {
        let of_job = job.spec.requests.cpu_bind_type.map_or(0, u32::from);
        if of_job & BIND_TO != 0 || step.is_special() {
            return of_job;
        }
        let shares = job.allocation.iter().flat_map(|all| &all.shares);
        let of_nodes = shares.filter_map(|share| self.cluster.node(&share.node));
        let bindings: BTreeSet<u32> =
            of_nodes.map(|node| node.conf.cpu_bind).filter(|bits| *bits != 0).collect();
        let configured = match (bindings.first(), bindings.len()) {
            (Some(bits), 1) => *bits,
            _ => self.cluster.partition(&job.partition).map_or(0, |one| one.conf.cpu_bind),
        };
        configured | of_job & BIND_VERBOSE
    }

    /// Builds the step creation reply around a signed credential.
    pub fn step_created(&self, job: &Job, step: &Step, credential: Credential) -> StepCreated {
        let details = self.cluster.step_details(job.id, step.number);
        let Runs { values: cpt_compact_array, repeats: cpt_compact_reps } =
            Runs::of(details.iter().flat_map(|it| it.cpus_per_task.iter().copied()));
        StepCreated {
            step_id: StepId::numbered(job.id.0, step.number).with_sluid(job.attempt.0),
            step_layout: Some(StepLayout {
                cpt_compact_array,
                cpt_compact_reps,
                ..self.layout(step)
            }),
            cred: Some(Box::new(credential)),
            switch_job: SwitchJobInfo::default(),
            use_protocol_ver: step.spec.client_release,
            resv_ports: ports(step),
            def_cpu_bind_type: self.binding(job, step),
            state: crate::job::steps::RUNNING,
            ..StepCreated::default()
        }
    }
}

/// Formats a step's reserved ports as ranges.
pub(crate) fn ports(step: &Step) -> Option<String> {
    let ports = step.ports.iter().map(|port| u32::from(*port));
    (!step.ports.is_empty()).then(|| crate::node::gres::ranges(ports))
}
