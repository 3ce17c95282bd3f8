//! Submissions below cluster version 22.

use flurm_base::Time;

use crate::job::submit::{check_shape, check_times};
use crate::shape::request::flags::NTASKS_SET;
use crate::{
    CLUSTER_VERSION_SHAPES, Cluster, EnforcePartLimits, Errno, GresRequest, JobDefaults, JobSpec,
    Limit, Memory, Partition, PartitionConf, PartitionName, Refusal,
};

/// Continues once the association is resolved.
pub(crate) fn resolve_spec(
    cluster: &Cluster,
    at: Time,
    mut spec: JobSpec,
    partitions: &[&Partition],
) -> Result<JobSpec, Refusal> {
    let (settings, first) = (cluster.settings(), &*partitions[0].conf);
    cluster.resolve_wckey(&mut spec)?;
    cluster.resolve_mcs_label(&mut spec)?;
    spec.requeue = Some(spec.requeue.unwrap_or(settings.requeue_default));
    cluster.apply_site_rules(&mut spec, partitions);
    let has_no_limit = spec.time_limit.or(first.time_default).is_none();
    if spec.time_limit.is_none() {
        let most = cluster.wall_max(&spec, &first.name).map_or(Limit::Unlimited, Limit::Max);
        spec.time_limit = Some(first.time_default.unwrap_or(first.time_max.min(most)));
    }
    spec.note_own_memory();
    if cluster.version() >= CLUSTER_VERSION_SHAPES {
        spec.size.memory = spec.size.memory.or(cluster.default_memory(first));
    } else {
        spec.size.tasks_per_core =
            spec.size.tasks_per_core.or(settings.one_task_per_core.then_some(1));
        cluster.apply_gpu_defaults(&mut spec, first);
        if spec.size.memory.is_none()
            && settings.select.memory
            && spec.requests.mem_per_tres.is_none()
        {
            spec.size.memory = first.memory_default.or(settings.memory_default);
        }
    }
    if has_no_limit && let Some(most) = cluster.minutes_max(&spec, &first.name) {
        spec.time_limit = spec.time_limit.map(|limit| limit.min(Limit::Max(most)));
    }
    check_shape(&spec)?;
    check_times(at, &spec)?;
    cluster.check_array(&spec)?;
    cluster.check_licenses(&spec)?;
    cluster.check_reservation(&spec)?;
    cluster.check_limits(&spec, partitions)?;
    let tasks = spec.array.as_ref().map_or(1, |array| array.tasks.count());
    cluster.check_submit_limits(&spec, &first.name, tasks)?;
    cluster.check_limits_alone(&spec, &first.name)?;
    Ok(spec)
}

pub(crate) fn resolve_association(
    cluster: &Cluster,
    spec: &mut JobSpec,
    partitions: &[PartitionName],
    any_qos: bool,
) -> Result<(), Refusal> {
    let association = cluster.resolve_account(spec, partitions)?;
    cluster.resolve_qos_choices(spec, association, any_qos)
}

/// Below version 20, whose scheduler multiplies `--ntasks-per-node` itself.
pub(crate) fn complete_request(cluster: &Cluster, spec: &mut JobSpec) -> Result<(), Refusal> {
    if spec.requests.bitflags & NTASKS_SET == 0 && spec.size.tasks_per_tres.is_none() {
        spec.size.tasks = spec.size.tasks.filter(|_| spec.size.tasks_per_node.is_none());
    }
    spec.requests.clear_details();
    cluster.check_gres_types(spec)
}

