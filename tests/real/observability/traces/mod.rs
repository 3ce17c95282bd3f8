//! OpenTelemetry traces of jobs, as a collector receives them.

mod export;
mod lifecycle;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use flurm_tests::collector::{Collector, Span};
use flurm_tests::{Cluster, environment, eventually};

/// The context of a submitter.
const OUTER: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// Makes the daemons export to `endpoint` without delay.
fn export_to(dir: &Path, endpoint: &str, more: &[(&str, &str)]) {
    let own = [("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint), ("OTEL_BSP_SCHEDULE_DELAY", "20")];
    environment::set(dir, &[&own, more].concat());
}

/// Waits until a job has written the file, and returns its content.
#[track_caller]
fn written(cluster: &Cluster, name: &str) -> String {
    eventually(&format!("a job writes {name}"), || {
        let text = fs::read_to_string(cluster.work().join(name)).unwrap_or_default();
        text.strip_suffix('\n').map(str::to_owned).ok_or("no complete line")
    })
}

/// Waits for a span of a job.
#[track_caller]
fn await_span(collector: &Collector, job: u32, name: &str) -> Span {
    eventually(&format!("job {job} has the span {name}"), || {
        let mut spans = collector.spans();
        spans.retain(|span| span.get("slurm.job.id") == job.to_string());
        let found = spans.iter().find(|span| span.name == name).cloned();
        found.ok_or_else(|| spans.into_iter().map(|span| span.name).collect::<Vec<_>>())
    })
}

/// Stops the daemons, which export their last spans.
fn stop_daemons(cluster: &Cluster) {
    for name in [cluster.node_names(), cluster.controller_names(), cluster.storage_names()].concat()
    {
        cluster.stop(&name);
    }
}

/// The spans of a trace as sorted `parent>name@service`. Checks their IDs and times.
#[track_caller]
fn tree(spans: &[Span], trace: &str) -> Vec<String> {
    let spans: Vec<&Span> = spans.iter().filter(|span| span.trace == trace).collect();
    let ids: BTreeSet<&str> = spans.iter().map(|span| span.id.as_str()).collect();
    assert_eq!(ids.len(), spans.len(), "a span is repeated: {spans:#?}");
    let edge = |span: &&Span| {
        assert!(0 < span.times.0 && span.times.0 <= span.times.1, "{span:?}");
        let parent = spans.iter().find(|other| other.id == span.parent);
        assert!(parent.is_some() || span.parent.is_empty(), "no parent: {span:?}");
        let parent = parent.map_or("", |parent| parent.name.as_str());
        format!("{parent}>{}@{}", span.name, span.get("service.name"))
    };
    let mut edges: Vec<String> = spans.iter().map(edge).collect();
    edges.sort();
    edges
}

/// The tree of a batch job that ran, with `more` spans.
fn batch_tree(more: &[&str]) -> Vec<String> {
    let always = [
        ">job@flurmctld",
        "job>queue@flurmctld",
        "job>schedule@flurmctld",
        "job>run@flurmctld",
        "run>launch@flurmctld",
        "run>start@flurmd",
        "run>batch@flurmd",
        "job>cleanup@flurmctld",
        "cleanup>terminate@flurmd",
    ];
    let mut edges: Vec<String> = always.iter().chain(more).map(|&edge| edge.into()).collect();
    edges.sort();
    edges
}

const SUBMIT: &str = "job>submit@flurmctld";
const COMMIT: &str = "submit>commit@flurmctld";
