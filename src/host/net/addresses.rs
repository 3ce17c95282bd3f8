//! Resolves the controllers' client and Raft addresses.

use std::net::SocketAddr;

use flurm_conf::{Conf, FlurmConf};
use flurm_raft::Member;
use flurm_rt::{Env, Net};

use crate::auth::settings::Role;

/// Resolved controller addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Places {
    /// Address of each controller's first client port, in configuration order.
    pub(crate) clients: Vec<SocketAddr>,
    /// Raft addresses; resolved only on controllers.
    pub(crate) members: Vec<Member>,
}

impl Places {
    /// Looks up every address.
    pub(crate) async fn find<E: Env>(
        env: &E,
        conf: &Conf,
        flurm: &FlurmConf,
        role: Role,
    ) -> Result<Self, String> {
        let mut places = Self::default();
        for host in &conf.controllers {
            places.clients.push(resolve(env, &host.addr, conf.slurmctld_ports.first).await?);
        }
        if role == Role::Controller {
            for peer in &flurm.peers {
                let addr = resolve(env, &peer.addr, peer.port).await?;
                places.members.push(Member { id: peer.id, name: peer.name.clone(), addr });
            }
        }
        Ok(places)
    }
}

/// Resolves a host, preferring IPv4 as Slurm does unless IPv6 is enabled.
pub(crate) async fn resolve<E: Env>(env: &E, host: &str, port: u16) -> Result<SocketAddr, String> {
    let found = env.net().resolve(host, port).await;
    let found = found.map_err(|error| format!("could not resolve {host}: {error}"))?;
    let first = found.iter().find(|addr| addr.is_ipv4()).or(found.first());
    first.copied().ok_or_else(|| format!("{host} has no address"))
}
