//! Named topologies in topology.yaml, which Slurm reads since 25.05.

use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::{Client, Cluster, ClusterSpec, Release, skip};

use crate::{alice, ended, reaches};

/// A fat tree as the default, and blocks.
const TOPOLOGIES: &str = "\
---
- topology: racks
  block:
    block_sizes: [2]
    blocks:
      - {block: b1, nodes: 'n[1-2]'}
- topology: fabric
  cluster_default: true
  tree:
    switches:
      - switch: t0
        children: s[0-1]
      - switch: t1
        children: s[0-1]
      - switch: s0
        nodes: n1
      - switch: s1
        nodes: n[2-3]
";

const FABRIC: [&str; 4] = [
    "SwitchName=t0 Level=1 LinkSpeed=0 Nodes=n[1-3] Switches=s[0-1]",
    "SwitchName=t1 Level=1 LinkSpeed=0 Nodes=n[1-3] Switches=s[0-1]",
    "SwitchName=s0 Level=0 LinkSpeed=0 Nodes=n1",
    "SwitchName=s1 Level=0 LinkSpeed=0 Nodes=n[2-3]",
];

/// What Slurm prints for `scontrol show topoconf`, with each run of white space as one blank.
const CONFIGURATION: &str = "%YAML 1.1 --- - topology: fabric cluster_default: true block: {} \
    flat: {} ring: {} torus3d: {} tree: switches: - switch: t0 children: s[0-1] nodes: \
    - switch: t1 children: s[0-1] nodes: - switch: s0 children: nodes: n1 - switch: s1 children: \
    nodes: n[2-3] - topology: racks cluster_default: false block: block_sizes: - 2 blocks: \
    - block: b1 nodes: n[1-2] flat: {} ring: {} torus3d: {} tree: {} ...";

fn start(shape: ClusterSpec) -> Cluster {
    Cluster::prepared(&shape.nodes(3), |dir| {
        std::fs::write(dir.join("topology.yaml"), TOPOLOGIES).unwrap();
    })
}

fn shown(client: &Client, name: &[&str]) -> Vec<String> {
    let shown = client.run("scontrol", &[&["show", "topology"], name].concat()).ok();
    shown.lines().map(|line| line.trim().to_owned()).collect()
}

#[test]
fn the_default_topology_places_jobs_and_all_are_shown() {
    if against_slurm() && slurm_release() != Release::V26_05 {
        return skip("needs a newer release of Slurm");
    }
    let cluster = start(ClusterSpec::small());
    let root = cluster.client().release(Release::V26_05);
    let client = alice(&cluster).release(Release::V26_05);
    assert_eq!(shown(&client, &[]), FABRIC);
    assert_eq!(shown(&client, &["fabric"]), FABRIC);
    assert_eq!(shown(&client, &["racks"]), ["BlockName=b1 BlockIndex=0 Nodes=n[1-2] BlockSize=2"]);
    let configuration = client.run("scontrol", &["show", "topoconf"]).ok();
    assert_eq!(Vec::from_iter(configuration.split_whitespace()).join(" "), CONFIGURATION);
    let id = client.sbatch(&["-N2", "--mem=100"], "sleep 600");
    reaches(&client, id, "RUNNING");
    assert_eq!(
        client.run("scontrol", &["show", "resources", &id.to_string()]).ok(),
        "Node=n2 AbstractCores=0x1 Memory=100\nNode=n3 AbstractCores=0x1 Memory=100\n"
    );
    client.run("scancel", &[&id.to_string()]).ok();
    cluster.wait_idle();
    let id = client.sbatch(&["-N2", "-o", "where"], "echo $SLURM_TOPOLOGY_ADDR");
    assert_eq!(ended(&client, id).get("NodeList"), "n[2-3]");
    let address = std::fs::read_to_string(cluster.work().join("where")).unwrap();
    assert!(address.ends_with(".s1.n2\n"), "{address}");

    root.run("scontrol", &["update", "NodeName=n2", "Topology=fabric:s0"]).ok();
    assert_eq!(root.node("n2").get("Topology"), "fabric:s0");
    assert_eq!(ended(&client, client.sbatch(&["-N2"], "true")).get("NodeList"), "n[1-2]");
    let wrong = root.run("scontrol", &["update", "NodeName=n2", "Topology=default:s1"]).refused();
    assert!(wrong.contains("Requested topology configuration is not available"), "{wrong}");
    cluster.assert_healthy();
}

#[test]
fn a_job_gets_the_address_of_its_node_in_a_ring_or_a_torus() {
    if against_slurm() && slurm_release() != Release::V26_05 {
        return skip("needs a newer release of Slurm");
    }
    let ring = "ring: {rings: [{ring: r, nodes: 'n2,n1'}]}";
    let torus = "torus3d: {toruses: [{name: pod, nodes: 'n2,n1', dims: {x: 1, y: 2, z: 1}, \
                 placements: [{dims: {x: 1, y: 2, z: 1}}]}]}";
    for (topology, expected) in
        [(ring, "r:1.n1 ring:position.node\n"), (torus, "pod:0:1:0.n1 torus:x:y:z.node\n")]
    {
        let cluster = Cluster::prepared(&ClusterSpec::small().nodes(2), |dir| {
            let text = format!("- {{topology: t, cluster_default: true, {topology}}}\n");
            std::fs::write(dir.join("topology.yaml"), text).unwrap();
        });
        let client = alice(&cluster).release(Release::V26_05);
        let script = "echo $SLURM_TOPOLOGY_ADDR $SLURM_TOPOLOGY_ADDR_PATTERN";
        ended(&client, client.sbatch(&["-N2", "-o", "where"], script));
        assert_eq!(std::fs::read_to_string(cluster.work().join("where")).unwrap(), expected);
    }
}

#[test]
fn older_clients_see_the_topology_if_they_can_decode_it() {
    if against_slurm() {
        return skip("Slurm does not serve clients that old");
    }
    let cluster = start(ClusterSpec::small());
    assert_eq!(shown(&alice(&cluster).release(Release::V22_05), &[]), FABRIC);
    let flat = alice(&cluster).release(Release::V24_11);
    assert_eq!(shown(&flat, &[]), [""; 0], "it has loaded only the flat plugin");
    let conf = std::fs::read_to_string(cluster.slurm_conf()).unwrap();
    std::fs::write(cluster.slurm_conf(), conf + "TopologyPlugin=topology/tree\n").unwrap();
    cluster.client().run("scontrol", &["reconfigure"]).ok();
    assert_eq!(shown(&flat, &[]), FABRIC);
}
