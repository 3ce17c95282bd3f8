//! Malformed input, invalid credentials and replayed requests.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use flurm_tests::conf::against_slurm;
use flurm_tests::proxy::{Recorder, exchange};
use flurm_tests::{Client, Cluster, ClusterSpec, Release, munge, seed, skip};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::security::slurm_auth::{INCOMPLETE_PACKET, REFUSED, Recorded, SUBMITTED};
use crate::{ALICE, BOB, alice, ended};

/// Plugin ID of auth/munge.
const MUNGE: u32 = 101;
/// `ESLURM_USER_ID_MISSING`: the job's user differs from the credential's.
const USER_ID_MISSING: u32 = 2010;

/// Pseudo-random bytes from [`seed`].
struct Noise(ChaCha8Rng);

impl Noise {
    fn new() -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed()))
    }

    fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    fn bytes(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| (self.next() >> 32) as u8).collect()
    }
}

/// Address of the first controller.
fn controller(cluster: &Cluster) -> SocketAddr {
    port(cluster, "SlurmctldPort=")
}

/// Address of the first node daemon.
pub(super) fn node(cluster: &Cluster) -> SocketAddr {
    port(cluster, " Port=[")
}

pub(super) fn port(cluster: &Cluster, before: &str) -> SocketAddr {
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let (_, after) = text.split_once(before).unwrap();
    let digits: String = after.chars().take_while(char::is_ascii_digit).collect();
    SocketAddr::from(([127, 0, 0, 1], digits.parse().unwrap()))
}

/// Sends bytes, closes the sending side and drains whatever comes back.
fn send_raw(target: SocketAddr, bytes: &[u8]) {
    let mut stream = TcpStream::connect(target).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(2))).unwrap();
    // The daemon may close the connection early, so I/O errors are expected.
    let _closed = stream.write_all(bytes);
    let _closed = stream.shutdown(std::net::Shutdown::Write);
    let mut sink = vec![0; 1 << 16];
    let _closed = stream.read(&mut sink);
}

/// Submits a job through a recording proxy; returns its ID and the request.
fn recorded_submission(cluster: &Cluster) -> (u32, Vec<u8>) {
    let recorder = Recorder::start("127.0.0.1", controller(cluster));
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let lines: Vec<String> = text
        .lines()
        .filter(|line| !line.starts_with("SlurmctldHost=c") || line.contains("(127.0.0.1)"))
        .map(|line| match line.starts_with("SlurmctldPort=") {
            true => format!("SlurmctldPort={}", recorder.port),
            false => line.to_owned(),
        })
        .collect();
    let path = cluster.folder.join("recorded.conf");
    fs::write(&path, lines.join("\n")).unwrap();
    let client = alice(cluster).with("SLURM_CONF", &path.display().to_string());
    let id = client.sbatch(&["-o", "/dev/null"], "echo $SLURM_JOB_ID >> ran");
    let sent = recorder.sent();
    let longest = sent.into_iter().max_by_key(Vec::len).unwrap();
    (id, longest)
}

fn job_count(cluster: &Cluster) -> usize {
    let text = cluster.client().run("scontrol", &["show", "job", "-o"]).ok();
    text.lines().filter(|line| line.starts_with("JobId=")).count()
}

