//! A snapshot that follows the cluster in time proportional to the changed nodes, for replays.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::{JobId, Time};
use flurm_model::shape::allocation::cpus_least;
use flurm_model::{Cluster, Event, Job, Limit, NodeName};

use super::build::{CopiedNodes, ENDING, add_leaves, job_views, node_view, schedulable};
use crate::pass::starts::Scratch;
use crate::{Licenses, NodeView, Snapshot};

/// The configuration and the reservations must stay the same.
pub(crate) struct IncrementalSnapshot {
    snapshot: Snapshot,
    scratch: Scratch,
    /// An upper bound on the free CPUs of the snapshot's nodes.
    cpus_free: u64,
    positions: BTreeMap<NodeName, usize>,
    changed_nodes: BTreeSet<usize>,
    changed_jobs: BTreeSet<JobId>,
    /// Whether a job affects only the views of its own nodes. Otherwise all are rebuilt each time.
    is_local: bool,
}

impl IncrementalSnapshot {
    pub(crate) fn new(cluster: &Cluster, now: Time) -> Self {
        let snapshot = Snapshot::of(cluster, now);
        let has_quota = |conf: &flurm_model::PartitionConf| {
            [conf.cpus_per_node_max, conf.cpus_per_socket_max] != [Limit::Unlimited; 2]
        };
        let is_local = snapshot.room.ranks.is_off()
            && snapshot
                .nodes
                .first()
                .and_then(|it| it.room.as_ref())
                .is_none_or(|it| it.filters.is_none())
            && !cluster.fabrics().all().any(|fabric| fabric.has_blocks())
            && !cluster.partitions().any(|it| has_quota(&it.conf) || it.conf.rows_max() > 1);
        Self {
            scratch: Scratch { nodes: snapshot.nodes.clone(), ..Scratch::default() },
            cpus_free: snapshot.nodes.iter().map(cpus_free).sum(),
            positions: snapshot.nodes.iter().map(|node| node.name.clone()).zip(0..).collect(),
            changed_nodes: BTreeSet::new(),
            changed_jobs: BTreeSet::new(),
            is_local,
            snapshot,
        }
    }

    /// Notes the effects of a command.
    pub(crate) fn note(&mut self, events: &[Event]) {
        for event in events {
            if let Event::NodeChanged(name) = event {
                self.note_node(name);
            } else if let Event::JobStarted(job, _) | Event::JobEnding(job, _) = event {
                self.changed_jobs.insert(*job);
            }
        }
    }

    /// Notes a node whose view or copy has changed.
    pub(crate) fn note_node(&mut self, name: &NodeName) {
        self.changed_nodes.extend(self.positions.get(name));
    }

    /// Returns what [`Snapshot::of`] would; `None` if too few CPUs are free for any pending job.
    pub(crate) fn current(
        &mut self,
        cluster: &Cluster,
        now: Time,
    ) -> Option<(&Snapshot, &mut Scratch)> {
        if self.is_local {
            self.update_nodes(cluster);
            // Another partition may change the request.
            let may_fit =
                |job: &Job| job.partitions.len() > 1 || cpus_least(&job.spec) <= self.cpus_free;
            cluster.pending().any(may_fit).then_some(())?;
            self.update_leaves(cluster, now);
            self.snapshot.now = now;
            self.snapshot.licenses = Licenses::of(cluster, now);
            self.snapshot.pending = job_views(cluster, now, schedulable(cluster));
        } else {
            self.snapshot = Snapshot::of(cluster, now);
            self.scratch = Scratch { nodes: self.snapshot.nodes.clone(), ..Scratch::default() };
            (self.changed_nodes, self.changed_jobs) = Default::default();
        }
        Some((&self.snapshot, &mut self.scratch))
    }

    fn update_nodes(&mut self, cluster: &Cluster) {
        for at in std::mem::take(&mut self.changed_nodes) {
            let old = &mut self.snapshot.nodes[at];
            let Some(node) = cluster.node(&old.name) else { continue };
            let mut view = node_view(cluster, node, CopiedNodes::All);
            view.way_up = Arc::clone(&old.way_up);
            if let Some(fabrics) = old.room.as_ref().and_then(|room| room.fabrics.clone())
                && let Some(room) = &mut view.room
            {
                Arc::make_mut(room).fabrics = Some(fabrics);
            }
            self.cpus_free = self.cpus_free - cpus_free(old) + cpus_free(&view);
            self.scratch.nodes[at] = view.clone();
            *old = view;
        }
    }

    fn update_leaves(&mut self, cluster: &Cluster, now: Time) {
        let mut changed = std::mem::take(&mut self.changed_jobs);
        if self.snapshot.planned_max == 0 {
            return;
        }
        let leaves = &mut self.snapshot.leaves;
        for of_job in leaves.chunk_by(|one, other| one.job == other.job) {
            // The release of a job that is ending moves with the time.
            changed.extend((of_job[0].at <= now + ENDING).then_some(of_job[0].job));
        }
        if changed.is_empty() {
            return;
        }
        let mut last = None;
        leaves.retain(|leave| {
            let known = last.filter(|(job, _)| *job == leave.job);
            last.insert(known.unwrap_or_else(|| (leave.job, !changed.contains(&leave.job)))).1
        });
        let jobs = Vec::from_iter(changed.iter().filter_map(|id| cluster.job(*id)));
        add_leaves(leaves, cluster, now, |name| self.positions.get(name).copied(), &jobs);
    }
}

fn cpus_free(node: &NodeView) -> u64 {
    if node.is_full(1) { 0 } else { u64::from(node.cpus_free(1) + node.cpus_kept) }
}
