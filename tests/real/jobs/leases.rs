//! Leases, kept nodes and `flurm goodput`, none of which Slurm has.

use std::time::{Duration, Instant};

use flurm_tests::accounting::Accounting;
use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::process::Daemon;
use flurm_tests::{Client, Cluster, ClusterSpec, Release, eventually, skip};

use crate::{alice, ended, first_text, reaches};

const LEASE: Duration = Duration::from_secs(10);

/// Each attempt notes its nodes and the tasks of earlier attempts that are alive. Its own tasks then
/// note their process IDs, and wait for the file `done`.
const SCRIPT: &str = "n=${SLURM_RESTART_COUNT:-0}\n\
    alive=$(for pid in $(cat pid.* 2> /dev/null); do grep -ls '^State:.[^Z]' /proc/$pid/status; done)\n\
    echo \"$SLURM_JOB_NODELIST [$FLURM_REPLACED_NODES] [$alive]\" > attempt.$n\n\
    srun sh -c \"echo \\$\\$ > pid.$n.\\$SLURMD_NODENAME; until [ -e done ]; do sleep 0.2; done\"";

fn shape(nodes: u16) -> ClusterSpec {
    ClusterSpec::small().nodes(nodes).cpus(1).line("SlurmctldParameters=enable_expedited_requeue")
}

/// Starts the job on `nodes`, and waits for its tasks.
fn run(cluster: &Cluster, options: &[&str], nodes: &[&str]) -> (Client, u32) {
    let client = alice(cluster).release(Release::V26_05);
    let id = client.sbatch(&[&["--requeue=expedite", "-t10"], options].concat(), SCRIPT);
    for node in nodes {
        task(cluster, 0, node);
    }
    (client, id)
}

fn task(cluster: &Cluster, attempt: u32, node: &str) -> Option<Daemon> {
    let pid = first_text(&cluster.work().join(format!("pid.{attempt}.{node}")));
    Daemon::found(pid.trim().parse().unwrap())
}

fn attempt(cluster: &Cluster, number: u32) -> String {
    first_text(&cluster.work().join(format!("attempt.{number}")))
}

fn complete(cluster: &Cluster, client: &Client, id: u32, restarts: &str) {
    std::fs::write(cluster.work().join("done"), "").unwrap();
    let record = ended(client, id);
    assert_eq!((record.get("JobState"), record.get("Restarts")), ("COMPLETED", restarts));
}

#[test]
fn a_job_outlives_the_controllers_and_replaces_a_node_whose_daemon_is_dead() {
    if against_slurm() {
        return skip("Slurm has no leases");
    }
    let cluster = Cluster::start(&shape(3).accounting(Accounting::Embedded));
    let (client, id) = run(&cluster, &["-N2"], &["n1", "n2"]);
    let controller = cluster.wait_leader();
    cluster.kill(&controller);
    let (began, own) = (Instant::now(), task(&cluster, 0, "n2").unwrap());
    // A short outage of a node daemon is no failure either.
    cluster.kill("n2");
    cluster.start_daemon("n2");
    // Nor is one of munged.
    let munged = cluster.daemon("munged").unwrap();
    munged.signal("STOP");
    while began.elapsed() < LEASE + LEASE / 2 {
        assert!(own.alive());
        std::thread::sleep(Duration::from_millis(200));
    }
    munged.signal("CONT");
    cluster.start_daemon(&controller);

    cluster.kill("n2");
    assert_eq!(attempt(&cluster, 1), "n[1,3] [n2] []\n");
    complete(&cluster, &client, id, "1");
    eventually("accounting blames n2", || {
        let fields = ["-nPXD", "-j", &id.to_string(), "-o", "FailedNode,NodeList"];
        let rows = client.run("sacct", &fields).ok();
        if rows == "n2|n[1-2]\n|n[1,3]\n" { Ok(()) } else { Err(rows) }
    });

    let program = cluster.work().join("flurm");
    crate::copy_executable(&binary("flurm"), &program);
    let goodput =
        |options: &[&str]| client.run(program.to_str().unwrap(), &[&["goodput"], options].concat());
    let report: serde_json::Value = serde_json::from_str(&goodput(&["--json"]).ok()).unwrap();
    let hours = |row: &serde_json::Value, part: &str| row["node_hours"][part].as_f64().unwrap();
    assert_eq!(
        (&report["jobs"][0]["name"], &report["total"]["attempts"]),
        (&id.to_string().into(), &2.into())
    );
    let elapsed = client.run("sacct", &["-nPXD", "-j", &id.to_string(), "-o", "ElapsedRaw"]).ok();
    let first: f64 = elapsed.lines().next().unwrap().parse().unwrap();
    assert!((hours(&report["total"], "failures") * 3_600.0 - 2.0 * first).abs() < 0.01, "{report}");
    assert_eq!(
        (&report["nodes"][2]["name"], hours(&report["nodes"][2], "failures")),
        (&"n3".into(), 0.0)
    );
    assert!(goodput(&["--by", "node"]).ok().contains("No node has more failures"));
    assert!(goodput(&["--period", "year"]).refused().contains("possible values"));
}

