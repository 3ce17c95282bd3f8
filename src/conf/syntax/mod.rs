//! The syntax that all configuration files share: lines, includes, records and values.

pub(crate) mod encoding;
pub(crate) mod fields;
#[cfg(debug_assertions)]
mod ignored;
pub(crate) mod lines;
pub(crate) mod parameters;
pub(crate) mod source;
pub mod value;
pub(crate) mod yaml;
