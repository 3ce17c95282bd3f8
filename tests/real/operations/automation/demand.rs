//! The pending work in `flurm node list`.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, skip};

use super::{flurm, inventory, named};
use crate::{ALICE, alice, ended};

#[track_caller]
fn pending(cluster: &Cluster, partition: &str) -> [u64; 3] {
    let entry = named(&inventory(cluster)["partitions"], partition);
    ["pending_jobs", "pending_cpus", "pending_nodes"].map(|key| entry[key].as_u64().unwrap())
}

#[test]
fn a_partition_without_nodes_takes_jobs_and_reports_those_that_could_start() {
    if against_slurm() {
        return skip("needs flurm");
    }
    let shape = ClusterSpec::small().nodes(1).partition("NodeSet=pool Feature=pool");
    let cluster = Cluster::start(&shape.partition("PartitionName=p Nodes=pool MaxTime=60"));
    let client = alice(&cluster);
    let submit = |options: &[&str]| client.sbatch(&[&["-p", "p"], options].concat(), "true");
    let held = submit(&["--hold"]);
    submit(&["-d", &format!("afterok:{held}")]);
    submit(&["--begin=now+1day"]);
    submit(&["--time=61"]);
    assert_eq!(pending(&cluster, "p"), [0, 0, 0]);
    let plain = submit(&["-c2"]);
    assert_eq!(pending(&cluster, "p"), [1, 2, 1]);
    submit(&["--array=1-10%3", "-N2"]);
    submit(&["--array=1-4"]);
    assert_eq!(pending(&cluster, "p"), [8, 12, 11]);
    assert_eq!(pending(&cluster, "main"), [0, 0, 0]);

    let _port = cluster.join("d1", "Feature=pool CPUs=2 RealMemory=500");
    assert_eq!(ended(&client, plain).get("JobState"), "COMPLETED");
}

#[test]
fn pending_work_is_counted_up_to_the_users_limits() {
    if against_slurm() {
        return skip("needs flurm");
    }
    let shape = ClusterSpec::small().nodes(1).line("AccountingStorageEnforce=associations,limits");
    let cluster = Cluster::prepared(&shape, |dir| {
        let text = format!(
            "Cluster - 'try'\nParent - 'root'\nAccount - 'lab'\nParent - 'lab'\n\
             User - '{ALICE}':DefaultAccount='lab':MaxJobs=3\n"
        );
        fs::write(dir.join("associations.conf"), text).unwrap();
    });
    flurm(&cluster.client(), "node drain n1 --reason test").ok();
    alice(&cluster).sbatch(&[], "true");
    alice(&cluster).sbatch(&["--array=1-20"], "true");
    assert_eq!(pending(&cluster, "main"), [3, 3, 3]);
}
