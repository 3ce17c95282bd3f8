//! Working state of a scheduling pass: records starts and pending reasons, and yields the plan.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use flurm_base::{JobId, Span, Time};
use flurm_model::{Amounts, Chosen, Hold, LimitUsage, Reason, Start, Tenants};

use crate::backfill::depth::Depth;
use crate::backfill::licenses::LicenseCounts;
use crate::backfill::plan::Backfill;
use crate::backfill::timeline::Placed;
use crate::pass::blocking::Blocking;
use crate::pass::booking::Deferred;
use crate::pass::budget::Budget;
use crate::pass::head::{HeadHints, Infeasible};
use crate::pass::placement::Candidates;
use crate::pass::plan::{Explanation, Plan};
use crate::pass::quota::Quotas;
use crate::pass::starts::FreeCpus;
use crate::preempt::requests::PreemptPlanner;
use crate::preempt::victims::Preempt;
use crate::{JobView, NodeView, PartitionView, Policy, Snapshot};

/// Time after which passes go through the jobs beyond their work limit again, as for `bf_interval`.
const SWEEP_PAUSE: Span = Span::secs(30);

/// Whether the job or its partition excludes other users from the job's nodes.
pub(crate) fn is_tenant_exclusive(job: &JobView, partition: &PartitionView) -> bool {
    job.spec.is_tenant_exclusive() || partition.conf.exclusive_user
}

/// Whether any running or pending job excludes other users from its nodes.
fn is_closed(snapshot: &Snapshot) -> bool {
    let closed = |node: &NodeView| matches!(node.tenants, Tenants::One { closed: true, .. });
    snapshot.nodes.iter().any(closed)
        || snapshot.partitions.iter().any(|partition| partition.conf.exclusive_user)
        || snapshot.pending.iter().any(|job| job.spec.is_tenant_exclusive())
}

/// A copy of the nodes without allocations, which most head passes never need.
#[derive(Default)]
pub(super) struct Vacant(OnceCell<Vec<NodeView>>);

impl Vacant {
    pub(super) fn of(&self, snapshot: &Snapshot) -> &[NodeView] {
        self.0.get_or_init(|| {
            let mut nodes = snapshot.nodes.clone();
            nodes.iter_mut().for_each(NodeView::vacate);
            nodes
        })
    }
}

/// Mutable state of one pass.
pub(crate) struct Pass<'a> {
    pub(crate) snapshot: &'a Snapshot,
    pub(super) policy: &'a Policy,
    /// The jobs that backfill has tried.
    pub(super) depth: Depth<'a>,
    pub(crate) nodes: Vec<NodeView>,
    pub(crate) licenses: crate::Licenses,
    /// The free channels of `switch/nvidia_imex`.
    imex_channels: Option<usize>,
    pub(crate) ledger: Option<LimitUsage<'a>>,
    /// `MaxCPUsPerNode` accounting.
    pub(super) quotas: Quotas<'a>,
    /// Whether placement depends on the job's user.
    pub(super) is_closed: bool,
    pub(super) vacant: Vacant,
    /// Array tasks started per job; a plain job counts as one.
    pub(crate) started: BTreeMap<JobId, u32>,
    /// The first job pending for resources in each partition.
    pub(crate) blocked: BTreeMap<&'a str, JobId>,
    pub(super) blocking: Blocking<'a>,
    pub(super) deferred: Deferred<'a>,
    /// Cache of how many nodes of each partition become idle within Slurm's backfill window.
    pub(super) released: BTreeMap<&'a str, usize>,
    /// Number of jobs whose shortage has been described.
    pub(super) described: usize,
    /// When the result changes without a change of state.
    pub(super) again_at: Option<Time>,
    /// Nodes on which no later job starts.
    pub(super) reserved: BTreeSet<usize>,
    pub(crate) candidates: BTreeMap<&'a str, Candidates>,
    /// How many times a node became full in this pass.
    pub(crate) filled: usize,
    pub(crate) starts: Vec<Start>,
    /// The cores and devices of the first `starts`.
    pub(crate) selected: Vec<Vec<Chosen>>,
    /// The pass ended before the end of the queue.
    pub(crate) is_cut: bool,
    pub(crate) reasons: BTreeMap<JobId, (Reason, String)>,
    pub(super) usable: BTreeMap<&'a str, Rc<Vec<usize>>>,
    /// Backfill state; `None` with `sched/builtin`.
    pub(crate) backfill: Option<Backfill<'a>>,
    /// Lower bound for backfill bookings.
    pub(crate) planned_from: Time,
    /// Leaders of the hetjobs already considered.
    pub(crate) together: BTreeSet<JobId>,
    /// Nodes of the current hetjob's other components; components do not share nodes.
    pub(crate) apart: BTreeSet<usize>,
    /// Victim selection state.
    pub(super) preemption: PreemptPlanner<'a>,
    pub(super) preempt: Option<Preempt>,
    /// Jobs waiting for resources that are already being released.
    pub(super) awaited: BTreeSet<JobId>,
    /// The licenses that are set aside for those jobs.
    pub(super) withheld: BTreeMap<JobId, Vec<(String, u32)>>,
    /// A job starts on the cores of suspended jobs.
    pub(super) starts_on_suspended: bool,
    pub(super) infeasible: Infeasible,
    /// Set in a head pass.
    pub(super) hints: Option<&'a HeadHints>,
    /// Partitions in which a head pass starts no more jobs.
    pub(super) halted: BTreeSet<&'a str>,
    /// Set while a job is tried with this predicted run time.
    pub(super) predicted: Option<Span>,
    /// Cache for `pack_by_end_time`.
    pub(super) busy_until: BTreeMap<usize, Time>,
    /// Whether the pass ends once no further job can start.
    pub(super) ends_early: bool,
    pub(super) free_cpus: FreeCpus,
    /// In such a pass, the time by which every job that can still start will have ended.
    pub(super) horizon: Option<Time>,
    pub(super) budget: Budget<'a>,
}

