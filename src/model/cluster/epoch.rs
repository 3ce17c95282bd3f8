//! Epochs: the history of a cluster since it was created, cleared, restored or recovered.
//!
//! Nodes and clients may have seen a later state than an epoch begins with. Its orders therefore
//! outrank all earlier ones, it skips job IDs, and it starts no job until the nodes have ended the
//! attempts that it does not know.

use std::collections::BTreeMap;

use flurm_base::{JobId, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Context;
use crate::{Cluster, Command, ControllerConf, Event, Node, NodeBase, NodeName, Operation};

/// Job IDs that are skipped for each day, or part of one, since the state last changed.
pub const JOB_IDS_SKIPPED_PER_DAY: u64 = 1_000_000;
/// Width of the Raft term in the term of an order.
const TERM_BITS: u32 = 32;
const DAY_SECONDS: u64 = 86_400;

/// The parameters of a new epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewEpoch {
    /// The next job ID; `None` keeps it.
    pub job_id_next: Option<u32>,
    /// The controllers that are to form the cluster.
    pub controllers: Vec<ControllerConf>,
}

/// The current epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Epoch {
    /// The Unix time at which it began, but above that of its predecessor. 0 in older formats.
    number: u32,
    /// Nodes that may run unknown attempts, and whether each has registered in this epoch.
    awaited: BTreeMap<NodeName, bool>,
}

fn is_in_service(node: &Node) -> bool {
    node.base == NodeBase::Up && !node.is_away() && !node.is_external()
}

impl Cluster {
    /// The number of the current epoch.
    pub fn epoch(&self) -> u32 {
        self.epoch.number
    }

    /// The term that orders to nodes carry while a leader has Raft term `term`.
    pub fn order_term(&self, term: u64) -> u64 {
        u64::from(self.epoch.number) << TERM_BITS | term & ((1 << TERM_BITS) - 1)
    }

    /// The nodes that must register, and end unknown attempts, before any job starts.
    pub fn awaited_nodes(&self) -> impl ExactSizeIterator<Item = &NodeName> {
        self.epoch.awaited.keys()
    }

    /// Whether a node has yet to register in this epoch.
    pub fn awaits_registration(&self, node: &str) -> bool {
        self.epoch.awaited.get(node) == Some(&false)
    }

    /// The first job ID beyond those that may have been issued between this state and `now`. It
    /// skips at most half of the range from `FirstJobId` to `MaxJobId`.
    pub fn job_id_after_gap(&self, now: Time) -> u32 {
        if flurm_base::planted::is("model_recovery_reuses_job_ids") {
            return self.job_id_next;
        }
        let first = self.settings.job_id_first.max(1);
        let range = u64::from(self.settings.job_id_max.saturating_sub(first)) + 1;
        let days =
            now.since(self.updated.jobs.max(self.updated.config)).as_secs() / DAY_SECONDS + 1;
        let skipped = days.saturating_mul(JOB_IDS_SKIPPED_PER_DAY).min(range / 2);
        let offset = (u64::from(self.job_id_next.saturating_sub(first)) + skipped) % range;
        first + u32::try_from(offset).expect("within the range of job IDs")
    }

    /// The state after `flurmctld -c`: no configuration and no jobs. As in Slurm, job IDs continue
    /// and accounting records are kept.
    pub fn cleared(&self) -> Self {
        Self {
            job_id_next: self.job_id_next,
            attempt_last: self.attempt_last,
            tracker: self.tracker.outboxes_only(),
            epoch: Epoch { number: self.epoch.number, ..Epoch::default() }.into(),
            ..Self::default()
        }
    }

