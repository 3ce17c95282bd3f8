//! Metrics, traces, events, logs, the console and the dashboard.

mod traces;
mod http;
mod logs;
