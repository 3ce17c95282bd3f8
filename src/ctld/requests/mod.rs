//! The requests that a controller serves, each declared once in `table.rs`.
//!
//! No column has a default. A row without a permission rule in [`flurm_access`] does not compile,
//! and neither does a rule without a row.
//!
//! | Column | Meaning |
//! |---|---|
//! | `class` | Which controller may answer, and how a retry is recognized |
//! | `cost` | The work of deciding it |
//! | `lookups` | The users, groups and files that the host resolves first |
//! | `job` | The field that may name a job by its SLUID alone, or `()` |
//! | `federated` | The job whose controlling cluster must answer, if any |
//! | `size` | The bounds that are checked before anything else reads it |
//! | `handler` | `decide` gives an [`crate::Action`], and `reply` a message |
//!
//! Every controller answers the `local` requests itself, even without a quorum.

mod class;
mod declare;
mod queries;
pub(crate) mod size;
pub(crate) mod table;

pub use class::{
    changes_nodes, is_cheap, is_listing, is_read, is_repeatable, needs_receipt, shows_estimates,
};
