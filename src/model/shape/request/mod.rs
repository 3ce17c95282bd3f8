//! From the options of a job to its resolved request.
//!
//! 1. [`resolve`] derives the task, node and CPU counts that the options imply. Admission calls it,
//!    and a pending job stores the result.
//! 2. [`PartitionMemory::apply`] adds what depends on the partition: default memory, the CPUs
//!    that `MaxMemPerCPU` calls for, and the defaults per GPU.
//!    The scheduler calls it for each partition that it tries.
//! 3. A starting job stores that request, so a later reconfiguration does not affect its steps. A
//!    requeue restores the submitted one.

mod counts;
pub mod flags;
mod gpu_defaults;
mod gres;
mod gres_counts;
mod licenses;
mod memory;
mod recorded;
mod started;
#[cfg(test)]
mod tests;
mod tres;
pub(crate) mod update;

pub use counts::{check_task_count, cpus_needed, nodes_max, resolve};
pub use gres::{gres_requests, total_gres};
pub use memory::PartitionMemory;
pub(crate) use started::SubmittedRequest;
