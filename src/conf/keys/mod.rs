//! Declarations of the keys of slurm.conf and of their keywords.

pub(crate) mod effect;
pub mod key;
pub mod table;
#[cfg(test)]
mod tests;
mod unnecessary;
pub mod words;
