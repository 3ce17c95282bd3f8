//! Learned run times, forecasts, and replays of the accounting store, none of which Slurm has.

use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Cluster, ClusterSpec, eventually, http, skip};

use super::backfill::{pending, running, with_parameters};
use super::explain::explain;
use crate::{BOB, alice, ended, finish, reaches};

#[test]
fn learned_run_times_survive_a_failover_and_order_backfill() {
    if against_slurm() {
        return skip("Slurm has no such feature");
    }
    let shape =
        with_parameters("bf_learned_times").controllers(3).line("MetricsType=metrics/openmetrics");
    let cluster = Cluster::start(&shape);
    let (client, other) = (alice(&cluster), cluster.client().user(BOB));
    ended(&client, client.sbatch(&["-N1", "--exclusive", "-t20"], "exit 0"));
    cluster.kill(&cluster.wait_leader());

    let long = running(&other, "-w n1 --exclusive -t600");
    let filler = running(&other, "-w n2 --exclusive -t10");
    let wide = pending(&other, "-N2 --exclusive -t5", "Resources");
    let unknown = pending(&other, "-N1 --exclusive -t10", "Priority");
    let short = pending(&client, "-N1 --exclusive -t20", "Priority");
    let text = explain(&cluster, &client, wide);
    assert!(text.contains("\nBy past run times, it will likely start in "), "{text}");
    let program = cluster.work().join("flurm").display().to_string();
    let json = client.run(&program, &["explain", "--json", &wide.to_string()]).ok();
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    let [likely, latest] =
        ["likely_start", "latest_start"].map(|key| json["jobs"][0][key].as_i64().unwrap());
    assert!(
        likely < json["jobs"][0]["expected_start"].as_i64().unwrap() && likely < latest,
        "{json}"
    );

    // A requeued attempt leaves Bob without a history.
    other.run("scontrol", &["requeuehold", &filler.to_string()]).ok();
    reaches(&client, short, "RUNNING");
    assert_eq!(other.job(unknown).get("JobState"), "PENDING");
    other.run("scancel", &[&unknown.to_string()]).ok();
    [long, short].into_iter().for_each(|job| finish(&cluster, job));
    reaches(&client, wide, "RUNNING");
    eventually("the forecast has held", || {
        let leader = http::controller(&cluster, &cluster.wait_leader());
        let page =
            http::get_at(leader, "/metrics/flurm", &[]).map_err(|error| format!("{error:?}"))?.ok();
        if page.contains("flurm_scheduler_forecasts_total{bound=\"held\"} 1") {
            Ok(())
        } else {
            Err(page)
        }
    });
}

#[test]
fn whatif_replays_the_accounting_store_with_licenses_and_dependencies() {
    if against_slurm() {
        return skip("Slurm has no such feature");
    }
    let shape = ClusterSpec::small().accounting(Accounting::Embedded).line("Licenses=tool:2");
    let cluster = Cluster::start(&shape);
    let client = alice(&cluster);
    let first = client.sbatch(&["-L", "tool:2"], "sleep 1");
    let second = client.sbatch(&["-d", &format!("afterok:{first}")], "sleep 1");
    ended(&client, second);
    let conf = cluster.slurm_conf();
    let fewer = conf.with_file_name("fewer.conf");
    let text = std::fs::read_to_string(&conf).unwrap();
    std::fs::write(&fewer, text.replace("tool:2", "tool:1")).unwrap();
    let store = cluster.folder.join("state/flurm-c1/accounting.db");
    let words = [&store, &conf, &fewer].map(|path| path.to_str().unwrap());
    let report = eventually("accounting has both jobs", || {
        let program = binary("flurm").display().to_string();
        let output = cluster.client().run(&program, &[&["whatif"], &words[..]].concat());
        if output.out.starts_with("2 jobs since") { Ok(output.ok()) } else { Err(output) }
    });
    let ran = report.lines().find_map(|line| line.strip_prefix("jobs that ran")).unwrap();
    assert!(ran.split_whitespace().take(2).eq(["2", "2"]) && !ran.ends_with(" 2"), "{report}");
    assert!(report.contains("; 1 with dependencies"), "{report}");
}
