//! A controller's place among the others, and how it remembers it.
//!
//! Whoever takes a controller out of `SlurmctldHost` takes it out of the cluster only once
//! `scontrol reconfigure` has been answered and the others have agreed. Until then they may need its vote,
//! also when it restarts. So a controller keeps its number and address, and one that its files name no
//! more goes on until it is told, or finds, that it has left.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_raft::{Config as RaftConfig, Member};
use flurm_rt::{AsyncRuntime, Env, Fs};

use crate::controller::state::Controller;
use crate::setup::Setup;

/// In the controller's folder: its number and the address of its Raft port.
const SEAT_FILE: &str = "seat";
const SEAT_BYTES_MAX: usize = 256;
/// Pause between two looks at the files.
static LOOK_PAUSE: Knob<Duration> = Knob::new(
    "host.seat.look_pause",
    Duration::from_secs(10),
    Duration::from_secs(1),
    Duration::from_secs(30),
);

/// A controller's place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RaftIdentity {
    /// Its place in the list of `SlurmctldHost`, unless that names it no more.
    pub(crate) position: Option<usize>,
    /// How the others know it.
    pub(crate) member: Member,
}

impl RaftIdentity {
    /// The place of the controller with a name, or of that on this machine.
    pub(crate) async fn find<E: Env>(setup: &Setup<E>, name: Option<&str>) -> Result<Self, String> {
        let unnamed = match setup.controller_position(name) {
            Ok(position) => {
                return Ok(Self { position: Some(position), member: setup.member(position) });
            }
            Err(text) => text,
        };
        let hostname = setup.env().hostname();
        let whole = name.unwrap_or(&hostname);
        let short = whole.split('.').next().unwrap_or(whole);
        for name in [whole, short] {
            let path = setup.controller_folder(name).join(SEAT_FILE);
            let Ok(bytes) = setup.env().fs().read(&path, SEAT_BYTES_MAX).await else { continue };
            let member = parsed(name, &bytes)
                .ok_or_else(|| format!("{unnamed}; {} is damaged", path.display()))?;
            tracing::warn!(
                "{unnamed}; this controller goes on until the others agree that it left"
            );
            flurm_base::sometimes!("a controller went on that its files name no more");
            return Ok(Self { position: None, member });
        }
        Err(unnamed)
    }

    /// Where a controller listens for clients: where flurm.conf says (`ListenAddr`), else everywhere, or
    /// with `CommunicationParameters=NoCtldInAddrAny` on its own address only.
    pub(crate) async fn listen_addrs<E: Env>(
        &self,
        setup: &Setup<E>,
    ) -> Result<Vec<SocketAddr>, String> {
        let (conf, flurm) = (setup.conf(), setup.flurm());
        let mut addrs = Vec::new();
        for port in conf.slurmctld_ports.iter() {
            if !flurm.listen_addrs.is_empty() {
                for host in &flurm.listen_addrs {
                    addrs.push(setup.resolve(host, port).await?);
                }
            } else if conf.communication_parameters.has("NoCtldInAddrAny") {
                addrs.push(match self.position {
                    Some(at) => setup.resolve(&conf.controllers[at].addr, port).await?,
                    None => SocketAddr::new(self.member.addr.ip(), port),
                });
            } else {
                addrs.push(SocketAddr::new(IpAddr::from([0, 0, 0, 0]), port));
            }
        }
        Ok(addrs)
    }

    /// How a controller takes part in Raft.
    pub(crate) fn raft_config<E: Env>(&self, setup: &Setup<E>) -> RaftConfig {
        let read = setup.files();
        let flurm = &read.flurm;
        let mut members = read.members().to_vec();
        if self.position.is_none() {
            members.push(self.member.clone());
        }
        let folder = setup.controller_folder(&self.member.name);
        let mut config = RaftConfig::new(&read.conf.cluster_name, self.member.id, members, folder);
        config.heartbeat = flurm.heartbeat_interval;
        config.election_min = flurm.election_timeout_min;
        config.election_max = flurm.election_timeout_max;
        config.snapshot_every = flurm.snapshot_every;
        config
    }

    /// Remembers it.
    pub(crate) async fn keep<E: Env>(&self, env: &E, folder: &Path) -> Result<(), String> {
        let (path, text) = (folder.join(SEAT_FILE), written(&self.member));
        if env.fs().read(&path, SEAT_BYTES_MAX).await.is_ok_and(|bytes| bytes == text.as_bytes()) {
            return Ok(());
        }
        let kept = env.fs().replace(&path, text.as_bytes(), 0o600).await;
        kept.map_err(|error| format!("could not write {}: {error}", path.display()))
    }
}

/// Looks, while this controller does not lead, whether its files still name it. When they do not, it was taken
/// out, and nobody may have reached it to say so: then it has to ask.
pub(crate) async fn watch<E: Env>(controller: Controller<E>) {
    let own_id = controller.raft().status().id;
    loop {
        E::Rt::sleep(LOOK_PAUSE.get()).await;
        if controller.raft().status().stopped.is_some() {
            return;
        }
        if controller.leading().is_some() {
            continue;
        }
        // What is wrong with the files is told to whoever has them read.
        let Ok(read) = controller.setup().read_again().await else { continue };
        if read.members().iter().all(|member| member.id != own_id) {
            flurm_base::sometimes!("a running controller found that its files name it no more");
            tracing::warn!("this controller is named no more; it goes on until it has left");
            controller.raft().doubt_membership();
            return;
        }
    }
}

/// Forgets the place of a controller that has left. Where that fails it is asked for once more after a
/// restart, and finds again that it has left.
pub(crate) async fn give_up<E: Env>(env: &E, folder: &Path) {
    if let Err(error) = env.fs().remove(&folder.join(SEAT_FILE)).await {
        tracing::warn!("could not remove {}: {error}", folder.join(SEAT_FILE).display());
    }
}

fn written(member: &Member) -> String {
    format!("{} {}\n", member.id, member.addr)
}

fn parsed(name: &str, bytes: &[u8]) -> Option<Member> {
    let (id, addr) = std::str::from_utf8(bytes).ok()?.trim_end().split_once(' ')?;
    Some(Member { id: id.parse().ok()?, name: name.to_owned(), addr: addr.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_again_and_damage_is_told() {
        let member = Member { id: 7, name: "c7".into(), addr: ([10, 0, 0, 7], 6830).into() };
        assert_eq!(parsed("c7", written(&member).as_bytes()), Some(member));
        for bytes in [&b""[..], b"7", b"x 10.0.0.7:6830", b"7 10.0.0.7", b"\xff 10.0.0.7:6830"] {
            assert_eq!(parsed("c7", bytes), None);
        }
    }
}
