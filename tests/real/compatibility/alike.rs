//! Scripts of `tests/alike`, played against slurmctld and against FLURM: what the clients print is compared
//! word by word, but for times and what `docs/reference/slurm-differences.md` justifies.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::thread;
use std::time::Duration;

use flurm_tests::{Cluster, Daemons, Release, Shape, client, conf, eventually};

use crate::ALICE;

/// Slurm's main scheduler has looked at a new job after this time.
const SETTLED: Duration = Duration::from_secs(4);
/// Words of which the value differs between any two runs, or with the program that answers.
const VARYING: &[&str] = &[
    "AllocNode:Sid=",
    "BatchHost=",
    "CPULoad=",
    "FreeMem=",
    "LastSchedEval=",
    "NodeList=",
    "Port=",
    "RunTime=",
    "Version=",
];

/// A script is played so often at most.
const PLAYS_MAX: usize = 3;
const WEEKDAYS: &[&str] = &["Mon ", "Tue ", "Wed ", "Thu ", "Fri ", "Sat ", "Sun "];

fn shape() -> Shape {
    Shape::small()
        .line("Licenses=tool:4")
        .line("MinJobAge=3600")
        .line("ReturnToService=1")
        .line("EnforcePartLimits=ALL")
        .line("PriorityType=priority/basic")
}

/// What one command of a script printed.
struct Said {
    command: String,
    lines: Vec<String>,
}

fn play(cluster: &Cluster, script: &str, release: Release) -> Vec<Said> {
    let root = cluster.client().release(release);
    let alice = root.clone().user(ALICE);
    let lines = script.lines().filter(|line| !line.starts_with('#'));
    let (mut said, mut varying) = (Vec::new(), VARYING.to_vec());
    for line in lines {
        let words: Vec<&str> = line.split(' ').collect();
        if let ["mask", keys @ ..] = words.as_slice() {
            varying.extend(keys);
            continue;
        }
        // What later releases do otherwise, and why FLURM does not, stands in docs/reference/slurm-differences.md.
        let line = match line.strip_prefix("22.05: ") {
            Some(_) if release != Release::V22_05 => continue,
            Some(rest) => rest,
            None => line,
        };
        if line == "settle" {
            thread::sleep(SETTLED);
            continue;
        }
        if let ["state", job, state] = words.as_slice() {
            eventually(line, || {
                let found = root.run("squeue", &["-h", "-t", "all", "-o", "%T", "-j", job]);
                if found.out.lines().any(|one| one == *state) { Ok(()) } else { Err(found) }
            });
            continue;
        }
        let (who, command) = match line.strip_prefix("root: ") {
            Some(command) => (&root, command),
            None => (&alice, line),
        };
        let ran = who.run("sh", &["-c", &command.replace("ALICE", ALICE)]);
        // FLURM says more about a refusal, in a line before Slurm's own.
        let more = |line: &str| line.contains(" error: ") && !line.contains(" failed: ");
        let err = ran.err.lines().filter(|line| ran.status == 0 || !more(line));
        // Whether the job before it is cleared away already is a matter of moments.
        let waits = ["queued and waiting for resources", "has been allocated resources"];
        let err = err.filter(|line| !waits.iter().any(|words| line.contains(words)));
        // srun speaks for itself in one thread, and for its tasks in another.
        let mut err: Vec<&str> = err.collect();
        err.sort_by_key(|line| line.starts_with("srun: "));
        let status = format!("exit status {}", ran.status);
        let lines = ran.out.lines().chain(err).chain([status.as_str()]);
        let lines = lines.map(|text| masked(cluster, &varying, text)).collect();
        said.push(Said { command: line.to_owned(), lines });
    }
    said
}

/// A line without what differs between any two runs.
fn masked(cluster: &Cluster, varying: &[&str], line: &str) -> String {
    // Listings begin with the time.
    if WEEKDAYS.iter().any(|day| line.starts_with(day)) {
        return "TIME".to_owned();
    }
    let line = line.replace(&cluster.folder.display().to_string(), "FOLDER");
    // With several node daemons a machine Slurm's step daemons name their node.
    let line =
        line.replace("slurmstepd-n1:", "slurmstepd:").replace("slurmstepd-n2:", "slurmstepd:");
    let mut words: Vec<String> = Vec::new();
    for word in line.split_whitespace() {
        if let Some(key) = varying.iter().find(|key| word.starts_with(**key)) {
            words.push((*key).to_owned());
            continue;
        }
        if is_span(word) {
            words.push("SPAN".to_owned());
            continue;
        }
        let start = word.find("20").filter(|at| word[*at..].len() >= 19);
        let time = start.filter(|at| word.as_bytes()[at + 10] == b'T' && !word.contains("2040-"));
        words.push(match time {
            Some(at) => format!("{}TIME{}", &word[..at], &word[at + 19..]),
            None => word.to_owned(),
        });
    }
    words.join(" ")
}

