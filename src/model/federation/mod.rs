//! Federation: jobs that several clusters may run, and the grant that lets only one of them.
//!
//! docs/decisions/federation.md describes the protocol.

pub(crate) mod exchange;
pub(crate) mod membership;
mod origin;
mod receive;
pub(crate) mod record;
mod sibling;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Shared, Time};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use self::exchange::{JobBatch, Position};
use self::membership::{Federation, origin_of};
use self::record::{FederatedJob, Role};
use crate::cluster::apply::{Context, Events, Outcome};
use crate::{Cluster, Event, Launch, Question, Reply};

/// A change of the federation's state. Stored: append new variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FederationAct {
    /// Sets the membership that the accounting storage has; `None` leaves the federation.
    Membership(Option<Federation>),
    /// Applies a peer's batch, whose offers have passed admission.
    Receive {
        /// The sender.
        peer: u8,
        /// Its records.
        batch: JobBatch,
    },
    /// Records whether a peer answers, and where.
    Link {
        /// The peer.
        peer: u8,
        /// Its controllers; `None` if it is unreachable.
        controllers: Option<Vec<(String, u16)>>,
    },
    /// Returns grants that were not used, by job and generation.
    ReturnGrants(Vec<(JobId, u32)>),
    /// Applies a peer's answers about dependencies.
    Answers {
        /// The peer.
        peer: u8,
        /// Each question, and the same with its result.
        answers: Vec<(Question, Question)>,
    },
    /// Withdraws a pending job from one cluster (`scancel --sibling`).
    RemoveSibling {
        /// The job.
        job: JobId,
        /// The cluster's name.
        cluster: String,
    },
}

/// This cluster's knowledge of another member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// How far its records have been applied.
    pub position: Position,
    /// The highest counter of an applied batch.
    seen: u64,
    /// Its counter when its records were last read from the beginning.
    base: u64,
    /// How far it has applied this cluster's records.
    acknowledged: u64,
    /// Whether calls to it fail.
    pub is_down: bool,
    /// Hosts and ports of its controllers, as it last named them.
    pub controllers: Vec<(String, u16)>,
}

/// The federation's part of the replicated state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    membership: Shared<Option<Federation>>,
    /// The epoch and the counter that stamps changed records.
    clock: Position,
    /// The highest stamp of a purged origin record.
    floor: u64,
    /// Peers that have not reported since a recovery.
    awaited: u64,
    peers: Shared<BTreeMap<u8, Peer>>,
    records: OrdMap<JobId, FederatedJob>,
    /// The published records by stamp.
    changes: OrdMap<u64, JobId>,
    /// Copies that may start, and since when.
    granted: OrdMap<JobId, Time>,
    /// Number of records of other clusters' jobs that have not started.
    offered: u32,
    /// For a job that waits as a singleton, the peers that have no job in its way.
    pub(crate) singletons: OrdMap<JobId, u64>,
}

impl State {
    /// Stores a record. One that is `published` gets the next stamp.
    fn put(&mut self, id: JobId, mut record: FederatedJob, published: bool) {
        record.changed = self.take(id).map_or(0, |earlier| earlier.changed);
        if published {
            self.clock.cursor += 1;
            record.changed = self.clock.cursor;
        }
        if record.changed != 0 {
            self.changes.insert(record.changed, id);
        }
        if let Some(since) = record.granted_since() {
            self.granted.insert(id, since);
        }
        self.offered += u32::from(record.is_unstarted_copy());
        self.records.insert(id, record);
    }

    fn take(&mut self, id: JobId) -> Option<FederatedJob> {
        let record = self.records.remove(&id)?;
        self.changes.remove(&record.changed);
        self.granted.remove(&id);
        self.offered -= u32::from(record.is_unstarted_copy());
        Some(record)
    }

    /// The jobs of origin `member` that have a record.
    fn jobs_of(&self, member: u8) -> Vec<JobId> {
        self.records.range(membership::job_ids_of(member)).map(|(id, _)| *id).collect()
    }

    fn begin_epoch(&mut self, at: Time) {
        self.clock.epoch = u64::try_from(at.micros()).unwrap_or(0).max(self.clock.epoch + 1);
    }
}

impl Cluster {
    /// The federation of which this cluster is a member.
    pub fn federation(&self) -> Option<&Federation> {
        Option::as_ref(&self.federation.membership)
    }

    /// The state of the link to another member.
    pub fn peer(&self, id: u8) -> Option<&Peer> {
        self.federation.peers.get(&id)
    }

    /// The record of a federated job.
    pub fn federated(&self, job: JobId) -> Option<&FederatedJob> {
        self.federation.records.get(&job)
    }

    /// The counter, which moves whenever there is something to send.
    pub fn federation_clock(&self) -> Position {
        self.federation.clock
    }

