//! `flurm explain`, `ExplainInQueue` and `flurm whatif`.

use std::fs;

use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use crate::{ALICE, UNTIL_FINISHED, alice, each_release_on, finish, reaches};

/// Runs `flurm explain` from a copy that any user can execute.
#[track_caller]
pub(crate) fn explain(cluster: &Cluster, client: &Client, job: u32) -> String {
    let program = cluster.work().join("flurm");
    if !program.exists() {
        crate::copy_executable(&binary("flurm"), &program);
    }
    client.run(&program.display().to_string(), &["explain", &job.to_string()]).ok()
}

/// Occupies n1, then submits a job that needs both nodes. Returns both job IDs.
fn both_nodes(cluster: &Cluster, client: &Client) -> (u32, u32) {
    let long = client.sbatch(&["-w", "n1", "--exclusive", "-t", "10"], "sleep 300");
    reaches(client, long, "RUNNING");
    let first = client.sbatch(&["-J", "wide", "-N2", "--exclusive", "-t", "5"], "exit 0");
    let _ = cluster;
    (long, first)
}

#[test]
fn explain_shows_reasons_start_estimate_and_suggestions() {
    if against_slurm() {
        return skip("Slurm has no such feature");
    }
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let (long, first) = both_nodes(&cluster, &client);
    let late = client.sbatch(&["-N1", "--exclusive", "-t", "60", "-H"], "exit 0");
    let reported = explain(&cluster, &client, first);
    assert!(
        reported.starts_with(&format!("Job {first} (wide) is pending in partition ")),
        "{reported}"
    );
    assert!(
        reported.contains(
            "\n  Resources: needs 2 idle nodes for exclusive use; partition main has 1\n"
        ),
        "{reported}"
    );
    assert!(
        reported.contains("expected to start in 00:") && reported.contains(" on n[1-2]."),
        "{reported}"
    );
    let reported = explain(&cluster, &client, late);
    let hold = format!("\n  JobHeldUser: release it with `scontrol release {late}`\n");
    let before = format!("\n  Priority: 1 job is ahead of it: {first}\n");
    assert!(reported.contains(&hold) && reported.contains(&before), "{reported}");
    client.run("scontrol", &["release", &late.to_string()]).ok();
    eventually("a shorter time limit is suggested", || {
        let reported = explain(&cluster, &client, late);
        let minutes =
            |line: &str| line.trim().starts_with("--time=00:") && line.ends_with(" or less");
        if reported.lines().any(minutes) { Ok(()) } else { Err(reported) }
    });
    let reported = explain(&cluster, &client, long);
    assert!(reported.ends_with("is not pending; its state is RUNNING.\n"), "{reported}");
    let gone =
        client.run(&cluster.work().join("flurm").display().to_string(), &["explain", "9999"]);
    let error = gone.refused();
    assert!(error.contains("Invalid job id specified"), "{error}");
    client.run("scancel", &["-u", ALICE]).ok();
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn explain_authenticates_through_sack() {
    if against_slurm() {
        return skip("Slurm has no such feature");
    }
    let cluster = Cluster::start(&ClusterSpec::small().auth_slurm());
    let socket = cluster.sack_folder().join("sack.socket");
    let client = alice(&cluster).with("SLURM_SACK_SOCKET", &socket.display().to_string());
    let job = client.release(flurm_tests::Release::V24_11).sbatch(&["-H"], "exit 0");
    let client = alice(&cluster).with("SLURM_SACK_SOCKET", &socket.display().to_string());
    assert!(explain(&cluster, &client, job).contains("JobHeldUser"));
    cluster.assert_healthy();
}

#[test]
fn explain_in_queue_extends_squeue_reasons() {
    if against_slurm() {
        return skip("Slurm has no such feature");
    }
    let cluster = Cluster::prepared(&ClusterSpec::small(), |dir| {
        fs::write(dir.join("flurm.conf"), "ExplainInQueue=yes\n").expect("write flurm.conf");
    });
    each_release_on(cluster, |cluster, client| {
        let (long, first) = both_nodes(cluster, client);
        eventually("squeue shows the explanation", || {
            let listed = client.run("squeue", &["-h", "-j", &first.to_string(), "-o", "%r"]).ok();
            let found = listed.starts_with("Resources:") && listed.contains("needs 2 idle nodes");
            if found { Ok(()) } else { Err(listed) }
        });
        client.run("scancel", &[&long.to_string(), &first.to_string()]).ok();
        cluster.wait_idle();
    });
}

#[test]
fn whatif_replays_history_with_another_configuration() {
    if against_slurm() {
        return skip("Slurm has no such feature");
    }
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let whole = ["--exclusive", "-t", "5"];
    let body = format!("{UNTIL_FINISHED}; sleep 1");
    let jobs: Vec<u32> = (0..4).map(|_| client.sbatch(&whole, &body)).collect();
    jobs.iter().for_each(|job| finish(&cluster, *job));
    for job in jobs {
        crate::ended(&client, job);
    }
    let conf = cluster.slurm_conf();
    let text = fs::read_to_string(&conf).expect("read slurm.conf");
    let smaller = conf.with_file_name("smaller.conf");
    let one_node = text.replace("Nodes=ALL", "Nodes=n1").replace("Nodes=n[1-2]", "Nodes=n1");
    assert_ne!(text, one_node, "the partition has both nodes");
    fs::write(&smaller, one_node).expect("write another slurm.conf");
    let leader = cluster.wait_leader();
    let log = cluster.slurm_conf().with_file_name("state").join(format!("flurm-{leader}"));
    let words =
        ["whatif", log.to_str().unwrap(), conf.to_str().unwrap(), smaller.to_str().unwrap()];
    let reported = cluster.client().run(&binary("flurm").display().to_string(), &words).ok();
    let row = |name: &str| -> Vec<String> {
        let line = reported.lines().find(|line| line.starts_with(name));
        let line = line.unwrap_or_else(|| panic!("no {name} in {reported}"));
        line[name.len()..].split_whitespace().map(str::to_owned).collect()
    };
    assert!(reported.starts_with("4 jobs since "), "{reported}");
    assert_eq!(row("jobs that ran"), ["4", "4", "4"], "{reported}");
    let waits = row("waiting, longest");
    assert!(waits[1] < waits[2], "one node serves them more slowly than two: {reported}");
    cluster.assert_healthy();
}