/// Whether a word is a time that squeue tells, as `0:05`.
fn is_span(word: &str) -> bool {
    let digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    word.split_once(':').is_some_and(|(minutes, seconds)| {
        digits(minutes) && digits(seconds) && seconds.len() == 2 && minutes.len() < 3
    })
}

/// Commands by their places, with what differs.
type Differences = BTreeMap<usize, String>;

fn differences(script: &str, release: Release) -> Differences {
    let [own, slurm] = thread::scope(|scope| {
        [Shape { daemons: Daemons::Flurm, ..shape() }, shape().real_of(release)]
            .map(|shape| scope.spawn(move || play(&Cluster::start(&shape), script, release)))
            .map(|played| played.join().unwrap())
    });
    let both = own.iter().zip(&slurm).enumerate();
    let differing = both.filter(|(_, (own, slurm))| own.lines != slurm.lines);
    differing.map(|(at, (own, slurm))| (at, difference(own, slurm))).collect()
}

/// The lines that only one of both has; where both have the same ones in another order, that.
fn difference(own: &Said, slurm: &Said) -> String {
    let mut text = format!("$ {}\n", own.command);
    let lacking = |some: &Said, others: &Said| {
        let mut left = others.lines.clone();
        let is_lacking = |line: &&String| match left.iter().position(|other| other == *line) {
            Some(at) => {
                left.remove(at);
                false
            }
            None => true,
        };
        some.lines.iter().filter(is_lacking).cloned().collect::<Vec<_>>()
    };
    let (ours, theirs) = (lacking(own, slurm), lacking(slurm, own));
    if ours.is_empty() && theirs.is_empty() {
        writeln!(text, "  in another order: {:#?}\n  slurm: {:#?}", own.lines, slurm.lines)
            .unwrap();
    }
    ours.iter().for_each(|line| writeln!(text, "  flurm {line}").unwrap());
    theirs.iter().for_each(|line| writeln!(text, "  slurm {line}").unwrap());
    text
}

/// A command may ask in the moment in which something changes: what counts differs each time.
fn compare(name: &str) {
    // With `FLURM_AGAINST=slurm-26.05` that release is the one to look like.
    compare_with(name, conf::slurm_release());
}

fn compare_with(name: &str, release: Release) {
    let path = client::repository().join("tests/alike").join(name).with_extension("txt");
    let script = fs::read_to_string(path).expect("there is such a script");
    let mut lasting = differences(&script, release);
    for _ in 1..PLAYS_MAX {
        if lasting.is_empty() {
            return;
        }
        let again = differences(&script, release);
        lasting.retain(|at, _| again.contains_key(at));
    }
    let texts: String = lasting.into_values().collect();
    assert!(texts.is_empty(), "{name}:\n{texts}");
}

#[test]
fn jobs_look_as_with_slurm() {
    compare("jobs");
}

#[test]
fn arrays_look_as_with_slurm() {
    compare("arrays");
}

#[test]
fn nodes_and_partitions_look_as_with_slurm() {
    compare("nodes");
}

#[test]
fn reservations_and_licenses_look_as_with_slurm() {
    compare("reservations");
}

#[test]
fn dependencies_look_as_with_slurm() {
    compare("dependencies");
}

#[test]
fn steps_look_as_with_slurm() {
    compare("steps");
}

#[test]
fn heterogeneous_jobs_look_as_with_slurm() {
    compare("het");
}

#[test]
fn tools_answer_as_with_slurm() {
    compare("tools");
}

#[test]
fn tasks_find_what_they_find_with_slurm() {
    compare("environment");
}

#[test]
fn tasks_find_what_they_find_with_slurm_26_05() {
    compare_with("environment", Release::V26_05);
}

#[test]
fn srun_ends_as_with_slurm() {
    compare("srun");
}

#[test]
fn batch_scripts_end_as_with_slurm() {
    compare("batch");
}

#[test]
fn the_cluster_is_shown_as_with_slurm() {
    compare("config");
}

#[test]
fn what_is_changed_by_hand_looks_as_with_slurm() {
    compare("changes");
}
