//! Work that reaches a node while its daemon restarts.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::process::Stdio;
use std::time::Duration;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, eventually_within, proxy, skip};

use crate::{alice, reaches};

/// `MESSAGE_NODE_REGISTRATION_STATUS`, which follows a frame's length, version and flags.
const REGISTRATION: [u8; 2] = 1002_u16.to_be_bytes();

/// Runs a daemon of n1 until it has sent its registration. Returns the function that delivers it.
fn delay_registration(cluster: &Cluster) -> impl FnOnce() {
    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let port = conf.lines().find_map(|line| line.strip_prefix("SlurmctldPort=")).unwrap();
    let controller = SocketAddr::from(([127, 0, 0, 1], port.parse().unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let own = format!("SlurmctldPort={}", listener.local_addr().unwrap().port());
    let diverted = cluster.folder.join("diverted.conf");
    fs::write(&diverted, conf.replace(&format!("SlurmctldPort={port}"), &own)).unwrap();
    cluster.start_with("n1", &["-f", diverted.to_str().unwrap()]);
    let frame = eventually("the daemon registers", || {
        let frame = proxy::read_frame(&mut listener.accept()?.0)?;
        if frame[8..10] == REGISTRATION { Ok(frame) } else { Err(std::io::Error::other("other")) }
    });
    cluster.kill("n1");
    move || drop(proxy::exchange(controller, &frame).unwrap())
}

fn start_and_register(cluster: &Cluster) {
    fs::write(cluster.log("n1"), "").unwrap();
    cluster.start_daemon("n1");
    super::environment::wait_logged(cluster, "n1", "node n1 is registered");
}

#[test]
fn the_late_registration_of_a_dead_daemon_does_not_stall_launches() {
    if against_slurm() {
        return skip("reads FLURM's log");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let client = alice(&cluster);
    cluster.kill("n1");
    let deliver = delay_registration(&cluster);
    start_and_register(&cluster);
    let before = client.node("n1");
    deliver();
    assert_eq!(client.node("n1").get("SlurmdStartTime"), before.get("SlurmdStartTime"));
    reaches(&client, client.sbatch(&[], "true"), "COMPLETED");

    // The runs of two spools have no order, so the controller accepts this one.
    cluster.kill("n1");
    let deliver = delay_registration(&cluster);
    fs::remove_dir_all(cluster.folder.join("spool/n1")).unwrap();
    fs::create_dir(cluster.folder.join("spool/n1")).unwrap();
    start_and_register(&cluster);
    deliver();
    client.sbatch(&[], "echo > launched");
    // The default deadline would span the next periodic registration.
    eventually_within(Duration::from_secs(80), "the node registers again and launches", || {
        fs::metadata(cluster.work().join("launched"))
    });
}

#[test]
fn srun_waits_for_a_restarted_node_to_register() {
    if against_slurm() {
        return skip("reads FLURM's log");
    }
    let shape = ClusterSpec::small().nodes(1).line("SlurmdDebug=debug").line("MessageTimeout=60");
    let cluster = Cluster::start(&shape);
    let wait_for = |path: &std::path::Path, text: &str| {
        eventually(text, || {
            let log = fs::read_to_string(path).unwrap();
            if log.contains(text) { Ok(()) } else { Err(log) }
        });
    };
    cluster.stop("n1");
    let progress = cluster.folder.join("srun.err");
    let mut srun = alice(&cluster).command("srun", &["-v", "echo", "ran"]);
    srun.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(File::create(&progress).unwrap());
    let srun = srun.spawn().unwrap();
    wait_for(&progress, "launching StepId=");

    let controller = cluster.daemon("c1").unwrap();
    controller.signal("STOP");
    cluster.start_daemon("n1");
    wait_for(&cluster.log("n1"), "waits for this node's registration");
    controller.signal("CONT");
    let output = srun.wait_with_output().unwrap();
    assert_eq!(output.stdout, b"ran\n", "{}", fs::read_to_string(&progress).unwrap());
}
