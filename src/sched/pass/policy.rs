//! Scheduling rules that the leader takes from its own slurm.conf. They only withhold starts, so the
//! replicated state need not know them.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{Span, Time};
use flurm_model::{Cluster, Job, JobFlags, NodeAllocationState, PartitionName};

/// Rules of a scheduling pass. The default restricts nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Policy {
    /// Limits of backfill.
    pub backfill: BackfillLimits,
    /// Partitions that start no job before the given time; see [`Policy::await_completing`].
    pub(crate) paused: BTreeMap<PartitionName, Time>,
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
        Self { backfill, paused: BTreeMap::new() }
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
        for job in cluster.holding().filter(|job| job.flags.has(JobFlags::COMPLETING)) {
            let until = completing_since(job).map(|since| since + wait);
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
