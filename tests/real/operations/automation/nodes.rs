//! `flurm node drain`, `resume`, `fence` and `delete`.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, skip};
use serde_json::json;

use super::{assert_node, becomes, fails, flurm, hanging, node};
use crate::{alice, ended, reaches};

#[test]
fn an_administrators_reason_is_never_replaced_or_resumed() {
    if against_slurm() {
        return skip("needs flurm");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated().nodes(3).line("ReturnToService=1"));
    let root = cluster.client();
    root.run("scontrol", &["update", "NodeName=n2", "State=DRAIN", "Reason=fan"]).ok();
    root.run("scontrol", &["update", "NodeName=n3", "State=DOWN", "Reason=disk"]).ok();
    cluster.kill(&cluster.wait_leader());
    for reason in ["auto:old", "auto:new", "auto:new"] {
        flurm(&root, &format!("node drain n[1-2] n3 --reason {reason} --keep-other auto:")).ok();
    }
    for (name, reason) in [("n1", "auto:new"), ("n2", "fan"), ("n3", "disk")] {
        assert_node(&cluster, name, &json!({"drain": true, "reason": reason}));
        assert!(root.node(name).get("State").contains("DRAIN"));
    }
    assert!(flurm(&root, "node list").ok().contains("auto:new"));

    flurm(&root, "node resume n[1-3] --only-reason auto:").ok();
    let idle = json!({"name": "n1", "state": "idle", "dynamic": false, "address": "127.0.0.1",
        "responding": true, "down": false, "drain": false, "reason": null, "jobs": 0,
        "unfenced": false});
    assert_eq!(node(&cluster, "n1"), idle);
    assert_node(&cluster, "n2", &json!({"drain": true, "reason": "fan"}));
    assert_node(&cluster, "n3", &json!({"down": true, "reason": "disk"}));

    fails(&root, "node drain n2 nowhere --reason mine", "nowhere: no such node");
    assert_node(&cluster, "n2", &json!({"reason": "mine"}));
    flurm(&root, "node resume n[1-3]").ok();
    cluster.wait_idle();
}

#[test]
fn users_and_bad_arguments_are_refused() {
    if against_slurm() {
        return skip("needs flurm");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let changes = ["node drain n1 --reason x", "node resume n1", "node fence n1", "node delete n1"];
    for line in changes.into_iter().chain(["node list", "conf apply", "backup --dir ."]) {
        fails(&alice(&cluster), line, "permission denied");
    }
    let root = cluster.client();
    fails(&root, "node drain n1 --reason=", "the reason must have");
    fails(&root, "node drain n1 --reason a\nb", "control character");
    fails(&root, "node resume n1 --only-reason=", "--only-reason");
    fails(&root, "node fence n[1-", "invalid node list");
    fails(&root, "node delete n1", "is in slurm.conf");
    assert_node(&cluster, "n1", &json!({"state": "idle"}));
    cluster.stop("c1");
    fails(&root, "node list", "no controller is available");
}

#[test]
fn a_fence_frees_jobs_at_once_and_keeps_the_drain() {
    if against_slurm() {
        return skip("needs flurm");
    }
    let cluster = Cluster::start(&ClusterSpec::small().line("SlurmdTimeout=3000"));
    let (root, client) = (cluster.client(), alice(&cluster));
    let [again, once] = ["--requeue", "--no-requeue"].map(|option| hanging(&cluster, &[option]));
    fails(&root, "node fence n1", "n1: its daemon responds");
    flurm(&root, "node drain n1 --reason fan").ok();
    assert_node(&cluster, "n1", &json!({"state": "draining", "jobs": 2}));

    cluster.kill("n1");
    for _ in 0..2 {
        flurm(&root, "node fence n1 nowhere").ok();
        let fenced = json!({"jobs": 0, "unfenced": false, "down": true, "responding": false,
            "drain": true, "reason": "fan"});
        assert_node(&cluster, "n1", &fenced);
    }
    assert_eq!(ended(&client, once).get("JobState"), "NODE_FAIL");
    let record = reaches(&client, again, "COMPLETED");
    assert_eq!((record.get("NodeList"), record.get("Restarts")), ("n2", "1"));
    cluster.start_daemon("n1");
    becomes(&cluster, "n1", &json!({"state": "drained", "down": false, "reason": "fan"}));

    // The reason that a fence gives is nobody's.
    cluster.kill("n2");
    flurm(&root, "node fence n2").ok();
    flurm(&root, "node drain n2 --reason auto:gone --keep-other auto:").ok();
    assert_node(&cluster, "n2", &json!({"reason": "auto:gone"}));
    flurm(&root, "node resume n2 --only-reason auto:").ok();
    assert_node(&cluster, "n2", &json!({"down": true, "drain": false}));
    cluster.start_daemon("n2");
    becomes(&cluster, "n2", &json!({"state": "idle", "reason": null}));
    cluster.assert_no_panic();
}

#[test]
fn a_lost_node_is_unfenced_until_its_fence_and_can_then_be_deleted() {
    if against_slurm() {
        return skip("needs flurm");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1).line("SlurmdTimeout=6"));
    let root = cluster.client();
    let _ports = ["d1", "d2"].map(|name| cluster.join(name, "CPUs=1 RealMemory=500"));
    for name in ["d1", "d2"] {
        becomes(&cluster, name, &json!({"state": "idle", "dynamic": true}));
    }
    hanging(&cluster, &["-w", "d1", "--requeue"]);
    hanging(&cluster, &["-w", "d2", "--no-requeue"]);
    fails(&root, "node delete d1", "d1: it has jobs");
    ["d1", "d2"].iter().for_each(|name| cluster.kill(name));
    becomes(&cluster, "d1", &json!({"unfenced": true, "jobs": 1}));
    becomes(&cluster, "d2", &json!({"unfenced": true, "jobs": 0}));
    flurm(&root, "node fence d[1-2]").ok();
    for name in ["d1", "d2"] {
        assert_node(&cluster, name, &json!({"unfenced": false, "jobs": 0}));
    }
    flurm(&root, "node drain d2 --reason fan").ok();
    for _ in 0..2 {
        flurm(&root, "node delete d1 d2 --only-reason auto:").ok();
        assert!(node(&cluster, "d1").is_null());
        assert_node(&cluster, "d2", &json!({"reason": "fan"}));
    }
    flurm(&root, "node delete d2").ok();
    assert!(node(&cluster, "d2").is_null());
    cluster.assert_no_panic();
}
