//! Inspection of messages: schemas, traces, differences and generated samples.

pub mod difference;
pub mod dissect;
pub(crate) mod sample;
pub(crate) mod schema;
pub(crate) mod trace;
pub(crate) mod value;
pub(crate) mod view;
