//! A controller's report on itself and on the other daemons.

use flurm_conf::FILE_BYTES_MAX;
use flurm_model::{ControllerConf, Node, NodeBase, Storage};
use flurm_raft::{MembershipPhase, Role, Status};
use flurm_rt::{Env, Fs};
use sha2::{Digest, Sha256};

use super::error::AdminError;
use crate::admin::health::Report;
use crate::admin::{self, ControllerStatus, DaemonInfo, DaemonList, Daemons, Endpoint};
use crate::controller::quorum;
use crate::controller::state::Controller;

/// `PRIVATE_DATA_NODES` in slurm.h.
const PRIVATE_NODES: u16 = 1 << 1;
/// Number of awaited nodes that a report names.
const NAMES_MAX: usize = 20;

fn may_see_nodes<E: Env>(controller: &Controller<E>, uid: u32) -> bool {
    let setup = controller.setup();
    setup.conf().private_data & PRIVATE_NODES == 0 || setup.auth().is_slurm_user(uid)
}

pub(super) async fn daemon<E: Env>(controller: &Controller<E>) -> DaemonInfo {
    let has_quorum = quorum::confirm(controller).await.is_some();
    admin::describe(controller.executable(), controller.setup().started(), has_quorum)
}

/// Returns [`ControllerStatus::role`].
pub(crate) fn role_name(raft: &Status) -> &'static str {
    match raft.role {
        _ if raft.voters.is_empty() => "empty",
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Learner => "learner",
    }
}

pub(super) async fn own<E: Env>(controller: &Controller<E>, uid: u32) -> Report {
    let status = status(controller, uid).await;
    let stalled_at = controller.locked().stall().map(|(index, _)| index);
    Report { status, store_fault: store_fault(controller, uid), stalled_at }
}

fn store_fault<E: Env>(controller: &Controller<E>, uid: u32) -> Option<String> {
    let fault = controller.accounting().fault()?;
    let text = match controller.setup().auth().is_slurm_user(uid) {
        true => fault.to_string().replace(char::is_control, "?"),
        false => fault.summary(),
    };
    let remedy = match controller.accounting().stands_aside() {
        true => "it recovers from a peer once its disk works and has space",
        false => "no peer has a healthy store; check its disk and its log",
    };
    Some(format!("{text}: {remedy}"))
}

async fn status<E: Env>(controller: &Controller<E>, uid: u32) -> ControllerStatus {
    let daemon = daemon(controller).await;
    let (setup, fs, dir) = (controller.setup(), controller.env().fs(), controller.data_dir());
    let data_bytes = fs.list(dir).await.unwrap_or_default().iter().map(|file| file.len).sum();
    let disk = (fs.capacity(dir).await.ok(), fs.available(dir).await.ok());
    let conf = fs.read(setup.conf_path(), FILE_BYTES_MAX).await.ok();
    let hex = |byte: &u8| format!("{byte:02x}");
    let conf_sha256 = conf.map(|bytes| Sha256::digest(bytes).iter().map(hex).collect());
    let (raft, phase) = (controller.raft().status(), controller.raft().membership_phase());
    let mut voter_names: Vec<_> = raft.voters.iter().map(|id| controller.name_of(*id)).collect();
    voter_names.sort();
    let role = role_name(&raft);
    let names_max = if may_see_nodes(controller, uid) { NAMES_MAX } else { 0 };
    let replica = controller.locked();
    let cluster = replica.cluster();
    // State written by an older release has no controller list, which counts as settled.
    let is_due = |one: &ControllerConf| one.left == raft.voters.contains(&one.id);
    let changing_members =
        phase != MembershipPhase::Stable || cluster.settings().controllers.iter().any(is_due);
    ControllerStatus {
        daemon,
        id: raft.id,
        role: role.to_owned(),
        term: raft.term,
        epoch: cluster.epoch(),
        cluster_version: cluster.version(),
        voters: raft.voters,
        voter_names,
        joint: phase == MembershipPhase::Joint,
        changing_members,
        conf_sha256,
        controllers: admin::controllers(&setup.conf(), Some(&setup.flurm())),
        last_log: raft.last_log.unwrap_or(0),
        applied: raft.applied.unwrap_or(0),
        data_bytes,
        disk_bytes: disk.0,
        disk_free_bytes: disk.1,
        digest: controller.local().digests.last_check(),
        awaited_nodes: cluster.awaited_nodes().len(),
        awaited_names: cluster.awaited_nodes().take(names_max).map(ToString::to_string).collect(),
    }
}

pub(super) fn daemons<E: Env>(
    controller: &Controller<E>,
    uid: u32,
) -> Result<DaemonList, AdminError> {
    if !may_see_nodes(controller, uid) {
        return Err(AdminError::NodesHidden);
    }
    let (conf, cluster) = (controller.setup().conf(), controller.cluster());
    // An empty list would let `flurm upgrade finalize` skip the nodes' versions.
    if !cluster.is_configured() {
        return Err(AdminError::NoState);
    }
    let nodes = cluster.nodes().filter(|node| node.base != NodeBase::Future);
    let is_present = |node: &&Node| node.facts.is_some() && node.is_responding() && !node.is_away();
    let (present, absent): (Vec<&Node>, Vec<&Node>) = nodes.partition(is_present);
    let (slurmd, present): (Vec<&Node>, Vec<&Node>) =
        present.into_iter().partition(|node| flurm_ctld::slurmd::release_of(node).is_some());
    let of_node = |node: &Node| Endpoint {
        name: node.conf.name.to_string(),
        host: node.conf.address.clone(),
        port: node.conf.port,
    };
    let is_external = cluster.settings().recording.storage == Storage::External;
    let hosts = ["AccountingStorageBackupHost", "AccountingStorageHost"].map(|key| conf.text(key));
    let of_storage = |host: &str| Endpoint {
        name: host.to_owned(),
        host: host.to_owned(),
        port: flurm_ctld::accounting::storage_port(&conf),
    };
    let daemons = Daemons {
        nodes: present.into_iter().map(of_node).collect(),
        absent_nodes: absent.iter().map(|node| node.conf.name.to_string()).collect(),
        storage: hosts
            .into_iter()
            .filter(|it| is_external && !it.is_empty())
            .map(of_storage)
            .collect(),
    };
    let slurmd_nodes = slurmd.iter().map(|node| node.conf.name.to_string()).collect();
    Ok(DaemonList { daemons, slurmd_nodes })
}
