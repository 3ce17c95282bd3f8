//! Reads only the lines of slurm.conf that a tool needs to reach the daemons.

use crate::Conf;
use crate::diagnostic::Diagnostic;
use crate::syntax::lines::{self, Content};
use crate::syntax::source::Loader;

/// The keys for addresses and authentication.
const KEYS: [&str; 21] = [
    "AccountingStorageBackupHost",
    "AccountingStorageHost",
    "AccountingStoragePass",
    "AccountingStoragePort",
    "AccountingStorageType",
    "AuthAltParameters",
    "AuthAltTypes",
    "AuthInfo",
    "AuthType",
    "BackupAddr",
    "BackupController",
    "ClusterName",
    "CommunicationParameters",
    "ControlAddr",
    "ControlMachine",
    "CredType",
    "SlurmUser",
    "SlurmctldHost",
    "SlurmctldPort",
    "SlurmdUser",
    "StateSaveLocation",
];

/// Parses slurm.conf as if it had only the keys for addresses and authentication, so that a mistake
/// in another line or a missing include does not matter.
pub fn parse_connection(load: Loader<'_>, root: &str) -> Result<Conf, Vec<Diagnostic>> {
    let filtered = |path: &str| match load(path) {
        Ok(text) => Ok(connection_lines(&text)),
        Err(error) if path == root => Err(error),
        Err(_) => Ok(String::new()),
    };
    super::resolve::parse(&filtered, root)
}

/// Empties the other lines, so that line numbers stay right.
fn connection_lines(text: &str) -> String {
    let (mut kept, mut start) = (String::new(), 0);
    for line in lines::logical_lines(text) {
        let source = &text[std::mem::replace(&mut start, line.bytes_end)..line.bytes_end];
        let is_needed = match line.content() {
            Content::Include(name) => {
                !name.text.is_empty() && !name.text.contains(['*', ' ', '\t'])
            }
            Content::Pairs(pairs, _) => pairs.first().is_some_and(|pair| {
                KEYS.iter().any(|key| key.eq_ignore_ascii_case(&pair.key.text))
            }),
        };
        match is_needed {
            true => kept.push_str(source),
            false => kept.extend(source.matches('\n')),
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &'static str) -> Result<Conf, Vec<Diagnostic>> {
        let load = |path: &str| match path {
            "slurm.conf" => Ok(format!("ClusterName=lab\n{text}\nInclude hosts.conf\n")),
            "hosts.conf" => Ok("slurmctldhost=c1(10.0.0.1)\nNodeName=n[2-1\n".to_owned()),
            _ => Err(std::io::Error::other("no such file")),
        };
        parse_connection(&load, "slurm.conf")
    }

    #[test]
    fn mistakes_in_other_lines_do_not_matter() {
        for mistake in [
            "MaxJobCount=many",
            "MaxJobCuont=5",
            "nonsense",
            "Include missing.conf",
            "Include *.conf",
            "PartitionName=p \\\n Nodes=unknown",
        ] {
            let conf = parsed(mistake).unwrap_or_else(|errors| panic!("{mistake}: {errors:?}"));
            assert_eq!((&*conf.cluster_name, &*conf.controllers[0].addr), ("lab", "10.0.0.1"));
        }
    }

    #[test]
    fn a_mistake_in_a_needed_line_is_reported_at_its_place() {
        let errors = parsed("A=1 \\\n B=2\nSlurmctldPort=none").unwrap_err();
        assert_eq!((errors[0].place.line, errors[0].key.as_deref()), (4, Some("SlurmctldPort")));
    }
}
