//! Topology-aware placement (`TopologyPlugin=topology/tree` and `topology/block`).

use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::{Client, Cluster, ClusterSpec, Release, eventually, releases, skip};

use crate::{alice, each_release_on, ended, reaches, unix_time};

/// Four nodes at one switch, two at another.
const SWITCHES: &str = "SwitchName=top Switches=s[0-1]\nSwitchName=s0 Nodes=n[1-4]\n\
    SwitchName=s1 Nodes=n[5-6]\n";

fn connected(shape: ClusterSpec) -> Cluster {
    let shape = shape.nodes(6).line("TopologyPlugin=topology/tree");
    Cluster::prepared(&shape, |dir| {
        std::fs::write(dir.join("topology.conf"), SWITCHES).unwrap();
    })
}

fn nodes_of(client: &Client, options: &[&str]) -> String {
    let id = client.sbatch(&[&["--exclusive"], options].concat(), "sleep 1000");
    reaches(client, id, "RUNNING").get("NodeList").to_owned()
}

#[test]
fn jobs_use_as_few_switches_as_possible() {
    let cluster = connected(ClusterSpec::small());
    let client = alice(&cluster);
    assert_eq!(nodes_of(&client, &["-N2"]), "n[5-6]", "the best-fitting switch");
    assert_eq!(nodes_of(&client, &["-N1"]), "n1");
    assert_eq!(nodes_of(&client, &["-N3"]), "n[2-4]");
    client.run("scancel", &["-u", crate::ALICE]).ok();
    cluster.wait_idle();
    assert_eq!(nodes_of(&client, &["-N5"]), "n[1-5]", "both, the larger one first");
    client.run("scancel", &["-u", crate::ALICE]).ok();
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn switches_option_waits_up_to_its_max_time() {
    let cluster = connected(ClusterSpec::small());
    let client = alice(&cluster);
    let id = client.sbatch(&["-N5", "--switches=1@0:10"], "true");
    let record = ended(&client, id);
    assert_eq!((record.get("JobState"), record.get("Switches")), ("COMPLETED", "1@00:00:10"));
    assert!(unix_time(&record, "StartTime") - unix_time(&record, "SubmitTime") >= 10, "{record:?}");
    let near = client.sbatch(&["-N4", "--switches=1"], "true");
    assert_eq!(ended(&client, near).get("NodeList"), "n[1-4]");
    cluster.assert_healthy();
}

#[test]
fn switches_are_shown_and_exported_to_jobs() {
    each_release_on(connected(ClusterSpec::small()), |cluster, client| {
        let shown = client.run("scontrol", &["show", "topology"]).ok();
        let lines: Vec<&str> = shown.lines().map(str::trim).collect();
        let expected = [
            "SwitchName=top Level=1 LinkSpeed=1 Nodes=n[1-6] Switches=s[0-1]",
            "SwitchName=s0 Level=0 LinkSpeed=1 Nodes=n[1-4]",
            "SwitchName=s1 Level=0 LinkSpeed=1 Nodes=n[5-6]",
        ];
        assert_eq!(lines, expected);
        let body = "echo $SLURM_TOPOLOGY_ADDR $SLURM_TOPOLOGY_ADDR_PATTERN; \
            srun sh -c 'echo $SLURM_TOPOLOGY_ADDR'";
        let id = client.sbatch(&["-w", "n5", "-o", "where"], body);
        ended(client, id);
        let output = std::fs::read_to_string(cluster.work().join("where")).unwrap();
        assert_eq!(output, "top.s1.n5 switch.switch.node\ntop.s1.n5\n");
        std::fs::remove_file(cluster.work().join("where")).unwrap();
    });
}

#[test]
fn scontrol_moves_a_node_to_another_switch() {
    if against_slurm() && slurm_release() == Release::V22_05 {
        return skip("needs a newer release of Slurm");
    }
    let cluster = connected(ClusterSpec::small());
    let root = cluster.client().release(Release::V26_05);
    let place = |node: &str| root.node(node).find("Topology").unwrap_or_default().to_owned();
    assert_eq!(place("n4"), "");
    root.run("scontrol", &["update", "NodeName=n4", "Topology=default:s1"]).ok();
    assert_eq!(place("n4"), "default:s1");
    root.run("scontrol", &["update", "NodeName=n3", "Topology=default:top:s2"]).ok();
    assert_eq!(place("n3"), "default:top:s2");
    let shown = root.run("scontrol", &["show", "topology"]).ok();
    assert!(shown.contains("SwitchName=s1 Level=0 LinkSpeed=1 Nodes=n[4-6]"), "{shown}");
    assert!(shown.contains("SwitchName=s2 Level=0 LinkSpeed=0 Nodes=n3"), "{shown}");
    let wrong = root.run("scontrol", &["update", "NodeName=n3", "Topology=default:s9"]).refused();
    assert!(wrong.contains("Requested topology configuration is not available"), "{wrong}");
    assert_eq!(place("n3"), "default:top:s2");
    assert_eq!(nodes_of(&alice(&cluster), &["-N3"]), "n[4-6]");
}

/// Six nodes in blocks of two.
fn blocks() -> Cluster {
    let blocks = "BlockName=b1 Nodes=n[1-2]\nBlockName=b2 Nodes=n[3-4]\nBlockName=b3 Nodes=n[5-6]\n\
        BlockSizes=2,4\n";
    let shape = ClusterSpec::small().nodes(6).line("TopologyPlugin=topology/block");
    Cluster::prepared(&shape, |dir| {
        std::fs::write(dir.join("topology.conf"), blocks).unwrap();
    })
}

/// Requires 24.05 or later.
#[test]
fn segments_of_a_job_stay_within_blocks() {
    if against_slurm() && slurm_release() == Release::V22_05 {
        return skip("needs a newer release of Slurm");
    }
    let cluster = blocks();
    for release in releases(&[Release::V24_11, Release::V26_05]) {
        let client = alice(&cluster).release(release);
        assert_eq!(nodes_of(&client, &["-w", "n1"]), "n1");
        assert_eq!(nodes_of(&client, &["-N4", "--segment=2"]), "n[3-6]");
        let output = client.try_sbatch(&["-N4", "--segment=3"], "true").refused();
        // 26.05 clients reject this themselves.
        let topology = output.contains("Requested topology configuration is not available");
        assert!(topology || output.contains("must be evenly divisible"), "{output}");
        client.run("scancel", &["-u", crate::ALICE]).ok();
        cluster.wait_idle();
    }
}

#[test]
fn segments_are_spread_or_consolidated() {
    if against_slurm() && slurm_release() != Release::V26_05 {
        return skip("needs a newer release of Slurm");
    }
    let cluster = blocks();
    let client = alice(&cluster).release(Release::V26_05);
    let spread = ["-N3", "--segment=1", "--spread-segments"];
    assert_eq!(nodes_of(&client, &spread), "n[1,3,5]");
    let waiting =
        client.sbatch(&["-N2", "--exclusive", "--segment=1", "--consolidate-segments"], "true");
    flurm_tests::eventually("the job waits for a whole block", || {
        let reason = client.run("squeue", &["-ho%r", "-j", &waiting.to_string()]).ok();
        if reason == "None\n" { Err(reason) } else { Ok(()) }
    });
    client.run("scancel", &[&waiting.to_string()]).ok();
    assert_eq!(nodes_of(&client, &["-N3", "--segment=1"]), "n[2,4,6]");
}

/// Requires 23.11 or later.
#[test]
fn jobs_stay_within_blocks() {
    if against_slurm() && slurm_release() == Release::V22_05 {
        return skip("needs a newer release of Slurm");
    }
    let cluster = blocks();
    let client = alice(&cluster).release(Release::V26_05);
    let shown = client.run("scontrol", &["show", "topology"]).ok();
    let expected = [
        "BlockName=b1 BlockIndex=0 Nodes=n[1-2] BlockSize=2",
        "BlockName=b2 BlockIndex=1 Nodes=n[3-4] BlockSize=2",
        "BlockName=b3 BlockIndex=2 Nodes=n[5-6] BlockSize=2",
        "AggregatedBlock=b[1-2] BlockIndex=3 Nodes=n[1-4] BlockSize=4",
    ];
    assert_eq!(shown.lines().map(str::trim).collect::<Vec<_>>(), expected);
    let output = client.try_sbatch(&["-N5"], "true").refused();
    assert!(output.contains("Requested node configuration is not available"), "{output}");
    for node in ["n1", "n3"] {
        assert_eq!(nodes_of(&client, &["-w", node]), node);
    }
    assert_eq!(nodes_of(&client, &["-N2"]), "n[5-6]");
    let waits = client.sbatch(&["-N2", "--exclusive"], "true");
    eventually("the scheduler has considered the job", || {
        let record = client.job(waits);
        if record.get("Reason") == "None" { Err(record) } else { Ok(()) }
    });
    assert_eq!(client.job(waits).get("JobState"), "PENDING", "n2 and n4 are in different blocks");
    client.run("scancel", &["-u", crate::ALICE]).ok();
    cluster.wait_idle();
    assert_eq!(nodes_of(&client, &["-N4"]), "n[1-4]");
    client.run("scancel", &["-u", crate::ALICE]).ok();
    cluster.wait_idle();
}
