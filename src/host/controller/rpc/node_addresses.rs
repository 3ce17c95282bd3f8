//! Answers `REQUEST_NODE_ALIAS_ADDRS`.

use flurm_model::{NodeName, Refusal};
use flurm_rt::Env;
use flurm_wire::messages::NodeAddrsAnswer;
use flurm_wire::{Errno, Message, Release};

use crate::controller::state::Controller;

/// Resolves the nodes and signs their addresses. A node whose host does not resolve is left out, so
/// that the caller still reaches the others.
pub(crate) async fn answer<E: Env>(
    controller: &Controller<E>,
    nodes: Vec<(NodeName, String, u16)>,
    release: u16,
) -> Message {
    let setup = controller.setup();
    let mut resolved = Vec::with_capacity(nodes.len());
    for (name, host, port) in nodes {
        match setup.resolve(&host, port).await {
            Ok(addr) => resolved.push((name.to_string(), addr)),
            Err(error) => tracing::info!("could not resolve the address of node {name}: {error}"),
        }
    }
    if resolved.is_empty() {
        return Errno::SLURM_NO_CHANGE_IN_DATA.into();
    }
    let release = Release::from_version(release).unwrap_or(Release::NEWEST);
    match setup.auth().sign_addresses(&resolved, release, setup.slurmd_uid()).await {
        Ok(signed) => Message::ResponseNodeAliasAddrs(NodeAddrsAnswer { net_cred: Some(signed) }),
        Err(error) => {
            tracing::error!("could not sign the addresses of nodes: {error}");
            Refusal::new(Errno::ESLURM_NOT_SUPPORTED, error.to_string()).into()
        }
    }
}
