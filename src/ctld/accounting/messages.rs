//! Converts outbox records to the messages that slurmctld would send.

use flurm_base::{BitSet, Time, hostlist};
use flurm_model::{NodeName, NodeRecord, Record, ReservationChange, ReservationRecord};
use flurm_wire::dbd::{self, ClusterTres, Listing, NodeState, Tres};
use flurm_wire::{DbdMessage, NO_VAL, UnixTime};

use super::{Ids, job_messages};

/// `NodeState::new_state` of a node that is out of service, and of one that has returned.
const NODE_DOWN: u16 = 1;
const NODE_UP: u16 = 2;

/// The storage that messages are made for.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    /// `ClusterName`.
    pub cluster: &'a str,
    /// Its IDs.
    pub ids: &'a Ids,
    /// `AccountingStoreFlags`.
    pub flags: u32,
    /// Whether `JobAcctGatherType` is set.
    pub has_usage: bool,
    /// Whether it takes the controller's record indexes. slurmdbd before 24.11 assigns its own, and
    /// finds a record by job ID and submit time.
    pub takes_indexes: bool,
}

/// Returns the messages of a record; none for the records that concern only the catalog.
pub fn messages(record: &Record, target: &Target<'_>) -> Vec<DbdMessage> {
    match record {
        Record::Registered { .. } | Record::Import(..) | Record::Write(_) => Vec::new(),
        Record::Resources { at, nodes, tres } => vec![DbdMessage::DbdClusterTres(ClusterTres {
            cluster_nodes: Some(hostlist::compress(nodes.iter().map(NodeName::as_str))),
            event_time: (*at).into(),
            tres_str: target.ids.tres_text(&target.ids.with_zeros(tres)),
        })],
        Record::Node(node) => vec![node_state(node, target)],
        Record::Reservation(record) => vec![reservation(record, target)],
        Record::Job(job, details) => job_messages::job(job, details.as_ref(), target),
        Record::Script { digests, batch } => vec![job_messages::script(digests, batch)],
        Record::Suspension { key, at, suspended } => {
            vec![job_messages::suspension(key, *at, *suspended, target)]
        }
        Record::Resized { key, start, end } => {
            vec![job_messages::resized(key, *start, *end, target)]
        }
        Record::StepStart(step, frequency) => {
            vec![job_messages::step_start(step, *frequency, target)]
        }
        Record::StepEnd(step) => vec![job_messages::step_end(step, target)],
    }
}

/// Like [`messages`], with the entry's [`flurm_model::Outbox::killer`].
pub fn entry_messages(
    record: &Record,
    killer: Option<u32>,
    target: &Target<'_>,
) -> Vec<DbdMessage> {
    let mut all = messages(record, target);
    if let (Some(uid), [DbdMessage::DbdStepComplete(step)]) = (killer, all.as_mut_slice()) {
        step.req_uid = uid;
    }
    all
}

/// Returns the request that adds those of the TRES `names` that the storage lacks, if any.
pub fn tres_to_add(names: &[String], ids: &Ids) -> Option<DbdMessage> {
    let record = |name: &String| {
        let (kind, name) =
            name.split_once('/').map_or((&**name, None), |(kind, name)| (kind, Some(name)));
        Tres { r#type: Some(kind.to_owned()), name: name.map(str::to_owned), ..Tres::default() }
    };
    let records: Vec<Tres> = names.iter().filter(|name| !ids.has_tres(name)).map(record).collect();
    (!records.is_empty())
        .then_some(DbdMessage::DbdAddTres(Listing { records: Some(records), return_code: 0 }))
}

/// A hostlist and the node indexes, such as `n[1-2]` and `0-1`; `None` for no nodes.
pub(super) fn node_lists(nodes: &[(NodeName, u32)]) -> (Option<String>, Option<String>) {
    if nodes.is_empty() {
        return (None, None);
    }
    let indexes: BitSet = nodes.iter().map(|(_, index)| *index as usize).collect();
    (
        Some(hostlist::compress(nodes.iter().map(|(name, _)| name.as_str()))),
        Some(indexes.to_string()),
    )
}

fn node_state(node: &NodeRecord, target: &Target<'_>) -> DbdMessage {
    let is_down = node.down.is_some();
    DbdMessage::DbdNodeState(Box::new(NodeState {
        hostlist: Some(node.node.to_string()),
        reason: is_down.then(|| node.reason.clone()),
        reason_uid: if is_down { node.reason_uid } else { NO_VAL },
        new_state: if is_down { NODE_DOWN } else { NODE_UP },
        event_time: node.at.into(),
        state: node.down.unwrap_or(0),
        tres_str: target.ids.tres_text(&node.tres).filter(|_| is_down),
        ..NodeState::default()
    }))
}

fn reservation(record: &ReservationRecord, target: &Target<'_>) -> DbdMessage {
    let (nodes, node_inx) = node_lists(&record.nodes);
    let with_previous = |previous: Option<Time>| {
        Box::new(dbd::ReservationRecord {
            assocs: target.ids.of_reservation(&record.users, &record.accounts),
            cluster: Some(target.cluster.to_owned()),
            comment: record.comment.clone(),
            flags: record.flags,
            id: record.id,
            name: Some(record.name.clone()),
            nodes,
            node_inx,
            time_end: record.end.into(),
            time_start: record.start.into(),
            time_start_prev: previous.map_or(UnixTime(0), Into::into),
            tres_str: target.ids.tres_text(&record.tres),
            ..dbd::ReservationRecord::default()
        })
    };
    match record.change {
        ReservationChange::Created => DbdMessage::DbdAddResv(with_previous(None)),
        ReservationChange::Changed(start) => DbdMessage::DbdModifyResv(with_previous(Some(start))),
        ReservationChange::Deleted(at) => DbdMessage::DbdRemoveResv(with_previous(Some(at))),
    }
}
