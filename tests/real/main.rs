//! Real clients against real daemons: what a user of Slurm sees of FLURM.
//!
//! Run by `ci/test` as root with built daemons. With `FLURM_AGAINST=slurm` the same tests judge
//! Debian's own Slurm 22.05, which shows that they state Slurm's behaviour; the modules about
//! failover and restarts of several controllers then have nothing to judge.

mod compatibility;
mod execution;
mod jobs;
mod operations;
mod scheduling;
mod security;

use std::path::Path;
use std::process::Command;

use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::{Client, Cluster, Record, Release, Shape, eventually, releases};

/// An ordinary user that every Debian machine has.
const ALICE: &str = "backup";
/// Another one.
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

/// Waits for a job's end and returns its last record.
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

/// The text of a file once it holds at least one line.
#[track_caller]
fn first_text(path: &Path) -> String {
    eventually(&format!("{} has a line", path.display()), || {
        let text = std::fs::read_to_string(path).map_err(|e| e.to_string())?;
        if text.ends_with('\n') { Ok(text) } else { Err(text) }
    })
}

/// Runs a story with the clients of each release. Slurm 22.05 itself refuses newer clients.
fn each_release(shape: &Shape, story: impl Fn(&Cluster, &Client)) {
    each_release_on(Cluster::start(shape), story);
}

/// The same on a cluster of its own.
fn each_release_on(cluster: Cluster, story: impl Fn(&Cluster, &Client)) {
    with_releases(&releases(&Release::ALL), cluster, story);
}

/// Like [`each_release`], but with all three releases regardless of `FLURM_MATRIX`.
fn all_releases(shape: &Shape, story: impl Fn(&Cluster, &Client)) {
    let all = if against_slurm() { vec![slurm_release()] } else { Release::ALL.to_vec() };
    with_releases(&all, Cluster::start(shape), story);
}

/// Runs a test as [`ALICE`] once per given release, then checks that no daemon has failed.
fn with_releases(releases: &[Release], cluster: Cluster, story: impl Fn(&Cluster, &Client)) {
    for &release in releases {
        println!("clients of {}", release.number());
        story(&cluster, &alice(&cluster).release(release));
    }
    cluster.assert_healthy();
}

/// Clients of the ordinary user.
fn alice(cluster: &Cluster) -> Client {
    cluster.client().user(ALICE)
}
