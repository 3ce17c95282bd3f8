//! The `flurm` commands for automation, and daemons in containers.
//!
//! Slurm has neither, so these tests are skipped against it.

mod containers;
mod controllers;
mod demand;
mod files;
mod nodes;

use flurm_tests::cluster::binary;
use flurm_tests::{Client, Cluster, Ran, eventually};
use serde_json::Value;

/// The first attempt runs until the cluster stops; later ones exit at once.
const FIRST_ATTEMPT_HANGS: &str =
    "[ ${SLURM_RESTART_COUNT:-0} = 0 ] || exit 0; echo on > ran.$SLURM_JOB_ID; sleep 600";

/// Runs `flurm` with the words of `line`, outside the side roots of other releases.
fn flurm(client: &Client, line: &str) -> Ran {
    let words: Vec<&str> = line.split(' ').collect();
    client
        .clone()
        .release(flurm_tests::Release::V22_05)
        .run(binary("flurm").to_str().unwrap(), &words)
}

/// Checks that `flurm` exits with 1 and says `text` on stderr.
#[track_caller]
fn fails(client: &Client, line: &str, text: &str) {
    let ran = flurm(client, line);
    assert!(ran.status == 1 && ran.err.contains(text), "{line}: {ran:?}");
}

#[track_caller]
fn inventory(cluster: &Cluster) -> Value {
    serde_json::from_str(&flurm(&cluster.client(), "node list --json").ok()).unwrap()
}

/// The entry of a JSON array that has this name; null if there is none.
fn named(list: &Value, name: &str) -> Value {
    let found = list.as_array().unwrap().iter().find(|entry| entry["name"] == name);
    found.cloned().unwrap_or_default()
}

#[track_caller]
fn node(cluster: &Cluster, name: &str) -> Value {
    named(&inventory(cluster)["nodes"], name)
}

fn has(entry: &Value, fields: &Value) -> bool {
    fields.as_object().unwrap().iter().all(|(key, value)| entry[key] == *value)
}

/// Waits until a node has these fields.
#[track_caller]
fn becomes(cluster: &Cluster, name: &str, fields: &Value) {
    eventually(&format!("{name} has {fields}"), || {
        let entry = node(cluster, name);
        if has(&entry, fields) { Ok(()) } else { Err(format!("{entry} {}", cluster.tail(name))) }
    });
}

#[track_caller]
fn assert_node(cluster: &Cluster, name: &str, fields: &Value) {
    let entry = node(cluster, name);
    assert!(has(&entry, fields), "{entry} lacks {fields}");
}

/// Submits a job and waits until its first attempt runs.
fn hanging(cluster: &Cluster, options: &[&str]) -> u32 {
    let id = crate::alice(cluster).sbatch(options, FIRST_ATTEMPT_HANGS);
    crate::first_text(&cluster.work().join(format!("ran.{id}")));
    id
}
