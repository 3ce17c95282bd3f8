//! Sends a client to the cluster that controls its job.

use flurm_base::slurm::signal::SIGKILL;
use flurm_base::{JobId, Time};
use flurm_model::{
    Cluster, Errno, FederationAct, Operation, Refusal, Stage, member_bit, origin_of,
};
use flurm_wire::dbd::Reroute;
use flurm_wire::messages::{JobStepKill, kill_flags};
use flurm_wire::records::JobDesc;
use flurm_wire::{Message, StepId};

use super::view::cluster_record;
use crate::action::Action;
use crate::job::target::Target;
use crate::job::update::target_of;
use crate::request::ReplyKind;
use crate::requests::table::federated;

/// The kinds of request that are routed differently.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Any cluster that has the job accepts it, and passes it on.
    Cancel,
    /// For the cluster that runs the job, or else its origin.
    Requeue,
    /// For the cluster that runs or ran the job, or else its origin.
    Control,
    /// For the origin.
    RemoveSibling,
}

pub(crate) fn kind_of(kill: &JobStepKill) -> Kind {
    let is_whole = kill.flags & (kill_flags::BATCH | kill_flags::STEPS_ONLY) == 0;
    match kill.sibling.as_deref() {
        Some(name) if !name.is_empty() => Kind::RemoveSibling,
        _ if kill.signal == SIGKILL && is_whole => Kind::Cancel,
        _ => Kind::Control,
    }
}

/// The job that a request names in a job ID expression, or else by number.
pub(crate) fn named(text: &Option<String>, id: StepId, kind: Kind) -> Option<(JobId, Kind)> {
    let job = match text.as_deref() {
        // Task IDs are for the other cluster's `MaxArraySize` to limit.
        Some(text) if !text.is_empty() => {
            JobId(text.trim().split(['_', '+']).next()?.parse().ok()?)
        }
        _ => Target::of(id).job(),
    };
    Some((job, kind))
}

pub(crate) fn control(id: StepId) -> Option<(JobId, Kind)> {
    Some((JobId(id.job_id), Kind::Control))
}

pub(crate) fn updated(desc: &JobDesc, cluster: &Cluster) -> Option<(JobId, Kind)> {
    Some((target_of(desc, cluster).ok()?.job(), Kind::Control))
}

/// The other cluster that must answer a request, if there is one.
fn destination(cluster: &Cluster, id: JobId, kind: Kind) -> Option<u8> {
    let (job, origin) = (cluster.job(id), origin_of(id));
    let Some(peer) = cluster.peer(origin) else {
        let is_open = job.is_some_and(|job| !job.base.is_terminal());
        let needs_holder = is_open && matches!(kind, Kind::Requeue | Kind::Control);
        return cluster.remote_holder(id).filter(|_| needs_holder);
    };
    let is_local = match cluster.federated(id).and_then(|record| record.stage()) {
        None => job.is_some(),
        Some(_) if kind == Kind::RemoveSibling || job.is_none() => false,
        Some(Stage::Granted(_) | Stage::Started(_)) => true,
        Some(Stage::Ended(_)) => kind != Kind::Requeue,
        Some(_) => kind == Kind::Cancel && peer.is_down,
    };
    (!is_local).then_some(origin)
}

/// Whether a request is about a copy that this cluster and its origin may each take for the other's,
/// until a message between them arrives.
pub fn is_in_transit(message: &Message, cluster: &Cluster) -> bool {
    let Some((id, kind)) = cluster.federation().and_then(|_| federated(message, cluster)) else {
        return false;
    };
    let is_unsettled = match cluster.federated(id).and_then(|record| record.stage()) {
        None | Some(Stage::Offered) => false,
        Some(Stage::Requested) => true,
        Some(_) => cluster.awaits_origin(id),
    };
    let origin = destination(cluster, id, kind).and_then(|member| cluster.peer(member));
    is_unsettled && kind != Kind::Cancel && origin.is_some_and(|peer| !peer.is_down)
}

/// The reply to a request about a job that another cluster controls.
pub fn reroute(message: &Message, release: u16, cluster: &Cluster) -> Option<Message> {
    let federation = cluster.federation()?;
    let (id, kind) = federated(message, cluster)?;
    let member = destination(cluster, id, kind)?;
    let record = cluster_record(cluster, federation, member, release);
    let is_up = cluster.peer(member).is_some_and(|peer| !peer.is_down);
    let Some(record) = record.filter(|record| is_up && record.control_port != 0) else {
        let name = federation.names(member_bit(member));
        let text = format!("job {id} is controlled by cluster {name}, which is unreachable");
        return Some(Refusal::new(Errno::ESLURM_FED_JOB_LOCK, text).into());
    };
    let reroute = Reroute { working_cluster_rec: Some(record), stepmgr: None };
    Some(Message::ResponseSlurmRerouteMsg(Box::new(reroute)))
}

/// Handles `scancel --sibling`, for a job that the caller may modify.
pub(crate) fn remove_sibling(kill: &JobStepKill, job: JobId, now: Time) -> Option<Action> {
    let cluster = kill.sibling.clone().filter(|name| !name.is_empty())?;
    let act = Box::new(FederationAct::RemoveSibling { job, cluster });
    Some(Action::Propose(Box::new(Operation::OfFederation { act }.at(now)), ReplyKind::Code))
}

/// Adds the `--clusters` of a submission or update to the command that it has led to.
pub(crate) fn with_clusters(message: &Message, operation: &mut Operation, cluster: &Cluster) {
    let (Message::RequestSubmitBatchJob(desc)
    | Message::RequestResourceAllocation(desc)
    | Message::RequestUpdateJob(desc)) = message
    else {
        return;
    };
    if let Some(clusters) = desc.clusters.as_deref().filter(|_| cluster.federation().is_some()) {
        operation.set_clusters(clusters.to_owned());
    }
}
