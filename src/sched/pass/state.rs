//! Working state of a scheduling pass: records starts and pending reasons, and yields the plan.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use flurm_base::{JobId, Span, Time};
use flurm_model::{Amounts, Hold, LimitUsage, Reason, Sharing, Start, Tenants};

use crate::backfill::plan::Ahead;
use crate::backfill::timeline::Placed;
use crate::pass::placement::Candidates;
use crate::pass::plan::{Explanation, Plan};
use crate::pass::quota::Quotas;
use crate::preempt::requests::Asking;
use crate::preempt::victims::Preempt;
use crate::{JobView, NodeView, PartitionView, Snapshot};

/// Whether a job shares its nodes with jobs of its own user only: it or its partition says so.
pub(crate) fn keeps_others_off(job: &JobView, partition: &PartitionView) -> bool {
    job.spec.sharing.is_some_and(Sharing::keeps_others_off) || partition.conf.exclusive_user
}

/// Whether any job keeps other users off its nodes, or would.
fn is_closed(snapshot: &Snapshot) -> bool {
    let closed = |node: &NodeView| matches!(node.tenants, Tenants::One { closed: true, .. });
    snapshot.nodes.iter().any(closed)
        || snapshot.partitions.iter().any(|partition| partition.conf.exclusive_user)
        || snapshot
            .pending
            .iter()
            .any(|job| job.spec.sharing.is_some_and(Sharing::keeps_others_off))
}

/// What a pass knows so far.
pub(crate) struct Pass<'a> {
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) nodes: Vec<NodeView>,
    pub(crate) licenses: crate::Licenses,
    pub(crate) ledger: Option<LimitUsage<'a>>,
    /// What partitions may have of each node.
    pub(super) quotas: Quotas<'a>,
    /// Users decide about nodes.
    pub(super) is_closed: bool,
    /// The same nodes with nothing on them.
    pub(super) vacant: Vec<NodeView>,
    /// How many tasks of each job start; a job is one.
    pub(crate) started: BTreeMap<JobId, u32>,
    /// Partitions in which somebody waits for room, and who was first.
    pub(crate) blocked: BTreeMap<&'a str, JobId>,
    pub(super) reserved: BTreeSet<usize>,
    pub(crate) candidates: BTreeMap<&'a str, Candidates>,
    /// How many times a node became full in this pass.
    pub(crate) filled: usize,
    pub(crate) starts: Vec<Start>,
    /// The rest of the queue was not looked at.
    pub(crate) is_cut: bool,
    pub(crate) reasons: BTreeMap<JobId, (Reason, String)>,
    pub(super) usable: BTreeMap<&'a str, Rc<Vec<usize>>>,
    /// What is planned ahead; `None` without backfill.
    pub(crate) ahead: Option<Ahead<'a>>,
    /// Starts are planned for then or later.
    pub(crate) planned_from: Time,
    /// Heterogeneous jobs that were looked at, by their leaders.
    pub(crate) together: BTreeSet<JobId>,
    /// Nodes of the other components of the one that is looked at: each has its own.
    pub(crate) apart: BTreeSet<usize>,
    /// Who may have to make room.
    pub(super) asking: Asking<'a>,
    pub(super) preempt: Option<Preempt>,
    /// Jobs for which room is being made.
    pub(super) awaited: BTreeSet<JobId>,
    /// A job starts where others stand aside.
    pub(super) stands_over: bool,
}

impl<'a> Pass<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, ledger: Option<LimitUsage<'a>>) -> Self {
        let mut vacant = snapshot.nodes.clone();
        vacant.iter_mut().for_each(NodeView::vacate);
        Self {
            snapshot,
            nodes: snapshot.nodes.clone(),
            licenses: snapshot.licenses.clone(),
            asking: Asking::new(snapshot, &ledger),
            ledger,
            quotas: Quotas::new(snapshot),
            is_closed: is_closed(snapshot),
            vacant,
            started: BTreeMap::new(),
            blocked: BTreeMap::new(),
            reserved: BTreeSet::new(),
            candidates: BTreeMap::new(),
            filled: 0,
            starts: Vec::new(),
            is_cut: false,
            reasons: BTreeMap::new(),
            usable: BTreeMap::new(),
            ahead: (snapshot.planned_max > 0).then(|| Ahead::new(snapshot)),
            preempt: None,
            awaited: BTreeSet::new(),
            stands_over: false,
            planned_from: snapshot.now,
            together: BTreeSet::new(),
            apart: BTreeSet::new(),
        }
    }

    pub(crate) fn start(
        &mut self,
        job: &JobView,
        partition: &PartitionView,
        placed: Placed,
        length: Span,
    ) {
        if let Some(ledger) = &mut self.ledger {
            let amounts = Amounts::placed(&job.spec, placed.iter().map(|(_, part)| part));
            ledger.start(&job.spec, &partition.conf.name, amounts, job.time_limit);
        }
        self.quotas.start(partition, &placed);
        let user = (job.spec.tenant(), keeps_others_off(job, partition));
        if let Some(ahead) = &mut self.ahead {
            ahead.start(job.id, &placed, length, user);
        }
        self.asking.start(&placed);
        for (at, part) in &placed {
            let node = &mut self.nodes[*at];
            node.start(&job.spec, part);
            node.tenants = node.tenants.with(user.0, user.1);
            self.filled += usize::from(node.is_full(1));
            let planted = flurm_base::planted::is("model_grants_more_than_a_node_has");
            let over = node.cpus_used > node.cpus + node.cpus_kept && !part.shared;
            assert!(!over || planted, "a node was given out twice");
        }
        let started = self.started.entry(job.id).or_default();
        *started += 1;
        if *started >= job.tasks {
            // It waited in another partition or reservation, and does no longer.
            self.blocked.retain(|_, first| *first != job.id);
        }
        self.reasons.remove(&job.id);
        self.starts.push(Start {
            job: job.id,
            attempt: job.attempt,
            partition: partition.conf.name.clone(),
            placements: placed.into_iter().map(|(_, part)| part).collect(),
            time_limit: None,
        });
    }

    /// The first reason counts: a job in several partitions is explained by the best of them.
    pub(crate) fn explain(&mut self, job: &JobView, reason: Reason, text: String) {
        self.reasons.entry(job.id).or_insert((reason, text));
    }

    pub(super) fn finish(mut self) -> Plan {
        let mut waiting = Vec::with_capacity(self.snapshot.pending.len());
        let waits = |job: &&JobView| self.started.get(&job.id).is_none_or(|one| *one < job.tasks);
        let waiting_jobs: Vec<&JobView> = self.snapshot.pending.iter().filter(waits).collect();
        for job in waiting_jobs {
            let (reason, text) = match self.reasons.remove(&job.id) {
                Some(why) => why,
                None if self.is_cut => continue,
                None => (Reason::PartitionConfig, String::from("it has no partition left")),
            };
            let is_news = reason != job.reason && job.hold == Hold::None;
            waiting.push(Explanation { job: job.id, reason, text, is_news });
        }
        let planned = self.ahead.map(|ahead| ahead.planned(&self.nodes)).unwrap_or_default();
        let room = self.snapshot.room.again_at.filter(|_| !waiting.is_empty());
        let again_at = room.into_iter().chain(self.snapshot.switch_waits()).min();
        let (starts, preempt, awaited) = (self.starts, self.preempt, self.awaited);
        Plan { starts, waiting, planned, preempt, again_at, awaited }
    }
}
