//! Checks the layouts of all eight releases against libslurmfull. Each packaged library also packs
//! and unpacks older protocol versions, which covers the unpackaged releases.
//!
//! Evidence per message and release:
//! - `W`: the library unpacked a body that we generated or converted from a capture, and repacked
//!   it byte for byte;
//! - `C`: the library converted a capture to that release, and we decoded it with the same shared
//!   field values and re-encoded it byte for byte;
//! - `R`: the library unpacked our whole body but cannot repack it.
//!
//! `library/verdicts.txt` records the results (`UPDATE=1` rewrites it), and `library/reasons.txt`
//! explains those no better than `R`. Needs a C compiler and Debian's packages: 22.05 installed,
//! 24.11 and 26.05 in side roots.

#![expect(clippy::unwrap_used, reason = "tests panic on errors")]

#[path = "library/reasons.rs"]
mod reasons;
#[path = "library/run.rs"]
mod run;
#[path = "shared/mod.rs"]
mod shared;
#[path = "decoders/side.rs"]
mod side;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use flurm_wire::dbd::Cluster;
use flurm_wire::records::{JobDesc, SELECT_CONS_TRES, SelectJobInfo};
use flurm_wire::{DbdMessage, Gen, Message, NO_VAL, Registry, Release, messages, names};
use run::{Answer, Library, Question};
use shared::{Captured, NATIVE, NOTHING, Records, Shared};

/// The releases that each package's library is asked about.
const LIBRARIES: [(Release, &[Release]); 3] = [
    (Release::V22_05, &[Release::V22_05]),
    (Release::V24_11, &[Release::V23_02, Release::V23_11, Release::V24_05, Release::V24_11]),
    (Release::V26_05, &[Release::V25_05, Release::V25_11, Release::V26_05]),
];

const VERDICTS: &str = "tests/library/verdicts.txt";

/// Captures that the library does not read: parts of their names, and why.
const UNREAD: [(&str, &str); 3] = [
    ("slurmauth", "signed by auth/slurm; the library is told of cred/none"),
    ("_dyn", "addresses of nodes are signed by auth/slurm or munge"),
    ("2029_scontrol_show_topo", "of another topology plugin than the library is told of"),
];

/// Messages with a credential. The library keeps its signed bytes, so conversion leaves the
/// credential in the original release's layout.
const SIGNED: [u16; 12] = [
    names::REQUEST_BATCH_JOB_LAUNCH,
    names::RESPONSE_JOB_SBCAST_CRED,
    names::RESPONSE_JOB_STEP_CREATE,
    names::REQUEST_LAUNCH_TASKS,
    names::REQUEST_REATTACH_TASKS,
    names::REQUEST_KILL_TIMELIMIT,
    names::REQUEST_TERMINATE_JOB,
    names::REQUEST_ABORT_JOB,
    names::REQUEST_FILE_BCAST,
    names::REQUEST_KILL_PREEMPTED,
    names::REQUEST_LAUNCH_PROLOG,
    names::RESPONSE_STEP_LAYOUT,
];

/// Values that the library changes when repacking: message type, prefix of the reported difference,
/// reason.
const CHANGED: [(u16, &str, &str); 4] = [
    (1412, "ClusterCond.cluster_list: 0 elements", "an empty list is written as none"),
    (6017, "JobStateRecord", "a step manager's job is read but not written"),
    (6017, "StepId", "the same"),
    (8003, "Cluster.fed_recv_open", "whether a connection is open is true of the moment"),
];

/// Evidence for one message in one release.
#[derive(Clone, Copy, Debug, Default)]
struct Evidence {
    written: bool,
    captured: bool,
    read: bool,
}

impl Evidence {
    fn text(self) -> &'static str {
        match (self.written, self.captured, self.read) {
            (true, true, _) => "WC",
            (true, false, _) => "W",
            (false, true, _) => "C",
            (false, false, true) => "R",
            (false, false, false) => "-",
        }
    }
}

#[derive(Default)]
struct Outcome {
    evidence: BTreeMap<(u16, Release), Evidence>,
    faults: Vec<String>,
    /// Captured bodies that the library wrote for a release and that we read and wrote again.
    rewritten: usize,
    unread: [usize; UNREAD.len()],
    changed: [usize; CHANGED.len()],
}

/// Whether the set's messages are the accounting daemon's.
trait Set: Registry {
    const ACCOUNTING: bool;
    /// Replaces IDs that the library looks up with valid ones.
    fn normalize(&mut self, _release: Release) {}
}

impl Set for Message {
    const ACCOUNTING: bool = false;

