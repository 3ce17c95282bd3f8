//! The effect of a job update on its limits: a count that an operator sets is exempt from the
//! limits on that TRES, until a user changes it (`limit_set`).

use flurm_base::{JobId, Time};

use crate::{Actor, Cluster, JobBase, JobChanges, JobSpec};

impl JobSpec {
    pub(super) fn is_granted(&self, tres: &str) -> bool {
        self.requests.details.granted_tres.iter().flatten().any(|name| name == tres)
    }
}

impl Cluster {
    /// Records who has set a job's counts and time limit, after an update from `before`.
    pub(crate) fn follow_update(
        &mut self,
        at: Time,
        id: JobId,
        by: Actor,
        changes: &JobChanges,
        before: &JobSpec,
    ) {
        let job = &self.jobs[&id];
        let (spec, old, new) = (&job.spec, &before.size, &job.spec.size);
        // `CPUsPerTask` alone names no total.
        let sets_cpus =
            changes.cpus_per_task.is_none() || changes.cpus.is_some() || changes.tasks.is_some();
        let changed = [
            (
                "cpu",
                (sets_cpus || !by.privileged)
                    && (old.cpus_min, old.cpus_max) != (new.cpus_min, new.cpus_max),
            ),
            ("mem", changes.memory.is_some() && old.memory != new.memory),
            ("node", (old.nodes_min, old.nodes_max) != (new.nodes_min, new.nodes_max)),
        ];
        let granted = changed.map(|(tres, is_changed)| {
            (if is_changed { by.privileged } else { spec.is_granted(tres) }).then_some(tres)
        });
        let granted = Vec::from_iter(granted.into_iter().flatten().map(str::to_owned));
        let mut requests = spec.requests.clone();
        requests.details.set_granted_tres(Some(granted).filter(|it| !it.is_empty()));
        if spec.time_limit != before.time_limit {
            requests.details.set_imposed_time(false);
        }
        let has_moved = job.base == JobBase::Pending
            && (&spec.account, &spec.qos, &spec.partitions)
                != (&before.account, &before.qos, &before.partitions);
        if requests != spec.requests {
            self.change_job(at, id, |job, _| job.spec_mut().requests = requests);
        }
        if has_moved {
            if self.enforces_limits() || before.time_limit.is_none() {
                self.refresh_time_limit(at, id);
            }
            self.restart_accrual(at, id);
        }
    }
}
