//! Followers answer reads from their own replicas, with the same result as the leader.

use std::collections::BTreeSet;
use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use super::target::{Target, append};
use crate::{UNTIL_FINISHED, alice, reaches};

/// An unprivileged client that knows one controller only.
fn client_of(cluster: &Cluster, name: &str) -> Client {
    let (conf, own) = (fs::read_to_string(cluster.slurm_conf()).unwrap(), format!("={name}("));
    let is_kept = |line: &&str| !line.starts_with("SlurmctldHost=") || line.contains(&own);
    let path = cluster.folder.join(format!("only-{name}.conf"));
    fs::write(&path, conf.lines().filter(is_kept).collect::<Vec<_>>().join("\n")).unwrap();
    alice(cluster).with("SLURM_CONF", &path.display().to_string())
}

fn a_follower(cluster: &Cluster) -> String {
    let leader = cluster.wait_leader();
    cluster.controller_names().into_iter().find(|name| *name != leader).unwrap()
}

/// Waits until all controllers give `squeue` the same answer, and `is_expected` accepts it.
fn all_list(cluster: &Cluster, options: &[&str], is_expected: impl Fn(&str) -> bool) {
    eventually("all controllers list the same", || {
        let list = |name: &String| client_of(cluster, name).run("squeue", options).out;
        let answers: BTreeSet<String> = cluster.controller_names().iter().map(list).collect();
        let agree = answers.len() == 1 && answers.iter().all(|answer| is_expected(answer));
        if agree { Ok(()) } else { Err(answers) }
    });
}

/// An election or a lagging follower may make one try go to the leader. The job is listed anyway.
fn reads_own_write_without_forwarding(cluster: &Cluster) {
    eventually("a follower answers squeue itself", || {
        let name = a_follower(cluster);
        let client = client_of(cluster, &name);
        let counts = || {
            let scrape = Target::of(cluster, &name).scrape();
            let series = ["flurm_follower_reads_total", "flurm_follower_reads_forwarded_total"];
            series.map(|series| scrape.value(series))
        };
        let id = client.sbatch(&["--hold"], "exit 0").to_string();
        let before = counts();
        let listed = client.run("squeue", &["-h", "-o", "%i"]).ok();
        assert!(listed.lines().any(|line| line == id), "job {id} in {listed}");
        let after = counts();
        let is_local = after[0] > before[0] && after[1] <= before[1];
        if is_local { Ok(()) } else { Err((before, after)) }
    });
}

fn sdiag_counts_the_reads_of_followers(cluster: &Cluster) {
    eventually("sdiag counts a follower's read", || {
        let client = client_of(cluster, &a_follower(cluster));
        client.run("scontrol", &["show", "licenses"]).ok();
        let report = client.run("sdiag", &[]).ok();
        if report.contains("REQUEST_LICENSE_INFO") { Ok(()) } else { Err(report) }
    });
}

fn followers_show_the_start_estimates(cluster: &Cluster) {
    let client = alice(cluster);
    let running = client.sbatch(&["--exclusive", "-t", "60"], UNTIL_FINISHED);
    let end = reaches(&client, running, "RUNNING").get("EndTime").to_owned();
    let next = client.sbatch(&["--exclusive", "-t", "5"], "exit 0").to_string();
    let options = ["--start", "-h", "-j", &next, "-o", "%S %Y"];
    all_list(cluster, &options, |listed| listed.trim() == format!("{end} n1"));
}

fn a_follower_shows_the_values_of_a_reconfiguration_at_once(cluster: &Cluster) {
    let client = client_of(cluster, &a_follower(cluster));
    append(&cluster.slurm_conf(), "ResumeRate=77");
    cluster.client().run("scontrol", &["reconfigure"]).ok();
    let shown = client.run("scontrol", &["show", "config"]).ok();
    let line = shown.lines().find(|line| line.starts_with("ResumeRate"));
    assert!(line.is_some_and(|line| line.contains("= 77")), "{line:?}");
}

fn a_follower_with_other_private_data_defers_to_the_leader(cluster: &Cluster) {
    cluster.client().sbatch(&["--hold", "-J", "of-root"], "exit 0");
    let name = a_follower(cluster);
    append(&cluster.slurm_conf(), "PrivateData=jobs");
    cluster.kill(&name);
    cluster.start_daemon(&name);
    all_list(cluster, &["-h", "-o", "%i %j"], |listed| !listed.is_empty());
}

#[test]
fn a_follower_answers_reads_like_the_leader() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster =
        Cluster::start(&ClusterSpec::replicated().nodes(1).line("MetricsType=metrics/openmetrics"));
    reads_own_write_without_forwarding(&cluster);
    sdiag_counts_the_reads_of_followers(&cluster);
    followers_show_the_start_estimates(&cluster);
    a_follower_shows_the_values_of_a_reconfiguration_at_once(&cluster);
    a_follower_with_other_private_data_defers_to_the_leader(&cluster);
    cluster.assert_no_panic();
}
