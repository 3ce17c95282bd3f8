//! Adds the addresses that clients need to reach this cluster without its slurm.conf.

use flurm_conf::Conf;
use flurm_rt::Env;
use flurm_wire::records::Allocation;
use flurm_wire::{Message, Release, WireAddr};

use crate::auth::addresses::wire_addr;
use crate::controller::accounting::SELECT_PLUGIN;
use crate::controller::state::Controller;

/// The one address that a client keeps: `SlurmctldAddr`, or else that of the answering controller,
/// which is at `position` and known to be up.
fn control_host(conf: &Conf, position: usize) -> Option<String> {
    let own = conf.controllers.get(position).or(conf.controllers.first());
    let shared = Some(conf.text("SlurmctldAddr")).filter(|addr| !addr.is_empty());
    shared.map(str::to_owned).or_else(|| own.map(|host| host.addr.clone()))
}

/// Replaces this cluster's registered address in a list of its federation's members, if that can be
/// out of date: the accounting storage may have missed a failover.
pub(super) fn name_own_controller(reply: &mut Message, conf: &Conf, position: usize) {
    let Message::ResponseFedInfo(federation) = reply else { return };
    let mut members = federation.iter_mut().flat_map(|it| it.cluster_list.iter_mut().flatten());
    let is_own = |name: &String| name.eq_ignore_ascii_case(conf.text("ClusterName"));
    let Some(own) = members.find(|it| it.name.as_ref().is_some_and(is_own)) else { return };
    if conf.controllers.len() > 1 || own.control_port == 0 {
        own.control_host = control_host(conf, position);
        own.control_port = conf.slurmctld_ports.first.into();
    }
}

/// Completes an allocation that names its cluster, for a client of protocol version `client`.
pub(super) async fn add_addresses<E: Env>(
    controller: &Controller<E>,
    client: u16,
    allocation: &mut Allocation,
) {
    let Some(record) = &mut allocation.working_cluster_rec else { return };
    let (setup, conf) = (controller.setup(), controller.setup().conf());
    record.control_host = control_host(&conf, controller.position());
    record.control_port = conf.slurmctld_ports.first.into();
    record.rpc_version = client;
    record.plugin_id_select = SELECT_PLUGIN;
    // Later clients send `REQUEST_NODE_ALIAS_ADDRS`.
    if client > Release::V24_11.version() {
        return;
    }
    let endpoints = flurm_ctld::node_endpoints(allocation, controller.locked().cluster());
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
