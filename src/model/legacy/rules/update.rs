//! Job updates below cluster version 22.
//!
//! A rule applies only if the update changes something that it reads.

use flurm_base::{JobId, Time};

use crate::cluster::apply::{Context, Outcome};
use crate::job::resize::released_nodes;
use crate::job::update::{changed_request, changed_spec};
use crate::shape::request::update::follow_counts;
use crate::{
    Actor, CLUSTER_VERSION_SHAPES, Cluster, Errno, Event, Hold, Job, JobBase, JobChanges, JobSpec,
    Limit, PriorityChange, Refusal, Reply,
};

pub(crate) fn update_job(
    cluster: &mut Cluster,
    cx: &mut Context<'_>,
    id: JobId,
    by: Actor,
    changes: &JobChanges,
) -> Outcome {
    let job = cluster.find_job(id)?;
    let (mut changes, mut gone) = (changes.clone(), Vec::new());
    if matches!(job.base, JobBase::Running | JobBase::Suspended) {
        gone = released_nodes(job, &changes)?;
        (changes.nodes, changes.nodes_required) = (None, None);
    }
    let may_change = cluster.settings.revised_job_control && job.base == JobBase::Running;
    let licenses = changes.licenses.take_if(|_| may_change);
    let licenses = licenses.map(|text| cluster.running_licenses(job, by, text)).transpose()?;
    cluster.check_changes(cx.at, job, by, &changes)?;
    let spec = cluster.checked_spec(job, by, &changes, cluster.resolve_update(job, &changes)?)?;
    let is_timed = changes.time_limit.is_some() || changes.end.is_some();
    let limit = spec.time_limit.filter(|limit| is_timed && *limit != job.time_limit);
    if limit.is_some_and(|limit| !by.privileged && !cluster.may_set_time_limit(job, limit)) {
        return Err(Errno::ESLURM_ACCESS_DENIED.into());
    }
    cluster.store_update(cx.at, id, by, &changes, spec)?;
    if changes.dependency.is_some() {
        cluster.evaluate_dependencies(cx, id);
    }
    changes.priority.into_iter().for_each(|change| cluster.change_priority(cx.at, id, by, change));
    cx.events.push(Event::JobChanged(id));
    if let Some(licenses) = licenses {
        cluster.change_job(cx.at, id, |job, _| {
            (job.spec_mut().requests.licenses, job.licenses) = licenses
        });
    }
    if !gone.is_empty() {
        cluster.shrink_job(cx, id, &gone);
    }
    Ok(Reply::Done)
}

/// The request of a pending job after an update.
pub(crate) fn resolve_update(
    cluster: &Cluster,
    job: &Job,
    changes: &JobChanges,
) -> Result<JobSpec, Refusal> {
    if cluster.version() < CLUSTER_VERSION_SHAPES {
        return Ok(changed_spec(job, changes));
    }
    let mut spec = changed_request(job, cluster.submitted_request(job).into_owned(), changes);
    follow_counts(&mut spec, changes)?;
    cluster.with_licenses_and_memory(job, spec, changes)
}

impl Cluster {
    fn check_changes(
        &self,
        at: Time,
        job: &Job,
        by: Actor,
        changes: &JobChanges,
    ) -> Result<(), Refusal> {
        if job.is_cron() {
            return Err(Refusal::from(Errno::ESLURM_CANNOT_MODIFY_CRON_JOB));
        }
        if job.is_finished() && !changes_comments_only(changes) {
            return Err(Refusal::from(Errno::ESLURM_JOB_FINISHED));
        }
        if job.base != JobBase::Pending && changes_request(changes) {
            return Err(Refusal::from(Errno::ESLURM_JOB_NOT_PENDING));
        }
        if changes.end.is_some() && job.base != JobBase::Running {
            return Err(Refusal::from(Errno::ESLURM_JOB_NOT_RUNNING));
        }
        let names = changes.nodes_required.iter().chain(&changes.nodes_excluded).flatten();
        self.check_nodes_exist(names)?;
        if changes.nodes.is_some_and(|(least, _)| least == 0) {
            return Err(Refusal::from(Errno::ESLURM_INVALID_NODE_COUNT));
        }
        if changes.tasks == Some(0) {
            return Err(Refusal::from(Errno::ESLURM_BAD_TASK_COUNT));
        }
        if changes.time_limit == Some(Limit::Max(0)) {
            return Err(Refusal::from(Errno::ESLURM_INVALID_TIME_LIMIT));
        }
        if !by.privileged {
            check_rights(job, changes)?;
        }
        if changes.deadline.is_some_and(|deadline| deadline < at) {
            return Err(Refusal::from(Errno::ESLURM_INVALID_TIME_VALUE));
        }
        self.check_priority(at, job, by, changes.priority)
    }

