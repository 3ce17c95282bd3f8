//! `AllocNodes`: the hosts from which a partition takes jobs.

use flurm_tests::conf::{against_slurm, hostname};
use flurm_tests::{Client, ClusterSpec};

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
    let shape = ClusterSpec::small()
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

        let allow = |hosts: &str| {
            root.run("scontrol", &["update", "PartitionName=away", &format!("AllocNodes={hosts}")])
                .ok();
        };
        for hosts in [&here, "ALL"] {
            allow(hosts);
            assert_eq!(
                ended(client, client.sbatch(&["-p", "away"], "true")).get("JobState"),
                "COMPLETED"
            );
            allow("127.0.0.[8-9]");
            assert_denied(client, "sbatch", &submit);
        }
        // Slurm 22.05 moves the job despite its error, and 26.05 refuses a permitted move too.
        if !against_slurm() {
            let held = client.sbatch(&["--hold"], "true");
            let job = format!("JobId={held}");
            assert_denied(client, "scontrol", &["update", &job, "Partition=away"]);
            client.run("scontrol", &["update", &job, "Partition=here"]).ok();
            assert_eq!(client.job(held).get("Partition"), "here");
            client.run("scancel", &[&held.to_string()]).ok();
        }
    });
}
