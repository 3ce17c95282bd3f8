//! Metrics, traces, events, logs, the console and the dashboard.

mod console;
mod events;
mod explain;
mod http;
mod inspect;
mod job_output;
mod logs;
mod monitoring;
mod offline_console;
mod slurm_metrics;
mod traces;
