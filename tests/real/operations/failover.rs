//! Controller failures: no acknowledged job is lost and none runs twice.
//!
//! These tests need replicated controllers and are skipped against Slurm.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use flurm_tests::client::submitted;
use flurm_tests::conf::against_slurm;
use flurm_tests::process::Daemon;
use flurm_tests::{
    Client, Cluster, ClusterSpec, Release, eventually, eventually_within, releases, skip,
};

use crate::operations::members::Stop;
use crate::{alice, ended, first_text, reaches};

/// Number of leader kills, unless `FLURM_KILLS` is set.
const DEFAULT_KILLS: usize = 3;
/// Number of clients that submit concurrently.
const SUBMITTERS: u32 = 3;
/// Submissions that must be acknowledged after a kill before the next one.
const BETWEEN_KILLS: usize = 30;

/// Errors of sbatch when the connection closes before the reply.
const CUT_OFF: [&str; 5] = [
    "Zero Bytes were transmitted or received",
    "Transport endpoint is not connected",
    "Connection reset by peer",
    "Broken pipe",
    "Unexpected missing socket error",
];

/// Results of one submitter.
#[derive(Debug, Default)]
struct Tally {
    acknowledged: Vec<u32>,
    refused: Vec<String>,
}

/// Submits until `stop` is set, counting acknowledgements in `total`. Each job appends its ID to
/// its submitter's file. All but submitter 0 attach a key, and repeat a submission that fails.
fn submit_until(stop: &AtomicBool, total: &AtomicUsize, client: &Client, number: u32) -> Tally {
    let mut tally = Tally::default();
    let body = format!("#!/bin/sh\necho $SLURM_JOB_ID >> ran-{number}\n");
    let mut must_repeat = false;
    while must_repeat || !stop.load(Ordering::Relaxed) {
        let name = format!("s{number}");
        let key = format!("{name}-{}", tally.acknowledged.len());
        let client = if number == 0 {
            client.clone()
        } else {
            client.clone().with("SLURM_SUBMIT_KEY", &key)
        };
        let ran = client.run_with_input("sbatch", &["-J", &name, "-o", "/dev/null"], &body);
        must_repeat = number > 0 && CUT_OFF.iter().any(|words| ran.err.contains(words));
        match submitted(&ran.out) {
            Some(id) if ran.status == 0 => {
                tally.acknowledged.push(id);
                total.fetch_add(1, Ordering::Relaxed);
            }
            _ => tally.refused.push(ran.err),
        }
    }
    tally
}

#[test]
fn acknowledged_jobs_run_once_across_leader_kills() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated().cpus(16).line("MinJobAge=3600"));
    let client = alice(&cluster);
    let parse = |text: String| text.parse().expect("FLURM_KILLS must be an unsigned integer");
    let kills = std::env::var("FLURM_KILLS").map_or(DEFAULT_KILLS, parse);
    let (stop, total) = (AtomicBool::new(false), AtomicUsize::new(0));
    let tallies: Vec<Tally> = thread::scope(|scope| {
        let (stop, total, client) = (&stop, &total, &client);
        let stopping = Stop(stop);
        let threads: Vec<_> = (0..SUBMITTERS)
            .map(|number| scope.spawn(move || submit_until(stop, total, client, number)))
            .collect();
        wait_for_submissions(total);
        for _ in 0..kills {
            let leader = cluster.wait_leader();
            cluster.kill(&leader);
            wait_for_submissions(total);
            cluster.start_daemon(&leader);
        }
        drop(stopping);
        threads.into_iter().map(|thread| thread.join().expect("a submitter ends")).collect()
    });
    let acknowledged: Vec<u32> =
        tallies.iter().flat_map(|tally| tally.acknowledged.clone()).collect();
    let refused: Vec<&String> = tallies.iter().flat_map(|tally| &tally.refused).collect();
    println!("{} acknowledged, {} refused", acknowledged.len(), refused.len());
    // A request in flight at a killed controller fails at the client and may still have been
    // accepted. No other submission may fail.
    let cut_off = |stderr: &&&String| CUT_OFF.iter().any(|words| stderr.contains(words));
    let others: Vec<_> = refused.iter().filter(|stderr| !cut_off(stderr)).collect();
    assert!(others.is_empty(), "every submission was held through the failover: {others:?}");
    assert!(
        refused.len() <= kills * SUBMITTERS as usize,
        "one for each connection cut: {refused:?}"
    );

    drained(&client, Duration::from_secs(300));
    let listing = client.run("scontrol", &["show", "job", "-o"]).ok();
    let mut seen: BTreeMap<u32, u32> = BTreeMap::new();
    for line in listing.lines() {
        let record = flurm_tests::Record::parse(line);
        let id = record.get("JobId").parse().unwrap();
        *seen.entry(id).or_default() += 1;
        assert!(
            record.get("JobName") == "s0" || acknowledged.contains(&id),
            "a key has two jobs: {line}"
        );
        assert_eq!(record.get("JobState"), "COMPLETED", "{line}");
    }
    let ran = runs(&cluster);
    for id in &acknowledged {
        assert_eq!(seen.get(id), Some(&1), "job {id} is listed once");
        assert_eq!(ran.get(id), Some(&1), "job {id} ran once");
    }
    for (id, times) in &ran {
        assert_eq!(*times, 1, "job {id} ran once");
    }
    let unique = BTreeSet::from_iter(&acknowledged);
    assert_eq!(unique.len(), acknowledged.len(), "no id was given twice");
    let unacknowledged = seen.len() - unique.len();
    assert!(
        unacknowledged <= tallies[0].refused.len(),
        "{unacknowledged} unacknowledged jobs exist"
    );
    cluster.assert_no_panic();
}

