//! Checks the resource limits of this host's daemons.

use std::path::Path;

use super::report::Section;
use super::site::{Kind, Site};
use crate::cli::setup::processes::{Process, value_of};
use crate::daemon::startup::{CONF_DEFAULT, CONF_FETCHED};

/// The limit of open files that allows a daemon its full concurrency.
const OPEN_FILES_WANTED: u64 = 8_192;
/// The limit below which it serves only a few clients at a time.
const OPEN_FILES_MIN: u64 = 256;

pub(super) fn check(site: &Site, out: &mut Section<'_>) {
    let kinds: Vec<Kind> =
        [Kind::Controller, Kind::Node].into_iter().filter(|kind| site.runs(*kind)).collect();
    if kinds.is_empty() {
        return out.skip("this host runs no daemon");
    }
    let processes = Process::all();
    for kind in kinds {
        let program = kind.program();
        let running = processes.iter().filter(|process| is_daemon(site, kind, process));
        let mut tables: Vec<String> = running.map(|process| process.read("limits")).collect();
        let mut subject = program.to_owned();
        if tables.is_empty() {
            subject = format!("a {program} started from this shell");
            tables.push(std::fs::read_to_string("/proc/self/limits").unwrap_or_default());
        }
        let least = |name| tables.iter().filter_map(|table| hard_limit(table, name)).min();
        let files = least("Max open files").unwrap_or(u64::MAX);
        let message = format!("{subject} may open {files} files");
        let remedy = format!("set LimitNOFILE=131072 in {program}.service, or raise `ulimit -Hn`");
        match files {
            ..OPEN_FILES_MIN => out.fail(message, remedy),
            OPEN_FILES_MIN..OPEN_FILES_WANTED => out.warn(message, remedy),
            _ => out.ok(message),
        }
        match least("Max locked memory") {
            _ if kind != Kind::Node => {}
            None => out.ok(format!("{subject} may lock unlimited memory")),
            Some(bytes) => out.warn(
                format!("{subject} may lock {} KiB, too little for MPI over RDMA", bytes >> 10),
                "set LimitMEMLOCK=infinity in flurmd.service, or `ulimit -l unlimited`",
            ),
        }
    }
}

/// Whether the process is a daemon of this cluster. One whose environment is hidden is assumed to
/// use the default configuration.
pub(super) fn is_daemon(site: &Site, kind: Kind, process: &Process) -> bool {
    let (program, arguments) = process.command();
    if program != kind.program() {
        return false;
    }
    let environment = process.read("environ");
    let variable = environment.split('\0').find_map(|it| it.strip_prefix("SLURM_CONF="));
    let default = if Path::new(CONF_DEFAULT).exists() { CONF_DEFAULT } else { CONF_FETCHED };
    let conf = value_of(&arguments, "-f").or(variable).unwrap_or(default);
    Path::new(conf).canonicalize().ok() == site.path.canonicalize().ok()
}

/// Reads a hard limit from `/proc/PID/limits`; `None` if it is unlimited.
fn hard_limit(table: &str, name: &str) -> Option<u64> {
    let columns = table.lines().find_map(|line| line.strip_prefix(name))?;
    columns.split_whitespace().nth(1)?.parse().ok()
}
