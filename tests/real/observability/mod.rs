//! Metrics, traces, events, logs, the console and the dashboard.

mod traces;
