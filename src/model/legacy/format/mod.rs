//! The stored forms up to format 27, where they differ from today's types. This directory is frozen.
//!
//! Values are converted when they are read, and when they are written for a cluster that is not yet
//! finalized.

mod annotations;
mod commands;
mod extensions;
mod nesting;
mod records;
mod spare_bits;
mod text;

pub(crate) use nesting::first_version;

/// The first format in which the types are stored as they are declared today.
const FORMAT_PLAIN: u8 = 28;
