//! Checks of a spec that its schema cannot express. `flurm conf check` and a dry run follow them.

use crate::api::{FlurmClusterSpec, NodeSetSpec};
use crate::names::KEY_FILE;

/// Leaves room for the longest suffix in a label of 63 characters, and in a CronJob's 52.
const NAME_MAX: usize = 40;
/// A ConfigMap holds 1 MiB.
const FILES_BYTES_MAX: usize = 900_000;

/// Keys of slurm.conf that the pods and Services depend on, with their aliases.
const SLURM_KEYS: &[&str] = &[
    "AccountingStorageBackupHost",
    "AccountingStorageHost",
    "AccountingStoragePort",
    "AccountingStorageType",
    "AuthInfo",
    "AuthType",
    "BackupAddr",
    "BackupController",
    "ClusterName",
    "ControlAddr",
    "ControlMachine",
    "CredType",
    "SlurmUser",
    "SlurmctldAddr",
    "SlurmctldHost",
    "SlurmctldPidFile",
    "SlurmctldPort",
    "SlurmdPort",
    "SlurmdSpoolDir",
    "SlurmdUser",
    "StateSaveLocation",
];
const FLURM_KEYS: &[&str] =
    &["AccountingPort", "AccountingStorage", "DataDir", "ListenAddr", "Peer", "RaftPort"];
const SLURMDBD_KEYS: &[&str] = &[
    "AuthInfo",
    "AuthType",
    "DbdPort",
    "PidFile",
    "SlurmUser",
    "StorageHost",
    "StorageLoc",
    "StoragePass",
    "StoragePassFile",
    "StoragePort",
    "StorageType",
    "StorageUser",
];

/// A validation error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Invalid {
    /// The reason of the `Valid` condition.
    pub reason: &'static str,
    /// Names the field and the remedy.
    pub message: String,
}

fn invalid(message: String) -> Result<(), Invalid> {
    Err(Invalid { reason: "InvalidSpec", message })
}

/// The lines of a configuration file, without comments and with continuations joined.
fn lines(text: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    for line in text.lines() {
        let is_comment = |at: &usize| !line[..*at].ends_with('\\');
        let comment = line.match_indices('#').map(|(at, _)| at).find(is_comment);
        let line = line[..comment.unwrap_or(line.len())].trim_end();
        let continued = line.strip_suffix('\\');
        lines.last_mut().into_iter().for_each(|last| last.push_str(continued.unwrap_or(line)));
        if continued.is_none() {
            lines.push(String::new());
        }
    }
    lines
}

/// Returns the value of the last `key=value` in a configuration file. Keys ignore case.
pub fn value_of(text: &str, key: &str) -> Option<String> {
    let in_line = |line: &String| {
        let parts: Vec<&str> = line.split('=').collect();
        let last_word = |part: &str| part.split_whitespace().last().map(str::to_owned);
        let at = parts.windows(2).rposition(|pair| {
            last_word(pair[0]).is_some_and(|word| word.eq_ignore_ascii_case(key))
        })?;
        let rest = parts[at + 1..].join("=");
        Some(rest.split_whitespace().next().unwrap_or_default().trim_matches('"').to_owned())
    };
    lines(text).iter().rev().find_map(in_line)
}

fn check_lines(field: &str, text: &str, reserved: &[&str]) -> Result<(), Invalid> {
    if let Some(key) = reserved.iter().find(|key| value_of(text, key).is_some()) {
        return invalid(format!("{field}: the operator sets {key}; remove it"));
    }
    let is_include = |line: &String| {
        line.split_whitespace().next().is_some_and(|word| word.eq_ignore_ascii_case("include"))
    };
    if lines(text).iter().any(is_include) {
        return invalid(format!("{field}: Include is not supported; put the lines in this field"));
    }
    Ok(())
}

fn check_name(name: &str) -> Result<(), Invalid> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let starts_well = name.starts_with(|c: char| c.is_ascii_lowercase());
    if name.len() > NAME_MAX || !starts_well || !name.chars().all(is_allowed) {
        return invalid(format!(
            "metadata.name: use at most {NAME_MAX} lower-case letters, digits and hyphens, \
             beginning with a letter"
        ));
    }
    Ok(())
}

