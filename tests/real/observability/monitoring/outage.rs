//! The metrics of a working cluster, and what Prometheus sees as its daemons fail.

use std::collections::{BTreeMap, BTreeSet};

use flurm_tests::accounting::{DATABASE, DBD};
use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Cluster, ClusterSpec, full_matrix, skip};

use super::packaged::{self, promtool};
use super::prometheus::{CLUSTER, Prometheus};
use super::target::{Target, append};

const DAEMONS: [&str; 6] = ["c1", "c2", "c3", "n1", "n2", DBD];
/// Exists only with embedded accounting.
const EMBEDDED_ONLY: &str = "flurm_accounting_store_up";
/// Begins the names of those that exist only on a node with GPUs.
const GPU_ONLY: &str = "flurm_node_gpu_";
/// Every label has a bounded set of values, and none names a job or a user.
const LABELS: [&str; 14] = [
    "bound",
    "check",
    "daemon",
    "directory",
    "lane",
    "le",
    "operation",
    "pass",
    "peer",
    "queue",
    "reason",
    "state",
    "type",
    "version",
];
const BACKLOG: &str = "flurm_accounting_backlog_records{queue=\"storage\"}";

fn start(shape: ClusterSpec) -> Cluster {
    Cluster::prepared(&shape.line("MetricsType=metrics/openmetrics"), |dir| {
        append(&dir.join("slurmdbd.conf"), "Parameters=metrics");
    })
}

/// Runs a job that completes and one that fails, and leaves one pending.
fn run_jobs(cluster: &Cluster) {
    let client = cluster.client().user("nobody");
    client.sbatch(&["--hold"], "true");
    // A launch is measured only if its confirmation is committed before the job's end.
    let first = Target::of(cluster, &cluster.controller_names()[0]);
    for (launches, status) in [(1.0, 0), (2.0, 3)] {
        let file = cluster.work().join(format!("exit-{status}"));
        let wait = format!("until [ -e {} ]; do sleep 0.1; done", file.display());
        client.sbatch(&[], &format!("{wait}; exit {status}"));
        first.wait_for("flurm_job_launch_duration_seconds_count", |count| count == launches);
        std::fs::write(file, "").unwrap();
    }
    let mut submissions = 0.0;
    for name in cluster.controller_names() {
        let target = Target::of(cluster, &name);
        target.wait_for("flurm_jobs_ended_total{state=\"COMPLETED\"}", |count| count == 1.0);
        target.wait_for("flurm_jobs_ended_total{state=\"FAILED\"}", |count| count == 1.0);
        target.wait_for(BACKLOG, |records| records == 0.0);
        let scrape = target.scrape();
        assert_eq!(scrape.value("flurm_jobs_submitted_total"), 3.0);
        assert_eq!(scrape.value("flurm_jobs_pending"), 1.0);
        assert_eq!(scrape.value("flurm_job_queue_wait_seconds_count"), 2.0);
        assert_eq!(scrape.value("flurm_job_launch_duration_seconds_count"), 2.0);
        assert!(scrape.value("flurm_job_launch_duration_seconds_sum") > 0.0);
        assert!(scrape.value("flurm_raft_fsync_duration_seconds_count") > 0.0);
        assert_eq!(scrape.value("flurm_nodes{state=\"up\"}"), 2.0);
        let series = "flurm_rpc_duration_seconds_count{type=\"REQUEST_SUBMIT_BATCH_JOB\"}";
        submissions += scrape.find(series).unwrap_or(0.0);
    }
    assert_eq!(submissions, 3.0, "a forwarded request counts once");
}

fn check_exposition(cluster: &Cluster) {
    let mut types = BTreeMap::new();
    for name in DAEMONS {
        let target = Target::of(cluster, name);
        target.wait_status("/readyz", 204);
        assert_eq!((target.status("/livez"), target.status("/healthz")), (204, 204), "{name}");
        let scrape = target.scrape();
        promtool(&["check", "metrics"], &scrape.0);
        let labels = scrape.label_names();
        assert!(labels.is_subset(&BTreeSet::from(LABELS)), "{labels:?}");
        types.extend(scrape.types());
    }
    let mut documented = packaged::documented_metrics();
    documented.remove(EMBEDDED_ONLY).expect("a documented metric");
    documented.retain(|name, _| !name.starts_with(GPU_ONLY));
    assert_eq!(types, documented, "the daemons' metrics, and those of the guide");
}

fn check_queries(prometheus: &Prometheus) {
    prometheus.wait_for("count(up == 1) == 9");
    // A rate needs two scrapes of every target.
    prometheus.wait_for("count(rate(up[5m])) == 9");
    for series in packaged::series_of_rules().iter().filter(|name| *name != EMBEDDED_ONLY) {
        prometheus.wait_for(series);
    }
    prometheus.wait_rules_evaluated();
}