impl Cluster {
    /// Fills in a GPU job's unset CPUs and memory from the partition's defaults, or else the
    /// cluster's.
    fn apply_gpu_defaults(&self, spec: &mut JobSpec, conf: &PartitionConf) {
        let own = JobDefaults::of(conf.job_defaults.as_ref());
        let all = JobDefaults::of(self.settings.job_defaults.as_ref());
        let cpus = own.cpus_per_gpu.or(all.cpus_per_gpu);
        let memory_mb = own.memory_per_gpu_mb.or(all.memory_per_gpu_mb);
        if cpus.is_none() && memory_mb.is_none() {
            return;
        }
        let requested = GresRequest::of(&spec.requests, &spec.size).unwrap_or_default();
        if !requested.iter().any(|request| request.name == "gpu") {
            return;
        }
        let (requests, size) = (&mut spec.requests, &spec.template.size);
        if requests.cpus_per_tres.is_none() && size.cpus_per_task.is_none() {
            requests.cpus_per_tres = cpus.map(|count| format!("gpu:{count}"));
        }
        if requests.mem_per_tres.is_none() && size.memory.is_none() {
            requests.mem_per_tres = memory_mb.map(|count| format!("gpu:{count}"));
        }
    }

    /// Checks partition limits according to `EnforcePartLimits`. A job over a limit that is not
    /// enforced here stays pending.
    pub(super) fn check_limits(
        &self,
        spec: &JobSpec,
        partitions: &[&Partition],
    ) -> Result<(), Refusal> {
        let broken = |partition: &&Partition| self.limit_broken(spec, &partition.conf);
        match self.settings.enforce_part_limits {
            EnforcePartLimits::No => Ok(()),
            EnforcePartLimits::All => partitions.iter().find_map(broken).map_or(Ok(()), Err),
            EnforcePartLimits::Any => {
                if partitions.iter().any(|partition| broken(partition).is_none()) {
                    return Ok(());
                }
                partitions.iter().find_map(broken).map_or(Ok(()), Err)
            }
        }
    }

    /// The refusal for the first partition limit that a job violates.
    fn limit_broken(&self, spec: &JobSpec, conf: &PartitionConf) -> Option<Refusal> {
        let (name, exempt) = (&conf.name, self.exemptions(spec));
        let wanted = spec.time_min.map_or(spec.time_limit, |min| Some(Limit::Max(min)));
        if let (Some(wanted), Limit::Max(max)) = (wanted, exempt.time_max(conf))
            && !conf.time_max.allows(wanted)
        {
            let text = format!("partition {name} allows at most {max} minutes");
            return Some(Refusal::new(Errno::ESLURM_INVALID_TIME_LIMIT, text));
        }
        let range_end = spec.size.nodes_max.filter(|_| self.version() >= CLUSTER_VERSION_SHAPES);
        if let Limit::Max(max) = exempt.nodes_max(conf)
            && range_end.unwrap_or(spec.size.nodes_min) > max
        {
            let text = format!("partition {name} allows at most {max} nodes");
            return Some(Refusal::new(Errno::ESLURM_INVALID_NODE_COUNT, text));
        }
        let most = spec.size.nodes_max.unwrap_or(u32::MAX);
        if most < exempt.nodes_min(conf) {
            let text = format!("partition {name} requires at least {} nodes", conf.nodes_min);
            return Some(Refusal::new(Errno::ESLURM_INVALID_NODE_COUNT, text));
        }
        if self.version() >= CLUSTER_VERSION_SHAPES {
            let errno = match spec.requests.bitflags & crate::MEMORY_SET {
                0 => Errno::ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE,
                _ => Errno::ESLURM_INVALID_TASK_MEMORY,
            };
            let text = || format!("the job's memory exceeds MaxMemPerNode of partition {name}");
            return self.request_in(spec, conf).is_none().then(|| Refusal::new(errno, text()));
        }
        let max = conf.memory_max.or(self.settings.memory_max);
        match (spec.size.memory, max) {
            (Some(Memory::PerNode(want)), Some(Memory::PerNode(max))) if want > max && max > 0 => {
                let text = format!("partition {name} allows at most {max} MB per node");
                Some(Refusal::new(Errno::ESLURM_INVALID_TASK_MEMORY, text))
            }
            (Some(Memory::PerCpu(want)), Some(Memory::PerCpu(max))) if want > max && max > 0 => {
                let text = format!("partition {name} allows at most {max} MB per CPU");
                Some(Refusal::new(Errno::ESLURM_INVALID_TASK_MEMORY, text))
            }
            _ => None,
        }
    }
}
