//! Topologies by partition, and exclusive blocks.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, Release, eventually, skip};

use crate::{alice, reaches};

const TOPOLOGIES: &str = "\
- {topology: plain, cluster_default: true, flat: true}
- topology: racks
  block:
    blocks: [{block: a, nodes: 'n[1,3]'}, {block: b, nodes: 'n[2,4]'}]
";

#[test]
fn ranks_follow_the_topology_of_the_partition() {
    if against_slurm() {
        return skip("needs slurmctld 25.05");
    }
    for (parameters, order) in
        [("CR_Core", "n1 n3 n2 n4"), ("CR_Core,CR_NO_DIST_TOPO_BLOCK", "n1 n2 n3 n4")]
    {
        let shape = ClusterSpec::small().nodes(4).line("PartitionName=own Nodes=ALL");
        let shape = shape.line(format!("SelectTypeParameters={parameters}"));
        let cluster = Cluster::prepared(&shape, |dir| {
            fs::write(dir.join("topology.yaml"), TOPOLOGIES).unwrap();
        });
        let [client, root] =
            [alice(&cluster), cluster.client()].map(|it| it.release(Release::V26_05));
        let update = |words| root.run("scontrol", &["update", "PartitionName=own", words]);
        assert_ne!(update("Topology=other").status, 0);
        update("Topology=racks").ok();
        let shown = client.run("scontrol", &["show", "partition", "own"]).ok();
        assert!(shown.contains("Topology=racks"), "{shown}");
        let ran = client.run("srun", &["-pown", "-N4", "-l", "printenv", "SLURMD_NODENAME"]).ok();
        let mut lines: Vec<&str> = ran.lines().collect();
        lines.sort_unstable();
        assert_eq!(lines.iter().map(|line| &line[3..]).collect::<Vec<_>>().join(" "), order);

        cluster.wait_idle();
        let id = client.sbatch(&["-pown", "-wn1", "--exclusive=topo"], "sleep 300");
        reaches(&client, id, "RUNNING");
        assert_eq!(client.node("n3").get("State"), "IDLE+BLOCKED");
        let other = client.sbatch(&["-wn3"], "true");
        eventually("the other job waits", || {
            let reason = client.job(other).get("Reason").to_owned();
            if reason == "Resources" { Ok(()) } else { Err(reason) }
        });
        client.run("scancel", &[&id.to_string()]).ok();
        reaches(&client, other, "COMPLETED");
    }
}
