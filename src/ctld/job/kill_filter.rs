//! The filters of `scancel --ctld` (`REQUEST_KILL_JOBS`).

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::JobId;
use flurm_model::{Cluster, Errno, Job, JobBase, NodeName, Refusal, TaskSet};
use flurm_wire::NO_VAL;
use flurm_wire::messages::KillJobs;

use crate::job::submit::{named_id, nodes};

/// The state that scancel sends without `--state` (slurm.h, `JOB_END`).
const ANY_STATE: u32 = 12;

/// Most task IDs in one request, repetitions included. It exceeds the largest `MaxArraySize`.
const NAMED_TASKS_MAX: u64 = 5_000_000;

/// The array tasks that a request names. Each array is filtered once, however often it is named.
#[derive(Default)]
pub(super) struct NamedTasks {
    by_array: BTreeMap<JobId, Vec<TaskSet>>,
    count: u64,
}

impl NamedTasks {
    pub(super) fn add(&mut self, array: JobId, tasks: TaskSet) -> Result<(), Refusal> {
        self.count += u64::from(tasks.count());
        if self.count > NAMED_TASKS_MAX {
            let text = format!("a request may name at most {NAMED_TASKS_MAX} array tasks");
            return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
        }
        self.by_array.entry(array).or_default().push(tasks);
        Ok(())
    }

    /// Returns each array with the union of its named tasks.
    pub(super) fn merged(self) -> impl Iterator<Item = (JobId, TaskSet)> {
        self.by_array.into_iter().map(|(array, sets)| {
            let tasks: BTreeSet<u32> = sets.iter().flat_map(TaskSet::iter).collect();
            (array, tasks.into_iter().collect())
        })
    }
}

pub(super) struct KillFilter<'a> {
    kill: &'a KillJobs,
    /// `--nodelist`; empty for any node.
    nodes: BTreeSet<NodeName>,
}

impl<'a> KillFilter<'a> {
    pub(super) fn new(kill: &'a KillJobs) -> Result<Self, Refusal> {
        let filter =
            Self { kill, nodes: nodes(&kill.nodelist, "--nodelist")?.into_iter().collect() };
        let texts = [
            &kill.job_name,
            &kill.account,
            &kill.qos,
            &kill.partition,
            &kill.reservation,
            &kill.wckey,
            &kill.nodelist,
        ];
        let selects_all = kill.jobs.is_empty()
            && filter.user().is_none()
            && matches!(kill.state, ANY_STATE | NO_VAL)
            && texts.into_iter().flatten().all(String::is_empty);
        if selects_all {
            return Err(Refusal::from(Errno::ESLURM_SIGNAL_JOBS_INVALID));
        }
        Ok(filter)
    }

    /// The UID of `--user`.
    pub(super) fn user(&self) -> Option<u32> {
        // Without a user, scancel leaves the ID at 0 and slurmrestd at `SLURM_AUTH_NOBODY`.
        let any_user =
            self.kill.user_name.is_none() && named_id(self.kill.user_id).is_none_or(|uid| uid == 0);
        (!any_user).then_some(self.kill.user_id)
    }

    /// Whether a job is unfinished and passes every filter.
    pub(super) fn matches(&self, job: &Job) -> bool {
        let (kill, spec) = (self.kill, &job.spec);
        let in_partition = |name: &str| match job.base {
            JobBase::Pending => job.partitions.iter().any(|one| one.as_str() == name),
            _ => job.partition.as_str() == name,
        };
        let in_reservation = |name: &str| {
            let text = spec.requests.reservation_text();
            text.is_some_and(|names| names.split(',').any(|one| one == name))
        };
        // A default wckey is stored with a leading `*`.
        let has_wckey = |name: &str| {
            let own = spec.requests.wckey.as_deref();
            own.is_some_and(|own| own == name || own.strip_prefix('*') == Some(name))
        };
        let mut shares = job.allocation.iter().flat_map(|all| &all.shares);
        !job.base.is_terminal()
            && self.user().is_none_or(|uid| uid == spec.uid)
            && (matches!(kill.state, ANY_STATE | NO_VAL) || kill.state == job.base.number())
            && passes(&kill.job_name, |name| name == spec.name)
            && passes(&kill.account, |name| spec.account.as_deref() == Some(name))
            && passes(&kill.qos, |name| spec.qos.as_deref() == Some(name))
            && passes(&kill.partition, in_partition)
            && passes(&kill.reservation, in_reservation)
            && passes(&kill.wckey, has_wckey)
            && (self.nodes.is_empty() || shares.any(|share| self.nodes.contains(&share.node)))
    }

    /// Returns those of `tasks` whose record passes every filter.
    pub(super) fn tasks(&self, cluster: &Cluster, array: JobId, tasks: &TaskSet) -> TaskSet {
        let records = cluster.array_index(array).into_iter().flat_map(|array| &array.records);
        let records = records.filter_map(|id| cluster.job(*id)).filter(|job| self.matches(job));
        let mut found = BTreeSet::new();
        for array in records.filter_map(|job| job.array.as_deref()) {
            match array.task {
                Some(task) => found.extend(tasks.contains(task).then_some(task)),
                None => found.extend(array.undivided.common(tasks).iter()),
            }
        }
        found.into_iter().collect()
    }
}

fn passes(filter: &Option<String>, test: impl Fn(&str) -> bool) -> bool {
    filter.as_deref().filter(|text| !text.is_empty()).is_none_or(test)
}
