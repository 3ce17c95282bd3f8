//! The trace context in a job's environment.

use super::{Phase, Trace, TraceParent};

const TRACEPARENT: &str = "TRACEPARENT=";
/// Vendor data of the trace in `TRACEPARENT`.
const TRACESTATE: &str = "TRACESTATE=";
const SUBMIT_TRACEPARENT: &str = "FLURM_SUBMIT_TRACEPARENT=";

/// The context in a submitted environment, if it is valid.
pub(crate) fn submitter(environment: &[String]) -> Option<TraceParent> {
    environment.iter().rev().find_map(|entry| entry.strip_prefix(TRACEPARENT))?.parse().ok()
}

/// Sets the job's context, and keeps the submitter's under another name.
pub(crate) fn replace(environment: &mut Vec<String>, trace: Trace) {
    let submitter = submitter(environment);
    let names = [TRACEPARENT, TRACESTATE, SUBMIT_TRACEPARENT];
    environment.retain(|entry| !names.iter().any(|name| entry.starts_with(name)));
    environment.extend(submitter.map(|context| format!("{SUBMIT_TRACEPARENT}{context}")));
    add_if_missing(environment, trace);
}

/// Sets the job's context unless there is one, which may name a span of the application.
pub(crate) fn add_if_missing(environment: &mut Vec<String>, trace: Trace) {
    if !environment.iter().any(|entry| entry.starts_with(TRACEPARENT)) {
        environment.push(format!("{TRACEPARENT}{}", trace.context(Phase::Run)));
    }
}
