//! The accounting server: the slurmdbd protocol over a database.

pub mod daemon;
