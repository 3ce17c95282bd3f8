//! Allocations that are committed together with their start.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::alice;

#[test]
fn an_allocation_on_an_idle_cluster_needs_no_pass_of_the_scheduler() {
    if against_slurm() {
        return skip("reads FLURM's log");
    }
    let cluster = Cluster::start(&ClusterSpec::small().line("SlurmctldDebug=debug"));
    let client = alice(&cluster);
    let passes_with_a_start = || {
        let log = fs::read_to_string(cluster.log("c1")).unwrap();
        log.lines().filter(|it| it.contains("scheduling pass") && it.contains("starts=1")).count()
    };
    client.run("sbatch", &["--wait", "--output=/dev/null", "--wrap=true"]).ok();
    assert!(passes_with_a_start() > 0);
    // A request that meets a running pass is left to the next one.
    eventually("an allocation starts early", || {
        let before = passes_with_a_start();
        let script = "echo $SLURM_JOB_CPUS_PER_NODE";
        let cpus = client.run("salloc", &["--ntasks=2", "--nodes=1", "sh", "-c", script]).ok();
        assert_eq!(cpus.trim(), "2");
        if passes_with_a_start() == before { Ok(()) } else { Err(before) }
    });
    cluster.assert_healthy();
}
