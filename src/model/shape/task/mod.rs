//! From a step's share to each task's CPUs, devices and variables.
//!
//! A node applies these rules to the cores and devices in a launch credential, in this order:
//!
//! 1. [`NodeCpus`] maps the allocated cores to the machine's CPUs.
//! 2. [`Binding::resolve`] gives each task a mask of those CPUs.
//! 3. [`DeviceRule`] gives each task some of the step's devices, preferring those near its mask.
//! 4. [`DeviceShare`] names the devices in the [`Variables`] of a script, a step and a task.

pub mod bind;
mod binding;
mod cpu_layout;
mod device_rule;
mod device_share;
mod job_tasks;
mod mask;
mod node_cpus;
mod resolve;
#[cfg(test)]
mod tests;
mod variables;

pub use binding::Binding;
pub use device_rule::{Affinity, DeviceBind, DeviceRule};
pub use device_share::{Device, DeviceKind, DeviceShare, Scope, binding_report};
pub use job_tasks::{pack_by_default, requested_tasks, tasks_per_node};
pub use mask::{mask_of, short_mask};
pub use node_cpus::{NodeCpus, Topology};
pub use resolve::{BindError, BindRequest};
pub use variables::Variables;
