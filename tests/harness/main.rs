//! `flurm-cluster`: starts, controls and stops a cluster in a directory. Used by `ci/try`.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use flurm_tests::{
    Accounting, Cluster, ClusterSpec, Daemons, Release, Site, eventually_within, ports, site,
};

/// Time to wait for idle nodes or for a leader.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The default path of the auth/jwt key, in a cluster's directory.
const JWT_KEY: &str = "state/jwt_hs256.key";

const USAGE: &str =
    "usage: flurm-cluster start FOLDER [--controllers N] [--nodes N] [--cpus N] [--memory MIB]
                            [--node-words WORDS] [--line LINE]... [--partition LINE]... [--real]
                            [--accounting KIND] [--dashboard] [--clusters N]
       flurm-cluster leader|stop FOLDER
       flurm-cluster kill|restart FOLDER c1|c2|…|n1|n2|…|dbd|dbd2|db
       flurm-cluster switch FOLDER c1|n1|n2|… flurm|22.05|24.11|26.05
KIND is embedded (slurmdbd with --real), none, flurmdbd on sqlite, postgresql or postgresql-pair, or
slurmdbd-22.05, slurmdbd-24.11 or slurmdbd-26.05 on MariaDB. The default is embedded, unless a LINE
sets AccountingStorageType.
With --clusters 2 to 8, the clusters alpha, beta, … share flurmdbd (sqlite by default) or slurmdbd.
The first is in FOLDER, and each other one in FOLDER/clusters/NAME. `stop FOLDER` stops them all.";