    fn normalize(&mut self, release: Release) {
        match self {
            Self::RequestPersistInit(init) | Self::RequestPersistInitTls(init) => {
                init.version = release.version();
            }
            Self::ResponseTopoInfo(topology) => topology.plugin_id = messages::TOPOLOGY_TREE,
            Self::RequestUpdateCrontab(update) => {
                let cons_tres = |job: &mut JobDesc| select(&mut job.select_jobinfo);
                update.jobs.iter_mut().for_each(cons_tres);
            }
            Self::RequestAbortJob(kill) => select(&mut kill.select_jobinfo),
            Self::RequestSibMsg(message)
            | Self::RequestSibJobLock(message)
            | Self::RequestSibJobUnlock(message) => {
                message.message.iter_mut().for_each(|inner| inner.normalize(release));
            }
            Self::RequestSubmitBatchJob(job) => select(&mut job.select_jobinfo),
            Self::ResponseJobAllocationInfo(allocation) => {
                // The library discards both.
                (allocation.alias_list, allocation.node_addr) = (None, None);
                allocation.working_cluster_rec.iter_mut().for_each(|cluster| settle(cluster));
                select(&mut allocation.select_jobinfo);
            }
            Self::ResponseSlurmRerouteMsg(reroute) => {
                reroute.working_cluster_rec.iter_mut().for_each(settle);
            }
            _ => {}
        }
    }
}

/// Normalizes boolean and transient fields.
fn settle(cluster: &mut Cluster) {
    (cluster.fed_sync_recvd, cluster.fed_sync_sent) = (1, 1);
    (cluster.fed_recv_open, cluster.fed_send_open) = (0, 0);
    cluster.plugin_id_select = NO_VAL;
}

fn select(info: &mut SelectJobInfo) {
    info.plugin_id = SELECT_CONS_TRES;
}

impl Set for DbdMessage {
    const ACCOUNTING: bool = true;
}

fn question<M: Set>(message: &M, from: Release, to: Release, body: Vec<u8>) -> Question {
    Question { accounting: M::ACCOUNTING, msg_type: message.msg_type(), from, to, body }
}

/// The body that an answer holds: an accounting message's begins with its type.
fn body_of<M: Set>(answer: &Answer) -> Option<&[u8]> {
    answer.written.as_deref().and_then(|bytes| bytes.get(if M::ACCOUNTING { 2 } else { 0 }..))
}

/// Has the library repack our bodies in their own release.
fn check_ours<M: Set>(requested: &[Question], library: &Library, outcome: &mut Outcome) {
    for (question, answer) in requested.iter().zip(library.ask(requested)) {
        let known = outcome.evidence.entry((question.msg_type, question.to)).or_default();
        known.read |= answer.is_read();
        known.written |= answer.is_read() && body_of::<M>(&answer) == Some(&question.body);
    }
}

fn generated<M: Set>(releases: &[Release]) -> Vec<Question> {
    let mut requested = Vec::new();
    for entry in M::REGISTERED {
        for release in releases.iter().copied().filter(|one| entry.in_release(*one)) {
            for mut g in [Gen::distinct(release), Gen::distinct(release).in_digits()] {
                let mut message = entry.sample(&mut g);
                message.normalize(release);
                let body = message.to_bytes(release);
                requested.push(question(&message, release, release, body));
            }
        }
    }
    requested
}

/// Returns why a body packed by the library does not match its capture, if it does not.
fn fault<M: Set>(capture: &Captured<M>, to: Release, body: &[u8], all: &Records) -> Option<String> {
    let back = match M::decode(capture.message.msg_type(), to, body) {
        Ok(back) => back,
        Err(error) => return Some(error.to_string()),
    };
    if back.to_bytes(to) != body {
        return Some("is not reproduced".to_owned());
    }
    let (sent, _) = Shared::of(&capture.message, all, [capture.release, to]);
    let (read, _) = Shared::of(&back, all, [capture.release, to]);
    if sent == [NOTHING] {
        return None;
    }
    let differ = sent.iter().zip(&read).find(|(sent, read)| sent != read);
    let counted = (sent.len() != read.len()).then(|| "another number of values".to_owned());
    differ.map(|(sent, read)| format!("{sent} became {read}")).or(counted)
}