fn firing(alert: &str) -> String {
    format!("ALERTS{{alertname=\"{alert}\", alertstate=\"firing\"}}")
}

#[test]
fn prometheus_follows_jobs_a_failover_and_the_loss_of_the_quorum() {
    if against_slurm() {
        return skip("Slurm has no /metrics/flurm");
    }
    let cluster = start(ClusterSpec::replicated().nodes(2).accounting(Accounting::Sqlite));
    let prometheus = Prometheus::start(&cluster);
    run_jobs(&cluster);
    check_exposition(&cluster);
    check_queries(&prometheus);
    // The latency panel needs a request of a type that Prometheus has scraped before.
    cluster.client().run("sdiag", &[]).ok();
    prometheus.wait_for("flurm_rpc_duration_seconds_count{type=\"REQUEST_STATS_INFO\"}");
    cluster.client().run("sdiag", &[]).ok();
    for query in packaged::dashboard_queries(CLUSTER) {
        prometheus.wait_for(&query);
    }
    prometheus.wait_for(&format!("absent({})", firing("FlurmNoQuorum")));

    let first = cluster.wait_leader();
    cluster.kill(&first);
    let instance = |name: &str| format!("instance=\"{}\"", Target::of(&cluster, name).0);
    prometheus.wait_for(&format!("flurm_raft_is_leader == 1 unless up{{{}}}", instance(&first)));
    prometheus.wait_for(&firing("FlurmControllerDown"));
    let second = cluster.wait_leader();
    let leader = Target::of(&cluster, &second);
    let scrape = leader.scrape();
    assert!(scrape.value("flurm_raft_elections_total") >= 1.0);
    assert!(scrape.value("flurm_raft_leader_changes_total") >= 1.0);
    leader.wait_for(&format!("flurm_raft_peer_connected{{peer=\"{first}\"}}"), |it| it == 0.0);
    let lag = format!("flurm_raft_replication_lag_entries{{peer=\"{first}\"}}");
    leader.wait_for(&lag, |entries| entries > 0.0);

    // A leader without followers still believes that it leads.
    let mut names = cluster.controller_names().into_iter();
    cluster.kill(&names.find(|name| ![&first, &second].contains(&name)).expect("a third"));
    leader.wait_status("/readyz", 500);
    assert_eq!(leader.status("/livez"), 204);
    prometheus.wait_for(&firing("FlurmNoQuorum"));

    cluster.start_daemon(&first);
    let restarted = Target::of(&cluster, &first);
    restarted.wait_status("/readyz", 204);
    prometheus.wait_for(&format!("absent({})", firing("FlurmNoQuorum")));
    restarted.wait_for("flurm_jobs_pending", |jobs| jobs == 1.0);
    let scrape = restarted.scrape();
    assert_eq!(scrape.value("flurm_jobs_submitted_total"), 0.0, "replayed entries are not counted");
    assert_eq!(scrape.value("flurm_job_queue_wait_seconds_count"), 0.0);
}

#[test]
fn probes_and_backlog_show_the_loss_of_the_database_and_of_munged() {
    if against_slurm() || !full_matrix() {
        return skip("needs FLURM's daemons and FLURM_MATRIX=full");
    }
    let cluster = start(ClusterSpec::small().nodes(1).accounting(Accounting::Postgres));
    let [controller, node, dbd] = ["c1", "n1", DBD].map(|name| Target::of(&cluster, name));
    let failure = |target: Target| {
        target.wait_status("/readyz", 500);
        assert_eq!(target.status("/livez"), 204);
        target.get("/readyz?verbose", None).body
    };
    dbd.wait_status("/readyz", 204);
    cluster.kill(DATABASE);
    assert!(failure(dbd).contains("database: failed"));
    cluster.client().user("nobody").sbatch(&[], "true");
    controller.wait_for(BACKLOG, |records| records > 0.0);
    cluster.start_daemon(DATABASE);
    dbd.wait_status("/readyz", 204);
    controller.wait_for(BACKLOG, |records| records == 0.0);

    cluster.wait_idle();
    cluster.kill("c1");
    cluster.kill("n1");
    cluster.start_daemon("n1");
    assert!(failure(node).contains("registered: failed"));
    cluster.start_daemon("c1");
    node.wait_status("/readyz", 204);

    cluster.kill("munged");
    for target in [controller, node, dbd] {
        target.wait_status("/readyz", 500);
        target.wait_for("flurm_ready_check{check=\"auth\"}", |passes| passes == 0.0);
    }
}
