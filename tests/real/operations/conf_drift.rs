//! Daemons whose files differ from the configuration in force. Skipped against Slurm.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use super::members::replace;
use crate::alice;
use crate::upgrades::{flurm, healthy};

/// Waits until `output` has `wanted`, or no warning if that is empty.
#[track_caller]
fn warns(wanted: &str, output: impl Fn() -> String) {
    eventually(wanted, || {
        let text = output();
        let is_right =
            if wanted.is_empty() { !text.contains("the files") } else { text.contains(wanted) };
        if is_right { Ok(()) } else { Err(text) }
    });
}

#[test]
fn status_diff_and_reconfigure_name_the_hosts_with_other_files() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated().nodes(2));
    let (root, alice) = (cluster.client(), alice(&cluster));
    let follower = if cluster.wait_leader() == "c1" { "c2" } else { "c1" };
    let original = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let copy = cluster.folder.join("copy.conf");
    fs::write(&copy, format!("# A comment is no difference.\n{original}")).unwrap();
    for name in [follower, "n2"] {
        cluster.stop(name);
        cluster.start_with(name, &["-f", copy.to_str().unwrap()]);
    }
    healthy(&cluster);
    let status = || flurm(&alice, &["status"]).out;
    let diff = || flurm(&root, &["conf", "diff"]).ok();
    let reconfigure = || {
        let ran = root.run("scontrol", &["reconfigure"]);
        assert_eq!(ran.status, 0, "{}", ran.err);
        ran.err
    };
    warns("", status);

    replace(&copy, &original.replace("KillWait=3", "KillWait=4"));
    let differ = format!("the files on {follower},n2 differ from");
    warns(&format!("{differ} the configuration in force in KillWait; the cluster takes"), status);
    warns(&format!("Warning: {differ}"), diff);
    warns(&format!("{differ} the leader's in KillWait"), reconfigure);
    // They have loaded their own files, which still differ.
    warns(&differ, status);

    let nodeless: Vec<&str> =
        original.lines().filter(|it| !it.starts_with("PartitionName")).collect();
    replace(&copy, &nodeless.join("\n"));
    reconfigure();
    warns(&format!("on {follower} differ from the configuration in force in partitions"), status);

    replace(&copy, &format!("{original}MaxJobCuont=5\n"));
    warns(&format!("the files on {follower},n2 are invalid"), status);
    let with_typo = flurm(&alice, &["status", "-f", copy.to_str().unwrap()]);
    assert!(with_typo.err.contains("MaxJobCuont"), "{}", with_typo.err);
    assert!(with_typo.ok().contains("Quorum: yes"));

    replace(&copy, &original);
    reconfigure();
    warns("", status);
    warns("No changes", diff);
}
