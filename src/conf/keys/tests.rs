//! Generates the key tables in `docs/reference/configuration.md`. The test fails if they are out of
//! date; `ci/docs` runs it with `UPDATE=1` to rewrite them.

use std::fmt::Write as _;

use crate::Release;
use crate::keys::key::{Key, Kind, Status};
use crate::keys::{table, unnecessary};

const START: &str = "<!-- generated from src/conf/keys/table.rs by ci/docs; do not edit -->\n";

fn values(key: &Key) -> String {
    let words = |words: &[(&str, u64)]| {
        words.iter().map(|(word, _)| format!("`{word}`")).collect::<Vec<_>>().join(" ")
    };
    match key.kind {
        Kind::Text => "text".to_owned(),
        Kind::Each => "text, repeatable".to_owned(),
        Kind::Number(max) => format!("integer up to {max}"),
        Kind::Flag => "YES or NO".to_owned(),
        Kind::Time => "time".to_owned(),
        Kind::Span => "`500us`, `100ms`, `8s`".to_owned(),
        Kind::Percent => "percentage".to_owned(),
        Kind::Ports => "port or range".to_owned(),
        Kind::OneOf(list) => words(list),
        Kind::Flags(list) | Kind::LooseFlags(list) => format!("any of {}", words(list)),
        Kind::Line(_) => "record line".to_owned(),
    }
}

fn effect(key: &Key) -> String {
    if let Some(new) = key.renamed {
        return format!("old name of `{new}`");
    }
    match key.status {
        Status::Honoured => "**honoured**".to_owned(),
        Status::Partly(list) => {
            let list: Vec<String> = list.iter().map(|word| format!("`{word}`")).collect();
            let mut text = format!("**honoured** for {}", list.join(" "));
            for group in unnecessary::of(key.name) {
                let list: Vec<String> =
                    group.words.iter().map(|word| format!("`{word}`")).collect();
                write!(text, "; unnecessary for {} ({})", list.join(" "), group.reason).unwrap();
            }
            let Some(tuning) = super::tuning::of(key.name) else {
                return text + "; else not enforced";
            };
            if !tuning.is_empty() {
                write!(text, "; not enforced for `{}`", tuning.join("` `")).unwrap();
            }
            text.trim_start_matches("**honoured** for ; ").to_owned() + "; else refused"
        }
        Status::ByClients => "**honoured** by Slurm's commands".to_owned(),
        Status::Given(reason) => format!("unnecessary: {reason}"),
        Status::Tuning => "not enforced".to_owned(),
        Status::Refused(super::key::UNSUPPORTED) => "refused unless default".to_owned(),
        Status::Refused(reason) => format!("refused unless default: {reason}"),
        Status::Defunct(reason) => format!("unnecessary: {reason}"),
    }
}

fn releases(key: &Key) -> String {
    match (key.since > Release::OLDEST, key.until < Release::NEWEST) {
        (true, _) => format!("from {}", key.since),
        (_, true) => format!("to {}", key.until),
        _ => String::new(),
    }
}

fn section(out: &mut String, title: &str, keys: &[Key]) {
    let own = title.ends_with("flurm.conf");
    write!(out, "\n### {title}\n").unwrap();
    if own {
        out.push_str("\n| key | values | default |\n|---|---|---|\n");
    } else {
        out.push_str("\n| key | effect | values | default | releases |\n|---|---|---|---|---|\n");
    }
    for key in keys {
        let default =
            if key.default.is_empty() { String::new() } else { format!("`{}`", key.default) };
        let (name, values) = (key.name, values(key));
        if own {
            writeln!(out, "| `{name}` | {values} | {default} |").unwrap();
        } else {
            let (effect, releases) = (effect(key), releases(key));
            writeln!(out, "| `{name}` | {effect} | {values} | {default} | {releases} |").unwrap();
        }
    }
}

const SECTIONS: &[(&str, &[Key])] = &[
    ("slurm.conf", table::GLOBAL),
    ("a NodeName line", table::NODE),
    ("a PartitionName line", table::PARTITION),
    ("a DownNodes line", table::DOWN_NODES),
    ("a NodeSet line", table::NODE_SET),
    ("a PowerAction line", table::POWER_ACTION),
    ("gres.conf", table::GRES),
    ("a line of gres.conf", table::GRES_LINE),
    ("topology.conf", table::TOPOLOGY),
    ("a SwitchName line", table::SWITCH),
    ("cgroup.conf", table::CGROUP),
    ("burst_buffer.conf", table::BURST),
    ("helpers.conf", crate::HELPERS_KEYS),
    ("mpi.conf", table::MPI),
    ("oci.conf", table::OCI),
    ("flurm.conf", table::FLURM),
    ("a Peer line of flurm.conf", table::PEER),
    ("an IdleGpuPolicy line of flurm.conf", table::IDLE_GPU_POLICY),
];

fn manual() -> String {
    let mut out = START.to_owned();
    SECTIONS.iter().for_each(|(place, keys)| section(&mut out, &format!("Keys of {place}"), keys));
    out
}

/// The rows of the keys of the newest Slurm that are not enforced, or only for some values.
fn unsupported() -> String {
    let mut out = String::from(
        "\n| In | Not enforced | Enforced for some values | Refused |\n|---|---|---|---|\n",
    );
    for (place, keys) in SECTIONS {
        let mut columns: [Vec<String>; 3] = Default::default();
        for key in keys.iter().filter(|key| key.renamed.is_none() && key.until == Release::NEWEST) {
            let column = match key.status {
                Status::Tuning => 0,
                Status::Partly(_) => 1,
                Status::Refused(_) => 2,
                Status::Honoured | Status::ByClients | Status::Given(_) | Status::Defunct(_) => {
                    continue;
                }
            };
            columns[column].push(format!("`{}`", key.name));
        }
        if columns.iter().any(|names| !names.is_empty()) {
            writeln!(out, "| {place} | {} |", columns.map(|it| it.join(" ")).join(" | ")).unwrap();
        }
    }
    out
}

#[test]
#[expect(clippy::disallowed_methods, reason = "this test compares a file with the tables")]
fn generated_doc_lists_unsupported_keys() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/capabilities.md");
    let text = std::fs::read_to_string(path).unwrap();
    let (written, generated) = text.split_once(START).expect("the marker is present");
    if std::env::var("UPDATE").is_ok_and(|update| update == "1") {
        return std::fs::write(path, format!("{written}{START}{}", unsupported())).unwrap();
    }
    assert!(
        generated == unsupported(),
        "docs/reference/capabilities.md is out of date: run `ci/docs`"
    );
}

#[test]
#[expect(clippy::disallowed_methods, reason = "this test compares a file with the tables")]
fn generated_doc_lists_every_key() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
    let text = std::fs::read_to_string(path).unwrap();
    let (written, generated) = text.split_at(text.find(START).expect("the marker is present"));
    if std::env::var("UPDATE").is_ok_and(|update| update == "1") {
        std::fs::write(path, format!("{written}{}", manual())).unwrap();
        return;
    }
    let outdated = "docs/reference/configuration.md is out of date: run `ci/docs`";
    assert!(generated == manual(), "{outdated}");
}