    /// Whether the owner may set `limit`: lowering is always allowed, raising only while pending
    /// and up to the partition's `MaxTime`.
    fn may_set_time_limit(&self, job: &Job, limit: Limit) -> bool {
        let partition = self.partitions.get(&job.partition);
        let exempt = self.exemptions(&job.spec);
        let allowed =
            partition.is_some_and(|partition| exempt.time_max(&partition.conf).allows(limit));
        limit < job.time_limit || (job.base == JobBase::Pending && allowed)
    }

    fn check_priority(
        &self,
        at: Time,
        job: &Job,
        by: Actor,
        change: Option<PriorityChange>,
    ) -> Result<(), Refusal> {
        if change.is_some() && job.base.is_terminal() {
            return Err(Refusal::from(Errno::ESLURM_JOB_FINISHED));
        }
        match change {
            None | Some(PriorityChange::Hold { .. }) => Ok(()),
            Some(PriorityChange::Release) => {
                if job.hold == Hold::Admin && !by.privileged {
                    return Err(Refusal::from(Errno::ESLURM_ACCESS_DENIED));
                }
                let exists = |name| self.partitions.contains_key(name);
                if let Some(gone) = job.partitions.iter().find(|name| !exists(*name)) {
                    let text = format!("partition {gone} was removed");
                    return Err(Refusal::new(Errno::ESLURM_INVALID_PARTITION_NAME, text));
                }
                Ok(())
            }
            Some(PriorityChange::Set(priority)) => {
                if job.hold != Hold::None {
                    return Err(Refusal::from(Errno::ESLURM_JOB_HELD));
                }
                let present = || crate::PriorityCalculator::new(self, at).priority(job);
                if by.privileged || priority > 0 && priority <= present() {
                    return Ok(());
                }
                Err(Refusal::from(Errno::ESLURM_ACCESS_DENIED))
            }
        }
    }
}

/// Refuses changes that need operator privileges.
fn check_rights(job: &Job, changes: &JobChanges) -> Result<(), Refusal> {
    let raised = changes.nice.is_some_and(|nice| nice < job.spec.nice.min(0));
    let reserved = changes.admin_comment.is_some()
        || changes.deadline.is_some()
        || changes.site_factor.is_some()
        || changes.core_spec.is_some()
        || changes.reboot == Some(true);
    if raised || reserved {
        return Err(Refusal::from(Errno::ESLURM_ACCESS_DENIED));
    }
    Ok(())
}

/// Whether only comments, `Extra` or `WCKey` change, which is allowed for finished jobs too.
fn changes_comments_only(changes: &JobChanges) -> bool {
    let remarks = JobChanges {
        comment: changes.comment.clone(),
        admin_comment: changes.admin_comment.clone(),
        extra: changes.extra.clone(),
        wckey: changes.wckey.clone(),
        ..JobChanges::default()
    };
    *changes == remarks
}

/// Whether a field changes that can be updated only while the job is pending.
fn changes_request(changes: &JobChanges) -> bool {
    let others = JobChanges {
        priority: changes.priority,
        nice: changes.nice,
        time_limit: changes.time_limit,
        time_min: changes.time_min,
        end: changes.end,
        deadline: changes.deadline,
        name: changes.name.clone(),
        comment: changes.comment.clone(),
        admin_comment: changes.admin_comment.clone(),
        extra: changes.extra.clone(),
        wckey: changes.wckey.clone(),
        requeue: changes.requeue,
        mail_types: changes.mail_types,
        mail_user: changes.mail_user.clone(),
        array_running_max: changes.array_running_max,
        site_factor: changes.site_factor,
        ..JobChanges::default()
    };
    *changes != others
}
