//! Draws requests and configurations from the product's own tables.
//!
//! The tables say what exists: every request, every field of it, and every honoured setting. The files
//! `requests.toml` and `settings.toml` add meaningful values. A row without an entry there gets values
//! by its type, so a new option is simulated as soon as it is declared.

pub(crate) mod fields;
pub(crate) mod requests;
pub(crate) mod settings;
#[cfg(test)]
mod tests;
