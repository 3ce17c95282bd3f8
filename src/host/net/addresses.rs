//! Resolves the controllers' addresses.
//!
//! A name that does not resolve is no error: the other controllers may form a quorum, and it is
//! looked up again later.

use flurm_conf::{Conf, FlurmConf};
use flurm_raft::Member;
use flurm_rt::Env;
use futures_util::future::join_all;

use crate::lookup::Resolver;

/// Returns the host and first client port of each controller, in configuration order. Resolves the
/// names once, so that there is a last good address if the resolver fails later.
pub(crate) async fn client_endpoints<E: Env>(
    resolver: &Resolver<E>,
    conf: &Conf,
) -> Vec<(String, u16)> {
    let port = conf.slurmctld_ports.first;
    let lookups: Vec<_> =
        conf.controllers.iter().map(|host| resolver.resolve(&host.addr, port)).collect();
    for error in join_all(lookups).await.into_iter().filter_map(Result::err) {
        flurm_base::sometimes!("a daemon went on without the address of a controller");
        tracing::warn!("SlurmctldHost: {error}; trying again later");
    }
    conf.controllers.iter().map(|host| (host.addr.clone(), port)).collect()
}

/// Returns the controllers as Raft members, [`Member::unresolved`] where a name does not resolve.
pub(crate) async fn members<E: Env>(resolver: &Resolver<E>, flurm: &FlurmConf) -> Vec<Member> {
    let lookups: Vec<_> =
        flurm.peers.iter().map(|peer| resolver.resolve(&peer.addr, peer.port)).collect();
    let found = flurm.peers.iter().zip(join_all(lookups).await);
    let members = found.map(|(peer, addr)| match addr {
        Ok(addr) => Member { id: peer.id, name: peer.name.clone(), addr },
        Err(_) => Member::unresolved(peer.id, peer.name.clone()),
    });
    members.collect()
}
