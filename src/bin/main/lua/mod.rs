//! The Lua side of `flurmlua`.
//!
//! The `.lua` files here run in every version of Lua from 5.1 on. They build Slurm's API on one
//! native function, whose first argument names an operation of the Rust file of the same name.

mod builtin;
mod call;
mod description;
mod documents;
mod engine;
pub(crate) mod error;
mod job_submit;
mod pipes;
mod site_factor;
mod slurm;
mod values;
mod yaml;

pub(crate) use call::call;
pub(crate) use engine::Engine;
pub(crate) use job_submit::serve as serve_job_submit;
pub(crate) use site_factor::serve as serve_site_factor;
