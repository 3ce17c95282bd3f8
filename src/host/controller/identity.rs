//! This controller's Raft identity, and the file that persists it.
//!
//! Removing a controller from `SlurmctldHost` takes effect only after `scontrol reconfigure` and a
//! committed membership change. Until then the others may need its vote, even across a restart. It
//! therefore stores its ID and address, and keeps running until it learns of its removal.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_raft::{Config as RaftConfig, Member};
use flurm_rt::{Addr, AsyncRuntime, Clock, Env, Fs, Net};

use super::error::ControllerError;
use crate::controller::state::Controller;
use crate::lookup::hosts::Families;
use crate::lookup::is_literal;
use crate::setup::Setup;

/// File in the data directory that holds the Raft ID and address.
const IDENTITY_FILE: &str = "seat";
const IDENTITY_BYTES_MAX: usize = 256;
/// How long a controller waits at startup for its name to resolve to this host.
const ADDRESS_WAIT: Span = Span::secs(120);
/// Interval between those lookups.
const ADDRESS_PAUSE: Duration = Duration::from_secs(1);
/// Interval between checks that this controller is still listed in `SlurmctldHost`.
static POLL_INTERVAL: Knob<Duration> = Knob::new(
    "host.seat.look_pause",
    Duration::from_secs(10),
    Duration::from_secs(1),
    Duration::from_secs(30),
);

/// A controller's identity in the configuration and in Raft.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RaftIdentity {
    /// Index in the `SlurmctldHost` list; `None` if it is no longer listed.
    pub(crate) position: Option<usize>,
    /// Raft ID, name and address.
    pub(crate) member: Member,
}

impl RaftIdentity {
    /// Finds the identity of controller `name` (default: the hostname) in the configuration, or
    /// else in its identity file.
    pub(crate) async fn find<E: Env>(
        setup: &Setup<E>,
        name: Option<&str>,
    ) -> Result<Self, ControllerError> {
        let unnamed = match setup.controller_position(name) {
            Ok(position) => {
                let member = with_address(setup, setup.member(position)).await?;
                return Ok(Self { position: Some(position), member });
            }
            Err(text) => text,
        };
        let hostname = setup.env().hostname();
        let whole = name.unwrap_or(&hostname);
        let short = whole.split('.').next().unwrap_or(whole);
        for name in [whole, short] {
            let path = setup.controller_data_dir(name).join(IDENTITY_FILE);
            let Ok(bytes) = setup.env().fs().read(&path, IDENTITY_BYTES_MAX).await else {
                continue;
            };
            let Some(member) = decode(name, &bytes) else {
                return Err(ControllerError::CorruptIdentity { source: unnamed, path });
            };
            tracing::warn!("{unnamed}; running until removed from the Raft membership");
            flurm_base::sometimes!("a controller went on that its files name no more");
            return Ok(Self { position: None, member });
        }
        Err(unnamed.into())
    }

    /// Returns the addresses to serve clients on: flurm.conf's `ListenAddr` if set, the
    /// controller's own address with `CommunicationParameters=NoCtldInAddrAny`, or else the
    /// wildcard address.
    pub(crate) async fn listen_addrs<E: Env>(
        &self,
        setup: &Setup<E>,
    ) -> Result<Vec<SocketAddr>, ControllerError> {
        let (conf, flurm) = (setup.conf(), setup.flurm());
        let mut addrs = Vec::new();
        for port in conf.slurmctld_ports.iter() {
            if !flurm.listen_addrs.is_empty() {
                for host in &flurm.listen_addrs {
                    addrs.push(setup.resolver().resolve(host, port).await?);
                }
            } else if conf.communication_parameters.has("NoCtldInAddrAny") {
                let named = match self.position.and_then(|at| conf.controllers.get(at)) {
                    Some(host) => setup.resolver().resolve(&host.addr, port).await.ok(),
                    None => None,
                };
                addrs.push(named.unwrap_or(SocketAddr::new(self.member.addr.ip(), port)));
            } else {
                addrs.push(Families::of(&conf).wildcard(port));
            }
        }
        Ok(addrs)
    }

    /// Builds this controller's Raft configuration.
    pub(crate) fn raft_config<E: Env>(&self, setup: &Setup<E>) -> RaftConfig {
        let read = setup.files();
        let flurm = &read.flurm;
        let mut members = read.members().to_vec();
        match self.position {
            Some(at) => members[at] = self.member.clone(),
            None => members.push(self.member.clone()),
        }
        // Debian maps a host's own name to 127.0.1.1, while other hosts use its real address.
        let is_remote = |one: &Member| one.is_resolved() && !one.addr.ip().is_loopback();
        let is_masked = self.member.addr.ip().is_loopback() && members.iter().any(is_remote);
        let wildcard = Families::of(&read.conf).wildcard(self.member.addr.port());
        let dir = setup.controller_data_dir(&self.member.name);
        let mut config = RaftConfig::new(&read.conf.cluster_name, self.member.id, members, dir);
        config.listen = is_masked.then_some(wildcard);
        config.heartbeat = flurm.heartbeat_interval;
        config.election_min = flurm.election_timeout_min;
        config.election_max = flurm.election_timeout_max;
        config.snapshot_every = flurm.snapshot_every;
        config
    }

