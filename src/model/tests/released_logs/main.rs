//! Logs that releases have written and applied must lead to the same states in this tree.
//!
//! A failure means that a rule or a format of a released cluster version has changed, so that replicas
//! would diverge during an upgrade. Keep the old behaviour for that version; do not record the logs
//! again. `ci/record-logs` wrote them, and docs/development/versions.md describes them.

mod log;

use std::collections::BTreeSet;
use std::mem::{Discriminant, discriminant};

use flurm_base::codec;
use flurm_model::{Applied, Cluster, Command, Operation, Reply, Stamp};
use log::{DIGEST_INTERVAL, Log};

#[expect(clippy::disallowed_methods, reason = "the recordings are too large to compile in")]
fn read(name: &str) -> Vec<u8> {
    let path = format!("{}/tests/released_logs/{name}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read(&path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The kinds of commands that have taken effect, with their names, and their optional parts.
#[derive(Default)]
struct Kinds(Vec<(Discriminant<Operation>, String)>, BTreeSet<&'static str>);

impl Kinds {
    fn observe(&mut self, command: &Command, applied: &Applied) {
        if matches!(applied.reply, Reply::Refused(_) | Reply::Stale) {
            return;
        }
        let (operation, kind) = (&command.operation, discriminant(&command.operation));
        if self.0.iter().all(|(known, _)| *known != kind) {
            let text = format!("{operation:?}");
            self.0.push((kind, text.chars().take_while(char::is_ascii_alphabetic).collect()));
        }
        self.1.extend(command.receipt.as_ref().map(|_| "receipt"));
        self.1.extend(command.requires_texts().then_some("texts"));
        self.1.extend(match operation {
            Operation::PlaceStep { options: None, .. } => Some("no_options"),
            Operation::PlaceStep { .. } => Some("options"),
            Operation::Schedule { selected, .. } if !selected.is_empty() => Some("selected"),
            Operation::BatchComplete { usage: Some(_), .. }
            | Operation::StepPartEnded { usage: Some(_), .. } => Some("usage"),
            _ => None,
        });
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
    names.extend(&kinds.1);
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
fn raft_logs_of_0_4_0_replay() {
    replay("0.4.0-daemons.lz4");
}

/// No later release writes the format of 0.1.0, so each log has that release's last snapshot.
#[test]
fn test_commands_applied_by_0_1_0_replay() {
    let file = lz4_flex::block::decompress_size_prepended(&read("0.1.0-tests.lz4")).unwrap();
    let logs: Vec<(String, Vec<Vec<u8>>, Vec<u8>)> = codec::decode(&file).unwrap();
    let diverges = |entries: &[Vec<u8>], snapshot: &[u8]| {
        let mut cluster = Cluster::default();
        for entry in entries {
            cluster.apply(&Command::decode(entry).unwrap());
        }
        cluster.snapshot() != Cluster::restore(snapshot).unwrap().snapshot()
    };
    let diverged = logs.iter().filter(|(_, entries, snapshot)| diverges(entries, snapshot));
    // A known fault: 0.1.0 dropped an `--exclusive=mcs` that selects nothing, and 0.2.0 began to keep
    // it without a new version.
    assert_eq!(
        Vec::from_iter(diverged.map(|(name, ..)| name.as_str())),
        ["sharing_tests::labels_are_given_by_user_account_or_group 4"]
    );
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
fn test_commands_applied_by_0_4_0_replay() {
    replay("0.4.0-tests.lz4");
}

#[test]
fn upgrades_to_0_4_0_with_live_jobs_replay() {
    replay("0.4.0-upgrades.lz4");
}

#[test]
fn upgrades_with_live_jobs_replay() {
    replay("0.3.0-upgrades.lz4");
}

/// Reads a log entry, and writes it in the same format and with the same stamp.
fn rewritten(entry: &[u8]) -> Vec<u8> {
    let command = Command::decode(entry).expect("a released command is readable");
    let plain =
        [vec![0xC1, entry[1]], codec::in_version(entry[1], || codec::encode(&command))].concat();
    Stamp::of(entry).map_or_else(|| plain.clone(), |stamp| stamp.attach(&plain))
}

/// Until `finalize`, a leader must write what 0.4.0 writes.
#[test]
fn commands_of_0_4_0_are_written_as_it_wrote_them() {
    for file in ["0.4.0-daemons.lz4", "0.4.0-tests.lz4", "0.4.0-upgrades.lz4"] {
        for entry in log::read(&read(file)).iter().flat_map(|log| &log.entries) {
            // A wrapper without texts and addition has no effect, and is left out.
            let wrapper: &[u8] = if entry[1] < 27 { &[71, 0, 0] } else { &[71, 0, 0, 0] };
            let body = entry[2..].strip_prefix(wrapper).unwrap_or(&entry[2..]);
            assert!(
                rewritten(entry) == [&entry[..2], body].concat(),
                "{file}: {:?}",
                Command::decode(entry)
            );
        }
    }
}

/// Each line has an entry that 0.4.0 has encoded, and the field that it must have. The logs lack these.
#[test]
fn additions_of_0_4_0_become_fields() {
    for line in String::from_utf8(read("0.4.0-additions.txt")).unwrap().lines() {
        let (entry, field) = line.split_once(' ').unwrap();
        let entry = flurm_base::hex::decode(entry).unwrap();
        let command = Command::decode(&entry).unwrap();
        assert!(format!("{command:?}").contains(field), "{field}: {command:?}");
        assert_eq!(rewritten(&entry), entry, "{field}");
    }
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
    let mut command = Command::decode(entry).expect("a released command is readable");
    let Operation::BatchComplete { end, .. } = &mut command.operation else { return false };
    end.status ^= 0x100;
    *entry = command.encode();
    true
}
