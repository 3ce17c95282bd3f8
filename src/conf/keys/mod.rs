//! Declarations of the keys of slurm.conf and of their keywords.

pub mod key;
pub mod table;
#[cfg(test)]
mod tests;
pub mod words;
