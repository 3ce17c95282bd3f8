//! JSON logs, and what the log does not repeat.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::skip;
use flurm_tests::{Cluster, ClusterSpec, eventually};
use serde_json::{Value, json};

use crate::{alice, ended};

/// The records of a daemon's log, without the harness's own lines.
fn records(cluster: &Cluster, name: &str) -> Vec<Value> {
    let log = fs::read_to_string(cluster.log(name)).unwrap();
    let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let lines = lines.filter(|line| !line.starts_with("=== ") && !line.trim().is_empty());
    lines.map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("{line}"))).collect()
}

/// The state, exit code and signal of each controller record about a job.
fn changes(cluster: &Cluster, id: u32) -> Value {
    let about = records(cluster, "c1").into_iter().filter(|record| record["job_id"] == id);
    let changes = about.filter(|record| record["state"].is_string());
    changes.map(|it| json!([it["state"], it["exit_code"], it["signal"]])).collect()
}

#[test]
fn json_logs_describe_each_job_once_across_restarts() {
    if against_slurm() {
        return skip("LogFormat is FLURM's");
    }
    let cluster =
        Cluster::prepared(&ClusterSpec::small().nodes(1).line("SlurmdDebug=debug"), |dir| {
            let text = format!("RunDir={}/run\nLogFormat=json\n", dir.display());
            fs::write(dir.join("flurm.conf"), text).unwrap();
        });
    let client = alice(&cluster);
    let failed = client.sbatch(&["-J", "a\"}\n{\"b"], "srun true; exit 3");
    ended(&client, failed);
    let expected = json!([["PENDING", null, null], ["RUNNING", null, null], ["FAILED", 3, 0]]);
    eventually("the end is logged", || {
        Some(changes(&cluster, failed)).filter(|found| *found == expected).ok_or("not yet")
    });

    cluster.kill("c1");
    cluster.start_daemon("c1");
    cluster.wait_idle();
    let next = client.sbatch(&["--hold"], "true");
    assert_eq!(changes(&cluster, next), json!([["PENDING", null, null]]));
    assert_eq!(changes(&cluster, failed), expected);

    let node = records(&cluster, "n1");
    assert!(node.iter().any(|record| record["job_id"] == failed && record["program"] == "flurmd"));
    assert!(node.iter().any(|record| record["program"] == "flurmstepd"), "{node:?}");
    assert!(node.iter().all(|record| record["time"].as_str().unwrap().ends_with('Z')));
}

#[test]
fn a_repeated_warning_and_a_node_failure_are_logged_once() {
    if against_slurm() {
        return skip("slurmctld logs every one");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1).line("SlurmdTimeout=6"));
    let client = alice(&cluster).with("SLURM_JWT", "a.b.c");
    for _ in 0..3 {
        client.run("squeue", &[]).refused();
    }
    let log = fs::read_to_string(cluster.log("c1")).unwrap();
    let warnings: Vec<&str> = log.lines().filter(|line| line.contains("not configured")).collect();
    let texts: std::collections::BTreeSet<_> =
        warnings.iter().map(|it| it.split_once(']')).map(|it| it.unwrap().1).collect();
    assert!(!warnings.is_empty() && texts.len() == warnings.len(), "{log}");

    cluster.kill("n1");
    alice(&cluster).sbatch(&[], "true");
    eventually("the node's failure is logged", || {
        let log = fs::read_to_string(cluster.log("c1")).unwrap();
        if log.contains("warning: node n1 is not responding") { Ok(()) } else { Err(log) }
    });
}
