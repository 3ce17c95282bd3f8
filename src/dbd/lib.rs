//! The accounting core: the behaviour of slurmdbd, over the tables of [`flurm_store`].
//!
//! The [`Catalog`] holds what sacctmgr manages, and [`history`] what controllers report. Every write
//! is a function of the stored rows and its arguments, so stores that apply the same writes in the
//! same order are equal.

pub mod catalog;
mod context;
pub mod cost;
mod draft;
pub mod history;
pub mod journal;
pub mod replication;
mod rules;
mod schema;
#[cfg(test)]
mod tests;
pub mod write;

pub use catalog::Catalog;
pub use context::{Caller, Context, Refusal, Settings, private};
pub use draft::Draft;
pub use rules::Rules;
pub use schema::SCHEMA;
