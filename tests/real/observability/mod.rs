//! Metrics, traces, events, logs, the console and the dashboard.

mod console;
mod explain;
mod http;
mod logs;
mod offline_console;
mod slurm_metrics;
mod traces;
