//! CPU binding (srun(1), `--cpu-bind`). The rules are in [`flurm_model::shape::task`].

pub use flurm_model::shape::task::{BindRequest, Binding, Topology, bind, mask_of};
