//! Transfers of leadership, and the voter that only flurm.conf names.

use std::io::Read;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, http, skip};

use super::{flurm, healthy, runbook, under_load};
use crate::{alice, reaches};

fn becomes_leader(cluster: &Cluster, name: &str) {
    eventually(&format!("{name} leads"), || cluster.leader().filter(|it| it == name).ok_or(()));
}

#[test]
fn takeover_and_sigterm_fail_no_client() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated().nodes(1).cpus(4));
    healthy(&cluster);
    alice(&cluster).run("scontrol", &["takeover"]).refused();
    under_load(&cluster, || {
        for _ in 0..2 {
            runbook(&cluster, "Move leadership", 0).ok();
            becomes_leader(&cluster, "c2");
            cluster.stop("c2");
            assert!(cluster.tail("c2").contains("transferring leadership"));
            cluster.start_daemon("c2");
            healthy(&cluster);
            // Clients try the first controller first.
            cluster.stop("c1");
            cluster.start_daemon("c1");
            healthy(&cluster);
        }
    });
    cluster.assert_healthy();
}

#[test]
fn a_third_voter_in_flurm_conf_keeps_a_pair_available() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1).controllers(2));
    let (root, client) = (cluster.client(), alice(&cluster));
    let checked = flurm(&root, &["conf", "check"]);
    assert!((checked.out + &checked.err).contains("exactly two controllers"));
    assert!(healthy(&cluster).contains("exactly two controllers"));

    let conf = cluster.flurm_conf() + "Peer=c3 Addr=127.0.0.3\n";
    std::fs::write(cluster.folder.join("flurm.conf"), conf).unwrap();
    cluster.start_daemon("c3");
    runbook(&cluster, "Add a third voter", 0).ok();
    let status = healthy(&cluster);
    assert!(status.contains("\nc3 ") && !status.contains("exactly two"), "{status}");
    for (killed, other) in [("c1", "c2"), ("c2", "c1")] {
        cluster.kill(killed);
        reaches(&client, client.sbatch(&[], "exit 0"), "COMPLETED");
        becomes_leader(&cluster, other);
        cluster.start_daemon(killed);
        healthy(&cluster);
    }
}

#[test]
fn a_frozen_first_controller_is_reported_and_bypassed() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated().nodes(1));
    let (root, first) = (cluster.client(), cluster.daemon("c1").unwrap());
    healthy(&cluster);
    assert!(first.signal("STOP"));
    eventually("the others lead", || {
        let ran = flurm(&root, &["status"]);
        let says = ran.out.contains("Quorum: yes") && ran.out.contains("c1 does not respond");
        if says && ran.status == 1 { Ok(()) } else { Err(ran.out) }
    });
    let history = flurm(&root, &["conf", "history"]);
    assert!(first.signal("CONT"));
    assert!(history.ok().contains("IN FORCE"));
}

#[test]
fn a_stopping_controller_waits_for_a_slow_client() {
    if against_slurm() {
        return skip("needs FLURM's controller");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let (controller, slow) = (cluster.daemon("c1").unwrap(), Duration::from_secs(4));
    let connecting = Instant::now();
    let mut stream = TcpStream::connect(http::controller(&cluster, "c1")).unwrap();
    assert!(controller.signal("TERM"));
    stream.set_read_timeout(Some(slow)).unwrap();
    let read = stream.read(&mut [0]);
    // The kernel may round the timeout down.
    assert!(slow * 3 / 4 <= connecting.elapsed(), "the connection ended early: {read:?}");
    drop(stream);
    controller.wait_gone();
}