impl<'a> Pass<'a> {
    pub(crate) fn new(
        snapshot: &'a Snapshot,
        ledger: Option<LimitUsage<'a>>,
        policy: &'a Policy,
    ) -> Self {
        Self::on(snapshot.nodes.clone(), snapshot, ledger, policy)
    }

    /// Like [`Self::new`], with a copy of the snapshot's nodes.
    pub(super) fn on(
        nodes: Vec<NodeView>,
        snapshot: &'a Snapshot,
        ledger: Option<LimitUsage<'a>>,
        policy: &'a Policy,
    ) -> Self {
        Self {
            snapshot,
            policy,
            depth: Depth::new(policy.backfill),
            nodes,
            licenses: snapshot.licenses.clone(),
            preemption: PreemptPlanner::new(snapshot, &ledger, policy),
            ledger,
            quotas: Quotas::new(snapshot),
            is_closed: is_closed(snapshot),
            vacant: Vacant::default(),
            started: BTreeMap::new(),
            blocked: BTreeMap::new(),
            blocking: Blocking::default(),
            deferred: Deferred::default(),
            released: BTreeMap::new(),
            described: 0,
            again_at: None,
            reserved: BTreeSet::new(),
            candidates: BTreeMap::new(),
            filled: 0,
            imex_channels: policy.cluster().and_then(flurm_model::Cluster::imex_channels_free),
            starts: Vec::new(),
            selected: Vec::new(),
            is_cut: false,
            reasons: BTreeMap::new(),
            usable: BTreeMap::new(),
            backfill: (snapshot.planned_max > 0).then(|| Backfill::new(snapshot, policy)),
            preempt: None,
            awaited: BTreeSet::new(),
            withheld: BTreeMap::new(),
            starts_on_suspended: false,
            infeasible: Infeasible::new(),
            hints: None,
            halted: BTreeSet::new(),
            planned_from: snapshot.now,
            together: BTreeSet::new(),
            apart: BTreeSet::new(),
            predicted: None,
            busy_until: BTreeMap::new(),
            ends_early: false,
            free_cpus: FreeCpus::default(),
            horizon: None,
            budget: Budget::new(policy.cursors.as_ref()),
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
            let parts = placed.iter().map(|(_, part)| &part.placement);
            let amounts = match self.policy.cluster() {
                Some(cluster) => cluster.charged_tres(&job.spec, parts),
                None => Amounts::placed(&job.spec, parts),
            };
            ledger.start(&job.spec, &partition.conf.name, amounts, job.time_limit);
        }
        // The start of a component may be rolled back.
        if job.het.is_none() {
            self.budget.charge_start();
        }
        self.quotas.start(partition, &placed);
        self.licenses.layers_mut().take(&job.spec, placed.iter().map(|it| self.nodes[it.0].index));
        let user = (job.spec.tenant(), is_tenant_exclusive(job, partition));
        if let Some(backfill) = &mut self.backfill {
            backfill.start(job.id, &placed, length, user);
            if backfill.has_stale_booking {
                self.again_at = Some(self.snapshot.now);
            }
        }
        self.preemption.start(job, &placed);
        if self.policy.packs_by_end_time {
            placed.iter().for_each(|(at, _)| self.extend_busy(*at, length));
        }
        for (at, part) in &placed {
            let node = &mut self.nodes[*at];
            node.take(part);
            node.tenants = node.tenants.with(user.0, user.1);
            self.filled += usize::from(node.is_full(1));
            let planted = flurm_base::planted::is("model_grants_more_than_a_node_has");
            let over = node.cpus_used
                > (node.cpus + node.cpus_kept).next_multiple_of(node.cpus_per_core.max(1))
                && !part.shared;
            assert!(!over || planted, "a node's CPUs are overallocated");
        }
        for at in placed.iter().flat_map(|(_, part)| &part.closes) {
            let node = &mut self.nodes[*at];
            self.filled += usize::from(!node.is_full(1));
            (node.whole_node_taken, node.jobs) = (true, node.jobs.max(1));
        }
        let needed = self.imex_channels_needed(job, partition);
        self.imex_channels = self.imex_channels.map(|free| free.saturating_sub(needed));
        let started = self.started.entry(job.id).or_default();
        *started += 1;
        if *started >= job.tasks {
            // The job may have blocked another partition or reservation earlier in this pass.
            self.blocked.retain(|_, first| *first != job.id);
        }
        self.reasons.remove(&job.id);
        let (placements, chosen) =
            placed.into_iter().map(|(_, part)| (part.placement, part.chosen)).unzip();
        self.selected.push(chosen);
        self.starts.push(Start {
            job: job.id,
            attempt: job.attempt,
            partition: job.target(&partition.conf.name),
            placements,
            time_limit: None,
        });
    }

