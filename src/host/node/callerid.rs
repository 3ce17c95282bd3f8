//! Tells which job a connection comes from, for pam_slurm_adopt of another node, which brings a login
//! from within a job into the part of that job on its own node (source: `_rpc_network_callerid`).

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use flurm_ctld::Identity;
use flurm_node::connection::{inode, link};
use flurm_rt::{Env, Fs};
use flurm_wire::messages::{NetworkCallerId, NetworkCallerIdAnswer};
use flurm_wire::{JobRef, Message, NO_VAL};

use crate::node::NodeDaemon;
use crate::node::job::attempts;
use crate::node::job::steps;
use crate::node::stat;

/// Linux's number of IPv4 (socket.h).
const AF_INET: u32 = 2;
/// The kernel's tables of connections.
const TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];
/// Largest table that is read, bytes.
const TABLE_MAX: usize = 64 << 20;

/// Answers with the job whose process has the connection. Nobody but its user and SlurmUser is told.
pub(crate) async fn answer<E: Env>(
    daemon: &NodeDaemon<E>,
    asked: &NetworkCallerId,
    asker: Identity,
) -> Message {
    let job = match wanted(daemon, asked).await {
        Some(link) => holder(daemon, Path::new(&link), asker).await,
        None => None,
    };
    Message::ResponseNetworkCallerid(NetworkCallerIdAnswer {
        job: JobRef::job(job.unwrap_or(NO_VAL)),
        return_code: 0,
        node_name: Some(daemon.conf().name.clone()),
    })
}

/// What the descriptor of the connection leads to.
async fn wanted<E: Env>(daemon: &NodeDaemon<E>, asked: &NetworkCallerId) -> Option<String> {
    let addr = |ip: &[u8], port: u32| {
        let ip = match asked.af {
            AF_INET => IpAddr::from(<[u8; 4]>::try_from(ip.get(..4)?).ok()?),
            _ => IpAddr::from(<[u8; 16]>::try_from(ip.get(..16)?).ok()?),
        };
        Some(SocketAddr::new(ip, u16::try_from(port).ok()?))
    };
    let own = addr(&asked.ip_src.0, asked.port_src)?;
    let peer = addr(&asked.ip_dst.0, asked.port_dst)?;
    for table in TABLES {
        let Ok(bytes) = daemon.env().fs().read(Path::new(table), TABLE_MAX).await else { continue };
        let text = String::from_utf8_lossy(&bytes);
        let found = inode(&text, own, peer).or_else(|| inode(&text, wide(own), wide(peer)));
        if let Some(found) = found {
            return Some(link(found));
        }
    }
    None
}

/// An address as sockets of IPv6 have it.
fn wide(addr: SocketAddr) -> SocketAddr {
    let ip = match addr.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    SocketAddr::new(IpAddr::V6(ip), addr.port())
}

/// The asker's job of which a process holds what `link` says.
async fn holder<E: Env>(daemon: &NodeDaemon<E>, link: &Path, asker: Identity) -> Option<u32> {
    let live: Vec<_> = daemon.ledger().live().map(|(job, attempt, _)| (job, attempt)).collect();
    for (job, attempt) in live {
        for part in attempts::parts(daemon, job, attempt).await {
            let pids = stat::processes(daemon, &part).await.map_or_else(Vec::new, |it| it.0);
            for pid in pids {
                if holds(daemon.env().fs(), pid, link).await {
                    let own = steps::owns(daemon, &part.folder, asker).await;
                    return own.then_some(job.0);
                }
            }
        }
    }
    None
}

/// Whether a process has such a descriptor. One that has ended has none.
async fn holds<F: Fs>(fs: &F, pid: u32, link: &Path) -> bool {
    let folder = PathBuf::from(format!("/proc/{pid}/fd"));
    for entry in fs.list(&folder).await.unwrap_or_default() {
        if fs.read_link(&folder.join(&entry.name)).await.is_ok_and(|target| target == link) {
            return true;
        }
    }
    false
}