#[test]
fn a_job_keeps_its_healthy_nodes_and_preempts_for_a_replacement() {
    if against_slurm() {
        return skip("Slurm has no leases");
    }
    let shape = shape(5)
        .line("PreemptType=preempt/partition_prio")
        .line("PreemptMode=CANCEL")
        .partition("PartitionName=train Nodes=ALL PriorityTier=2 PreemptMode=OFF")
        .partition("PartitionName=spare Nodes=ALL PriorityTier=1 PreemptMode=CANCEL");
    let cluster = Cluster::start(&shape);
    let other = alice(&cluster);
    let start = |options: &[&str]| other.sbatch(&[&["-t5"], options].concat(), "sleep 1000");
    let (fixed, filler) = (start(&["-ptrain", "-wn1"]), start(&["-pspare", "-wn2"]));
    reaches(&other, fixed, "RUNNING");
    reaches(&other, filler, "RUNNING");
    let (client, id) = run(&cluster, &["-ptrain", "-N3"], &["n3", "n4", "n5"]);
    let rival = start(&["-ptrain", "-wn5"]);

    // The node that runs the script is frozen, apart from its step daemons.
    let frozen = cluster.daemon("n3").unwrap();
    frozen.signal("STOP");
    assert_eq!(attempt(&cluster, 1), "n[2,4-5] [n3] []\n");
    assert_eq!(client.job(filler).get("JobState"), "PREEMPTED");
    frozen.signal("CONT");
    client.run("scancel", &[&fixed.to_string()]).ok();
    assert_eq!(client.job(rival).get("JobState"), "PENDING");
    complete(&cluster, &client, id, "1");
    reaches(&client, rival, "RUNNING");
}

#[test]
fn goodput_drains_a_node_that_keeps_failing() {
    if against_slurm() {
        return skip("Slurm has no flurm goodput");
    }
    let cluster = Cluster::start(&shape(6).accounting(Accounting::Embedded));
    let (root, user) = (cluster.client(), alice(&cluster));
    let program = cluster.work().join("flurm");
    crate::copy_executable(&binary("flurm"), &program);
    let drain = |client: &Client| client.run(program.to_str().unwrap(), &["goodput", "--drain"]);
    let steady = user.sbatch(&["-N5", "-xn1"], "sleep 1000");
    reaches(&user, steady, "RUNNING");
    for _ in 0..5 {
        let id = user.sbatch(&["--no-requeue", "-wn1"], "sleep 1000");
        reaches(&user, id, "RUNNING");
        root.run("scontrol", &["update", "NodeName=n1", "State=DOWN", "Reason=test"]).ok();
        reaches(&user, id, "NODE_FAIL");
        root.run("scontrol", &["update", "NodeName=n1", "State=RESUME"]).ok();
    }
    eventually("n1 is a suspect", || {
        let text = user.run(program.to_str().unwrap(), &["goodput"]).ok();
        if text.contains("n1       node failures  5") { Ok(()) } else { Err(text) }
    });
    assert!(drain(&user).refused().contains("denied"));
    drain(&root).ok();
    let drained = root.run("sinfo", &["-hR", "-o", "%N %E"]).ok();
    assert!(
        drained.starts_with("n1 goodput: 5 failures") && drained.lines().count() == 1,
        "{drained}"
    );
}
