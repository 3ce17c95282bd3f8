//! Signals to a job of several nodes while one of them hangs.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::alice;

/// A command that logs `ready`, then each of the signals 40 to 43, to `signals.NODE`. The kernel
/// queues these real-time signals, so a duplicate is not merged.
pub(crate) const LOG_SIGNALS: &str = r#"/usr/bin/python3 -c '
import os, signal
signal.pthread_sigmask(signal.SIG_BLOCK, range(40, 44))
log = open("signals." + os.environ["SLURMD_NODENAME"], "a", buffering=1)
print("ready", file=log)
while True:
    print(signal.sigwaitinfo(range(40, 44)).si_signo, file=log)
'"#;

/// Waits until [`LOG_SIGNALS`] has logged `last` on a node, and returns all that it has logged.
pub(crate) fn logged_until(cluster: &Cluster, node: &str, last: &str) -> Vec<String> {
    eventually(&format!("{node} logs {last}"), || {
        let text = fs::read_to_string(cluster.work().join(format!("signals.{node}")));
        let lines: Vec<String> = text.unwrap_or_default().lines().map(str::to_owned).collect();
        if lines.iter().any(|line| line == last) { Ok(lines) } else { Err(lines) }
    })
}

#[test]
fn each_node_gets_a_signal_once_despite_a_hung_node_and_a_controller_restart() {
    if against_slurm() {
        return skip("Slurm does not repeat signals");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(3));
    let client = alice(&cluster);
    let job = client.sbatch(&["-N3"], &format!("srun {LOG_SIGNALS}")).to_string();
    let step = format!("{job}.0");
    let wait = |nodes: &[&str], last| {
        nodes.iter().for_each(|node| drop(logged_until(&cluster, node, last)));
    };
    wait(&["n1", "n2", "n3"], "ready");
    let hung = cluster.daemon("n2").unwrap();
    hung.signal("STOP");
    for (signal, target) in [("40", &job), ("41", &step)] {
        client.run("scancel", &["--ctld", "-s", signal, target]).ok();
        wait(&["n1", "n3"], signal);
    }
    cluster.kill("c1");
    cluster.start_daemon("c1");
    cluster.wait_leader();
    // These follow any repetition of the first two.
    for (signal, target) in [("42", &job), ("43", &step)] {
        client.run("scancel", &["--ctld", "-s", signal, target]).ok();
        wait(&["n1", "n3"], signal);
    }
    hung.signal("CONT");
    wait(&["n2"], "42");
    for node in cluster.node_names() {
        let mut logged = logged_until(&cluster, &node, "43");
        logged.sort();
        assert_eq!(logged, ["40", "41", "42", "43", "ready"], "{node}");
    }
}
