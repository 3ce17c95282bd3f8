//! The effect of a job update on its limits: a count that an operator sets is exempt from the
//! limits on that TRES, until a user changes it (`limit_set`).

use std::sync::Arc;

use flurm_base::{JobId, Time};

use crate::{Actor, Annotation, CLUSTER_VERSION_LIMITS, Cluster, JobBase, JobChanges, JobSpec};

impl JobSpec {
    pub(super) fn is_granted(&self, tres: &str) -> bool {
        let granted = self.requests.annotation(Annotation::GrantedTres);
        granted.is_some_and(|names| names.split(',').any(|name| name == tres))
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
        if self.version() < CLUSTER_VERSION_LIMITS {
            return;
        }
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
        let granted = granted.into_iter().flatten().collect::<Vec<_>>().join(",");
        let mut requests = spec.requests.clone();
        requests.annotate(Annotation::GrantedTres, Some(&*granted).filter(|it| !it.is_empty()));
        if spec.time_limit != before.time_limit {
            requests.annotate(Annotation::ImposedTime, None);
        }
        let has_moved = job.base == JobBase::Pending
            && (&spec.account, &spec.qos, &spec.partitions)
                != (&before.account, &before.qos, &before.partitions);
        if requests != spec.requests {
            self.change_job(at, id, |job, _| Arc::make_mut(&mut job.spec).requests = requests);
        }
        if has_moved {
            if self.enforces_limits() || before.time_limit.is_none() {
                self.refresh_time_limit(at, id);
            }
            self.restart_accrual(at, id);
        }
    }
}
