//! A configless node's first fetch: finds a controller, and stores its files where commands look.

use std::io;
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use flurm_conf::{InvalidConf, Parameters, Paths};
use flurm_host::configless;
use flurm_rt::{Env, Net};
use flurm_rt_tokio::Tokio;

use super::error::FetchError;
use super::own_node::find;
use crate::daemon::startup;

/// Default port for `--conf-server`.
const PORT_DEFAULT: u16 = 6817;
/// First delay between attempts to fetch the configuration; it doubles.
const FETCH_PAUSE_MIN: Duration = Duration::from_millis(500);
/// Longest delay between those attempts.
const FETCH_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Returns the path of a node's slurm.conf. It is fetched with `--conf-server`, and if neither `file`
/// (`-f`), `SLURM_CONF` nor the default path gives one. As in slurmd, `SLURM_CONF_SERVER` overrides the
/// option, and DNS is asked without either.
pub fn fetch_conf_if_needed(
    (file, option): (Option<&str>, Option<&str>),
    authinfo: Option<&str>,
    node: Option<&str>,
) -> io::Result<PathBuf> {
    let has_file = file.is_some()
        || std::env::var_os("SLURM_CONF").is_some()
        || Path::new(startup::CONF_DEFAULT).exists();
    if has_file && option.is_none() {
        return startup::conf_path(file);
    }
    let variable = std::env::var("SLURM_CONF_SERVER").ok().filter(|servers| !servers.is_empty());
    let path = match variable.as_deref().or(option) {
        Some(servers) => fetch_conf(servers, authinfo, node).map_err(io::Error::other)?,
        None => fetch(&|| flurm_rt_tokio::srv_records(c"_slurmctld._tcp"), authinfo, node)
            .map_err(io::Error::other)?,
    };
    if let Err(error) = link(&path) {
        eprintln!("flurmd: could not link {}: {error}", startup::CONF_FETCHED);
    }
    Ok(path)
}

/// Links the directory in which commands outside jobs look to that of `slurm_conf`.
fn link(slurm_conf: &Path) -> io::Result<()> {
    use std::os::unix::fs::{DirBuilderExt, symlink};
    let link = Path::new(startup::CONF_FETCHED).parent().expect("the path has a directory");
    let new = link.with_extension(std::process::id().to_string());
    std::fs::DirBuilder::new().recursive(true).mode(0o755).create(link.with_file_name(""))?;
    symlink(slurm_conf.parent().unwrap_or(slurm_conf), &new)?;
    std::fs::rename(&new, link).inspect_err(|_| drop(std::fs::remove_file(&new)))
}

/// Fetches the configuration from a controller into the spool, and returns the path of slurm.conf.
/// It tries until a controller sends the files, since nodes may start first.
pub fn fetch_conf(
    servers: &str,
    authinfo: Option<&str>,
    node: Option<&str>,
) -> Result<PathBuf, FetchError> {
    let servers = split_servers(servers)?;
    if servers.is_empty() {
        return Err(FetchError::NoneListed);
    }
    fetch(&|| Ok(servers.clone()), authinfo, node)
}

fn fetch(
    servers: &dyn Fn() -> io::Result<Vec<(String, u16)>>,
    authinfo: Option<&str>,
    node: Option<&str>,
) -> Result<PathBuf, FetchError> {
    let builder = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = builder.map_err(FetchError::Runtime)?;
    let authinfo = Parameters(authinfo.unwrap_or_default().to_owned());
    let (env, mut pause) = (Tokio::new(), FETCH_PAUSE_MIN);
    loop {
        let fetched = servers().map_err(FetchError::NoSource).and_then(|servers| {
            runtime.block_on(fetch_once(&env, &servers, authinfo.value("socket")))
        });
        match fetched {
            Ok(files) => return runtime.block_on(write_cache(&env, &files, node)),
            Err(text) => eprintln!("flurmd: could not get the configuration: {text}; retrying"),
        }
        std::thread::sleep(pause);
        pause = (pause * 2).min(FETCH_PAUSE_MAX);
    }
}

