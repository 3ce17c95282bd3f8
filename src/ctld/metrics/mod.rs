//! Slurm's metrics (`MetricsType=metrics/openmetrics`): who may read them, and their values.
//!
//! A scrape has two phases. [`Scrape::take`] copies numbers while the caller holds the replica's
//! lock, and reads no job: those figures come from the [`JobCounters`]. [`Scrape::render`] builds
//! the text afterwards.

mod access;
mod counters;
mod exposition;
mod groups;
mod jobs;
mod nodes;
mod partitions;
mod scheduler;
mod tally;
#[cfg(test)]
mod tests;

use flurm_base::Time;
use flurm_model::Cluster;
use flurm_wire::records::Stats;

pub use self::access::MetricsAccess;
pub use self::counters::JobCounters;
use self::exposition::Exposition;
use self::nodes::NodeSample;
use self::partitions::PartitionSample;
use self::tally::{Figure, Tally};
use crate::{Diagnostics, StartEstimates, ViewContext};

/// One of slurmctld's endpoints under `/metrics`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// Jobs of the whole cluster.
    Jobs,
    /// Each node, and nodes by state.
    Nodes,
    /// Jobs and nodes by partition.
    Partitions,
    /// Jobs by user and by account.
    UsersAndAccounts,
    /// The counters of sdiag.
    Scheduler,
}

impl Endpoint {
    /// All endpoints.
    pub const ALL: [Self; 5] =
        [Self::Jobs, Self::Nodes, Self::Partitions, Self::UsersAndAccounts, Self::Scheduler];

    /// The URL path.
    pub const fn path(self) -> &'static str {
        match self {
            Self::Jobs => "/metrics/jobs",
            Self::Nodes => "/metrics/nodes",
            Self::Partitions => "/metrics/partitions",
            Self::UsersAndAccounts => "/metrics/jobs-users-accts",
            Self::Scheduler => "/metrics/scheduler",
        }
    }

    /// A description for the index page.
    pub const fn summary(self) -> &'static str {
        match self {
            Self::Jobs => "jobs by state",
            Self::Nodes => "resources of each node, and nodes by state",
            Self::Partitions => "jobs and nodes by partition",
            Self::UsersAndAccounts => "jobs by user and by account",
            Self::Scheduler => "the counters of sdiag",
        }
    }
}

/// The inputs of a scrape.
pub struct Sources<'a> {
    /// The replicated state.
    pub cluster: &'a Cluster,
    /// Its job counters, which must be complete.
    pub counters: &'a JobCounters,
    /// The sdiag counters.
    pub diagnostics: &'a mut Diagnostics,
    /// The backfill plan.
    pub estimates: &'a StartEstimates,
    /// The current time.
    pub now: Time,
}

/// The values of one endpoint at one instant.
pub struct Scrape(Values);

enum Values {
    Jobs(Box<Tally>),
    Nodes(Vec<NodeSample>),
    Partitions(Vec<PartitionSample>, Vec<NodeSample>),
    UsersAndAccounts(Vec<groups::Row>, Vec<groups::Row>),
    Scheduler(Box<Stats>),
}

impl Scrape {
    /// Copies the values of `endpoint`.
    pub fn take(endpoint: Endpoint, sources: Sources<'_>) -> Self {
        let Sources { cluster, counters, diagnostics, estimates, now } = sources;
        let nodes = || nodes::sample(&ViewContext::new(cluster, now).with_estimates(estimates));
        Self(match endpoint {
            Endpoint::Jobs => Values::Jobs(Box::new(counters.total())),
            Endpoint::Nodes => Values::Nodes(nodes()),
            Endpoint::Partitions => {
                Values::Partitions(partitions::sample(cluster, counters), nodes())
            }
            Endpoint::UsersAndAccounts => {
                Values::UsersAndAccounts(counters.users().rows(), counters.accounts().rows())
            }
            Endpoint::Scheduler => {
                let count = |figure| u32::try_from(counters.total()[figure]).unwrap_or(u32::MAX);
                let mut stats = diagnostics.stats(cluster, now, count(Figure::Running));
                stats.jobs_pending = count(Figure::Pending);
                Values::Scheduler(Box::new(stats))
            }
        })
    }

    /// Formats the values in Prometheus's text format.
    pub fn render(&self) -> String {
        let mut out = Exposition::default();
        match &self.0 {
            Values::Jobs(total) => jobs::write_cluster(&mut out, total),
            Values::Nodes(nodes) => nodes::write(&mut out, nodes),
            Values::Partitions(partitions, nodes) => partitions::write(&mut out, partitions, nodes),
            Values::UsersAndAccounts(users, accounts) => {
                jobs::write_groups(&mut out, "slurm_user", "username", users);
                jobs::write_groups(&mut out, "slurm_account", "account", accounts);
            }
            Values::Scheduler(stats) => scheduler::write(&mut out, stats),
        }
        out.into_text()
    }
}
