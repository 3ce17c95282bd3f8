//! Distributed traces of jobs.
//!
//! Each attempt of a job has one trace. Its IDs and its sampling decision are functions of the
//! cluster name and the attempt ID, so daemons and successive leaders agree on them without storing
//! or sending a trace context.
//!
//! A span may begin in one process and end in another, so it is reported once it is complete, as a
//! `tracing` event with target [`TARGET`]. The executable exports these events.

mod context;
mod environment;
mod span;

pub(crate) use context::Trace;
pub use context::{Sampler, TraceParent};
pub(crate) use environment::{add_if_missing, replace, submitter};
pub use span::TARGET;
pub(crate) use span::{Attributes, Links, Phase, Span};
