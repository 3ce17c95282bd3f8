//! End-to-end tests with unmodified Slurm clients and real daemons.
//!
//! `ci/test` runs them as root. With `FLURM_AGAINST=slurm` they run against Debian's Slurm 26.05,
//! to verify that they describe Slurm's behaviour; tests specific to FLURM are then skipped. See
//! [`flurm_tests::selection`] for the other variables.

#![expect(clippy::needless_borrow, reason = "some files are older than this lint")]

mod accounting;
mod compatibility;
mod execution;
mod fault_loop;
mod federation;
mod jobs;
mod migration;
mod observability;
mod operations;
mod scheduling;
mod security;
mod upgrades;

use std::path::Path;
use std::process::Command;

use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::{Client, Cluster, ClusterSpec, Record, Release, eventually, releases};

/// An unprivileged user that exists on every Debian system.
const ALICE: &str = "backup";
/// A second unprivileged user.
const BOB: &str = "daemon";

/// Script of a job that runs until the test calls [`finish`].
const UNTIL_FINISHED: &str = "while [ ! -e finish.$SLURM_JOB_ID ]; do sleep 0.1; done";

/// Lets a job proceed past [`UNTIL_FINISHED`].
fn finish(cluster: &Cluster, id: u32) {
    std::fs::write(cluster.work().join(format!("finish.{id}")), "").expect("create the file");
}

/// A timestamp field of `scontrol show`, in seconds since the epoch.
#[track_caller]
fn unix_time(record: &Record, key: &str) -> i64 {
    // Clients run without TZ.
    let date = Command::new("date").env_remove("TZ").args(["+%s", "-d", record.get(key)]).output();
    let seconds = String::from_utf8_lossy(&date.expect("run date").stdout).trim().parse();
    seconds.unwrap_or_else(|_| panic!("{key} is not a timestamp: {record:?}"))
}

/// Waits until a job has finished and returns its record.
#[track_caller]
fn ended(client: &Client, id: u32) -> Record {
    eventually(&format!("job {id} ends"), || {
        let record = client.job(id);
        if record.ended() { Ok(record) } else { Err(record) }
    })
}

/// Waits until a job is in a state.
#[track_caller]
fn reaches(client: &Client, id: u32, state: &str) -> Record {
    eventually(&format!("job {id} is {state}"), || {
        let record = client.job(id);
        if record.get("JobState") == state { Ok(record) } else { Err(record) }
    })
}

/// Waits until a file ends with a complete line and returns its contents.
#[track_caller]
fn first_text(path: &Path) -> String {
    eventually(&format!("{} has a line", path.display()), || {
        let text = std::fs::read_to_string(path).map_err(|e| e.to_string())?;
        if text.ends_with('\n') { Ok(text) } else { Err(text) }
    })
}

/// Starts a cluster and runs a test with each client release that [`releases`] selects.
fn each_release(shape: &ClusterSpec, test: impl Fn(&Cluster, &Client)) {
    each_release_on(Cluster::start(shape), test);
}

/// Like [`each_release`], on a cluster that the caller has started.
fn each_release_on(cluster: Cluster, test: impl Fn(&Cluster, &Client)) {
    with_releases(&releases(&Release::ALL), cluster, test);
}

/// Like [`each_release`], but with all three releases regardless of `FLURM_MATRIX`.
fn all_releases(shape: &ClusterSpec, test: impl Fn(&Cluster, &Client)) {
    let all = if against_slurm() { vec![slurm_release()] } else { Release::ALL.to_vec() };
    with_releases(&all, Cluster::start(shape), test);
}

/// Runs a test as [`ALICE`] once per given release, then checks that no daemon has failed.
fn with_releases(releases: &[Release], cluster: Cluster, test: impl Fn(&Cluster, &Client)) {
    for &release in releases {
        println!("clients of {}", release.number());
        test(&cluster, &alice(&cluster).release(release));
    }
    cluster.assert_healthy();
}

/// A client that runs as [`ALICE`].
fn alice(cluster: &Cluster) -> Client {
    cluster.client().user(ALICE)
}

/// Copies a program in a child process. If this process wrote it, a child that another test forks
/// meanwhile would inherit the open file, and executing the copy would fail with `ETXTBSY`.
#[track_caller]
fn copy_executable(from: &std::path::Path, to: &std::path::Path) {
    let mut copy = std::process::Command::new("cp");
    let status = copy.arg("--preserve=mode").args([from, to]).status().expect("cp starts");
    assert!(status.success(), "could not copy {} to {}", from.display(), to.display());
}
