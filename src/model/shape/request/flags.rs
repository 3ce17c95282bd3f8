//! The bits of [`Requests::bitflags`](crate::Requests::bitflags) that affect a shape (slurm.h).

/// `--gres-flags=enforce-binding`.
pub const GRES_ENFORCE_BIND: u64 = flurm_base::slurm::job_flags::GRES_ENFORCE_BIND;
/// `--spread-job`.
pub const SPREAD_JOB: u64 = flurm_base::slurm::job_flags::SPREAD_JOB;
/// `--use-min-nodes`.
pub const USE_MIN_NODES: u64 = flurm_base::slurm::job_flags::USE_MIN_NODES;
/// The client sent a task count (`JOB_NTASKS_SET`).
pub const NTASKS_SET: u64 = flurm_base::slurm::job_flags::NTASKS_SET;
/// The user gave `--cpus-per-task` (`JOB_CPUS_SET`).
pub const CPUS_SET: u64 = flurm_base::slurm::job_flags::CPUS_SET;
/// `--gres-flags=disable-binding`.
pub const GRES_DISABLE_BIND: u64 = flurm_base::slurm::job_flags::GRES_DISABLE_BIND;
/// `--gres-flags=one-task-per-sharing`.
pub const ONE_TASK_PER_SHARING: u64 = flurm_base::slurm::job_flags::ONE_TASK_PER_SHARING;
/// `--gres-flags=allow-task-sharing`.
pub const ALLOW_TASK_SHARING: u64 = flurm_base::slurm::job_flags::ALLOW_TASK_SHARING;
/// The job has the default partition.
pub const PARTITION_ASSIGNED: u64 = flurm_base::slurm::job_flags::PARTITION_ASSIGNED;
/// The job was submitted with a task count and no maximum node count.
pub const IMPLICIT_MAX_NODES: u64 = flurm_base::slurm::job_flags::IMPLICIT_MAX_NODES;
/// `--spread-segments`.
pub const SPREAD_SEGMENTS: u64 = flurm_base::slurm::job_flags::SPREAD_SEGMENTS;
/// `--consolidate-segments`.
pub const CONSOLIDATE_SEGMENTS: u64 = flurm_base::slurm::job_flags::CONSOLIDATE_SEGMENTS;
