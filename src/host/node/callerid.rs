//! `REQUEST_NETWORK_CALLERID`: finds the job that owns a TCP connection, so that pam_slurm_adopt on
//! another node can adopt the login into that job (source: `_rpc_network_callerid`).

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use flurm_ctld::Identity;
use flurm_node::connection::{inode, link};
use flurm_rt::{Env, Fs};
use flurm_wire::messages::{NetworkCallerId, NetworkCallerIdAnswer};
use flurm_wire::{JobRef, Message, NO_VAL};

use crate::node::job::steps;
use crate::node::stat;
use crate::node::state::NodeDaemon;

/// IPv4 address family on Linux (socket.h).
const AF_INET: u32 = 2;
/// The kernel's tables of connections.
const TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];
/// Maximum table size in bytes.
const TABLE_MAX: usize = 64 << 20;

/// Returns the job that owns the connection, only to the job's owner and SlurmUser.
pub(crate) async fn answer<E: Env>(
    daemon: &NodeDaemon<E>,
    request: &NetworkCallerId,
    caller: Identity,
) -> Message {
    let job = match socket_link(daemon, request).await {
        Some(link) => holder(daemon, Path::new(&link), caller).await,
        None => None,
    };
    Message::ResponseNetworkCallerid(NetworkCallerIdAnswer {
        job: JobRef::job(job.unwrap_or(NO_VAL)),
        return_code: 0,
        node_name: Some(daemon.conf().name.clone()),
    })
}

/// Returns the `/proc/<pid>/fd` link target of the connection's socket.
async fn socket_link<E: Env>(daemon: &NodeDaemon<E>, request: &NetworkCallerId) -> Option<String> {
    let addr = |ip: &[u8], port: u32| {
        let ip = match request.af {
            AF_INET => IpAddr::from(<[u8; 4]>::try_from(ip.get(..4)?).ok()?),
            _ => IpAddr::from(<[u8; 16]>::try_from(ip.get(..16)?).ok()?),
        };
        Some(SocketAddr::new(ip, u16::try_from(port).ok()?))
    };
    let own = addr(&request.ip_src.0, request.port_src)?;
    let peer = addr(&request.ip_dst.0, request.port_dst)?;
    for table in TABLES {
        let Ok(bytes) = daemon.env().fs().read(Path::new(table), TABLE_MAX).await else { continue };
        let text = String::from_utf8_lossy(&bytes);
        let found = inode(&text, own, peer).or_else(|| inode(&text, to_ipv6(own), to_ipv6(peer)));
        if let Some(found) = found {
            return Some(link(found));
        }
    }
    None
}

/// Converts to an IPv6 address, IPv4-mapped if necessary.
fn to_ipv6(addr: SocketAddr) -> SocketAddr {
    let ip = match addr.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    SocketAddr::new(IpAddr::V6(ip), addr.port())
}

/// Returns the job that has the socket open, if the caller owns it.
async fn holder<E: Env>(daemon: &NodeDaemon<E>, link: &Path, caller: Identity) -> Option<u32> {
    for attempt in daemon.live_attempts() {
        for part in attempt.parts().await {
            let pids = stat::processes(daemon, &part).await.map_or_else(Vec::new, |it| it.0);
            for pid in pids {
                if has_open(daemon.env().fs(), pid, link).await {
                    let own = steps::owns(daemon, &part.dir, caller).await;
                    return own.then_some(attempt.job.0);
                }
            }
        }
    }
    None
}

/// Returns whether the process has the socket open; `false` if it has exited.
async fn has_open<F: Fs>(fs: &F, pid: u32, link: &Path) -> bool {
    let dir = PathBuf::from(format!("/proc/{pid}/fd"));
    for entry in fs.list(&dir).await.unwrap_or_default() {
        if fs.read_link(&dir.join(&entry.name)).await.is_ok_and(|target| target == link) {
            return true;
        }
    }
    false
}