fn main() -> ExitCode {
    flurm_tests::selection::use_host_release();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(text) => {
            eprintln!("flurm-cluster: {text}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[String]) -> Result<(), String> {
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words.as_slice() {
        ["start", dir, options @ ..] if !dir.starts_with('-') => start(&absolute(dir)?, options),
        ["stop", dir] => {
            Site::adopt(&absolute(dir)?)?.stop_all();
            Ok(())
        }
        ["leader", dir] => {
            let cluster = Cluster::adopt(&absolute(dir)?)?;
            let leader = || cluster.leader().ok_or("none");
            println!("{}", eventually_within(TIMEOUT, "some controller leads", leader));
            Ok(())
        }
        ["kill", dir, name] => {
            Cluster::adopt(&absolute(dir)?)?.kill(name);
            Ok(())
        }
        ["restart", dir, name] => {
            Cluster::adopt(&absolute(dir)?)?.start_daemon(name);
            Ok(())
        }
        ["switch", dir, name, kind] => {
            let release = Release::ALL.into_iter().find(|release| release.number() == *kind);
            let kind = release.map(Daemons::Slurm).or((*kind == "flurm").then_some(Daemons::Flurm));
            Cluster::adopt(&absolute(dir)?)?.switch(name, kind.ok_or(USAGE)?);
            Ok(())
        }
        _ => Err(USAGE.to_owned()),
    }
}

fn start(dir: &Path, options: &[&str]) -> Result<(), String> {
    let mut shape = ClusterSpec::replicated().default_timeout();
    if !options.iter().any(|option| option.starts_with("AccountingStorageType=")) {
        shape = shape.accounting(Accounting::Embedded);
    }
    let (mut rest, mut has_dashboard, mut clusters) = (options, false, 1);
    loop {
        rest = match rest {
            [] => break,
            ["--real", tail @ ..] => {
                shape = shape.real();
                tail
            }
            ["--dashboard", tail @ ..] => {
                has_dashboard = true;
                shape = shape.line("AuthAltTypes=auth/jwt");
                tail
            }
            ["--accounting", name, tail @ ..] => {
                let kind = Accounting::named(name);
                shape = shape.accounting(kind.ok_or(format!("unknown KIND {name}\n{USAGE}"))?);
                tail
            }
            ["--controllers", count, tail @ ..] => {
                shape.controllers = number(count, 1, 5)?;
                tail
            }
            ["--clusters", count, tail @ ..] => {
                clusters = number(count, 1, site::NAMES.len() as u16)?;
                tail
            }
            ["--nodes", count, tail @ ..] => {
                shape.nodes = number(count, 1, 100)?;
                tail
            }
            ["--cpus", count, tail @ ..] => {
                shape.cpus = number(count, 1, 1024)?;
                tail
            }
            ["--memory", mib, tail @ ..] => {
                shape.memory_mib = u32::from(number(mib, 100, u16::MAX)?);
                tail
            }
            ["--node-words", words, tail @ ..] => {
                shape = shape.node_words(words);
                tail
            }
            ["--line", line, tail @ ..] => {
                shape = shape.line(*line);
                tail
            }
            ["--partition", line, tail @ ..] => {
                shape = shape.partition(*line);
                tail
            }
            [other, ..] => return Err(format!("unknown option {other}\n{USAGE}")),
        };
    }
    if clusters > 1 {
        shape = with_shared_storage(shape, clusters, options.contains(&"--accounting"))?;
    }
    launch(shape, clusters, dir, has_dashboard)
}

/// Checks that several clusters of this shape can run, and selects flurmdbd by default.
fn with_shared_storage(
    shape: ClusterSpec,
    clusters: u16,
    is_chosen: bool,
) -> Result<ClusterSpec, String> {
    if usize::from(clusters * shape.nodes) > ports::NODES.len() {
        return Err(format!("all clusters together can have {} nodes", ports::NODES.len()));
    }
    match shape.storage() {
        Accounting::Embedded if !is_chosen => Ok(shape.accounting(Accounting::Sqlite)),
        kind @ (Accounting::Embedded | Accounting::None) => {
            Err(format!("several clusters need flurmdbd or slurmdbd, not KIND {}", kind.name()))
        }
        _ => Ok(shape),
    }
}

fn launch(
    mut shape: ClusterSpec,
    clusters: u16,
    dir: &Path,
    has_dashboard: bool,
) -> Result<(), String> {
    if dir.join("slurm.conf").exists() {
        return Err(format!("{} holds a cluster already", dir.display()));
    }
    let has_key = shape.lines.iter().any(|line| line.starts_with("AuthAltParameters="));
    if has_dashboard && !has_key && !shape.storage().dbd_names().is_empty() {
        // slurmdbd.conf has no default for the key.
        shape = shape.line(format!("AuthAltParameters=jwt_key=FOLDER/{JWT_KEY}"));
    }
    // The cluster outlives this process.
    shape.reserves_srun_ports = false;
    let mut site = match clusters {
        1 => Site::from(Cluster::lay_out(&shape, dir)),
        _ => Site::lay_out(&vec![shape; usize::from(clusters)], dir),
    };
    for cluster in site.clusters.iter().filter(|_| has_dashboard) {
        enable_dashboard(cluster).map_err(|e| format!("could not enable the dashboard: {e}"))?;
    }
    if let [cluster] = site.clusters.as_slice() {
        cluster.start_all();
        cluster.wait_idle_within(TIMEOUT);
    } else {
        site.start_all();
    }
    site.clusters.iter_mut().for_each(Cluster::leave_running);
    Ok(())
}

/// Writes a random key to the default path of auth/jwt, and sets `Dashboard`.
fn enable_dashboard(cluster: &Cluster) -> io::Result<()> {
    let path = cluster.folder.join(JWT_KEY);
    let mut key = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    io::copy(&mut File::open("/dev/urandom")?.take(32), &mut key)?;
    fs::write(cluster.folder.join("flurm.conf"), cluster.flurm_conf() + "Dashboard=yes\n")
}

fn number(text: &str, low: u16, high: u16) -> Result<u16, String> {
    let value: u16 = text.parse().map_err(|_| format!("{text} is no number"))?;
    let fits = (low..=high).contains(&value);
    fits.then_some(value).ok_or(format!("{value} is not between {low} and {high}"))
}

fn absolute(dir: &str) -> Result<PathBuf, String> {
    std::path::absolute(dir).map_err(|e| format!("{dir}: {e}"))
}