/// Captured bodies, written by the library for each of its releases.
fn check_captures<M: Set>(
    captured: &[Captured<M>],
    releases: &[Release],
    library: &Library,
    outcome: &mut Outcome,
) {
    let mut records = shared::records::<Message>();
    records.extend(shared::records::<DbdMessage>());
    let (mut requested, mut ours, mut of) = (Vec::new(), Vec::new(), Vec::new());
    for capture in captured {
        let known = |to: &Release| M::registered(capture.message.msg_type(), *to).is_some();
        for to in releases.iter().copied().filter(known) {
            let body = capture.body.clone();
            requested.push(question(&capture.message, capture.release, to, body));
            ours.push(question(&capture.message, to, to, capture.message.to_bytes(to)));
            of.push(capture);
        }
    }
    check_ours::<M>(&ours, library, outcome);
    for ((requested, answer), capture) in requested.iter().zip(library.ask(&requested)).zip(of) {
        let place = format!("{} {} in {}", capture.release, capture.file, requested.to);
        if let Some(at) = UNREAD.iter().position(|(part, _)| capture.file.contains(part)) {
            outcome.unread[at] += 1;
            continue;
        }
        if !answer.is_read() && !reasons::leaves(requested.msg_type) {
            outcome.faults.push(format!("{place}: {:?} left", answer.left));
            continue;
        }
        let Some(body) = body_of::<M>(&answer) else { continue };
        let signed = requested.to != capture.release && SIGNED.contains(&requested.msg_type);
        if signed || reasons::reads_only(requested.msg_type, requested.to) {
            continue;
        }
        match fault(capture, requested.to, body, &records) {
            None => {
                outcome.rewritten += 1;
                outcome.evidence.entry((requested.msg_type, requested.to)).or_default().captured =
                    true;
            }
            Some(fault) => {
                let known = |(msg_type, text, _): &(u16, &str, &str)| {
                    *msg_type == requested.msg_type && fault.starts_with(text)
                };
                match CHANGED.iter().position(known) {
                    Some(at) => outcome.changed[at] += 1,
                    None => outcome.faults.push(format!("{place}: {fault}")),
                }
            }
        }
    }
}

fn check_library(native: Release, releases: &[Release], outcome: &mut Outcome) {
    let library = Library::new(native);
    check_ours::<Message>(&generated::<Message>(releases), &library, outcome);
    check_ours::<DbdMessage>(&generated::<DbdMessage>(releases), &library, outcome);
    let mut messages = shared::captured::<Message>(false);
    messages.extend(shared::captured::<Message>(true));
    messages.retain(|one| one.release == native);
    check_captures(&messages, releases, &library, outcome);
    let mut accounting = shared::captured::<DbdMessage>(true);
    accounting.retain(|one| one.release == native);
    check_captures(&accounting, releases, &library, outcome);
}

/// One line a message: its evidence in each release, `.` where there is no such message.
fn verdicts(outcome: &Outcome) -> String {
    let mut text = String::from(
        "# number, then per release what the library did; see tests/real_library.rs\n",
    );
    for (msg_type, _) in names::ALL {
        let word =
            |release| outcome.evidence.get(&(*msg_type, release)).map_or(".", |known| known.text());
        let words = Release::ALL.map(word);
        if words != ["."; 8] {
            writeln!(text, "{msg_type} {}", words.join(" ")).unwrap();
        }
    }
    text
}

#[expect(clippy::disallowed_methods, reason = "verdicts are kept in a file")]
fn compare(fresh: &str) -> Option<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(VERDICTS);
    if std::env::var("UPDATE").is_ok() {
        std::fs::write(&path, fresh).unwrap();
        return None;
    }
    let stored = std::fs::read_to_string(&path).unwrap_or_default();
    let differ = stored.lines().zip(fresh.lines()).find(|(old, new)| old != new);
    let differ = differ.map(|(old, new)| format!("{VERDICTS}: was {old}\n  is {new}"));
    differ.or_else(|| (stored != fresh).then(|| format!("{VERDICTS} has another length")))
}

#[test]
fn the_library_agrees_with_our_layouts() {
    assert_eq!(LIBRARIES.map(|(native, _)| native), NATIVE);
    let mut outcome = Outcome::default();
    for (native, releases) in LIBRARIES {
        check_library(native, releases, &mut outcome);
    }
    outcome.faults.extend(compare(&verdicts(&outcome)));
    let texts = outcome.evidence.iter().map(|(key, known)| (*key, known.text())).collect();
    outcome.faults.extend(reasons::faults(&texts));
    assert!(outcome.faults.is_empty(), "{}", outcome.faults.join("\n"));
    assert!(outcome.rewritten > 2_500, "only {} captures were rewritten", outcome.rewritten);
    assert!(outcome.unread.iter().all(|count| *count > 0), "{:?} of {UNREAD:?}", outcome.unread);
    assert!(outcome.changed.iter().all(|count| *count > 0), "{:?} of {CHANGED:?}", outcome.changed);
}
