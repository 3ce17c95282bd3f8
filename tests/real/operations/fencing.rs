//! Nodes that stop responding for good: what ends, what waits, and the fences.
//!
//! The tests kill only the node daemon, so its jobs stay alive, as behind a network partition.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use crate::execution::programs::program;
use crate::scheduling::explain::explain;
use crate::{alice, ended, first_text, reaches};

/// The first attempt runs until the cluster stops; later ones exit at once.
const FIRST_ATTEMPT_HANGS: &str =
    "[ ${SLURM_RESTART_COUNT:-0} = 0 ] || exit 0; echo on > ran.$SLURM_JOB_ID; sleep 600";
/// Logs its arguments, and succeeds once the file `off` exists.
const SWITCH: &str = "echo $* >> WORK/calls; test -e WORK/off";

fn start(shape: ClusterSpec, flurm_conf: &str) -> Cluster {
    Cluster::prepared(&shape.line("SlurmdTimeout=6"), |dir| {
        let work = dir.join("work").display().to_string();
        program(&dir.join("switch"), &SWITCH.replace("WORK", &work));
        let text = flurm_conf.replace("FOLDER", &dir.display().to_string());
        fs::write(dir.join("flurm.conf"), text).expect("write flurm.conf");
    })
}

/// Starts a job whose script runs on n1.
fn run_on_n1(cluster: &Cluster, client: &Client, options: &[&str]) -> u32 {
    let id = client.sbatch(options, FIRST_ATTEMPT_HANGS);
    first_text(&cluster.work().join(format!("ran.{id}")));
    assert_eq!(client.job(id).get("BatchHost"), "n1");
    id
}

#[track_caller]
fn waits_for_fence(client: &Client, id: u32) {
    eventually("squeue shows the awaited fence", || {
        let shown = client.run("squeue", &["-h", "-j", &id.to_string(), "-o", "%t %R"]).ok();
        if shown.trim() == "PD (WaitingForFence:n1)" { Ok(()) } else { Err(shown) }
    });
}

#[track_caller]
fn runs_again_on_n2(client: &Client, id: u32) {
    let record = reaches(client, id, "COMPLETED");
    assert_eq!((record.get("NodeList"), record.get("Restarts")), ("n2", "1"));
}

#[test]
fn a_job_on_a_dead_node_fails_and_releases_its_license_and_dependants() {
    let cluster = start(ClusterSpec::small().line("Licenses=cad:1"), "");
    let client = alice(&cluster);
    let id = run_on_n1(&cluster, &client, &["-N2", "--exclusive", "--no-requeue", "-L", "cad"]);
    let after = client.sbatch(&["-d", &format!("afterany:{id}"), "-L", "cad"], "exit 0");
    cluster.kill("n1");
    assert_eq!(ended(&client, id).get("JobState"), "NODE_FAIL");
    assert_eq!(ended(&client, after).get("JobState"), "COMPLETED");
}

#[test]
fn requeueable_jobs_wait_until_an_operator_fences_their_node() {
    if against_slurm() {
        return skip("Slurm requeues on timeout");
    }
    let cluster = start(ClusterSpec::small(), "");
    let client = alice(&cluster);
    let waiting = run_on_n1(&cluster, &client, &["--requeue"]);
    let cancelled = run_on_n1(&cluster, &client, &["--requeue", "-w", "n1"]);
    cluster.kill("n1");
    waits_for_fence(&client, waiting);
    let text = explain(&cluster, &client, waiting);
    assert!(text.contains("scontrol update NodeName=n1 State=DOWN"), "{text}");
    let id = cancelled.to_string();
    client.run("scancel", &[&id]).ok();
    assert_eq!(ended(&client, cancelled).get("JobState"), "CANCELLED");
    client.run("scontrol", &["requeue", &id]).refused();
    let fence = ["update", "NodeName=n1", "State=DOWN", "Reason=dead"];
    client.run("scontrol", &fence).refused();
    waits_for_fence(&client, waiting);
    cluster.client().run("scontrol", &fence).ok();
    runs_again_on_n2(&client, waiting);
    client.run("scontrol", &["requeue", &id]).ok();
}

#[test]
fn fence_program_is_retried_until_it_succeeds() {
    if against_slurm() {
        return skip("Slurm has no such feature");
    }
    let cluster = start(ClusterSpec::small(), "FenceProgram=FOLDER/switch\n");
    let client = alice(&cluster);
    let id = run_on_n1(&cluster, &client, &["--requeue"]);
    cluster.kill("n1");
    eventually("the program failed and ran again", || {
        let calls = fs::read_to_string(cluster.work().join("calls")).unwrap_or_default();
        if calls.starts_with("n1\nn1\n") { Ok(()) } else { Err(calls) }
    });
    waits_for_fence(&client, id);
    fs::write(cluster.work().join("off"), "").expect("write a file");
    runs_again_on_n2(&client, id);
}

/// Powers n1 down under a requeueable job, with a `SuspendProgram` that succeeds and stops nothing.
fn power_down_lost_node(flurm_conf: &str) -> (Cluster, u32) {
    let shape = ClusterSpec::small().line("SuspendProgram=/bin/true").line("SuspendTime=10000");
    let cluster = start(shape.line("ResumeProgram=/bin/true").line("SuspendTimeout=1"), flurm_conf);
    let client = alice(&cluster);
    let id = run_on_n1(&cluster, &client, &["--requeue"]);
    cluster.kill("n1");
    waits_for_fence(&client, id);
    cluster.client().run("scontrol", &["update", "NodeName=n1", "State=POWER_DOWN"]).ok();
    (cluster, id)
}

#[test]
fn power_down_is_a_fence_if_configured() {
    if against_slurm() {
        return skip("Slurm requeues on timeout");
    }
    let (cluster, id) = power_down_lost_node("FenceProgram=SuspendProgram\n");
    runs_again_on_n2(&alice(&cluster), id);
}

#[test]
fn a_power_down_is_no_fence_by_default() {
    if against_slurm() {
        return skip("Slurm requeues on timeout");
    }
    let (cluster, id) = power_down_lost_node("");
    let client = alice(&cluster);
    super::environment::wait_logged(&cluster, "c1", "lost node n1 is not a fence");
    eventually("n1 is powered down", || {
        let node = client.node("n1");
        if node.get("State").contains("POWERED_DOWN") { Ok(()) } else { Err(node) }
    });
    ended(&client, client.sbatch(&[], "sleep 2"));
    waits_for_fence(&client, id);
    crate::upgrades::flurm(&cluster.client(), &["node", "fence", "n1"]).ok();
    runs_again_on_n2(&client, id);
}

#[test]
fn requeue_on_timeout_needs_no_fence_and_a_returning_node_ends_the_old_attempt() {
    if against_slurm() {
        return skip("Slurm has no such option");
    }
    let cluster = start(ClusterSpec::small().line("ReturnToService=2"), "RequeueOnTimeout=yes\n");
    let client = alice(&cluster);
    let id = run_on_n1(&cluster, &client, &["--requeue"]);
    cluster.kill("n1");
    runs_again_on_n2(&client, id);
    cluster.start_daemon("n1");
    cluster.wait_idle();
}
