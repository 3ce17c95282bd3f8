//! Dynamic nodes: created and deleted at runtime.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::{alice, ended, reaches};

fn cluster() -> Cluster {
    let shape = ClusterSpec::replicated().nodes(1).line("MaxNodeCount=5");
    // Slurm otherwise hides powered-down cloud nodes.
    let shape = shape.line("PrivateData=cloud");
    let shape = shape.partition("NodeSet=large Feature=big");
    Cluster::start(&shape.partition("PartitionName=big Nodes=large State=UP"))
}

#[test]
fn dynamic_node_joins_its_partitions_and_is_deleted() {
    if against_slurm() {
        return skip("slurmd takes no port for a dynamic node, and all nodes share one host");
    }
    let cluster = cluster();
    let (client, root) = (alice(&cluster), cluster.client());
    let _port = cluster.join("d1", "Feature=big RealMemory=500");
    let in_partition = |name: &str| {
        let found = client.run("sinfo", &["-h", "-N", "-p", name, "-n", "d1", "-o", "%T"]).ok();
        found.trim().to_owned()
    };
    eventually("d1 is there", || match in_partition("big").as_str() {
        "idle" => Ok(()),
        other => Err(format!("{other} {}", cluster.tail("d1"))),
    });
    assert_eq!(in_partition("main"), "idle");
    assert!(client.node("d1").get("State").contains("DYNAMIC_NORM"));
    let newest = cluster.client().release(flurm_tests::Release::V26_05);
    assert_eq!(newest.run("scontrol", &["reconfigure"]).err, "");
    cluster.kill(&cluster.wait_leader());
    cluster.wait_leader();
    let id = client.sbatch(&["-p", "big"], "while [ ! -e go ]; do sleep 0.1; done");
    assert_eq!(reaches(&client, id, "RUNNING").get("NodeList"), "d1");
    let busy = root.run("scontrol", &["delete", "NodeName=d1"]);
    assert_ne!(busy.status, 0, "{busy:?}");
    fs::write(cluster.work().join("go"), "").unwrap();
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    eventually("d1 is free", || match in_partition("big").as_str() {
        "idle" => Ok(()),
        other => Err(other.to_owned()),
    });
    cluster.stop("d1");
    root.run("scontrol", &["delete", "NodeName=d1"]).ok();
    assert_eq!(in_partition("main"), "");
}

#[test]
fn scontrol_creates_cloud_nodes() {
    let cluster = cluster();
    let root = cluster.client();
    let now = root.run("scontrol", &["create", "NodeName=f1", "CPUs=4"]);
    // Older releases of Slurm have no external nodes.
    let states = if against_slurm() { "FUTURE" } else { "FUTURE, CLOUD, or EXTERNAL allowed" };
    assert!(now.err.contains(&format!("Only State={states}")), "{now:?}");
    root.run("scontrol", &["create", "NodeName=f1", "CPUs=4", "State=CLOUD"]).ok();
    let state = root.node("f1").get("State").to_owned();
    assert!(state.contains("CLOUD") && state.contains("POWERED_DOWN"), "{state}");
    let again = root.run("scontrol", &["create", "NodeName=f1", "CPUs=4", "State=CLOUD"]);
    assert!(against_slurm() || again.err.contains("already exists in the node table"), "{again:?}");
    root.run("scontrol", &["delete", "NodeName=f1"]).ok();
    assert_ne!(root.run("scontrol", &["show", "node", "f1"]).status, 0);
}

#[test]
fn cloud_node_takes_the_address_from_which_it_registers() {
    if against_slurm() {
        return skip("slurmd takes no port for a dynamic node, and all nodes share one host");
    }
    let cluster = cluster();
    let (client, root) = (alice(&cluster), cluster.client());
    root.run("scontrol", &["create", "NodeName=f1", "State=CLOUD"]).ok();
    assert_eq!(client.node("f1").get("NodeAddr"), "f1");
    let _port = cluster.join("f1", "");
    eventually("f1 has an address", || match client.node("f1").get("NodeAddr") {
        address if address.starts_with("127.") => Ok(()),
        other => Err(other.to_owned()),
    });
}

#[test]
fn srun_reaches_its_own_dynamic_node_whose_name_does_not_resolve() {
    if against_slurm() {
        return skip("slurmd takes no port for a dynamic node, and all nodes share one host");
    }
    let cluster = cluster();
    let client = alice(&cluster);
    let port = flurm_tests::ports::hold(flurm_tests::ports::NODES, 1);
    cluster
        .start_with("d1.invalid", &["-Z", "--conf", &format!("Feature=big Port={}", port.first)]);
    eventually("the node is idle", || {
        let state = client.run("sinfo", &["-hN", "-pbig", "-nd1.invalid", "-o%T"]).ok();
        if state.trim() == "idle" { Ok(()) } else { Err(state) }
    });
    let id = client.sbatch(&["-wd1.invalid"], "srun true");
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
}