/// Waits until [`BETWEEN_KILLS`] more submissions have been acknowledged.
fn wait_for_submissions(total: &AtomicUsize) {
    let before = total.load(Ordering::Relaxed);
    eventually("submissions are acknowledged", || {
        let added = total.load(Ordering::Relaxed) - before;
        if added >= BETWEEN_KILLS { Ok(()) } else { Err(added) }
    });
}

/// Number of runs per job ID.
fn runs(cluster: &Cluster) -> BTreeMap<u32, u32> {
    let mut ran = BTreeMap::new();
    for number in 0..SUBMITTERS {
        let text = fs::read_to_string(cluster.work().join(format!("ran-{number}")));
        for line in text.unwrap_or_default().lines() {
            *ran.entry(line.parse().unwrap()).or_default() += 1;
        }
    }
    ran
}

/// Waits until the queue is empty.
fn drained(client: &Client, patience: Duration) {
    eventually_within(patience, "every job has ended", || {
        let ran = client.run("squeue", &["-h"]);
        if ran.status == 0 && ran.out.trim().is_empty() { Ok(()) } else { Err(ran) }
    });
}

#[test]
fn a_submission_right_after_the_leaders_death_is_held_and_accepted() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated());
    for release in releases(&Release::ALL) {
        let client = alice(&cluster).release(release);
        let leader = cluster.wait_leader();
        cluster.kill(&leader);
        let id = client.sbatch(&[], "exit 0");
        cluster.start_daemon(&leader);
        assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    }
    cluster.assert_healthy();
}

#[test]
fn every_controller_takes_any_request() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    for number in 1..=cluster.controllers {
        // A configuration that lists only this controller.
        let only = format!("SlurmctldHost=c{number}(");
        let kept = |line: &&str| !line.starts_with("SlurmctldHost=") || line.starts_with(&only);
        let lines: Vec<&str> = text.lines().filter(kept).collect();
        let path = cluster.folder.join(format!("only-c{number}.conf"));
        fs::write(&path, lines.join("\n")).unwrap();
        let client = alice(&cluster).with("SLURM_CONF", &path.display().to_string());
        let id = client.sbatch(&[], "exit 0");
        assert_eq!(client.job(id).get("UserId"), "backup(34)");
        assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
        let held = client.sbatch(&["-H"], "exit 0");
        client.run("scancel", &[&held.to_string()]).ok();
        assert_eq!(client.job(held).get("JobState"), "CANCELLED", "a client sees its own write");
    }
}

