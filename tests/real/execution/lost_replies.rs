//! srun repeats a step request whose reply is lost, as when its controller freezes.

use std::fs;
use std::io::Write as _;
use std::net::{SocketAddr, TcpListener};

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, full_matrix, proxy, skip};

use crate::{alice, ended, first_text};

/// `REQUEST_JOB_STEP_CREATE`, which follows a frame's length, version and flags.
const STEP_CREATE: [u8; 2] = 5001_u16.to_be_bytes();

/// Relays requests, but keeps the first step request's connection open without a reply.
fn withhold_first_step(listener: &TcpListener, controller: SocketAddr) {
    let mut withheld = None;
    for mut client in listener.incoming().flatten() {
        let request = proxy::read_frame(&mut client).unwrap();
        let reply = proxy::exchange(controller, &request).unwrap();
        if request[8..10] == STEP_CREATE && withheld.is_none() {
            withheld = Some(client);
        } else {
            client.write_all(&reply).unwrap();
        }
    }
}

#[test]
fn srun_does_not_wait_behind_its_own_first_try() {
    if against_slurm() || !full_matrix() {
        return skip("nightly only, against FLURM: srun pauses for a minute");
    }
    let cluster = Cluster::start(&ClusterSpec::small().line("SlurmctldTimeout=60"));
    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let port = conf.lines().find_map(|line| line.strip_prefix("SlurmctldPort=")).unwrap();
    let controller = SocketAddr::from(([127, 0, 0, 1], port.parse().unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own = format!("SlurmctldPort={}", listener.local_addr().unwrap().port());
    let diverted = cluster.folder.join("diverted.conf");
    fs::write(&diverted, conf.replace(&format!("SlurmctldPort={port}"), &own)).unwrap();
    std::thread::spawn(move || withhold_first_step(&listener, controller));

    let client = alice(&cluster);
    let script = format!("SLURM_CONF={} srun sh -c 'echo task >> ran'", diverted.display());
    assert_eq!(ended(&client, client.sbatch(&["-N2"], &script)).get("JobState"), "COMPLETED");
    assert_eq!(first_text(&cluster.work().join("ran")), "task\ntask\n");
    assert!(cluster.tail("c1").contains("ending step 0: srun missed the reply"));
}
