//! `AllocNodes`: the hosts from which a partition takes jobs.

use flurm_tests::conf::{against_slurm, hostname};
use flurm_tests::{Client, Shape};

use crate::{each_release, ended};

#[track_caller]
fn assert_denied(client: &Client, program: &str, arguments: &[&str]) {
    let output = client.run(program, arguments).refused();
    assert!(output.contains("Access/permission denied"), "{program} {arguments:?}: {output}");
}

#[test]
fn a_partition_takes_jobs_only_from_its_alloc_nodes() {
    // Slurm 22.05 names a local client by its address, and later releases by its name.
    let here = format!("localhost,127.0.0.1,{}", hostname());
    let shape = Shape::small()
        .partition(format!("PartitionName=here Nodes=ALL AllocNodes={here}"))
        .partition("PartitionName=away Nodes=ALL AllocNodes=127.0.0.[8-9]");
    each_release(&shape, |cluster, client| {
        let root = cluster.client().release(client.of_release());
        let shown = client.run("scontrol", &["show", "partition", "away"]).ok();
        assert!(shown.contains("AllocNodes=127.0.0.[8-9] "), "{shown}");
        let id = client.sbatch(&["-p", "here"], "true");
        assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
        let submit = ["-p", "away", "--wrap", "true"];
        assert_denied(client, "sbatch", &submit);
        assert_denied(&root, "sbatch", &submit);
        assert_denied(client, "sbatch", &[&["--test-only"], &submit[..]].concat());
        assert_denied(client, "srun", &["-p", "away", "true"]);
        if !against_slurm() {
            let claim = "--export=ALL,SLURM_SUBMIT_HOST=127.0.0.9";
            assert_denied(client, "sbatch", &[&[claim], &submit[..]].concat());
        }

        let held = client.sbatch(&["--hold"], "true");
        let job = format!("JobId={held}");
        // Slurm's releases differ in the error.
        client.run("scontrol", &["update", &job, "Partition=away"]).refused();
        assert_eq!(client.job(held).get("Partition"), "main");
        for (hosts, partition) in [(&*here, "away"), ("ALL", "main"), ("ALL", "away")] {
            root.run("scontrol", &["update", "PartitionName=away", &format!("AllocNodes={hosts}")])
                .ok();
            client.run("scontrol", &["update", &job, &format!("Partition={partition}")]).ok();
            assert_eq!(client.job(held).get("Partition"), partition);
        }
        root.run("scontrol", &["update", "PartitionName=away", "AllocNodes=127.0.0.[8-9]"]).ok();
        assert_denied(client, "sbatch", &submit);
        client.run("scancel", &[&held.to_string()]).ok();
    });
}
