//! The local node: its name, detected hardware, and dynamic configuration.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use flurm_conf::{Conf, InvalidConf, NodeConf, Parameters};
use flurm_host::configless;
use flurm_node::machine;
use flurm_node::pattern::short;
use flurm_rt::{Clock, Env};
use flurm_rt_tokio::Tokio;

use crate::conf_files;

pub use super::conf_server::{fetch_conf, fetch_conf_if_needed};

/// Name of a dynamic node's generated configuration.
const DYNAMIC_CONF: &str = "slurm.conf";
/// Subdirectory of the spool that holds it.
const DYNAMIC_DIR: &str = "conf-dynamic";

/// Why this host has no node definition.
#[derive(Debug, thiserror::Error)]
pub enum OwnNodeError {
    /// No node has this name.
    #[error("slurm.conf has no NodeName={0}")]
    UnknownName(String),
    /// No node has this host name.
    #[error("slurm.conf has no node with NodeHostname={0}")]
    UnknownHost(String),
    /// This line does not define the dynamic node.
    #[error("{0}: must define exactly one node")]
    NotOneNode(String),
    /// The dynamic node's slurm.conf cannot be written.
    #[error("{0}: {1}")]
    Write(PathBuf, #[source] std::io::Error),
    /// The configuration has errors.
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
}

/// The node with this name, or the one with this machine's host name, an alias of it, or `localhost`.
pub fn find<'a>(conf: &'a Conf, name: Option<&str>) -> Result<&'a NodeConf, OwnNodeError> {
    if let Some(name) = name {
        return conf.node(name).ok_or_else(|| OwnNodeError::UnknownName(name.to_owned()));
    }
    let hostname = Tokio::new().hostname();
    let hosted_on = |host: &str| conf.nodes.iter().find(|node| node.hostname == host);
    let by_alias = || flurm_rt_tokio::host_aliases(&hostname).iter().find_map(|it| hosted_on(it));
    let found = conf.nodes.iter().find(|node| short(&node.hostname) == hostname);
    let found = found.or_else(by_alias).or_else(|| hosted_on("localhost"));
    found.ok_or(OwnNodeError::UnknownHost(hostname))
}

/// Describes the detected hardware like `slurmd -C`.
pub fn describe() -> String {
    describe_with(&Parameters(String::new()))
}

/// Like [`describe`], with the sockets that these `SlurmdParameters` give.
fn describe_with(parameters: &Parameters) -> String {
    let text = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let cpuinfo = text("/proc/cpuinfo");
    let files =
        machine::topology_files(&cpuinfo).into_iter().map(|path| (path.clone(), text(&path)));
    let cpuinfo = machine::with_topology(cpuinfo, &files.collect());
    let sockets = machine::socket_files(parameters, &cpuinfo).into_iter().map(|path| text(&path));
    let cpuinfo = machine::with_sockets(cpuinfo, &sockets.collect::<Vec<_>>());
    let env = Tokio::new();
    let name = env.hostname();
    let memory = machine::memory(&text("/proc/meminfo")).total_mib;
    let up = env.clock().monotonic().as_secs();
    let (days, hours) = (up / 86_400, up / 3_600 % 24);
    let (minutes, seconds) = (up / 60 % 60, up % 60);
    let processors = match machine::processors(&cpuinfo) {
        Some(found) => format!(
            "CPUs={} Boards=1 SocketsPerBoard={} CoresPerSocket={} ThreadsPerCore={}",
            found.cpus, found.sockets, found.cores_per_socket, found.threads_per_core
        ),
        None => "CPUs=1".to_owned(),
    };
    format!(
        "NodeName={name} {processors} RealMemory={memory}\n\
         UpTime={days}-{hours:02}:{minutes:02}:{seconds:02}"
    )
}

