//! Logs that releases have written and applied must lead to the same states in this tree.
//!
//! A failure means that a rule or a format of a released cluster version has changed, so that replicas
//! would diverge during an upgrade. Keep the old behaviour for that version; do not record the logs
//! again. `ci/record-logs` wrote them, and docs/development/versions.md describes them.

mod log;

use std::mem::{Discriminant, discriminant};

use flurm_model::{Applied, BatchEnd, Command, Reply};
use log::{DIGEST_INTERVAL, Log};

#[expect(clippy::disallowed_methods, reason = "the recordings are too large to compile in")]
fn read(name: &str) -> Vec<u8> {
    let path = format!("{}/tests/released_logs/{name}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read(&path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The kinds of commands that have taken effect, with their names.
#[derive(Default)]
struct Kinds(Vec<(Discriminant<Command>, String)>);

impl Kinds {
    fn observe(&mut self, command: &Command, applied: &Applied) {
        if matches!(applied.reply, Reply::Refused(_) | Reply::Stale) {
            return;
        }
        let kind = discriminant(command);
        if self.0.iter().all(|(known, _)| *known != kind) {
            let name =
                format!("{command:?}").chars().take_while(char::is_ascii_alphabetic).collect();
            self.0.push((kind, name));
        }
        if let Command::Once { command: Some(inner), .. }
        | Command::Packed { command: inner, .. }
        | Command::WithUsage { report: inner, .. } = command
        {
            self.observe(inner, applied);
        }
    }
}

/// Returns the index of the first entry after the last digest that agrees, unless all do.
fn divergence(log: &Log, kinds: &mut Kinds) -> Option<usize> {
    assert_eq!(log.digests.len(), log.entries.len().div_ceil(DIGEST_INTERVAL), "{}", log.name);
    let found = log.replay(|command, applied| kinds.observe(command, applied));
    let batch = found.zip(&log.digests).position(|(found, recorded)| found != *recorded)?;
    Some(batch * DIGEST_INTERVAL)
}

/// Replays the logs of a file, in which the commands on its line of `kinds.txt` must take effect.
fn replay(file: &str) {
    let (logs, mut kinds) = (log::read(&read(file)), Kinds::default());
    let diverged: Vec<(&Log, usize)> =
        logs.iter().filter_map(|log| Some((log, divergence(log, &mut kinds)?))).collect();
    if let Some((log, first)) = diverged.iter().min_by_key(|(_, first)| first) {
        for (index, entry) in log.entries.iter().enumerate().take(first + DIGEST_INTERVAL) {
            println!("{index}: {:?}", Command::decode(entry));
        }
        let names: Vec<&str> = diverged.iter().take(20).map(|(log, _)| log.name.as_str()).collect();
        panic!(
            "the state differs after an entry from {first} on in `{}`, printed above; \
             {} of {} logs diverge, such as {names:#?}",
            log.name,
            diverged.len(),
            logs.len()
        );
    }
    let mut names: Vec<&str> = kinds.0.iter().map(|(_, name)| name.as_str()).collect();
    names.sort_unstable();
    let listed = String::from_utf8(read("kinds.txt")).expect("kinds.txt is text");
    let listed = listed.lines().find_map(|line| line.strip_prefix(file)?.strip_prefix(": "));
    assert_eq!(Some(names.join(" ").as_str()), listed, "the commands that {file} covers");
}

#[test]
fn raft_logs_of_0_2_0_replay() {
    replay("0.2.0-daemons.lz4");
}

#[test]
fn raft_logs_of_0_3_0_replay() {
    replay("0.3.0-daemons.lz4");
}

#[test]
fn test_commands_applied_by_0_2_0_replay() {
    replay("0.2.0-tests.lz4");
}

#[test]
fn test_commands_applied_by_0_3_0_replay() {
    replay("0.3.0-tests.lz4");
}

#[test]
fn upgrades_with_live_jobs_replay() {
    replay("0.3.0-upgrades.lz4");
}

#[test]
fn another_exit_status_is_a_divergence() {
    let mut logs = log::read(&read("0.3.0-daemons.lz4"));
    let (log, index) = (logs.iter_mut().find_map(|log| {
        let index = log.entries.iter_mut().position(change_exit_status)?;
        Some((log, index))
    }))
    .unwrap();
    assert_eq!(divergence(log, &mut Kinds::default()), Some(index - index % DIGEST_INTERVAL));
}

/// Alters the entry if it reports the end of a batch script.
fn change_exit_status(entry: &mut Vec<u8>) -> bool {
    let command = Command::decode(entry).expect("a released command is readable");
    let Command::BatchComplete { at, end } = command.split_usage().0 else { return false };
    let end = BatchEnd { status: end.status ^ 0x100, ..end.clone() };
    *entry = Command::BatchComplete { at: *at, end }.encode();
    true
}
