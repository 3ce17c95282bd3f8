//! `/metrics/flurm`, the probes, and the packaged Prometheus and Grafana files.

mod access;
mod follower_reads;
mod outage;
mod packaged;
mod prometheus;
mod target;