async fn fetch_once(
    env: &Tokio,
    servers: &[(String, u16)],
    socket: Option<&str>,
) -> Result<Vec<configless::File>, FetchError> {
    let (own, mut failures) = (startup::own(), Vec::new());
    for (host, port) in servers {
        let addrs = env.net().resolve(host, *port).await;
        let addrs = addrs.inspect_err(|error| failures.push(format!("{host}: {error}")));
        for addr in addrs.unwrap_or_default() {
            match configless::fetch(env.clone(), addr, &own, socket.map(Path::new)).await {
                Ok(files) => return Ok(files),
                Err(error) => failures.push(error.to_string()),
            }
        }
    }
    Err(FetchError::NoServer(failures))
}

/// Parses a comma-separated list of `host[:port]` or `[address][:port]`. Of a range of ports, as
/// `SlurmctldPort` has it, the first is used.
fn split_servers(servers: &str) -> Result<Vec<(String, u16)>, FetchError> {
    let split = |server: &str| {
        let has_port = !server.ends_with(']') && server.parse::<Ipv6Addr>().is_err();
        let (host, port) = match server.rsplit_once(':').filter(|_| has_port) {
            None => (server, PORT_DEFAULT),
            Some((host, port)) => {
                let first = port.split('-').next().and_then(|first| first.parse().ok());
                let invalid =
                    || FetchError::InvalidPort { server: server.into(), port: port.into() };
                (host, first.filter(|first| *first != 0).ok_or_else(invalid)?)
            }
        };
        Ok((host.trim_matches(['[', ']']).to_owned(), port))
    };
    servers.split(',').map(str::trim).filter(|server| !server.is_empty()).map(split).collect()
}

/// Writes the files, world-readable, to the cache in the node's spool directory.
async fn write_cache(
    env: &Tokio,
    files: &[configless::File],
    node: Option<&str>,
) -> Result<PathBuf, FetchError> {
    let find_file = |name: &str| {
        let base = name.rsplit('/').next().unwrap_or(name);
        let file = files.iter().find(|file| file.name == base);
        file.map(|file| file.text.clone())
            .ok_or_else(|| io::Error::other("not sent by the controller"))
    };
    let conf = flurm_conf::parse(&find_file, "slurm.conf");
    let conf = conf.map_err(InvalidConf::from)?;
    let pattern = &conf.paths.slurmd_spool_pattern;
    let spool = PathBuf::from(match find(&conf, node) {
        Ok(node) => Paths::for_node(pattern, node),
        // A dynamic node is not listed, and its host name defaults to its name.
        Err(_) => {
            let name = node.map_or_else(|| env.hostname(), str::to_owned);
            pattern.replace("%n", &name).replace("%h", &name)
        }
    });
    let cache = spool.join(configless::CACHE_DIR);
    configless::write_cache(env, &cache, files)
        .await
        .map_err(|error| FetchError::Cache(error.into()))?;
    Ok(cache.join("slurm.conf"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_named_with_and_without_ports() {
        for (text, servers) in [
            ("c1", vec![("c1", 6817)]),
            ("c1:7000, 10.0.0.1", vec![("c1", 7000), ("10.0.0.1", 6817)]),
            ("c1:6820-6830,c2:6820-6830", vec![("c1", 6820), ("c2", 6820)]),
            ("[::1]:7000,::2,[::3]", vec![("::1", 7000), ("::2", 6817), ("::3", 6817)]),
            ("[fe80::1%eth0]:7000-7001", vec![("fe80::1%eth0", 7000)]),
            (",", vec![]),
        ] {
            let found = split_servers(text).unwrap();
            assert!(found.iter().map(|(host, port)| (&**host, *port)).eq(servers), "{found:?}");
        }
        for text in ["c1:port", "c1:", "c1:0", "[::1]:70000"] {
            assert!(split_servers(text).unwrap_err().to_string().contains("invalid port"));
        }
    }
}
