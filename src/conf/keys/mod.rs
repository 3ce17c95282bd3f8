//! Declarations of the keys of slurm.conf and of their keywords.

pub(crate) mod effect;
pub(crate) mod files;
pub mod key;
mod supported;
pub mod table;
#[cfg(test)]
mod tests;
pub(crate) mod tuning;
mod unnecessary;
pub mod words;