    /// Copies that hold a grant and have not started, with their generations.
    pub fn unused_grants(&self) -> impl Iterator<Item = (JobId, u32)> {
        self.federation.granted.keys().map(|id| (*id, self.federation.records[id].generation))
    }

    /// Whether a federated job is unfinished, or its origin does not know its end.
    pub fn has_federated_work(&self) -> bool {
        self.federation.records.keys().any(|id| {
            self.jobs.get(id).is_some_and(|job| !job.is_finished()) || self.awaits_origin(*id)
        })
    }

    /// Pending jobs that may start here later, but not at present.
    pub(crate) fn revoked_pending(&self) -> impl Iterator<Item = &crate::Job> {
        let jobs = self.federation.records.keys().filter_map(|id| self.jobs.get(id));
        jobs.filter(|job| job.is_pending_without_nodes() && !job.is_startable())
    }

    /// Whether a copy's report has yet to reach its origin.
    pub fn awaits_origin(&self, id: JobId) -> bool {
        let record = self.federated(id).filter(|record| record.stage().is_some());
        let peer = record.and_then(|_| self.peer(origin_of(id)));
        record.zip(peer).is_some_and(|(record, peer)| record.changed > peer.acknowledged)
    }

    pub(crate) fn act_on_federation(
        &mut self,
        cx: &mut Context<'_>,
        act: &FederationAct,
    ) -> Outcome {
        match act {
            FederationAct::Membership(next) => self.set_membership(cx, next.as_ref()),
            FederationAct::Receive { peer, batch } => Ok(self.receive(cx, *peer, batch)),
            FederationAct::Link { peer, controllers } => {
                Ok(self.set_link(cx, *peer, controllers.as_deref()))
            }
            FederationAct::ReturnGrants(grants) => Ok(self.return_grants(cx, grants)),
            FederationAct::Answers { peer, answers } => {
                self.apply_answers(cx, *peer, answers);
                Ok(Reply::Done)
            }
            FederationAct::RemoveSibling { job, cluster } => self.remove_sibling(cx, *job, cluster),
        }
    }

    /// Brings the records of the jobs that a command touched into line with them.
    pub(crate) fn settle_federation(&mut self, events: &mut Events) {
        if self.federation().is_none() {
            return;
        }
        let at = self.updated.jobs;
        let requeued = events.iter().filter_map(|event| match event {
            Event::JobRequeued(id, _) => Some(*id),
            _ => None,
        });
        let requeued: BTreeSet<JobId> = requeued.collect();
        for id in BTreeSet::from_iter(self.touched().iter().copied()) {
            if self.jobs.get(&id).is_none_or(|job| job.depends.is_none()) {
                self.federation.singletons.remove(&id);
            }
            match self.federated(id).map(|record| &record.role) {
                Some(Role::Origin(_)) => {
                    self.settle_origin(&mut Context::new(at, events), id, requeued.contains(&id))
                }
                Some(Role::Sibling(_)) => {
                    self.settle_copy(&mut Context::new(at, events), id, requeued.contains(&id))
                }
                None => {}
            }
        }
    }

    /// Marks a job as changed, because listings show its record.
    fn touch_federated(&mut self, cx: &mut Context<'_>, id: JobId) {
        if self.jobs.contains_key(&id) {
            self.change_job(cx.at, id, |_, _| {});
            cx.events.push(Event::JobChanged(id));
        }
    }

    /// After a recovery, grants in the state may be stale, and others may be missing.
    pub(crate) fn begin_federation_epoch(&mut self, cx: &mut Context<'_>) {
        let Some(federation) = self.federation().cloned() else { return };
        self.federation.begin_epoch(cx.at);
        for peer in federation.peers() {
            self.drop_unstarted_copies(cx, peer);
            let state = self.federation.peers.entry(peer).or_default();
            *state =
                Peer { controllers: std::mem::take(&mut state.controllers), ..Peer::default() };
            self.federation.awaited |= membership::member_bit(peer);
        }
        for id in self.federation.jobs_of(federation.own) {
            self.mark_recovered(cx, id);
        }
    }

    /// After a recovery, an unconfirmed launch is not repeated: the lost history may have requeued
    /// the job and granted it to another cluster.
    pub(crate) fn fail_federated_launches(&mut self, cx: &mut Context<'_>) {
        let jobs = self.federation.records.keys().filter_map(|id| self.jobs.get(id));
        let unconfirmed = jobs.filter(|job| matches!(job.launch, Launch::Needed { .. }));
        for id in Vec::from_iter(unconfirmed.map(|job| job.id)) {
            self.fail_launch(cx, id, 0, 0);
        }
    }

    fn touch_own_jobs(&mut self, cx: &mut Context<'_>) {
        let own = self.federation().map(|federation| self.federation.jobs_of(federation.own));
        own.into_iter().flatten().for_each(|id| self.touch_federated(cx, id));
    }
}
