//! Work that reaches a node while its daemon restarts.

use std::fs::{self, File};
use std::process::Stdio;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, Shape, eventually, skip};

use crate::alice;

#[test]
fn srun_waits_for_a_restarted_node_to_register() {
    if against_slurm() {
        return skip("reads FLURM's log");
    }
    let shape = Shape::small().nodes(1).line("SlurmdDebug=debug").line("MessageTimeout=60");
    let cluster = Cluster::start(&shape);
    let wait_for = |path: &std::path::Path, text: &str| {
        eventually(text, || {
            let log = fs::read_to_string(path).unwrap();
            if log.contains(text) { Ok(()) } else { Err(log) }
        });
    };
    cluster.stop("n1");
    let progress = cluster.folder.join("srun.err");
    let mut srun = alice(&cluster).command("srun", &["-v", "echo", "ran"]);
    srun.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(File::create(&progress).unwrap());
    let srun = srun.spawn().unwrap();
    wait_for(&progress, "launching StepId=");

    let controller = cluster.daemon("c1").unwrap();
    controller.signal("STOP");
    cluster.start_daemon("n1");
    wait_for(&cluster.log("n1"), "waits for this node's registration");
    controller.signal("CONT");
    let output = srun.wait_with_output().unwrap();
    assert_eq!(output.stdout, b"ran\n", "{}", fs::read_to_string(&progress).unwrap());
}
