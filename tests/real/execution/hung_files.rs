//! Users' files that block forever. A FIFO without a reader stands for a hung mount.

use std::fs;
use std::process::Stdio;

use flurm_tests::conf::against_slurm;
use flurm_tests::selection::skip;
use flurm_tests::{Cluster, ClusterSpec, eventually};

use crate::{BOB, UNTIL_FINISHED, alice, ended, first_text, reaches};

/// Waits until some process has `path` among its arguments, or until none has.
fn wait_for_writer(path: &str, exists: bool) {
    eventually(&format!("a writer of {path} exists: {exists}"), || {
        let mut pids = fs::read_dir("/proc")
            .unwrap()
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        let is_writer = |pid| {
            let arguments = flurm_tests::process::arguments(pid);
            arguments.first().is_some_and(|name| name == "sh")
                && arguments.iter().any(|a| a == path)
        };
        if pids.any(is_writer) == exists { Ok(()) } else { Err(!exists) }
    });
}

#[test]
fn a_stalled_sbcast_blocks_only_itself() {
    if against_slurm() {
        return skip("observes FLURM's writer processes");
    }
    let cluster = Cluster::start(&ClusterSpec::small());
    let (alice, bob) = (alice(&cluster), cluster.client().user(BOB));
    // More than a pipe holds.
    fs::write(cluster.work().join("source"), vec![7; 1 << 20]).unwrap();
    let [fifo, copy] = ["fifo", "copy"].map(|name| cluster.work().join(name).display().to_string());
    let id = alice
        .sbatch(&["-w", "n1", "--mem=10"], &format!("mkfifo fifo; echo > up; {UNTIL_FINISHED}"));
    first_text(&cluster.work().join("up"));
    let mut sbcast =
        alice.command("sbcast", &["-j", &id.to_string(), "-t", "170", "-f", "source", &fifo]);
    let stalled = sbcast.stdin(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    wait_for_writer(&fifo, true);

    let body = format!("sbcast source {copy} && srun cmp source {copy}");
    bob.run("salloc", &["-w", "n1", "--mem=10", "sh", "-c", &body]).ok();

    alice.run("scancel", &[&id.to_string()]).ok();
    assert_eq!(ended(&alice, id).get("JobState"), "CANCELLED");
    let aborted = stalled.wait_with_output().unwrap();
    let message = String::from_utf8_lossy(&aborted.stderr);
    assert!(!aborted.status.success() && message.contains("Operation canceled"), "{message}");
    wait_for_writer(&fifo, false);
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn scancel_ends_a_job_whose_output_file_hangs() {
    if against_slurm() {
        return skip("slurmstepd blocks on such a file");
    }
    let cluster = Cluster::start(&ClusterSpec::small());
    let alice = alice(&cluster);
    // The cancellation message is appended to whatever has the output file's name by then.
    let body = format!("rm out; mkfifo out; echo > up; {UNTIL_FINISHED}");
    let running = alice.sbatch(&["-w", "n1", "-o", "out"], &body);
    first_text(&cluster.work().join("up"));
    let opening = alice.sbatch(&["-w", "n2", "-o", "out"], "true");
    reaches(&alice, opening, "RUNNING");
    alice.run("scancel", &[&running.to_string(), &opening.to_string()]).ok();
    cluster.wait_idle();
    for id in [running, opening] {
        assert_eq!(alice.job(id).get("JobState"), "CANCELLED");
    }
    cluster.assert_healthy();
}
