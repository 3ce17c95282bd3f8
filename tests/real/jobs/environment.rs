//! Compares the environment of jobs with Slurm's, variable by variable.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use flurm_tests::{Cluster, ClusterSpec};

use crate::{alice, ended};

/// Variables whose values differ between any two runs or clusters, with the reason.
const RUN_DEPENDENT: [(&str, &str); 10] = [
    ("SLURM_JOB_START_TIME", "a time"),
    ("SLURM_JOB_END_TIME", "a time"),
    ("SLURM_JOB_SLUID", "holds a time"),
    ("SLURM_SRUN_COMM_PORT", "a port of srun"),
    ("SLURM_STEP_LAUNCHER_PORT", "a port of srun"),
    ("SLURM_TASK_PID", "a process id"),
    ("SLURM_CONF", "the cluster's directory"),
    ("SLURM_WORKING_CLUSTER", "holds the controller's port"),
    ("SLURM_TOPOLOGY_ADDR", "the node that was chosen"),
    ("SLURM_NODE_ALIASES", "the node that was chosen"),
];

type Variables = BTreeMap<String, String>;

/// The environment of a batch job with these options.
fn variables(cluster: &Cluster, options: &[&str]) -> Variables {
    variables_of(cluster, options, "env -0")
}

/// Runs `command` in a batch job and parses its output as that of `env -0`.
fn variables_of(cluster: &Cluster, options: &[&str], command: &str) -> Variables {
    let client = alice(cluster).with("MARK", "two words").with("SLURM_MARK", "kept");
    let mut all = vec!["-J", "env", "-w", "n1", "-o", "env"];
    all.extend(options);
    let id = client.sbatch(&all, command);
    let record = ended(&client, id);
    assert_eq!(record.get("JobState"), "COMPLETED", "{record:?}");
    let bytes = fs::read(cluster.work().join("env")).unwrap();
    let dir = cluster.folder.display().to_string();
    let text = String::from_utf8(bytes).unwrap().replace(&dir, "FOLDER");
    let pairs = text.split('\0').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn listed(list: &[(&str, &str)]) -> BTreeSet<String> {
    list.iter().map(|(name, _)| (*name).to_owned()).collect()
}

/// One line per differing variable.
fn differences(ours: &Variables, real: &Variables) -> Vec<String> {
    let varying = listed(&RUN_DEPENDENT);
    let names: BTreeSet<&String> = ours.keys().chain(real.keys()).collect();
    let mut lines = Vec::new();
    for name in names {
        match (ours.get(name), real.get(name)) {
            (None, Some(value)) => {
                lines.push(format!("{name} is missing; Slurm has {value:?}"));
            }
            (Some(value), None) => {
                lines.push(format!("{name} is {value:?}; Slurm has none"));
            }
            (Some(ours), Some(real)) if ours != real && !varying.contains(name) => {
                lines.push(format!("{name} is {ours:?}; Slurm has {real:?}"));
            }
            _ => {}
        }
    }
    lines
}

#[test]
fn the_environment_of_a_batch_job_is_that_of_slurm() {
    let ours = Cluster::start(&ClusterSpec::small());
    let real = Cluster::start(&ClusterSpec::small().real());
    for options in [
        [].as_slice(),
        &["-n", "3"],
        &["-N", "2", "--ntasks-per-node=2"],
        &["-c", "2", "--mem=300"],
        &["--mem-per-cpu=150", "-n", "2"],
        &["--export=NIL"],
        &["-t", "10", "--no-requeue", "-A", "acct", "--comment=hello"],
    ] {
        let found = differences(&variables(&ours, options), &variables(&real, options));
        assert!(found.is_empty(), "{options:?}:\n{}", found.join("\n"));
    }
}

#[test]
fn environment_with_two_threads_per_core_matches_slurm() {
    let shape = |shape: ClusterSpec| {
        let words = "Sockets=1 CoresPerSocket=4 ThreadsPerCore=2";
        shape.cpus(8).node_words(words).line("SelectTypeParameters=CR_Core_Memory")
    };
    let ours = Cluster::start(&shape(ClusterSpec::small()));
    let real = Cluster::start(&shape(ClusterSpec::small().real()));
    let mut lines = Vec::new();
    for options in [
        ["-n3", "--hint=nomultithread"].as_slice(),
        &["-n3", "--threads-per-core=1"],
        &["-c2", "--threads-per-core=1"],
        &["-N1-2"],
        &["-n3"],
        &["-N2", "-n3", "--hint=nomultithread"],
    ] {
        for program in [
            "env -0",
            "srun --exact -N1 -n1 env -0 2>/dev/null",
            "srun sh -c '[ $SLURM_PROCID != 0 ] || env -0' 2>/dev/null",
        ] {
            let of = |cluster: &Cluster| variables_of(cluster, options, program);
            let found = differences(&of(&ours), &of(&real));
            lines.extend(found.iter().map(|line| format!("{options:?} {program}: {line}")));
        }
    }
    assert!(lines.is_empty(), "{}", lines.join("\n"));
}

#[test]
fn a_variable_may_hold_anything_but_a_nul() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let long = "x".repeat(100_000);
    let odd = "line one\nline two\t=\"quoted\" \u{e9}";
    let client = alice(&cluster).with("ODD", odd).with("LONG", &long).with("EMPTY", "");
    let body = "printf %s \"$ODD\" > odd; printf %s \"$LONG\" | wc -c > long; \
        [ -z \"${EMPTY-unset}\" ] && echo yes > empty";
    let id = client.sbatch(&[], body);
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    let read = |name: &str| fs::read_to_string(cluster.work().join(name)).unwrap();
    assert_eq!(read("odd"), odd);
    assert_eq!(read("long").trim(), "100000");
    assert_eq!(read("empty"), "yes\n");
}

#[test]
fn a_job_that_needs_a_login_does_not_run_without_one() {
    let cluster = Cluster::start(&ClusterSpec::small());
    // This user's shell is nologin.
    let client = alice(&cluster).release(flurm_tests::Release::V26_05);
    let held = client.sbatch(&["--export=NONE"], "true");
    let cancelled = client.sbatch(&["--export=MARK", "--no-requeue"], "true");
    flurm_tests::eventually("the job is held", || {
        let shown = client.run("squeue", &["-h", &format!("-j{held}"), "-o%T %r"]).ok();
        if shown == "PENDING user env retrieval failed requeued held\n" {
            Ok(())
        } else {
            Err(shown)
        }
    });
    assert_eq!(ended(&client, cancelled).get("JobState"), "CANCELLED");
    cluster.wait_idle();
}
