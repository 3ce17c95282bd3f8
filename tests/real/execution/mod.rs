//! Steps and tasks on nodes.

mod async_steps;
pub(crate) mod binding;
pub(crate) mod cgroups;
pub(crate) mod contain;
pub(crate) mod containers;
pub(crate) mod energy;
mod frequency;
mod hung_files;
pub(crate) mod interactive;
mod lost_replies;
pub(crate) mod mpi;
mod node_settings;
mod node_tools;
mod oom_scores;
mod private_dirs;
mod program_environments;
pub(crate) mod programs;
pub(crate) mod signals;
mod spank;
mod step_shapes;
pub(crate) mod step_tools;
pub(crate) mod steps;
mod surroundings;
mod task_shapes;
pub(crate) mod tree;
