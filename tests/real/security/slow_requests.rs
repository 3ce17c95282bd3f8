//! Connections that begin a request and do not finish it.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use flurm_tests::conf::against_slurm;
use flurm_tests::proxy::exchange;
use flurm_tests::{Accounting, Cluster, ClusterSpec, eventually, http, munge, skip};

use super::hostile;
use super::slurm_auth::{INCOMPLETE_PACKET, REFUSED};
use crate::{BOB, alice, ended, reaches};

const MIB: usize = 1 << 20;
/// The protocol version of Slurm 24.11.
const VERSION: u16 = 42 << 8;
const REQUEST_PING: u16 = 1008;
const RESPONSE_FORWARD_FAILED: u16 = 9001;
const AUTH_MUNGE: u32 = 101;

/// A request up to its body of `body` bytes, with `replies` aggregated replies in its header.
fn head(credential: &str, replies: u16, body: usize) -> Vec<u8> {
    let length = |bytes: usize| u32::try_from(bytes).unwrap().to_be_bytes();
    let mut head = [VERSION, 0, REQUEST_PING].map(u16::to_be_bytes).concat();
    head.extend(length(body));
    head.extend([0, replies].map(u16::to_be_bytes).concat());
    let reply = [0, 0, RESPONSE_FORWARD_FAILED, 0, 0].map(u16::to_be_bytes).concat();
    head.extend(reply.repeat(replies.into()));
    head.extend([0, 0]);
    head.extend([AUTH_MUNGE.to_be_bytes(), length(credential.len() + 1)].concat());
    [&length(head.len() + credential.len() + 1 + body)[..], &head, credential.as_bytes(), &[0]]
        .concat()
}

/// Sends as much of `parts` as the daemon takes, and keeps the connection open.
fn stall(target: SocketAddr, parts: &[&[u8]]) -> TcpStream {
    let mut stream = TcpStream::connect(target).unwrap();
    stream.set_write_timeout(Some(Duration::from_millis(50))).unwrap();
    let _refused = parts.iter().try_for_each(|part| stream.write_all(part));
    stream
}

fn peak_mib(cluster: &Cluster, name: &str) -> usize {
    let pid = cluster.daemon(name).unwrap().pid;
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    peak.trim_end_matches("kB").trim().parse::<usize>().unwrap() >> 10
}

#[test]
fn stalled_requests_take_bounded_memory_and_keep_nobody_out() {
    if against_slurm() {
        return skip("Slurm has no such budget");
    }
    let shape =
        ClusterSpec::small().nodes(1).accounting(Accounting::Embedded).line("MessageTimeout=60");
    let cluster = Cluster::start(&shape);
    let (client, controller) = (alice(&cluster), http::controller(&cluster, "c1"));
    let socket = munge::socket(&cluster.folder.join("munge"));
    let bob = cluster.client().user(BOB);
    let credential = || bob.run("munge", &["-n", "-S", socket.to_str().unwrap()]).ok();
    let (filler, long_head) = (vec![0; 24 * MIB], head(&"x".repeat(2 * MIB), 0, 0));
    let accounting = hostile::port(&cluster, "AccountingStoragePort=");
    let script = format!("#{}\ntrue", "x".repeat(MIB));
    for (name, port) in
        [("c1", controller), ("c1", accounting), ("n1", hostile::port(&cluster, " Port="))]
    {
        let (before, mut stalled) = (peak_mib(&cluster, name), Vec::new());
        for _ in 0..8 {
            stalled.push(stall(port, &[&head("forged", 0, 63 * MIB), &filler]));
            stalled.push(stall(port, &[&head(credential().trim(), 0, 63 * MIB), &filler]));
            stalled.push(stall(port, &[&long_head[..MIB]]));
            stalled.push(stall(port, &[b"GET /", &[b'x'; 60_000]]));
        }
        // They have sent up to 392 MiB. Bob's share is 64 MiB, and that of long heads 32 MiB.
        // The kernel counts resident pages approximately, so even the peak can fall a little.
        let grown = peak_mib(&cluster, name).saturating_sub(before);
        assert!(grown < 150, "{name} grew by {grown} MiB on {port}");
        if port == accounting {
            client.run("sacct", &[]).ok();
            continue;
        }
        let id = client.sbatch(&["-o", "/dev/null"], &script);
        assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
        let reply = http::get_at(port, "/livez", &[("Cookie", &"x".repeat(20_000))]).unwrap();
        assert!(reply.head.status < 300, "{}", reply.head.status);
    }
    cluster.assert_healthy();
}

#[test]
fn long_heads_and_large_refused_requests_get_a_reply() {
    if against_slurm() {
        return skip("Slurm decodes the replies in a request");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    for port in [http::controller(&cluster, "c1"), hostile::port(&cluster, " Port=")] {
        for (credential, replies, errno) in [
            (9, 0, REFUSED),
            (MIB, 0, REFUSED),
            (9 * MIB, 0, INCOMPLETE_PACKET),
            (9, 1, INCOMPLETE_PACKET),
        ] {
            let request = [head(&"x".repeat(credential), replies, 8 * MIB), vec![0; 8 * MIB]];
            let reply = exchange(port, &request.concat()).unwrap();
            assert!(reply.ends_with(&errno.to_be_bytes()), "{credential}, {replies}: {reply:?}");
        }
    }
    cluster.assert_healthy();
}

#[test]
fn idle_connections_to_a_step_daemon_are_displaced() {
    if against_slurm() {
        return skip("slurmstepd starts a thread for each");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let client = alice(&cluster);
    let id = client.sbatch(&["-o", "/dev/null"], "sleep 600");
    reaches(&client, id, "RUNNING");
    let socket = cluster.folder.join(format!("spool/n1/n1_{id}.{}", u32::MAX - 4));
    let connect = || eventually("the step daemon listens", || UnixStream::connect(&socket));
    let _idle: Vec<UnixStream> = (0..300).map(|_| connect()).collect();
    let version = i32::from(VERSION).to_ne_bytes();
    let reply = eventually("the step daemon answers", || {
        let (mut stream, mut reply) = (connect(), [0; 4]);
        stream.write_all(&version).and_then(|()| stream.read_exact(&mut reply)).map(|()| reply)
    });
    assert_eq!(reply, version);
}
