//! Node lists in `scontrol`: `ALL`, node sets, paired values and relative changes.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, Release, skip};

fn cluster() -> Cluster {
    Cluster::start(&ClusterSpec::small().nodes(3).partition("NodeSet=rack Nodes=n[2-3]"))
}

#[test]
fn all_and_node_sets_stand_for_their_nodes() {
    let cluster = cluster();
    let root = cluster.client();
    root.run("scontrol", &["update", "NodeName=ALL", "State=DRAIN", "Reason=upkeep"]).ok();
    root.run("scontrol", &["update", "NodeName=rack", "State=DRAIN", "Reason=rack"]).ok();
    assert_eq!(root.run("sinfo", &["-hN", "-o%E"]).ok(), "upkeep\nrack\nrack\n");
    root.run("scontrol", &["create", "PartitionName=p", "Nodes=rack"]).ok();
    assert_eq!(root.run("sinfo", &["-h", "-pp", "-o%N"]).ok(), "n[2-3]\n");
}

#[test]
fn a_host_name_stands_for_its_first_node() {
    let cluster = cluster();
    let root = cluster.client();
    let nodes = format!("Nodes={}", flurm_tests::conf::hostname());
    root.run("scontrol", &["create", "PartitionName=p", &nodes]).ok();
    assert_eq!(root.run("sinfo", &["-h", "-pp", "-o%N"]).ok(), "n1\n");
}

#[test]
fn lists_of_addresses_pair_up_with_nodes() {
    let cluster = cluster();
    let root = cluster.client();
    root.run("scontrol", &["update", "NodeName=n2,n1", "NodeHostname=h[1-2]"]).ok();
    root.run("scontrol", &["update", "NodeName=n[1-2]", "NodeAddr=127.0.0.1,127.0.0.1"]).ok();
    let shown = root.run("sinfo", &["-hN", "-n", "n[1-2]", "-o%n %o"]).ok();
    assert_eq!(shown, "h2 127.0.0.1\nh1 127.0.0.1\n");
    root.run("scontrol", &["update", "NodeName=n[1-2]", "NodeHostname=a,b,c"]).refused();
    root.run("scontrol", &["update", "NodeName=n[1-2]", "NodeAddr=127.0.0.1"]).refused();
}

#[test]
fn nodes_are_added_to_and_removed_from_lists() {
    if against_slurm() {
        return skip("22.05 has no relative node lists");
    }
    let cluster = cluster();
    let root = cluster.client().release(Release::V26_05);
    let scontrol = |line: &str| root.run("scontrol", &Vec::from_iter(line.split(' '))).ok();
    scontrol("create PartitionName=p Nodes=n1");
    scontrol("update PartitionName=p Nodes+=n[2,3]");
    scontrol("update PartitionName=p Nodes-=n1,n3");
    assert_eq!(root.run("sinfo", &["-h", "-pp", "-o%N"]).ok(), "n2\n");
    scontrol("create ReservationName=r Nodes=rack StartTime=now Duration=60 Users=root");
    scontrol("update ReservationName=r Nodes+=n1");
    scontrol("update ReservationName=r Nodes-=n3");
    assert!(scontrol("show reservation r").contains("Nodes=n[1-2] "));
}
