//! The requests that users may send to a node about a running step, sent by each role.
//!
//! Slurm's commands ask the controller first, so the test builds the messages itself, in the layout
//! of 24.11.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::proxy::exchange;
use flurm_tests::{Client, Cluster, ClusterSpec, munge, skip};
use k12::{CustomRefKt128, ExtendableOutput, Update, XofReader};

use crate::security::hostile::node;
use crate::security::rights::{ASSOCIATIONS, OPERATOR};
use crate::{BOB, alice, ended, first_text};

const RELEASE_24_11: u16 = 42 << 8;
const MUNGE: u32 = 101;
const HASH_K12: u8 = 2;

const JOB_STEP_STAT: u16 = 5019;
const JOB_STEP_PIDS: u16 = 5027;
const FORWARD_DATA: u16 = 5029;
const SIGNAL_TASKS: u16 = 6004;
const TERMINATE_TASKS: u16 = 6006;
const REATTACH_TASKS: u16 = 6007;
const RESPONSE_REATTACH_TASKS: u16 = 6008;
const RESPONSE_SLURM_RC: u16 = 8001;

const EPERM: u32 = 1;
const USER_ID_MISSING: u32 = 2010;
const NO_VAL: u32 = 0xffff_fffe;
const SIGCONT: u16 = 18;

fn length(bytes: &[u8]) -> [u8; 4] {
    u32::try_from(bytes.len()).unwrap().to_be_bytes()
}

fn text(text: &str) -> Vec<u8> {
    let bytes = [text.as_bytes(), &[0]].concat();
    [&length(&bytes), &bytes[..]].concat()
}

fn number(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(bytes[..4].try_into().unwrap())
}

/// Sends a request to n1 with the credential of `user`, and returns its errno.
fn send(cluster: &Cluster, user: &Client, msg_type: u16, body: &[u8]) -> u32 {
    let kind = msg_type.to_be_bytes();
    let mut hasher = CustomRefKt128::new_customized(&kind);
    hasher.update(body);
    let mut payload = [HASH_K12; 33];
    hasher.finalize_xof().read(&mut payload[1..]);
    let path = cluster.work().join("payload");
    fs::write(&path, payload).unwrap();
    let socket = munge::socket(&cluster.folder.join("munge"));
    let words = ["-S", socket.to_str().unwrap(), "-i", path.to_str().unwrap()];
    let token = text(user.run("munge", &words).ok().trim());
    // Version, flags, type, body length; then no forwarding, no replies and no address.
    let header = [&RELEASE_24_11.to_be_bytes()[..], &[0; 2], &kind, &length(body), &[0; 6]];
    let frame = [&header.concat()[..], &MUNGE.to_be_bytes(), &token, body].concat();
    let reply = exchange(node(cluster), &[&length(&frame), &frame[..]].concat()).unwrap();
    let body = &reply[reply.len() - number(&reply[10..]) as usize..];
    match u16::from_be_bytes([reply[8], reply[9]]) {
        RESPONSE_SLURM_RC => number(body),
        RESPONSE_REATTACH_TASKS => number(&body[4 + number(body) as usize..]),
        _ => 0,
    }
}

#[test]
fn a_node_serves_requests_about_a_step_to_its_owner_and_root_only() {
    if against_slurm() {
        return skip("Slurm needs slurmdbd for operators");
    }
    let cluster = Cluster::prepared(&ClusterSpec::small(), |dir| {
        fs::write(dir.join("associations.conf"), ASSOCIATIONS).unwrap();
    });
    let (owner, root) = (alice(&cluster), cluster.client());
    let refused = [BOB, OPERATOR].map(|name| cluster.client().user(name));
    let id = owner.sbatch(&["-w", "n1"], "srun sh -c 'echo on > started; exec sleep 600'");
    first_text(&cluster.work().join("started"));
    // No SLUID (two words), the job, step 0 and no hetjob component.
    let step = [0, 0, id, 0, NO_VAL].map(u32::to_be_bytes).concat();
    let signal = [&step[..], &[0; 2], &SIGCONT.to_be_bytes()].concat();
    let pmi = [text(&format!("/tmp/sock.pmi2.{id}.0")), vec![0; 8]].concat();
    // An I/O key, and no ports.
    let attach = [step.clone(), text("key"), vec![0; 4]].concat();
    for (msg_type, body, denial) in [
        (JOB_STEP_STAT, &step, USER_ID_MISSING),
        (JOB_STEP_PIDS, &step, USER_ID_MISSING),
        (SIGNAL_TASKS, &signal, USER_ID_MISSING),
        (FORWARD_DATA, &pmi, USER_ID_MISSING),
        (REATTACH_TASKS, &attach, EPERM),
    ] {
        for user in &refused {
            assert_eq!(send(&cluster, user, msg_type, body), denial, "{msg_type}");
        }
        for user in [&owner, &root] {
            // The step has no PMI server, and nobody listens for its output.
            let may_fail = [FORWARD_DATA, REATTACH_TASKS].contains(&msg_type);
            let errno = send(&cluster, user, msg_type, body);
            assert!(errno == 0 || may_fail && errno != denial, "{msg_type}: {errno}");
        }
    }
    for user in &refused {
        assert_eq!(send(&cluster, user, TERMINATE_TASKS, &signal), USER_ID_MISSING);
    }
    assert_eq!(owner.job(id).get("JobState"), "RUNNING");
    assert_eq!(send(&cluster, &owner, TERMINATE_TASKS, &signal), 0);
    assert_eq!(ended(&owner, id).get("JobState"), "FAILED");
    cluster.assert_healthy();
}