#[test]
fn a_running_job_neither_stops_nor_restarts_when_all_controllers_die() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let client = alice(&cluster);
    let body = "echo $$ >> pids; while [ ! -e go ]; do sleep 0.1; done; exit 4";
    let id = client.sbatch(&[], body);
    let pids = first_text(&cluster.work().join("pids"));
    let queued = client.sbatch(&["-H", "-J", "queued"], "exit 0");
    for name in cluster.controller_names() {
        cluster.kill(&name);
    }
    fs::write(cluster.work().join("go"), "").unwrap();
    if let Some(script) = Daemon::found(pids.trim().parse().unwrap()) {
        script.wait_gone();
    }
    for name in cluster.controller_names() {
        cluster.start_daemon(&name);
    }
    eventually("the job's end is reported", || {
        let record = client.find_job(id)?;
        if record.ended() { Ok(()) } else { Err(format!("{record:?}")) }
    });
    let record = client.job(id);
    assert_eq!((record.get("JobState"), record.get("ExitCode")), ("FAILED", "4:0"));
    assert_eq!(fs::read_to_string(cluster.work().join("pids")).unwrap(), pids, "it ran once");
    assert_eq!(client.job(queued).get("JobName"), "queued");
    let next = client.sbatch(&["-H"], "exit 0");
    assert!(next > queued, "job IDs keep increasing: {next} after {queued}");
    cluster.wait_idle();
}

#[test]
fn a_cluster_of_one_controller_keeps_everything_over_its_death() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    let cluster = Cluster::start(&ClusterSpec::small().controllers(1));
    let client = alice(&cluster);
    let held = client.sbatch(&["-H", "-J", "kept"], "exit 0");
    let running = client.sbatch(&[], "while [ ! -e go ]; do sleep 0.1; done");
    reaches(&client, running, "RUNNING");
    cluster.kill("c1");
    cluster.start_daemon("c1");
    let record = eventually("the controller answers again", || client.find_job(held));
    assert_eq!(record.get("JobName"), "kept");
    fs::write(cluster.work().join("go"), "").unwrap();
    assert_eq!(ended(&client, running).get("JobState"), "COMPLETED");
    client.run("scontrol", &["release", &held.to_string()]).ok();
    assert_eq!(ended(&client, held).get("JobState"), "COMPLETED");
}

#[test]
fn a_cluster_of_five_controllers_works_with_two_of_them_dead() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::small().controllers(5));
    let client = alice(&cluster);
    let first = cluster.wait_leader();
    cluster.kill(&first);
    let id = client.sbatch(&[], "exit 0");
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    let second = eventually("another one leads", || {
        cluster.leader().filter(|name| *name != first).ok_or("none")
    });
    cluster.kill(&second);
    let id = client.sbatch(&[], "exit 0");
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    let ping = client.run("scontrol", &["ping"]);
    assert_eq!(ping.out.matches(" is UP").count(), 3, "{ping:?}");
    assert_eq!(ping.out.matches(" is DOWN").count(), 2, "{ping:?}");
}

#[test]
fn a_minority_accepts_nothing() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    // After a standby reply, a client waits half of `SlurmctldTimeout` before it retries.
    let cluster = Cluster::start(&ClusterSpec::replicated().line("SlurmctldTimeout=10"));
    let client = alice(&cluster);
    let before = client.sbatch(&["-H"], "exit 0");
    // The survivor is a follower: a leader that has not yet noticed the loss of its quorum may
    // append the submission, which could then commit later.
    let leader = cluster.wait_leader();
    let follower = if leader == "c1" { "c2" } else { "c1" };
    cluster.kill(follower);
    cluster.kill(&leader);
    let ran = client.try_sbatch(&["-H", "-J", "lost"], "exit 0");
    assert!(ran.status != 0, "two of three are dead: {ran:?}");
    cluster.start_daemon(follower);
    cluster.start_daemon(&leader);
    let after = eventually("it accepts again", || {
        submitted(&client.try_sbatch(&["-H"], "exit 0").out).ok_or("not yet")
    });
    assert!(after > before);
    let names = client.run("squeue", &["-h", "-o", "%j"]).ok();
    assert!(!names.contains("lost"), "a refused submission must not appear later: {names}");
}
