//! Migration of a Slurm site.

mod guide;
mod history;
mod site;
mod slurmd;
mod trial_node;