    /// Writes the identity file, unless it is up to date.
    pub(crate) async fn save<E: Env>(&self, env: &E, dir: &Path) -> Result<(), ControllerError> {
        let (path, text) = (dir.join(IDENTITY_FILE), encode(&self.member));
        if env
            .fs()
            .read(&path, IDENTITY_BYTES_MAX)
            .await
            .is_ok_and(|bytes| bytes == text.as_bytes())
        {
            return Ok(());
        }
        let kept = env.fs().replace(&path, text.as_bytes(), 0o600).await;
        kept.map_err(|source| ControllerError::SaveIdentity { path: path.to_path_buf(), source })
    }
}

/// Waits, up to [`ADDRESS_WAIT`], until this controller's name resolves to an address of this host.
/// DNS learns the address of a new container only after it has started.
pub(crate) async fn await_own_address<E: Env>(setup: &Setup<E>, name: Option<&str>) {
    let Ok(position) = setup.controller_position(name) else { return };
    let Some(peer) = setup.flurm().peers.get(position).cloned() else { return };
    if is_literal(&peer.addr) {
        return;
    }
    let deadline = setup.env().clock().monotonic() + ADDRESS_WAIT;
    while setup.env().clock().monotonic() < deadline {
        let Err(text) = check_own_address(setup, name).await else { return };
        tracing::warn!("{text}; waiting for the name {} to be updated", peer.addr);
        E::Rt::sleep(ADDRESS_PAUSE).await;
        setup.reload_or_log().await;
    }
}

async fn check_own_address<E: Env>(
    setup: &Setup<E>,
    name: Option<&str>,
) -> Result<(), ControllerError> {
    let ip = RaftIdentity::find(setup, name).await?.member.addr.ip();
    match setup.env().net().listen(&Addr::Ip(SocketAddr::new(ip, 0))).await {
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => {
            Err(ControllerError::ForeignAddress(ip))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Gives this controller the address from its identity file if its own name does not resolve.
async fn with_address<E: Env>(setup: &Setup<E>, member: Member) -> Result<Member, ControllerError> {
    if member.is_resolved() {
        return Ok(member);
    }
    let path = setup.controller_data_dir(&member.name).join(IDENTITY_FILE);
    let bytes = setup.env().fs().read(&path, IDENTITY_BYTES_MAX).await.ok();
    let last = bytes
        .and_then(|bytes| decode(&member.name, &bytes))
        .ok_or_else(|| ControllerError::UnresolvedAddress(member.name.clone()))?;
    tracing::warn!("could not resolve this controller's address; using {}", last.addr);
    Ok(Member { addr: last.addr, ..member })
}

/// On a follower, polls whether the configuration still lists this controller. If not, starts
/// removal detection: the controller may have been unreachable when it was removed.
pub(crate) async fn watch<E: Env>(controller: Controller<E>) {
    let own_id = controller.raft().status().id;
    loop {
        E::Rt::sleep(POLL_INTERVAL.get()).await;
        if controller.raft().status().stopped.is_some() {
            return;
        }
        if controller.leading().is_some() {
            continue;
        }
        // Configuration errors are reported on reconfigure.
        let Ok(read) = controller.setup().read_again().await else { continue };
        if read.members().iter().all(|member| member.id != own_id) {
            flurm_base::sometimes!("a running controller found that its files name it no more");
            tracing::warn!(
                "not listed in SlurmctldHost; running until removed from the Raft membership"
            );
            controller.raft().doubt_membership();
            return;
        }
    }
}

/// Deletes the identity file of a removed controller. If that fails, a restart detects the removal
/// again.
pub(crate) async fn remove_file<E: Env>(env: &E, dir: &Path) {
    if let Err(error) = env.fs().remove(&dir.join(IDENTITY_FILE)).await {
        tracing::warn!("could not remove {}: {error}", dir.join(IDENTITY_FILE).display());
    }
}

fn encode(member: &Member) -> String {
    format!("{} {}\n", member.id, member.addr)
}

fn decode(name: &str, bytes: &[u8]) -> Option<Member> {
    let (id, addr) = std::str::from_utf8(bytes).ok()?.trim_end().split_once(' ')?;
    Some(Member { id: id.parse().ok()?, name: name.to_owned(), addr: addr.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_file_round_trips_and_rejects_corruption() {
        let member = Member { id: 7, name: "c7".into(), addr: ([10, 0, 0, 7], 6830).into() };
        assert_eq!(decode("c7", encode(&member).as_bytes()), Some(member));
        for bytes in [&b""[..], b"7", b"x 10.0.0.7:6830", b"7 10.0.0.7", b"\xff 10.0.0.7:6830"] {
            assert_eq!(decode("c7", bytes), None);
        }
    }
}
