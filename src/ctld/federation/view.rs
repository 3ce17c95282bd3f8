//! The federation in replies: `scontrol show federation`, and the siblings of a job.

use flurm_base::slurm::SELECT_CONS_TRES;
use flurm_model::{Cluster, Federation, Job, Role, Stage, member_bit, origin_of};
use flurm_wire::records::JobInfo;
use flurm_wire::{Message, dbd};

/// Describes a member to a client of protocol version `release`, which every member speaks.
pub(super) fn cluster_record(
    cluster: &Cluster,
    federation: &Federation,
    id: u8,
    release: u16,
) -> Option<dbd::Cluster> {
    let (member, peer) = (federation.members.get(&id)?, cluster.peer(id));
    let reachable = peer.filter(|peer| !peer.is_down);
    // The controller that answered last; the storage may have missed a failover.
    let answered = reachable.and_then(|peer| peer.controllers.first()).cloned();
    let is_linked = u8::from(answered.is_some());
    let (host, port) = answered.unwrap_or_else(|| (member.host.clone(), member.port));
    Some(dbd::Cluster {
        name: Some(member.name.clone()),
        control_host: Some(host),
        control_port: port.into(),
        dimensions: 1,
        flags: 0,
        plugin_id_select: SELECT_CONS_TRES,
        rpc_version: release,
        fed_name: Some(federation.name.clone()),
        fed_id: id.into(),
        fed_state: member.state,
        fed_feature_list: Some(member.features.clone()),
        fed_send_open: is_linked,
        fed_recv_open: is_linked,
        fed_sync_sent: is_linked,
        fed_sync_recvd: is_linked,
        ..dbd::Cluster::default()
    })
}

/// The reply to `REQUEST_FED_INFO`.
pub(crate) fn info(cluster: &Cluster, release: u16) -> Message {
    let record = cluster.federation().map(|federation| {
        let ids = federation.members.keys();
        let members = ids.filter_map(|id| cluster_record(cluster, federation, *id, release));
        let (name, cluster_list) = (Some(federation.name.clone()), Some(members.collect()));
        dbd::Federation { name, cluster_list, ..dbd::Federation::default() }
    });
    Message::ResponseFedInfo(Box::new(record))
}

/// Adds the origin and the siblings of a federated job.
pub(crate) fn put_siblings(cluster: &Cluster, job: &Job, info: &mut JobInfo) {
    let Some(federation) = cluster.federation() else { return };
    let origin = member_bit(origin_of(job.id));
    let (viable, active) = match cluster.federated(job.id).map(|record| &record.role) {
        Some(Role::Origin(state)) => (state.viable, state.active(federation.own)),
        // Slurm shows the active siblings of a job that waits only on its origin.
        Some(Role::Sibling(copy)) if matches!(copy.stage, Stage::Offered | Stage::Requested) => {
            (copy.viable, 0)
        }
        Some(Role::Sibling(copy)) => (copy.viable, copy.active),
        None if origin_of(job.id) == federation.own => (origin, origin),
        None => return,
    };
    let names = |set| (set != 0).then(|| federation.names(set).as_str().into());
    (info.has_fed, info.fed_origin_str) = (true, names(origin));
    (info.fed_siblings_viable, info.fed_siblings_viable_str) = (viable, names(viable));
    (info.fed_siblings_active, info.fed_siblings_active_str) = (active, names(active));
}
