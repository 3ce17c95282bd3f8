//! Counts pending and running jobs for the limits on them (`GrpSubmitJobs`, `MaxSubmitJobs`,
//! `MaxSubmitJobsPerAccount`).
//!
//! Jobs are counted by class. A class holds only what its jobs name, so it stays valid when
//! associations, QOS or partitions change, and a check reads classes instead of jobs.

use flurm_base::work;
use flurm_conf::associations::Limits;
use imbl::OrdMap;

use super::LimitOwner;
use super::bounds::Kind::{Submit, SubmitPerAccount};
use super::bounds::{Bound, Scope};
use crate::{CLUSTER_VERSION_LIMITS, Cluster, Job, JobBase, JobSpec, PartitionName};

pub(crate) fn limits_submissions(limits: &Limits) -> bool {
    limits.grp_submit.or(limits.max_submit).or(limits.max_submit_per_account).is_some()
}

/// Account, QOS and partitions. Jobs of one user with equal values count against the same limits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Class {
    account: Option<String>,
    /// Of a list of QOS, the highest.
    qos: Option<String>,
    partition: PartitionName,
    /// All partitions of a pending job; empty once it runs.
    partitions: Vec<PartitionName>,
}

impl Class {
    fn of(job: &Job) -> Self {
        let is_pending = job.base == JobBase::Pending;
        Self {
            account: job.spec.account.clone(),
            qos: job.spec.qos_choices().next().map(String::from),
            partition: job.partition.clone(),
            partitions: if is_pending { job.partitions.to_vec() } else { Vec::new() },
        }
    }

    /// Whether its jobs count against the QOS with index `at`.
    fn counts_in_qos(&self, cluster: &Cluster, at: usize) -> bool {
        let name = cluster.qos_all()[at].name.as_str();
        let has_it = |partition: &PartitionName| {
            let own = cluster.partition(partition).and_then(|it| it.conf.qos.as_deref());
            own.is_some_and(|own| own.eq_ignore_ascii_case(name))
        };
        self.qos.as_deref() == Some(name) || self.counted_partitions(cluster).iter().any(has_it)
    }

    /// A pending job counts in all of its partitions.
    fn counted_partitions(&self, cluster: &Cluster) -> &[PartitionName] {
        if cluster.version() < CLUSTER_VERSION_LIMITS || self.partitions.is_empty() {
            return std::slice::from_ref(&self.partition);
        }
        &self.partitions
    }
}

/// The number of pending and running jobs by UID and class, counting every task of an array.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SubmittedJobs(OrdMap<u32, OrdMap<Class, u64>>);

impl SubmittedJobs {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let mut submitted = Self::default();
        cluster.jobs.values().for_each(|job| submitted.count(job, true));
        submitted
    }

    /// Adds a job, or removes one that was added.
    pub(crate) fn count(&mut self, job: &Job, add: bool) {
        if job.base.is_terminal() {
            return;
        }
        let (class, tasks) = (Class::of(job), u64::from(job.tasks_waiting().max(1)));
        let classes = self.0.entry(job.spec.uid).or_default();
        if add {
            *classes.entry(class).or_default() += tasks;
            return;
        }
        let count = classes.get_mut(&class).expect("an index and the state agree");
        *count -= tasks;
        if *count == 0 {
            classes.remove(&class);
        }
        if classes.is_empty() {
            self.0.remove(&job.spec.uid);
        }
    }

    /// The number of jobs in the classes that `selects`, of one user or of all.
    fn sum(&self, only: Option<u32>, selects: impl Fn(u32, &Class) -> bool) -> u64 {
        let mut sum = 0;
        for (uid, classes) in self.0.range(only.unwrap_or(0)..=only.unwrap_or(u32::MAX)) {
            work::count(classes.len());
            let selected = classes.iter().filter(|(class, _)| selects(*uid, class));
            sum += selected.map(|(_, count)| count).sum::<u64>();
        }
        sum
    }
}

impl Scope<'_> {
    /// Whether `more` jobs like `spec` would exceed a limit on pending and running jobs.
    pub(crate) fn exceeds_submit_limit(
        &self,
        bound: &Bound<'_>,
        spec: &JobSpec,
        more: u32,
    ) -> bool {
        let cluster = self.cluster;
        let is_per_user = bound.kind == Submit
            || match bound.owner {
                LimitOwner::Association(at) => !cluster.associations()[at].user.is_empty(),
                LimitOwner::Qos(_) => false,
            };
        let candidates = match is_per_user {
            true => cluster.index.users.get(&spec.uid).map_or(0, |user| user.tasks),
            false => cluster.index.jobs_with_tasks,
        };
        if candidates + u64::from(more) <= bound.limit {
            return false;
        }
        let shares_limit = |uid: u32, class: &Class| {
            let association =
                || cluster.association_for(uid, class.account.as_deref(), &class.partition);
            match bound.owner {
                LimitOwner::Qos(at) => {
                    (bound.kind != SubmitPerAccount || class.account == spec.account)
                        && class.counts_in_qos(cluster, at)
                }
                LimitOwner::Association(_) if is_per_user => association() == self.association,
                LimitOwner::Association(at) => {
                    association().is_some_and(|own| cluster.associations_up(own).any(|up| up == at))
                }
            }
        };
        let sum = |all: &SubmittedJobs| all.sum(is_per_user.then_some(spec.uid), shares_limit);
        let jobs = cluster.index.submitted.as_ref().map_or(0, sum);
        jobs + u64::from(more) > bound.limit
    }
}
