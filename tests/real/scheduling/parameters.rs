//! `SchedulerParameters` that choose nodes, or decide which waiting jobs delay others.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, eventually, skip};

use super::backfill::{pending, running, submit, with_parameters};
use crate::{alice, finish, reaches};

#[test]
fn bf_busy_nodes_leaves_the_idle_node_to_a_long_job() {
    if against_slurm() {
        return skip("Slurm also plans one idle node that the job does not need");
    }
    let cluster = Cluster::start(&with_parameters("bf_busy_nodes").nodes(3));
    let client = alice(&cluster);
    running(&client, "-w n[2-3] --exclusive -t30");
    let first = pending(&client, "-N2 --exclusive -t5", "Resources");
    let planned = eventually("its start is planned", || {
        let nodes = client.run("squeue", &["-h", "-j", &first.to_string(), "-o", "%Y"]).ok();
        if nodes.starts_with('n') { Ok(nodes) } else { Err(nodes) }
    });
    assert_eq!(planned, "n[2-3]\n");
    assert_eq!(client.job(running(&client, "-t60")).get("NodeList"), "n1");
}

#[test]
fn pack_serial_at_end_moves_only_jobs_with_one_cpu() {
    let cluster = Cluster::start(&with_parameters("pack_serial_at_end"));
    let client = alice(&cluster);
    for (options, node) in [("-n2", "n1"), ("-n1", "n2"), ("-c2", "n1")] {
        assert_eq!(client.job(running(&client, options)).get("NodeList"), node, "{options}");
    }
}

#[test]
fn bf_min_age_reserve_lets_jobs_overtake_a_young_one() {
    let cluster = Cluster::start(&with_parameters("bf_min_age_reserve=3600"));
    let client = alice(&cluster);
    running(&client, "--exclusive -t30");
    pending(&client, "-N2 --exclusive -t5", "Resources");
    running(&client, "-t60");
}

#[test]
fn job_delays_others_once_it_reaches_bf_min_age_reserve() {
    let cluster = Cluster::start(&with_parameters("bf_min_age_reserve=2"));
    let client = alice(&cluster);
    running(&client, "--exclusive -t30");
    submit(&client, "-N2 --exclusive -t5");
    pending(&client, "-N2 --exclusive -t5", "Priority");
}

#[test]
fn bf_min_prio_reserve_protects_only_high_priorities() {
    let shape = with_parameters("bf_min_prio_reserve=1000").line("PriorityWeightAge=1");
    let cluster = Cluster::start(&shape);
    let client = alice(&cluster);
    running(&client, "--exclusive -t30");
    let first = pending(&client, "-N2 --exclusive -t5", "Resources");
    running(&client, "-t60");
    cluster.client().run("scontrol", &["update", &format!("JobId={first}"), "Priority=1000"]).ok();
    pending(&client, "-t120", "Priority");
}

#[test]
fn bf_licenses_books_licenses_for_the_first_job() {
    let cluster = Cluster::start(&with_parameters("bf_licenses").line("Licenses=cad:3"));
    let client = alice(&cluster);
    let holder = running(&client, "-L cad -t30");
    let first = pending(&client, "-L cad=3 -t5", "Licenses");
    let long = pending(&client, "-L cad -t60", "Licenses");
    let short = running(&client, "-L cad -t5");
    finish(&cluster, short);
    finish(&cluster, holder);
    reaches(&client, first, "RUNNING");
    assert_eq!(client.job(long).get("JobState"), "PENDING");
}

#[test]
fn ignore_prefer_validation_accepts_unknown_preferences() {
    let cluster = Cluster::start(&with_parameters("ignore_prefer_validation"));
    let client = alice(&cluster);
    running(&client, "--prefer=absent");
    let refusal = client.try_sbatch(&["--constraint=absent"], "exit 0").err;
    assert!(refusal.contains("Invalid feature specification"), "{refusal}");
}