/// Writes a configuration for a dynamic node: slurm.conf plus a `NodeName` line from the detected
/// hardware and `own` (`--conf`). Returns its path and that line, or `slurm_conf` and `None` if the
/// node is already listed.
///
/// # Errors
/// The configuration is invalid or cannot be written.
pub fn make(
    slurm_conf: &Path,
    name: Option<&str>,
    own: Option<&str>,
) -> Result<(PathBuf, Option<String>), OwnNodeError> {
    let own = own.unwrap_or_default();
    let name = name.map_or_else(|| Tokio::new().hostname(), str::to_owned);
    let known = conf_files::slurm_conf(slurm_conf).map_err(InvalidConf)?;
    if known.node(&name).is_some() {
        return Ok((slurm_conf.to_owned(), None));
    }
    let described = describe_with(&known.slurmd_parameters);
    let found = described.lines().next().unwrap_or_default().split(' ').skip(1);
    let overrides =
        |key: &str| own.to_ascii_lowercase().contains(&format!("{}=", key.to_ascii_lowercase()));
    let sizes =
        ["CPUs", "Boards", "SocketsPerBoard", "Sockets", "CoresPerSocket", "ThreadsPerCore"];
    let sized = sizes.iter().any(|key| overrides(key));
    let kept = found.filter(|word| {
        let key = word.split('=').next().unwrap_or_default();
        !(overrides(key) || sized && sizes.contains(&key))
    });
    let line = format!("NodeName={name} {} {own}", kept.collect::<Vec<_>>().join(" "));
    // The clients in a job read this file too, and ask the controller only for nodes that it lacks.
    let resolves = |host: &str| std::net::ToSocketAddrs::to_socket_addrs(&(host, 0)).is_ok();
    let has_address = overrides("NodeAddr") || overrides("NodeHostname") || resolves(&name);
    let address = if has_address {
        String::new()
    } else {
        let host = Some(Tokio::new().hostname()).filter(|host| resolves(host));
        format!(" NodeAddr={}", host.as_deref().unwrap_or("localhost"))
    };
    let text = format!("Include {}\n{line}{address}\n", slurm_conf.display());
    let load =
        |file: &str| if file == DYNAMIC_CONF { Ok(text.clone()) } else { conf_files::load(file) };
    let conf = flurm_conf::parse(&load, DYNAMIC_CONF).map_err(InvalidConf)?;
    let node = conf.node(&name).ok_or_else(|| OwnNodeError::NotOneNode(line.clone()))?;
    let dir = Path::new(&conf.paths.slurmd_spool_dir(node)).join(DYNAMIC_DIR);
    let path = dir.join(DYNAMIC_CONF);
    let written = std::fs::create_dir_all(&dir)
        .and_then(|()| link_side_files(slurm_conf, &dir))
        .and_then(|()| std::fs::write(&path, &text));
    written.map_err(|error| OwnNodeError::Write(path.clone(), error))?;
    Ok((path, Some(line.trim_end().to_owned())))
}

/// Links everything beside `slurm_conf` into `dir`, because keys and side files are looked for beside
/// the configuration. Side files that do not exist yet get a link too.
fn link_side_files(slurm_conf: &Path, dir: &Path) -> std::io::Result<()> {
    let source = std::path::absolute(slurm_conf)?.with_file_name("");
    let mut names: BTreeSet<OsString> = configless::CLIENT_FILES
        .iter()
        .chain(&configless::NODE_FILES)
        .map(OsString::from)
        .collect();
    names.extend(["slurm.key", "slurm.jwks"].map(OsString::from));
    names.extend(std::fs::read_dir(&source)?.flatten().map(|entry| entry.file_name()));
    for name in names.iter().filter(|name| *name != DYNAMIC_CONF) {
        let (link, target) = (dir.join(name), source.join(name));
        match std::fs::read_link(&link) {
            Ok(present) if present == target => continue,
            Ok(_) => std::fs::remove_file(&link)?,
            Err(_) => {}
        }
        std::os::unix::fs::symlink(target, link)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_has_processors_and_memory() {
        let text = describe();
        for word in ["NodeName=", " CPUs=", " RealMemory=", "\nUpTime="] {
            assert!(text.contains(word), "{text}");
        }
        assert!(!text.contains("RealMemory=0"), "{text}");
    }
}
