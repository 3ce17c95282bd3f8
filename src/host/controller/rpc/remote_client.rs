//! Adds the addresses that an salloc or srun of another cluster needs to its allocation.

use flurm_rt::Env;
use flurm_wire::records::Allocation;
use flurm_wire::{Release, WireAddr};

use crate::auth::addresses::wire_addr;
use crate::controller::accounting::SELECT_PLUGIN;
use crate::controller::state::Controller;

/// Completes an allocation that names its cluster, for a client of protocol version `client`.
///
/// The client keeps one address. Without `SlurmctldAddr` it gets that of this controller, which is
/// known to be up.
pub(super) async fn add_addresses<E: Env>(
    controller: &Controller<E>,
    client: u16,
    allocation: &mut Allocation,
) {
    let Some(record) = &mut allocation.working_cluster_rec else { return };
    let (setup, conf) = (controller.setup(), controller.setup().conf());
    let own = conf.controllers.get(controller.position()).or(conf.controllers.first());
    let shared = Some(conf.text("SlurmctldAddr")).filter(|addr| !addr.is_empty());
    record.control_host = shared.map(str::to_owned).or_else(|| own.map(|host| host.addr.clone()));
    record.control_port = conf.slurmctld_ports.first.into();
    record.rpc_version = client;
    record.plugin_id_select = SELECT_PLUGIN;
    // Later clients send `REQUEST_NODE_ALIAS_ADDRS`.
    if client > Release::V24_11.version() {
        return;
    }
    let endpoints = flurm_ctld::node_endpoints(allocation, controller.replica().cluster());
    let mut addrs = Vec::with_capacity(endpoints.len());
    for endpoint in endpoints {
        let resolved = match endpoint {
            Some((host, port)) => setup.resolve(&host, port).await.ok(),
            None => None,
        };
        // The client expects an entry for each node.
        addrs.push(resolved.map_or(WireAddr::Unspecified, wire_addr));
    }
    allocation.node_addr = Some(addrs);
}
