//! Runs the scripts in `tests/lockstep` against FLURM and Slurm in lockstep and compares the clients'
//! output word by word, except for times and the entries of `docs/reference/slurm-differences.md`.
//!
//! A line is a shell command, run once as an unprivileged user. Read-only queries are polled until
//! both clusters agree. Prefixes, in this order, and directives:
//! - `22.05: ` runs the line only against that release; later ones differ as documented.
//! - `on NAME: ` selects the local cluster of a line; the default is the first.
//! - `unordered: ` sorts the output, for concurrent tasks.
//! - `root: ` runs the command as root.
//! - `state JOB STATE` and `until COMMAND` wait for a job state or a successful command.
//! - `settle` pauses, so that the next query does not match before the schedulers have run.
//! - `mask KEY=...` ignores the values of these keys.
//! - `backfill` enables Slurm's backfill passes for the script.
//! - `clusters N` gives each side N clusters that share flurmdbd or slurmdbd.

use std::fmt::Write as _;
use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use flurm_tests::site::NAMES;
use flurm_tests::wait::{PATIENCE, avoid_midnight};
use flurm_tests::{
    Accounting, Client, Cluster, ClusterSpec, Daemons, Ran, Release, Site, client, conf,
    eventually, full_matrix, skip,
};

use crate::ALICE;

/// Duration of `settle`: two intervals of Slurm's main scheduler.
const SETTLED: Duration = Duration::from_secs(2);
/// Keys whose values depend on the run or on the implementation.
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

/// Prefixes of commands that only read state.
const QUERIES: &[&str] = &[
    "squeue",
    "sinfo",
    "sprio",
    "scontrol show",
    "scontrol -o show",
    "scontrol -d show",
    "sacct ",
];
/// Progress messages that a client prints only if the controller is not ready at once.
const PROGRESS: &[&str] = &[
    "queued and waiting for resources",
    "has been allocated resources",
    "Waiting for resource configuration",
    "are ready for job",
];
const WEEKDAYS: &[&str] = &["Mon ", "Tue ", "Wed ", "Thu ", "Fri ", "Sat ", "Sun "];

fn shape(script: &str) -> ClusterSpec {
    // A backfill pass changes what Slurm shows of pending jobs, so none may run at an arbitrary
    // point of a script.
    let backfill_s = if script.lines().any(|line| line == "backfill") { 1 } else { 10_800 };
    // Reserved ranges would differ between the two sides.
    ClusterSpec { reserves_srun_ports: !script.contains("show config"), ..ClusterSpec::small() }
        .line(format!("SchedulerParameters=sched_interval=1,bf_interval={backfill_s}"))
        .line("Licenses=tool:4")
        .line("MinJobAge=3600")
        .line("ReturnToService=1")
        .line("EnforcePartLimits=ALL")
        .line("PriorityType=priority/basic")
}

/// Starts one side of a script.
fn start(script: &str, shape: &ClusterSpec) -> Site {
    let Some(count) = script.lines().find_map(|line| line.strip_prefix("clusters ")) else {
        return Cluster::start(shape).into();
    };
    let storage = shape.daemons.release().map_or(Accounting::Sqlite, Accounting::Slurmdbd);
    Site::start(&vec![shape.clone().accounting(storage); count.parse().unwrap()])
}

/// Splits a line into the index of its local cluster and the rest.
fn local_cluster(line: &str) -> (usize, &str) {
    match line.strip_prefix("on ").and_then(|rest| rest.split_once(": ")) {
        Some((name, rest)) => (NAMES.iter().position(|other| *other == name).unwrap(), rest),
        None => (0, line),
    }
}

/// Normalized output of one command.
struct Output {
    command: String,
    lines: Vec<String>,
}