fn check_file_name(name: &str) -> Result<(), Invalid> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.is_empty() || name.len() > 253 || name.starts_with('.') || !name.chars().all(is_allowed)
    {
        return invalid(format!("spec.files: {name:?} is not a plain file name"));
    }
    if ["slurm.conf", "flurm.conf", "slurmdbd.conf", KEY_FILE, "slurm.jwks"].contains(&name) {
        return invalid(format!("spec.files: the operator provides {name}; remove it"));
    }
    Ok(())
}

/// Validates a `FlurmCluster`.
///
/// # Errors
/// The first problem.
pub fn cluster(name: &str, spec: &FlurmClusterSpec) -> Result<(), Invalid> {
    check_name(name)?;
    check_lines("spec.slurmConf", &spec.slurm_conf, SLURM_KEYS)?;
    check_lines("spec.flurmConf", &spec.flurm_conf, FLURM_KEYS)?;
    check_lines("spec.accounting.slurmdbdConf", &spec.accounting.slurmdbd_conf, SLURMDBD_KEYS)?;
    spec.files.keys().try_for_each(|name| check_file_name(name))?;
    let texts = spec.files.values().chain([&spec.slurm_conf, &spec.flurm_conf]);
    let bytes: usize = texts.map(String::len).sum();
    if bytes > FILES_BYTES_MAX {
        return invalid(format!("the files have {bytes} bytes; {FILES_BYTES_MAX} are allowed"));
    }
    Ok(())
}

/// Validates a `NodeSet`.
///
/// # Errors
/// The first problem.
pub fn node_set(name: &str, spec: &NodeSetSpec) -> Result<(), Invalid> {
    check_name(name)?;
    let suffix = name.strip_prefix(&spec.cluster).and_then(|rest| rest.strip_prefix('-'));
    if suffix == Some("controller") {
        return invalid(format!("metadata.name: the controllers' pods are named {name}-N"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_slurm_conf(text: &str) -> Result<(), Invalid> {
        cluster("lab", &FlurmClusterSpec { slurm_conf: text.into(), ..Default::default() })
    }

    #[test]
    fn reserved_keys_are_found_in_every_spelling() {
        for text in [
            "ClusterName=x",
            "clustername = x",
            "KillWait=3 CLUSTERNAME=x",
            "KillWait=3\r\n\tClusterName=x\r\n",
            "Cluster\\\nName=x",
            "Cluster\\ # comment\nName=x",
            "MailDomain=a\\#b ClusterName=x",
        ] {
            let message = with_slurm_conf(text).unwrap_err().message;
            assert!(message.contains("sets ClusterName"), "{text:?}: {message}");
        }
        assert!(with_slurm_conf("  include /etc/passwd").is_err());
    }

    #[test]
    fn comments_and_other_keys_are_accepted() {
        for text in ["", "# ClusterName=x", "KillWait=3 # AuthType=x", "MyClusterName=x", "=\n\\"] {
            assert_eq!(with_slurm_conf(text), Ok(()), "{text:?}");
        }
    }

    #[test]
    fn the_last_value_counts_and_may_contain_equals_signs() {
        assert_eq!(value_of("A=1\na=\"x=1,y\" B=2", "A").as_deref(), Some("x=1,y"));
        assert_eq!(value_of("A=1", "B"), None);
    }

    #[test]
    fn file_names_cannot_leave_the_directory_or_replace_the_key() {
        for name in ["../x", "a/b", "/x", "..", "..data", "", "slurm.key", "slurm.conf"] {
            let files = [(name.to_owned(), String::new())].into();
            assert!(cluster("lab", &FlurmClusterSpec { files, ..Default::default() }).is_err());
        }
    }

    #[test]
    fn names_must_fit_dns_labels_and_spare_the_controllers() {
        let spec = NodeSetSpec { cluster: "lab".into(), ..Default::default() };
        assert_eq!(node_set("lab-cpu", &spec), Ok(()));
        for name in ["lab-controller", "1cpu", "a.b", &"n".repeat(41)] {
            assert!(node_set(name, &spec).is_err(), "{name}");
        }
    }
}
