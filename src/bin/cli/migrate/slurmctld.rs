//! Checks that no controller is running, because its state would still change.

use std::io::ErrorKind;
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use flurm_conf::Conf;

use super::error::MigrateError;

const CONNECT_WAIT: Duration = Duration::from_secs(3);

/// Fails if a controller accepts connections, or if this host's slurmctld has yet to exit.
pub(super) fn check_stopped(conf: &Conf) -> Result<(), MigrateError> {
    let port = conf.slurmctld_ports.first;
    for host in &conf.controllers {
        let addresses = (host.addr.as_str(), port).to_socket_addrs();
        let addresses = addresses
            .map_err(|source| MigrateError::Resolve { addr: host.addr.clone(), source })?;
        for address in addresses {
            match TcpStream::connect_timeout(&address, CONNECT_WAIT) {
                Ok(_) => {
                    return Err(MigrateError::ControllerRunning {
                        name: host.name.clone(),
                        address,
                    });
                }
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => {}
                Err(error) => eprintln!(
                    "flurm: warning: {} ({address}): {error}; make sure that slurmctld does not \
                     start there",
                    host.name
                ),
            }
        }
    }
    // slurmctld closes its port before it saves its state for the last time.
    match running_pid(&conf.paths.slurmctld_pid_file) {
        Some(pid) => Err(MigrateError::NotExited(pid)),
        None => Ok(()),
    }
}

fn running_pid(pid_file: &str) -> Option<u32> {
    let pid: u32 = std::fs::read_to_string(pid_file).ok()?.trim().parse().ok()?;
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (name, rest) = stat.split_once('(')?.1.rsplit_once(") ")?;
    (name.starts_with("slurmctld") && !rest.starts_with('Z')).then_some(pid)
}