/// Applies `action` to FLURM's and Slurm's side concurrently.
pub(crate) fn on_both<S: Sync, T: Send>(sides: &[S; 2], action: impl Fn(&S) -> T + Sync) -> [T; 2] {
    thread::scope(|scope| {
        let action = &action;
        sides
            .each_ref()
            .map(|side| scope.spawn(move || action(side)))
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Waits until a shell command succeeds.
fn wait_until(client: &Client, command: &str) {
    eventually(command, || {
        let ran = client.run("sh", &["-c", command]);
        if ran.status == 0 { Ok(()) } else { Err(ran) }
    });
}

/// Runs one command of a script, once the nodes have cleaned up after earlier jobs.
fn run(cluster: &Cluster, release: Release, varying: &[&str], line: &str) -> Output {
    let root = cluster.client().release(release);
    wait_until(&root, "! squeue -h -t COMPLETING | grep .");
    let command = line.trim_start_matches("unordered: ");
    let (client, command) = match command.strip_prefix("root: ") {
        Some(command) => (root, command),
        None => (root.user(ALICE), command),
    };
    let ran = client.run("sh", &["-c", &command.replace("ALICE", ALICE)]);
    let mut lines: Vec<String> =
        compared_lines(&ran).map(|text| masked(cluster, varying, text)).collect();
    if line.starts_with("unordered: ") {
        // The controller's abort message races with the exit of the tasks.
        let aborts = ["srun: Job step aborted", "srun: Force Terminated StepId"];
        lines.retain(|line| !aborts.iter().any(|text| line.starts_with(text)));
        lines.sort();
    }
    lines.push(format!("exit status {}", ran.status));
    Output { command: line.to_owned(), lines }
}

/// The lines of stdout, then of stderr, that take part in the comparison.
fn compared_lines(ran: &Ran) -> impl Iterator<Item = &str> {
    // FLURM explains a rejection in an extra line before Slurm's own message.
    let is_detail = |line: &str| line.contains(" error: ") && !line.contains(" failed: ");
    let mut err: Vec<&str> =
        ran.err.lines().filter(|line| ran.status == 0 || !is_detail(line)).collect();
    // srun prints its own messages and its tasks' stderr from different threads.
    err.sort_by_key(|line| line.starts_with("srun: "));
    ran.out.lines().chain(err).filter(|line| !PROGRESS.iter().any(|text| line.contains(text)))
}

/// Masks the run-dependent parts of a line.
fn masked(cluster: &Cluster, varying: &[&str], line: &str) -> String {
    // Long listings start with a timestamp.
    if WEEKDAYS.iter().any(|day| line.starts_with(day)) {
        return "TIME".to_owned();
    }
    let line = line.replace(&cluster.folder.display().to_string(), "FOLDER");
    // A step daemon's message starts with the time, or in older releases with the daemon's name.
    let has_prefix = line.starts_with("[20") || line.starts_with("slurmstepd");
    let line = line.split_once(' ').filter(|_| has_prefix).map_or(line.as_str(), |(_, rest)| rest);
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

/// Whether a word is a duration in squeue's format, such as `0:05`.
fn is_span(word: &str) -> bool {
    let digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    word.split_once(':').is_some_and(|(minutes, seconds)| {
        digits(minutes) && digits(seconds) && seconds.len() == 2 && minutes.len() < 3
    })
}

/// Describes the lines that only one side printed, or else the difference in order.
fn difference(own: &Output, slurm: &Output) -> String {
    let mut text = format!("$ {}\n", own.command);
    let lacking = |some: &Output, others: &Output| {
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

/// Runs the script `name` and fails on any difference.
fn compare(name: &str) {
    // `FLURM_AGAINST=slurm-26.05` selects that release as the reference.
    compare_with(name, conf::slurm_release());
}

fn compare_with(name: &str, release: Release) {
    let path = client::repository().join("tests/lockstep").join(name).with_extension("txt");
    let script = fs::read_to_string(path).expect("read the script");
    let shapes = [
        ClusterSpec { daemons: Daemons::Flurm, ..shape(&script) },
        shape(&script).real_of(release),
    ];
    let sites = on_both(&shapes, |shape| start(&script, shape));
    let (mut differences, mut varying) = (String::new(), VARYING.to_vec());
    for line in script.lines().filter(|line| !line.starts_with('#')) {
        let line = match line.strip_prefix("22.05: ") {
            Some(_) if release != Release::V22_05 => continue,
            Some(rest) => rest,
            None => line,
        };
        let (at, line) = local_cluster(line);
        let clusters = sites.each_ref().map(|site| &site.clusters[at]);
        let until = |command: &str| {
            on_both(&clusters, |cluster| wait_until(&cluster.client().release(release), command));
        };
        match line.split(' ').collect::<Vec<_>>().as_slice() {
            ["backfill"] | ["clusters", _] => {}
            ["mask", keys @ ..] => varying.extend(keys),
            ["settle"] => thread::sleep(SETTLED),
            ["state", job, state] => {
                until(&format!("squeue --local -h -t all -o %T -j {job} | grep -x {state}"))
            }
            ["until", command @ ..] => until(&command.join(" ")),
            _ => {
                let observe =
                    || on_both(&clusters, |cluster| run(cluster, release, &varying, line));
                let is_query = QUERIES.iter().any(|query| line.starts_with(query));
                // After the first difference the test has failed, and waiting gains nothing.
                let [own, slurm] = if is_query && differences.is_empty() {
                    converged(observe, |own, slurm| own.lines == slurm.lines)
                } else {
                    observe()
                };
                if own.lines != slurm.lines {
                    differences += &difference(&own, &slurm);
                }
            }
        }
    }
    assert!(differences.is_empty(), "{name}:\n{differences}");
}

/// Polls both clusters until they agree or [`PATIENCE`] expires; returns the last observations.
pub(crate) fn converged<T>(observe: impl Fn() -> [T; 2], agree: impl Fn(&T, &T) -> bool) -> [T; 2] {
    let started = Instant::now();
    loop {
        let [own, slurm] = observe();
        if agree(&own, &slurm) || started.elapsed() > PATIENCE {
            return [own, slurm];
        }
        thread::sleep(Duration::from_millis(500));
    }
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
fn task_environment_matches_slurm() {
    compare("environment");
}

#[test]
fn task_environment_matches_slurm_26_05() {
    compare_with("environment", Release::V26_05);
}

#[test]
fn srun_ends_as_with_slurm() {
    compare("srun");
}

#[test]
fn batch_scripts_end_as_with_slurm() {
    if !full_matrix() {
        return skip("nightly only: `sbatch --wait` polls slowly");
    }
    compare("batch");
}

#[test]
fn multi_cluster_commands_answer_as_with_slurm() {
    if !full_matrix() {
        return skip("nightly only: starts six clusters");
    }
    compare("clusters");
}

#[test]
fn multi_cluster_federation_looks_as_with_slurm() {
    if !full_matrix() {
        return skip("nightly only: Slurm tests remote dependencies every 30 seconds");
    }
    compare("federation");
}

#[test]
fn the_cluster_is_shown_as_with_slurm() {
    avoid_midnight();
    compare("config");
}

#[test]
fn scontrol_updates_match_slurm() {
    compare("changes");
}
