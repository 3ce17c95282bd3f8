//! Steps on more nodes than `TreeWidth`, where nodes forward requests to other nodes.

use flurm_tests::{Cluster, ClusterSpec};

use crate::{alice, each_release, ended, first_text};

/// srun contacts two nodes; each forwards to one or two others.
fn tree() -> ClusterSpec {
    ClusterSpec::small().nodes(5).line("TreeWidth=2")
}

#[test]
fn steps_reach_nodes_through_nodes() {
    each_release(&tree(), |cluster, client| {
        let ran = client
            .run("srun", &["-N5", "--mem=10", "sh", "-c", "echo $SLURMD_NODENAME $SLURM_NODEID"]);
        let text = ran.ok();
        let mut lines: Vec<&str> = text.lines().collect();
        lines.sort_unstable();
        assert_eq!(lines, ["n1 0", "n2 1", "n3 2", "n4 3", "n5 4"]);

        let failed = client.run("srun", &["-N5", "--mem=10", "sh", "-c", "exit $SLURM_NODEID"]);
        assert_eq!(failed.status, 4, "the exit code of the last node: {}", failed.err);

        // Signals are forwarded too.
        let script = "srun -N5 --mem=10 sh -c 'trap \"echo told; exit 0\" USR1; echo on; \
                      while :; do sleep 0.1; done' & \
            until [ $(grep -cx on slurm-$SLURM_JOB_ID.out) = 5 ]; do sleep 0.1; done; \
            scancel -s USR1 $SLURM_JOB_ID.0; wait";
        let id = client.sbatch(&["-N5", "--mem=10"], script);
        let job = ended(client, id);
        let text = first_text(&cluster.work().join(format!("slurm-{id}.out")));
        assert_eq!(text.matches("told").count(), 5, "{text}");
        assert_eq!(job.get("JobState"), "COMPLETED", "{text}");
        cluster.wait_idle();
    });
}

#[test]
fn a_dead_node_in_the_tree_is_named_and_cuts_nobody_off() {
    let cluster = Cluster::start(&tree());
    let client = alice(&cluster);
    // The root of a subtree.
    cluster.kill("n1");
    let ran = client.run("srun", &["-N5", "--mem=10", "sleep", "5"]);
    assert_ne!(ran.status, 0);
    assert!(ran.err.contains("failed on node n1: "), "{}", ran.err);
    // srun aborts the step once all nodes have replied, possibly before any task prints, so check
    // the logs.
    for node in ["n2", "n3", "n4", "n5"] {
        let log = first_text(&cluster.log(node));
        assert!(log.contains("launching step 0"), "{node}: {log}\n{}", ran.err);
    }
    cluster.start_daemon("n1");
    cluster.wait_idle();
}
