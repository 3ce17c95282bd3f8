//! Checks that this node has a PMIx library that its step daemons can use.

use std::process::{Command, ExitCode};

use flurm_conf::MpiConf;

use super::limits::is_daemon;
use super::report::Section;
use super::site::{Kind, Site};
use crate::cli::setup::processes::Process;
use crate::conf_files;

/// The files from which flurmd.service takes its environment; a later one wins.
const ENVIRONMENT_FILES: [&str; 4] = [
    "/etc/sysconfig/slurmd",
    "/etc/default/slurmd",
    "/etc/sysconfig/flurmd",
    "/etc/default/flurmd",
];
const LIBRARY_PATH: &str = "LD_LIBRARY_PATH";

pub(super) fn check(site: &Site, out: &mut Section<'_>) {
    if !site.runs(Kind::Node) {
        return out.skip("this host runs no node daemon");
    }
    let mpi_conf = site.path.with_file_name("mpi.conf");
    let settings =
        MpiConf::parse(&conf_files::load, &mpi_conf.to_string_lossy()).unwrap_or_default();
    let entries = daemon_environment(site).into_iter().chain(settings.environment);
    let path = entries
        .rev()
        .find_map(|entry| Some(entry.strip_prefix(LIBRARY_PATH)?.strip_prefix('=')?.to_owned()));
    // The loader reads the variable only when a process starts.
    let mut probe = Command::new("/proc/self/exe");
    probe.args(["doctor", "--probe-pmix"]).env_clear().envs(path.map(|path| (LIBRARY_PATH, path)));
    let (is_usable, text) = match probe.output() {
        Ok(ran) => (ran.status.success(), String::from_utf8_lossy(&ran.stdout).trim().to_owned()),
        Err(error) => return out.skip(format!("could not look for libpmix: {error}")),
    };
    let remedy = "install libpmix 4, 5 or 6, or set LD_LIBRARY_PATH in /etc/default/flurmd";
    if is_usable {
        out.ok(format!("steps with --mpi=pmix use {text}"));
    } else if site.conf.text("MpiDefault").contains("pmix") {
        out.fail(format!("steps fail under MpiDefault=pmix: {text}"), remedy);
    } else if conf_files::is_present(&mpi_conf) || !text.contains("No such file") {
        out.warn(format!("steps with --mpi=pmix fail: {text}"), remedy);
    } else {
        out.skip("--mpi=pmix is not available, because libpmix is not installed");
    }
}

/// Returns the entries of the running node daemon, or else those that systemd would give it.
fn daemon_environment(site: &Site) -> Vec<String> {
    let daemon = Process::all().into_iter().find(|process| {
        // Any user can give a process these arguments, and its library would run in the probe.
        let is_trusted =
            [Some(0), Some(crate::daemon::startup::own_uid())].contains(&process.uid());
        is_trusted && is_daemon(site, Kind::Node, process)
    });
    if let Some(text) = daemon.map(|it| it.read("environ")).filter(|text| !text.is_empty()) {
        return text.split('\0').map(str::to_owned).collect();
    }
    let texts = ENVIRONMENT_FILES.map(|path| std::fs::read_to_string(path).unwrap_or_default());
    texts
        .iter()
        .flat_map(|text| text.lines())
        .map(|it| it.trim().replace(['"', '\''], ""))
        .collect()
}

/// Handles `--probe-pmix`: prints the library's version, or why there is none.
pub(in crate::cli) fn probe() -> ExitCode {
    let found = flurm_rt_tokio::pmix_version();
    println!("{}", found.as_ref().map_or_else(ToString::to_string, Clone::clone));
    if found.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
