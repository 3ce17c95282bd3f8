//! Environment variables of a cluster's daemons.

use std::fs;
use std::path::Path;
use std::process::Command;

/// One `NAME=value` a line, in the cluster's directory.
const FILE: &str = "daemons.env";

/// Sets the variables of the daemons that start from now on in the cluster in `dir`.
pub fn set(dir: &Path, variables: &[(&str, &str)]) {
    let lines: Vec<String> =
        variables.iter().map(|(name, value)| format!("{name}={value}\n")).collect();
    fs::write(dir.join(FILE), lines.concat()).expect("write the daemons' environment");
}

pub(crate) fn apply(dir: &Path, command: &mut Command) {
    let text = fs::read_to_string(dir.join(FILE)).unwrap_or_default();
    // A test cluster never logs to the machine's syslog.
    command.env("FLURM_SYSLOG_SOCKET", dir.join("syslog"));
    command.envs(text.lines().filter_map(|line| line.split_once('=')));
}