    pub(crate) fn begin_cluster_epoch(&mut self, cx: &mut Context<'_>, new: &NewEpoch) {
        let now = u32::try_from(cx.at.secs().max(0)).unwrap_or(u32::MAX);
        self.epoch.number = now.max(self.epoch.number.saturating_add(1));
        let nodes = self.nodes.values().filter(|node| is_in_service(node));
        self.epoch.awaited = nodes.map(|node| (node.conf.name.clone(), false)).collect();
        self.job_id_next = new.job_id_next.unwrap_or(self.job_id_next);
        self.settings.controllers.clone_from(&new.controllers);
        self.begin_federation_epoch(cx);
        // A node that has run a pending attempt in the lost history would refuse it.
        let pending = self.pending().chain(self.revoked_pending());
        for id in pending.map(|job| job.id).collect::<Vec<JobId>>() {
            let attempt = self.next_attempt(cx.at);
            self.change_job(cx.at, id, |job, _| job.attempt = attempt);
            self.tracker.rename_attempt(id, attempt);
            cx.events.push(Event::JobChanged(id));
        }
        self.fail_federated_launches(cx);
    }

    /// Stops waiting for nodes that have registered and are clean, or have left service.
    pub(crate) fn update_awaited(&mut self, command: &Command, events: &[Event]) {
        if self.epoch.awaited.is_empty() {
            return;
        }
        let registered = match &command.operation {
            Operation::NodeRegistered { node, .. } => Some(node),
            _ => None,
        };
        let changed = events.iter().filter_map(|event| match event {
            Event::NodeChanged(name) | Event::NodeRemoved(name) => Some(name),
            _ => None,
        });
        for name in registered.into_iter().chain(changed) {
            let Some(has_registered) = self.epoch.awaited.get_mut(name) else { continue };
            *has_registered |= registered == Some(name);
            let node = self.nodes.get(name).filter(|node| is_in_service(node));
            if node.is_none_or(|node| *has_registered && node.orphans.is_empty()) {
                self.epoch.awaited.remove(name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use flurm_base::Span;

    use super::*;
    use crate::test_support::{Fixture, config, facts, name};
    use crate::{ClusterAct, NodeStateChange};

    fn begin(fixture: &mut Fixture) {
        let act = ClusterAct::BeginEpoch(NewEpoch::default());
        fixture.apply(&Operation::OfCluster { act }.at(fixture.now));
    }

    #[test]
    fn orders_of_a_new_epoch_outrank_every_earlier_term() {
        let mut fixture = Fixture::new(1);
        assert_eq!(fixture.cluster.order_term(7), 7);
        for _ in 0..2 {
            let before = fixture.cluster.order_term(4_000_000_000);
            begin(&mut fixture);
            assert!(fixture.cluster.order_term(1) > before);
        }
    }

    #[test]
    fn a_node_is_awaited_until_it_is_clean_or_down() {
        let mut fixture = Fixture::new(3);
        let job = fixture.submits();
        let attempt = fixture.cluster.job(job).unwrap().attempt;
        begin(&mut fixture);
        assert!(fixture.cluster.job(job).unwrap().attempt > attempt);
        fixture.registers_with("n1", facts(), &[]);
        fixture.registers_with("n2", facts(), &[(job, attempt)]);
        fixture.operator("n3", NodeStateChange::Down);
        assert!(fixture.cluster.awaited_nodes().eq([&name("n2")]));
        fixture.apply(
            &Operation::EpilogComplete { job, attempt, node: name("n2"), rc: 0 }.at(fixture.now),
        );
        assert_eq!(fixture.cluster.awaited_nodes().len(), 0);
    }

    #[test]
    fn the_gap_in_job_ids_grows_with_the_age_of_the_state() {
        let mut fixture = Fixture::new(1);
        fixture.submits();
        assert_eq!(fixture.cluster.job_id_after_gap(fixture.now), 1_000_002);
        assert_eq!(
            fixture.cluster.job_id_after_gap(fixture.now + Span::secs(2 * DAY_SECONDS)),
            3_000_002
        );
        let mut small = config(1);
        small.settings.job_id_max = 100;
        fixture.configure(small);
        assert_eq!(fixture.cluster.job_id_after_gap(fixture.now), 52);
    }

    #[test]
    fn clearing_drops_jobs_and_continues_their_ids() {
        let mut fixture = Fixture::new(1);
        fixture.submits();
        fixture.cluster = fixture.cluster.cleared();
        fixture.configure(config(1));
        assert_eq!((fixture.cluster.jobs_count(), fixture.cluster.job_id_next()), (0, 2));
    }
}
