//! Migration of a Slurm site.

mod back;
mod guide;
mod history;
mod site;
mod slurmd;
mod trial_node;
