//! Scheduling rules that the leader takes from its own slurm.conf. They only choose among valid
//! decisions, so the replicated state need not know them.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{JobId, Span, Time};
use flurm_model::{Cluster, Job, JobFlags, NodeAllocationState, PartitionName};

/// Rules of a scheduling pass. The default restricts nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Limits of backfill.
    pub backfill: BackfillLimits,
    /// Partitions that start no job before the given time; see [`Policy::await_completing`].
    pub(crate) paused: BTreeMap<PartitionName, Time>,
    /// Which jobs get a booking, and of what.
    pub booking: BookingRules,
    /// Victim selection.
    pub preemption: VictimRules,
    /// `pack_serial_at_end`: a job with one CPU takes the last node that fits.
    pub packs_serial_at_end: bool,
    /// `assoc_limit_stop`: a job that waits for an association or QOS limit delays those behind it.
    pub stops_at_limits: bool,
    /// `bf_learned_times`: predicted run times order and place backfill.
    pub learns_run_times: bool,
    /// `pack_by_end_time`: a job on part of a node joins the jobs that end at about the same time.
    pub packs_by_end_time: bool,
    /// `time_min_as_soft_limit`: a job that is backfilled by its `--time-min` keeps its limit.
    pub has_soft_time_min: bool,
    /// How many more nodes `max_powered_nodes` lets jobs power up.
    pub power_budget: Option<usize>,
    /// The number of queue entries that get exactly Slurm's pending reasons and estimates.
    pub evaluation_depth: usize,
    /// See [`Policy::with_state`].
    pub(crate) state: Option<State>,
    /// See [`Policy::with_work_limit`].
    pub(crate) cursors: Option<super::budget::Cursors>,
}

/// The version of the cluster that a pass schedules.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct State(Cluster);

impl Eq for State {}

/// Options of `SchedulerParameters` for jobs that cannot start yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BookingRules {
    /// `bf_busy_nodes`: prefer nodes that are in use.
    pub prefers_busy_nodes: bool,
    /// `bf_licenses`: book licenses too.
    pub includes_licenses: bool,
    /// `bf_min_age_reserve`: a job delays no other until it has been eligible for this long.
    pub age_min: Span,
    /// `bf_min_prio_reserve`: a job of lower priority delays no other.
    pub priority_min: u32,
    /// `bf_interval`: how long freed nodes wait for a job whose start cannot be planned.
    pub interval: Span,
}

/// Options of `PreemptParameters`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VictimRules {
    /// `reclaim_licenses`: preempt jobs for their licenses.
    pub reclaims_licenses: bool,
    /// `strict_order`: keep the order of the candidates, rather than minimize their number.
    pub is_strict: bool,
    /// `reorder_count`; 1 if `None`.
    pub reorder_count: Option<u32>,
    /// `min_exempt_priority`: jobs of higher priority are not preempted.
    pub priority_max: Option<u32>,
}

/// How many jobs backfill tries in one pass (slurm.conf(5), `SchedulerParameters`). `None` is
/// unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackfillLimits {
    /// `bf_max_job_user`.
    pub per_user: Option<u32>,
    /// `bf_max_job_part`.
    pub per_partition: Option<u32>,
    /// `bf_max_job_user_part`.
    pub per_user_and_partition: Option<u32>,
    /// `bf_max_job_assoc`: per user and account.
    pub per_association: Option<u32>,
    /// `bf_max_job_start`: jobs that start.
    pub starts: Option<u32>,
    /// `bf_max_job_array_resv`: planned starts per job array; 20 if `None`.
    pub array_bookings: Option<u32>,
}

impl Policy {
    /// Creates a policy with these limits.
    pub fn new(backfill: BackfillLimits) -> Self {
        Self { backfill, ..Self::default() }
    }

    /// Attaches the cluster, in constant time. Rules that need more of a job than a
    /// [`crate::Snapshot`] copies, such as its age or its licenses, apply only with it.
    #[must_use]
    pub fn with_state(self, cluster: &Cluster) -> Self {
        Self { state: Some(State(cluster.clone())), ..self }
    }

    /// Limits the work for each user's jobs. A full pass goes on where that of `last` has stopped.
    #[must_use]
    pub fn with_work_limit(self, last: &crate::HeadHints) -> Self {
        Self { cursors: Some(last.cursors.clone()), ..self }
    }

    /// The rules for a pass that answers a query.
    pub(crate) fn for_queries() -> Self {
        Self::default().with_work_limit(&crate::HeadHints::default())
    }

    pub(crate) fn cluster(&self) -> Option<&Cluster> {
        self.state.as_ref().map(|state| &state.0)
    }

    pub(crate) fn job(&self, id: JobId) -> Option<&Job> {
        self.cluster()?.job(id)
    }

    /// Applies `CompleteWait`: nothing starts while a job has been completing for less than `wait`.
    /// With `nearby_only` (`reduce_completing_frag`), that holds only for the partitions that share
    /// a node with the job's.
    #[must_use]
    pub fn await_completing(
        mut self,
        cluster: &Cluster,
        now: Time,
        wait: Span,
        nearby_only: bool,
    ) -> Self {
        if wait == Span(0) {
            return self;
        }
        let mut ends: BTreeMap<&PartitionName, Time> = BTreeMap::new();
        let completing = cluster.holding().filter(|job| job.flags.has(JobFlags::COMPLETING));
        let completing = completing.map(|job| (job, completing_since(job)));
        // Slurm enforces time limits before it schedules, so these jobs would be completing.
        let overdue = cluster.time_limits_reached(now).filter_map(|(id, _)| cluster.job(id));
        for (job, since) in completing.chain(overdue.map(|job| (job, Some(now)))) {
            let until = since.map(|since| since + wait);
            let Some(until) = until.filter(|until| *until > now) else { continue };
            let latest = ends.entry(&job.partition).or_insert(until);
            *latest = until.max(*latest);
        }
        for (name, until) in ends {
            let own = cluster.partition(name).filter(|_| nearby_only);
            let nodes: BTreeSet<_> = own.iter().flat_map(|own| &own.conf.nodes).collect();
            for conf in cluster.partitions().map(|partition| &partition.conf) {
                if !nearby_only || conf.nodes.iter().any(|node| nodes.contains(node)) {
                    let latest = self.paused.entry(conf.name.clone()).or_insert(until);
                    *latest = until.max(*latest);
                }
            }
        }
        self
    }
}

/// When the job began to complete. A requeued job has no end time, so its nodes tell.
fn completing_since(job: &Job) -> Option<Time> {
    let since = job.allocation.as_ref()?.all().filter_map(|share| match share.state {
        NodeAllocationState::Ending { since } => Some(since),
        NodeAllocationState::Held | NodeAllocationState::Freed => None,
    });
    since.max()
}