    fn imex_channels_needed(&self, job: &JobView, partition: &PartitionView) -> usize {
        let cluster = self.imex_channels.and(self.policy.cluster());
        cluster.map_or(0, |it| it.imex_channels_needed(&job.spec, &partition.conf.name))
    }

    /// Whether the job must wait for a channel of `switch/nvidia_imex`.
    pub(super) fn lacks_imex_channels(&self, job: &JobView, partition: &PartitionView) -> bool {
        self.imex_channels.is_some_and(|free| free < self.imex_channels_needed(job, partition))
    }

    /// The licenses with which the job can start now and run for `length`.
    pub(super) fn choose_licenses(&mut self, job: &JobView, length: Span) -> Option<LicenseCounts> {
        let licenses = self.licenses.choose(&job.spec)?;
        let booked = self.backfill.as_mut().and_then(|backfill| backfill.licenses(&job.spec));
        booked.is_none_or(|booked| booked.allows(&job.spec, &licenses, length)).then_some(licenses)
    }

    /// Allocates the licenses of a job that starts.
    pub(super) fn take_licenses(
        &mut self,
        job: &JobView,
        licenses: &[(String, u32)],
        length: Span,
    ) {
        self.licenses.take(licenses);
        if let Some(booked) =
            self.backfill.as_mut().and_then(|backfill| backfill.licenses(&job.spec))
        {
            booked.book(licenses, self.snapshot.now, length);
        }
    }

    /// Records a pending reason, unless the job has one from a better partition.
    pub(crate) fn explain(&mut self, job: &JobView, reason: Reason, text: String) {
        self.reasons.entry(job.id).or_insert((reason, text));
    }

    /// See [`Plan::again_at`].
    pub(super) fn again_at(&self, has_waiting: bool) -> Option<Time> {
        let room = self.snapshot.room.again_at.filter(|_| has_waiting);
        let pauses = self.policy.paused.values().copied().chain(self.again_at);
        let kept = self.snapshot.reservations.iter().filter(|one| one.is_for_restart());
        let sweep = self.budget.has_skipped.then(|| match self.budget.cursors().is_empty() {
            true => self.snapshot.now + SWEEP_PAUSE,
            false => self.snapshot.now,
        });
        let pauses = pauses.chain(kept.map(|one| one.end)).chain(sweep);
        room.into_iter().chain(self.snapshot.switch_waits()).chain(pauses).min()
    }

    pub(super) fn finish(mut self) -> Plan {
        self.book_deferred();
        let mut waiting = Vec::with_capacity(self.snapshot.pending.len());
        let waits = |job: &&JobView| self.started.get(&job.id).is_none_or(|one| *one < job.tasks);
        let waiting_jobs: Vec<&JobView> = self.snapshot.pending.iter().filter(waits).collect();
        for job in waiting_jobs {
            let (reason, text) = match self.reasons.remove(&job.id) {
                Some(why) => why,
                None if self.is_cut => continue,
                None => {
                    (Reason::PartitionConfig, String::from("none of the job's partitions exists"))
                }
            };
            let is_news = reason != job.reason && job.hold == Hold::None;
            waiting.push(Explanation { job: job.id, reason, text, is_news });
        }
        let again_at = self.again_at(!waiting.is_empty());
        let planned =
            self.backfill.map(|backfill| backfill.planned(&self.nodes)).unwrap_or_default();
        let (starts, preempt, awaited) = (self.starts, self.preempt, self.awaited);
        Plan { starts, waiting, planned, preempt, again_at, awaited }
    }
}
