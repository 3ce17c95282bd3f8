//! Lists the items that FLURM calls honoured, from its key tables and its table of options.

use std::collections::BTreeSet;

use flurm_conf::key::{self, Key, Kind, Status};
use flurm_conf::{KeyFile, words};

/// The values, other than the default, of the keys that the tables declare as text or as a number.
const ENUMERATED: &[(&str, &str)] = &[
    ("AuthAltTypes", "auth/jwt auth/munge auth/slurm"),
    ("AuthType", "auth/none auth/slurm"),
    ("CredType", "auth/slurm cred/none"),
    (
        "JobSubmitPlugins",
        "all_partitions defaults logging lua partition require_timelimit throttle",
    ),
    ("MCSParameters", "enforced noselect privatedata select"),
    ("MCSPlugin", "mcs/account mcs/group mcs/label mcs/user"),
    ("NodeName.State", "CLOUD DOWN DRAIN EXTERNAL FAIL FUTURE"),
    ("PartitionName.OverSubscribe", "EXCLUSIVE FORCE YES"),
    ("PartitionName.State", "DOWN DRAIN INACTIVE"),
    ("PreemptType", "preempt/partition_prio preempt/qos"),
    ("ReturnToService", "1 2"),
    ("oci.conf:CreateEnvFile", "newline null"),
];

/// Returns every item that needs a test.
pub(crate) fn all() -> BTreeSet<String> {
    let mut items = options();
    for file in KeyFile::ALL {
        for key in file.keys {
            items.extend(of_key(file.qualified(None, key.name), key, file.keys));
            let Kind::Line(fields) = key.kind else { continue };
            for field in fields {
                items.extend(of_key(file.qualified(Some(key.name), field.name), field, fields));
            }
        }
    }
    items
}

/// A test of `flurm-ctld` keeps this part of the page equal to its private table.
fn options() -> BTreeSet<String> {
    let page = crate::read("docs/reference/options.md");
    let (generated, _) = page.split_once("<!-- end -->").expect("the generated part ends");
    let cells = generated.lines().filter_map(|row| Some(row.split_once(" | yes | ")?.0));
    let names = cells.flat_map(|cell| cell.split('`')).filter(|name| name.starts_with("--"));
    names.map(str::to_owned).collect()
}

fn of_key(name: String, key: &Key, table: &'static [Key]) -> Vec<String> {
    let current = key.renamed.and_then(|new| key::find(table, new)).unwrap_or(key);
    let keywords = match key.kind {
        // Log levels are a scale, like numbers.
        Kind::OneOf(list) if list == words::LOG_LEVELS => &[][..],
        Kind::OneOf(list) | Kind::Flags(list) | Kind::LooseFlags(list) => list,
        _ => &[][..],
    };
    let mut values: Vec<&str> = match current.status {
        Status::Partly([]) => return Vec::new(),
        Status::Honoured | Status::Partly(_) if key.renamed.is_some() => Vec::new(),
        Status::Honoured => keywords.iter().map(|(word, _)| *word).collect(),
        Status::Partly(honoured) => honoured.to_vec(),
        Status::ByClients
        | Status::Given(_)
        | Status::Tuning
        | Status::Refused(_)
        | Status::Defunct(_) => return Vec::new(),
    };
    values.extend(ENUMERATED.iter().filter(|it| it.0 == name).flat_map(|it| it.1.split(' ')));
    if values.is_empty() {
        return vec![name];
    }
    // Ignoring the default changes nothing, and keywords with one number are one value.
    let number = |value: &str| keywords.iter().find(|it| it.0 == value).map(|it| it.1);
    let is_default = |value: &str| match key.default {
        "" => value.ends_with("/none"),
        default => value == default,
    };
    let mut seen: BTreeSet<u64> = number(key.default).into_iter().collect();
    values.retain(|value| !is_default(value) && number(value).is_none_or(|it| seen.insert(it)));
    values.iter().map(|value| format!("{name}={value}")).collect()
}
