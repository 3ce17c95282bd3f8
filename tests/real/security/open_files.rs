//! The daemons' limit of open files, and floods of connections under a low one.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;

use flurm_tests::conf::against_slurm;
use flurm_tests::selection::skip;
use flurm_tests::{Cluster, ClusterSpec, eventually};

use crate::{alice, ended, first_text};

/// Distance from `SlurmctldPort` to the Raft port.
const RAFT_PORT_OFFSET: u16 = 13;

#[test]
fn daemons_raise_their_limit_and_children_do_not_inherit_it() {
    if against_slurm() {
        return skip("slurmd passes its raised limit on");
    }
    let shape = ClusterSpec::small().line("PropagateResourceLimits=NONE");
    let cluster = Cluster::prepared(&shape, |dir| {
        let prolog = dir.join("prolog");
        fs::write(
            &prolog,
            format!("#!/bin/sh\nulimit -Sn > {}/prolog\n", dir.join("work").display()),
        )
        .unwrap();
        fs::set_permissions(&prolog, fs::Permissions::from_mode(0o755)).unwrap();
        let conf = fs::read_to_string(dir.join("slurm.conf")).unwrap();
        fs::write(dir.join("slurm.conf"), format!("{conf}Prolog={}\n", prolog.display())).unwrap();
    });
    for name in ["c1", "n1"] {
        cluster.stop(name);
        cluster.start_with_open_files(name, 300, 1000);
        let limits = format!("/proc/{}/limits", cluster.daemon(name).unwrap().pid);
        eventually(&format!("{name} raises its limit"), || {
            let limits = fs::read_to_string(&limits).unwrap();
            let line = limits.lines().find_map(|line| line.strip_prefix("Max open files")).unwrap();
            if line.split_whitespace().take(2).eq(["1000"; 2]) { Ok(()) } else { Err(limits) }
        });
    }
    cluster.wait_idle();
    let alice = alice(&cluster);
    let id =
        alice.sbatch(&["-w", "n1", "-o", "out"], "ulimit -Sn; srun sh -c 'ulimit -Sn; ulimit -Hn'");
    ended(&alice, id);
    assert_eq!(first_text(&cluster.work().join("out")), "300\n300\n1000\n");
    assert_eq!(first_text(&cluster.work().join("prolog")), "300\n");
}

#[test]
fn a_flood_of_connections_leaves_descriptors_for_the_log_and_the_peers() {
    const LIMIT: u32 = 256;
    if against_slurm() {
        return skip("tests FLURM's replication");
    }
    let cluster = Cluster::prepared(&ClusterSpec::replicated(), |dir| {
        let conf = fs::read_to_string(dir.join("flurm.conf")).unwrap();
        // Every entry then opens files.
        fs::write(dir.join("flurm.conf"), conf + "SnapshotEvery=1\n").unwrap();
    });
    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let port = conf.lines().find_map(|line| line.strip_prefix("SlurmctldPort=")).unwrap();
    let port: u16 = port.parse().unwrap();
    cluster.stop("c2");
    cluster.stop("c3");
    cluster.start_with_open_files("c3", LIMIT, LIMIT);
    let flooded = cluster.controller_addresses()[2];
    let connect =
        |port| eventually("c3 listens", || TcpStream::connect(SocketAddr::new(flooded, port)));
    let flood: Vec<TcpStream> =
        (0..LIMIT + 50).flat_map(|_| [port, port + RAFT_PORT_OFFSET]).map(connect).collect();

    // c1 must connect anew, and has no quorum without c3's log.
    cluster.stop("c1");
    cluster.start_daemon("c1");
    // Until then, clients would queue behind the flood at c3.
    let first = SocketAddr::new(cluster.controller_addresses()[0], port);
    eventually("c1 listens", || TcpStream::connect(first));
    cluster.wait_leader();
    let alice = alice(&cluster);
    let id = alice.sbatch(&["-o", "/dev/null"], "true");
    assert_eq!(ended(&alice, id).get("JobState"), "COMPLETED");
    let log = fs::read_to_string(cluster.log("c3")).unwrap();
    assert!(cluster.daemon("c3").unwrap().alive() && !log.contains("Too many open files"), "{log}");
    assert!(log.contains("the hard limit of open files is 256"), "{log}");
    drop(flood);
    cluster.assert_no_panic();
}

#[test]
fn idle_connections_beyond_the_limits_are_closed_for_requests() {
    if against_slurm() {
        return skip("Slurm serves a fixed number of connections");
    }
    // The idle connections fill the port eight times; at 10 s each, they would outlast this timeout.
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1).line("MessageTimeout=60"));
    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let port = conf.lines().find_map(|line| line.strip_prefix("SlurmctldPort=")).unwrap();
    let target = SocketAddr::new(cluster.controller_addresses()[0], port.parse().unwrap());
    cluster.stop("c1");
    cluster.start_with_open_files("c1", 512, 512);
    let connect = |_| eventually("c1 listens", || TcpStream::connect(target));
    let idle: Vec<TcpStream> = (0..500).map(connect).collect();
    let alice = alice(&cluster);
    let id = alice.sbatch(&["-o", "/dev/null"], "true");
    assert_eq!(ended(&alice, id).get("JobState"), "COMPLETED");
    drop(idle);
    cluster.assert_healthy();
}
