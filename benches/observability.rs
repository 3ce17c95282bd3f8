//! Controller CPU time per submission with metrics and tracing off and on.
//!
//!     flurm-bench-observability [ROUNDS [SUBMISSIONS]]
//!
//! The variants take turns in every round, each with a new cluster of three controllers. Two of them
//! have everything off: their difference shows the noise. munged does the same work in every turn, so
//! the overhead is computed from the controllers' CPU time relative to munged's, which cancels
//! changes in the speed of a shared machine.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use flurm_tests::collector::Collector;
use flurm_tests::{Client, Cluster, ClusterSpec, environment, process};

/// Names, and the sampling ratio of those with metrics and tracing.
const VARIANTS: [(&str, Option<f64>); 4] = [
    ("everything off", None),
    ("everything off, again", None),
    ("metrics, 1 % traced", Some(0.01)),
    ("metrics, 100 % traced", Some(1.0)),
];
const ROUNDS: usize = 9;
const SUBMISSIONS: usize = 8_000;
const CLIENTS: usize = 16;
const USER: &str = "nobody";
const METRICS: &str = "MetricsType=metrics/openmetrics";
const SCRAPE_INTERVAL: Duration = Duration::from_secs(1);
/// Slurm's endpoints, which only the leader serves.
const LEADER_PATHS: [&str; 4] =
    ["/metrics/jobs", "/metrics/nodes", "/metrics/partitions", "/metrics/scheduler"];
/// `OTEL_BSP_SCHEDULE_DELAY`. Every turn is measured for this long after its last submission, so
/// that it pays for all its spans.
const EXPORT_DELAY: Duration = Duration::from_secs(1);

/// The result of one turn.
#[derive(Clone, Copy, Default)]
struct Turn {
    /// CPU time of all controllers per submission, in microseconds.
    cpu_us: f64,
    /// The same, divided by the CPU time of munged.
    relative: f64,
    /// The share of submissions whose span arrived.
    traced: f64,
}

/// Starts a cluster in which no job can run.
fn start(ratio: Option<f64>, collector: &Collector) -> Cluster {
    let mut shape =
        ClusterSpec::replicated().default_timeout().nodes(1).line("MaxJobCount=1000000");
    if ratio.is_some() {
        shape = shape.line(METRICS);
    }
    let cluster = Cluster::prepared(&shape, |dir| {
        let Some(ratio) = ratio else { return };
        let variables = [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", &*collector.endpoint()),
            ("OTEL_TRACES_SAMPLER", "traceidratio"),
            ("OTEL_TRACES_SAMPLER_ARG", &*ratio.to_string()),
            ("OTEL_BSP_SCHEDULE_DELAY", &*EXPORT_DELAY.as_millis().to_string()),
        ];
        environment::set(dir, &variables);
    });
    let drain = ["update", "NodeName=n1", "State=DRAIN", "Reason=benchmark"];
    cluster.client().run("scontrol", &drain).ok();
    cluster
}

/// A client with the host's libslurm, which cannot parse `MetricsType`.
fn client_of_host(cluster: &Cluster) -> Client {
    let conf = std::fs::read_to_string(cluster.slurm_conf()).expect("read slurm.conf");
    let path = cluster.folder.join("client.conf");
    std::fs::write(&path, conf.replace(METRICS, "")).expect("write the client's configuration");
    Client::new(&path, &cluster.work())
}

/// Measures `each` submissions of every client.
fn measure(ratio: Option<f64>, each: usize) -> Turn {
    let collector = Collector::start();
    let cluster = &start(ratio, &collector);
    let submitter = build_submitter(&cluster.folder);
    let user = client_of_host(cluster).user(USER);
    let submit = |each: usize| {
        user.run(&submitter.to_string_lossy(), &[&CLIENTS.to_string(), &each.to_string()]).ok();
        std::thread::sleep(EXPORT_DELAY);
    };
    let cpu_us = || -> f64 {
        let pid = |name: &String| cluster.daemon(name).expect("a controller runs").pid;
        cluster.controller_names().iter().map(pid).map(process_cpu_us).sum()
    };
    let is_munged =
        |pid: &u32| process::arguments(*pid).first().is_some_and(|it| it.ends_with("munged"));
    let munged =
        process::of_cluster(&cluster.folder).into_iter().find(is_munged).expect("munged runs");
    std::thread::scope(|scope| {
        let (_running, stopped) = mpsc::channel::<()>();
        if ratio.is_some() {
            scope.spawn(move || {
                while stopped.recv_timeout(SCRAPE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    scrape(cluster);
                }
            });
        }
        // Warms up connections and caches.
        submit(1);
        collector.take();
        let (before, submissions) = (cpu_us(), (CLIENTS * each) as f64);
        let munged_before = process_cpu_us(munged);
        submit(each);
        let total_us = cpu_us() - before;
        let relative = total_us / (process_cpu_us(munged) - munged_before);
        let spans = collector.take().iter().filter(|span| span.name == "submit").count();
        Turn { cpu_us: total_us / submissions, relative, traced: spans as f64 / submissions }
    })
}

