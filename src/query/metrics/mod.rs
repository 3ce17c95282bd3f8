//! Slurm's metrics (`MetricsType=metrics/openmetrics`): who may read them, and their values.
//!
//! A scrape has two phases. [`Scrape::take`] copies numbers while the caller holds the replica's
//! lock, and reads no job or node: job figures come from the [`JobCounters`]. [`Scrape::render`]
//! then samples the nodes of that version of the state, and builds the text.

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
use flurm_ctld::{Diagnostics, StartEstimates, ViewContext};
use flurm_model::Cluster;
use flurm_wire::records::Stats;

pub use self::access::MetricsAccess;
pub use self::counters::JobCounters;
use self::exposition::Exposition;
use self::partitions::PartitionSample;
use self::tally::{Figure, Tally};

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
    /// The current time.
    pub now: Time,
}

/// The values of one endpoint at one instant.
pub struct Scrape(Values);

enum Values {
    Jobs(Box<Tally>),
    Nodes(Box<Cluster>, Time),
    Partitions(Vec<PartitionSample>, Box<Cluster>, Time),
    UsersAndAccounts(Vec<groups::Row>, Vec<groups::Row>),
    Scheduler(Box<Stats>),
}

impl Scrape {
    /// Copies the values of `endpoint`.
    pub fn take(endpoint: Endpoint, sources: Sources<'_>) -> Self {
        let Sources { cluster, counters, diagnostics, now } = sources;
        let version = || Box::new(cluster.clone());
        Self(match endpoint {
            Endpoint::Jobs => Values::Jobs(Box::new(counters.total())),
            Endpoint::Nodes => Values::Nodes(version(), now),
            Endpoint::Partitions => {
                Values::Partitions(partitions::sample(cluster, counters), version(), now)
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

    /// Formats the values in Prometheus's text format. `estimates` tells the planned nodes.
    pub fn render(&self, estimates: &StartEstimates) -> String {
        let nodes =
            |cluster, now| nodes::sample(&ViewContext::new(cluster, now).with_estimates(estimates));
        let mut out = Exposition::default();
        match &self.0 {
            Values::Jobs(total) => jobs::write_cluster(&mut out, total),
            Values::Nodes(cluster, now) => nodes::write(&mut out, &nodes(cluster, *now)),
            Values::Partitions(partitions, cluster, now) => {
                partitions::write(&mut out, partitions, &nodes(cluster, *now));
            }
            Values::UsersAndAccounts(users, accounts) => {
                jobs::write_groups(&mut out, "slurm_user", "username", users);
                jobs::write_groups(&mut out, "slurm_account", "account", accounts);
            }
            Values::Scheduler(stats) => scheduler::write(&mut out, stats),
        }
        out.into_text()
    }
}