#[test]
fn garbage_is_survived_by_controllers_and_node_daemons() {
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let mut noise = Noise::new();
    for target in [controller(&cluster), node(&cluster)] {
        send_raw(target, b"");
        send_raw(target, b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
        send_raw(target, &[0xff; 64]);
        send_raw(target, &[0; 4]);
        send_raw(target, &u32::MAX.to_be_bytes());
        for len in [1_usize, 3, 5, 14, 40, 300, 5000] {
            send_raw(target, &noise.bytes(len));
            let mut framed = u32::try_from(len).unwrap().to_be_bytes().to_vec();
            framed.extend(noise.bytes(len));
            send_raw(target, &framed);
        }
    }
    cluster.assert_healthy();
    let client = alice(&cluster);
    assert_eq!(ended(&client, client.sbatch(&[], "exit 0")).get("JobState"), "COMPLETED");
}

#[test]
fn a_real_request_cut_or_changed_anywhere_is_refused_and_survived() {
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let (id, bytes) = recorded_submission(&cluster);
    ended(&alice(&cluster), id);
    let target = controller(&cluster);
    let mut noise = Noise::new();
    for at in (0..bytes.len()).step_by(bytes.len().div_ceil(60)) {
        send_raw(target, &bytes[..at]);
        let mut cut = bytes[..at].to_vec();
        let len = u32::try_from(cut.len().saturating_sub(4)).unwrap();
        cut.splice(..at.min(4), len.to_be_bytes().into_iter().take(at.min(4)));
        send_raw(target, &cut);
        let mut changed = bytes.clone();
        changed[at] ^= 1 << (noise.next() % 8);
        send_raw(target, &changed);
    }
    cluster.assert_healthy();
    assert_eq!(job_count(&cluster), 1, "no damaged request was taken for a job");
}

#[test]
fn a_request_sent_a_second_time_is_refused() {
    if against_slurm() {
        return skip("Debian's multiple-slurmd build accepts replays");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let (id, bytes) = recorded_submission(&cluster);
    ended(&alice(&cluster), id);
    for address in cluster.controller_addresses() {
        let target = SocketAddr::new(address, controller(&cluster).port());
        let reply = exchange(target, &bytes);
        // Slurm closes the connection or answers with an authentication error; never with success.
        println!("{address}: {:?}", reply.map(|bytes| bytes.len()));
    }
    cluster.wait_idle();
    assert_eq!(job_count(&cluster), 1);
    let ran = fs::read_to_string(cluster.work().join("ran")).unwrap();
    assert_eq!(ran, format!("{id}\n"));
    cluster.assert_healthy();
}

#[test]
fn a_credential_made_with_another_key_is_refused() {
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let other = cluster.folder.join("foreign");
    let munged = munge::start(&other);
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let socket = |dir: &std::path::Path| munge::socket(dir).display().to_string();
    let foreign = text.replace(&socket(&cluster.folder.join("munge")), &socket(&other));
    assert_ne!(foreign, text);
    let path = cluster.folder.join("foreign.conf");
    fs::write(&path, foreign).unwrap();
    let client = cluster.client().user(ALICE).with("SLURM_CONF", &path.display().to_string());
    let stderr = client.try_sbatch(&[], "touch forged").refused();
    munged.kill();
    assert!(!stderr.is_empty());
    assert_eq!(job_count(&cluster), 0);
    cluster.assert_healthy();
}

/// Slurm 22.05 rejects the same requests, but closes the connection or returns other error codes.
#[test]
fn invalid_munge_credentials_are_rejected() {
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let request = Recorded::submission_of(&cluster, Release::V22_05, MUNGE);
    let socket = munge::socket(&cluster.folder.join("munge")).display().to_string();
    let client = cluster.client().user(ALICE);
    let bob = cluster.client().user(BOB);
    // unmunge reports the credential as replayed but still writes its payload.
    let path = cluster.work().join("payload").display().to_string();
    let words = ["-S", &socket, "-m", "/dev/null", "-o", &path];
    client.run_with_input("unmunge", &words, &request.token);
    let payload = fs::read(&path).unwrap();
    assert!(payload.len() > 30, "a hash of the message: {payload:?}");
    let seal_as = |client: &Client, more: &[&str]| {
        let words = [&["-S", &socket, "-i", &path], more].concat();
        client.run("munge", &words).ok().trim().to_owned()
    };
    let seal = |more: &[&str]| seal_as(&client, more);
    let short = seal(&["--ttl=1"]);
    std::thread::sleep(Duration::from_secs(3));
    let mut changed = seal(&[]);
    let middle = changed.len() / 2;
    let other = if changed.as_bytes()[middle] == b'A' { "B" } else { "A" };
    changed.replace_range(middle..=middle, other);
    let nothing = client.run("munge", &["-S", &socket, "-n"]).ok().trim().to_owned();
    for (reason, request, expected) in [
        ("expired", request.with_token(&short), REFUSED),
        ("for another uid", request.with_token(&seal(&["--restrict-uid=12345"])), REFUSED),
        ("a changed credential", request.with_token(&changed), REFUSED),
        (
            "covers another body",
            request.with_token(&seal(&[])).with_changed_body(),
            INCOMPLETE_PACKET,
        ),
        ("covers nothing", request.with_token(&nothing), INCOMPLETE_PACKET),
        ("auth/none", request.claiming_root(), REFUSED),
        ("another user's", request.with_token(&seal_as(&bob, &[])), USER_ID_MISSING),
    ] {
        // Slurm accepts a credential without a hash unless `block_null_hash` is set.
        if against_slurm() && reason == "covers nothing" {
            continue;
        }
        let answer = request.try_send();
        assert!(!matches!(answer, Some(Ok(_))), "{reason}");
        assert!(against_slurm() || answer == Some(Err(expected)), "{reason}: {answer:?}");
        assert_eq!(job_count(&cluster), 1, "{reason}");
    }
    for (count, token) in [(2, seal(&[])), (3, seal(&["--restrict-uid=0"]))] {
        assert_eq!(request.with_token(&token).send(), Ok(SUBMITTED));
        assert_eq!(job_count(&cluster), count, "a valid credential is accepted");
    }
    cluster.assert_healthy();
}

#[test]
fn a_thousand_idle_connections_keep_nobody_out() {
    if against_slurm() {
        return skip("Slurm 22.05 serves at most 256 connections");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let target = controller(&cluster);
    let idle: Vec<TcpStream> = (0..1000).map_while(|_| TcpStream::connect(target).ok()).collect();
    let client = alice(&cluster);
    let id = client.sbatch(&[], "exit 0");
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    drop(idle);
    cluster.assert_healthy();
}