fn process_cpu_us(pid: u32) -> f64 {
    flurm_benches::process_cpu_s(pid).expect("the daemon runs") * 1e6
}

fn scrape(cluster: &Cluster) {
    let conf = std::fs::read_to_string(cluster.slurm_conf()).expect("read slurm.conf");
    let port = conf.lines().find_map(|line| line.strip_prefix("SlurmctldPort=")?.parse().ok());
    let (port, leader) = (port.expect("slurm.conf has a port"), cluster.wait_leader());
    for (name, address) in cluster.controller_names().iter().zip(cluster.controller_addresses()) {
        let of_leader = LEADER_PATHS.into_iter().filter(|_| *name == leader);
        for path in of_leader.chain(["/metrics/flurm"]) {
            let mut stream = TcpStream::connect(SocketAddr::new(address, port)).expect("connect");
            stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).expect("send");
            let mut reply = String::new();
            stream.read_to_string(&mut reply).expect("read the metrics");
            // A controller that has just lost an election redirects.
            assert!(matches!(reply.split(' ').nth(1), Some("200" | "303")), "{path}: {reply}");
        }
    }
}

fn build_submitter(directory: &Path) -> PathBuf {
    let program = directory.join("submit");
    let source = flurm_tests::client::repository().join("benches/submit.c");
    let built = Command::new("cc").arg("-o").arg(&program).arg(source).arg("-lslurm").status();
    assert!(built.is_ok_and(|status| status.success()), "this needs gcc and libslurm-dev");
    program
}

/// The first quartile, the median and the third quartile.
fn quartiles(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    [1, 2, 3].map(|quarter| values[values.len() * quarter / 4])
}

fn main() {
    let argument = |position, default: usize| match std::env::args().nth(position) {
        Some(text) => text.parse().ok().filter(|number| *number > 0),
        None => Some(default),
    };
    let Some((rounds, submissions)) = argument(1, ROUNDS).zip(argument(2, SUBMISSIONS)) else {
        eprintln!("usage: flurm-bench-observability [ROUNDS [SUBMISSIONS]]");
        std::process::exit(2);
    };
    let run_round = |round: usize| {
        let mut turns = [Turn::default(); VARIANTS.len()];
        for variant in (0..VARIANTS.len()).map(|turn| (round + turn) % VARIANTS.len()) {
            turns[variant] = measure(VARIANTS[variant].1, submissions.div_ceil(CLIENTS));
        }
        eprintln!("round {}: {:.2?} times munged", round + 1, turns.map(|turn| turn.relative));
        turns
    };
    let rounds: Vec<_> = (0..rounds).map(run_round).collect();
    println!("| variant | CPU per submission, µs | overhead, % | quartiles, % | jobs traced, % |");
    println!("|---|---|---|---|---|");
    for (variant, (name, _)) in VARIANTS.iter().enumerate() {
        let [_, cpu_us, _] = quartiles(rounds.iter().map(|turns| turns[variant].cpu_us));
        let [_, traced, _] = quartiles(rounds.iter().map(|turns| turns[variant].traced * 100.0));
        let [low, median, high] = quartiles(rounds.iter().map(|turns| {
            (turns[variant].relative / f64::midpoint(turns[0].relative, turns[1].relative) - 1.0)
                * 100.0
        }));
        println!("| {name} | {cpu_us:.0} | {median:+.1} | {low:+.1} to {high:+.1} | {traced:.1} |");
    }
}
