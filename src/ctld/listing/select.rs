//! Selects the records of a listing, through indexes where the request names jobs or users.

use std::collections::BTreeSet;
use std::sync::Arc;

use flurm_base::JobId;
use flurm_base::slurm::SHOW_ALL;
use flurm_model::{Cluster, Errno, Job, JobArray, JobFlags, Partition, Refusal};
use flurm_wire::messages::{JobQuery, JobState, PriorityFactorsRequest};
use flurm_wire::messages::{SelectedJob, StepInfoRequest};
use flurm_wire::records::NodeInfo;
use flurm_wire::{Message, NO_VAL};

use crate::access::rpc::unsupported;
use crate::access::visibility::Visibility;
use crate::job::target::Target;
use crate::view::context::ViewContext;
use crate::view::job::SHOW_DETAIL;

pub(crate) type Records<'a, T> = Box<dyn Iterator<Item = T> + 'a>;

/// The jobs that a request can list, before permissions and other filters apply.
pub(crate) enum Scope {
    All,
    Users(BTreeSet<u32>),
    /// Job IDs, each with a task ID or `NO_VAL`. An ID can be that of an array or a hetjob.
    Named(BTreeSet<(u32, u32)>),
}

impl Scope {
    pub(crate) fn of(message: &Message, visibility: Visibility<'_>) -> Self {
        let named: BTreeSet<_> = match message {
            Message::RequestJobUserInfo(query) => return Self::Users([query.user_id].into()),
            Message::RequestPriorityFactors(query) => return Self::of_factors(query, visibility),
            Message::RequestJobInfoSingle(query) => [(query.job.0.job_id, NO_VAL)].into(),
            Message::RequestJobInfo(query) => {
                query.job_ids.iter().flatten().map(|id| (*id, NO_VAL)).collect()
            }
            Message::RequestJobState(query) => {
                query.job_ids.iter().map(|one| (one.job_id, one.array_task_id)).collect()
            }
            _ => return Self::All,
        };
        if named.is_empty() { Self::visible(visibility) } else { Self::Named(named) }
    }

    pub(crate) fn of_factors(query: &PriorityFactorsRequest, visibility: Visibility<'_>) -> Self {
        match (&query.job_ids, &query.user_ids) {
            (Some(ids), _) => Self::Named(ids.iter().map(|id| (*id, NO_VAL)).collect()),
            (None, Some(uids)) => Self::Users(uids.iter().copied().collect()),
            (None, None) => Self::visible(visibility),
        }
    }

    fn visible(visibility: Visibility<'_>) -> Self {
        visibility.only_owner().map_or(Self::All, |uid| Self::Users([uid].into()))
    }

    /// Whether it has more than `most` jobs, or names that many.
    pub(crate) fn exceeds(&self, cluster: &Cluster, most: usize) -> bool {
        match self {
            Self::All => cluster.jobs_count() > most,
            Self::Users(uids) => {
                let mut jobs = uids.iter().flat_map(|uid| cluster.jobs_of_user(*uid));
                uids.len() > most || jobs.nth(most).is_some()
            }
            Self::Named(ids) => ids.iter().flat_map(|id| related(cluster, *id)).nth(most).is_some(),
        }
    }

    /// Returns the jobs, ordered by ID.
    pub(crate) fn jobs(self, cluster: &Cluster) -> Records<'_, &Arc<Job>> {
        let mut ids: Vec<JobId> = match self {
            Self::All => return Box::new(cluster.job_records()),
            Self::Users(uids) => {
                uids.iter().flat_map(|uid| cluster.jobs_of_user(*uid)).map(|job| job.id).collect()
            }
            Self::Named(ids) => ids.iter().flat_map(|id| related(cluster, *id)).collect(),
        };
        ids.sort_unstable();
        ids.dedup();
        Box::new(ids.into_iter().filter_map(|id| cluster.job_record(id)))
    }
}

/// Returns an ID and those of its hetjob's components, and of its array's task or all its records.
fn related(cluster: &Cluster, (id, task): (u32, u32)) -> impl Iterator<Item = JobId> {
    let (id, array) = (JobId(id), cluster.array_index(JobId(id)));
    let het = cluster.job(id).and_then(|job| job.het.as_deref()).filter(|het| het.leader == id);
    let all = array.filter(|_| task == NO_VAL).into_iter().flat_map(|array| &array.records);
    let one = array.and_then(|array| array.tasks.get(&task));
    let others = het.into_iter().flat_map(|het| &het.members).chain(all).chain(one);
    others.copied().chain([id])
}

/// Returns the jobs that a request for job records lists, and its show flags.
pub(crate) fn jobs<'a>(
    message: &Message,
    cluster: &'a Cluster,
    visibility: Visibility<'a>,
) -> Result<(Records<'a, &'a Arc<Job>>, u16), Refusal> {
    let scope = || Scope::of(message, visibility).jobs(cluster);
    let (jobs, flags) = match message {
        Message::RequestJobInfo(query) => (scope(), query.show_flags),
        Message::RequestJobUserInfo(query) => (scope(), query.show_flags),
        Message::RequestJobInfoSingle(query) => {
            (single(query, cluster, visibility)?, query.show_flags)
        }
        other => return Err(unsupported(other)),
    };
    let hides_partitions = matches!(message, Message::RequestJobInfo(_))
        && !cluster.partitions().all(|partition| visibility.lists_partition(partition, flags));
    let jobs: Records<'_, _> = match (hides_partitions, visibility.restricts_jobs()) {
        (true, _) => Box::new(jobs.filter(move |job| visibility.lists_job(job, flags))),
        (false, true) => Box::new(jobs.filter(move |job| visibility.job(job))),
        (false, false) => jobs,
    };
    if flags & SHOW_ALL != 0 {
        return Ok((jobs, flags));
    }
    let mut jobs = jobs.filter(|job| !job.flags.has(JobFlags::REVOKED)).peekable();
    if let Message::RequestJobInfoSingle(query) = message
        && cluster.federated(JobId(query.job.0.job_id)).is_some()
        && jobs.peek().is_none()
    {
        return Err(Errno::ESLURM_INVALID_JOB_ID.into());
    }
    Ok((Box::new(jobs), flags))
}

/// Returns the job that a query for one job ID is about, if the caller may see it.
fn queried<'a>(
    query: &JobQuery,
    cluster: &'a Cluster,
    visibility: Visibility<'_>,
) -> Result<&'a Job, Refusal> {
    let (_, job) = Target::number(query.job.0.job_id).find(cluster)?;
    if visibility.job(job) { Ok(job) } else { Err(Errno::ESLURM_INVALID_JOB_ID.into()) }
}

/// Selects a job, or all records of an array or hetjob.
fn single<'a>(
    query: &JobQuery,
    cluster: &'a Cluster,
    visibility: Visibility<'_>,
) -> Result<Records<'a, &'a Arc<Job>>, Refusal> {
    let (id, job) = (JobId(query.job.0.job_id), queried(query, cluster, visibility)?);
    let ids: Records<'a, JobId> = match cluster.array_index(id) {
        // A SLUID names one task, although its job ID may be that of the whole array.
        Some(_) if query.job.0.sluid != 0 => {
            Box::new(std::iter::once(cluster.job(id).ok_or(Errno::ESLURM_INVALID_JOB_ID)?.id))
        }
        Some(array) => Box::new(array.records.iter().copied()),
        None if job.is_led() => Box::new(std::iter::once(id)),
        None => Box::new(cluster.components(job).into_iter()),
    };
    Ok(Box::new(ids.filter_map(|id| cluster.job_record(id))))
}

/// Returns the entries of the reply to `message`, a `REQUEST_JOB_STATE` for `wanted`.
pub(crate) fn job_states<'a>(
    message: &Message,
    wanted: &[SelectedJob],
    cluster: &'a Cluster,
    visibility: Visibility<'a>,
) -> Records<'a, JobState> {
    let wanted: BTreeSet<_> = wanted.iter().map(|one| (one.job_id, one.array_task_id)).collect();
    let jobs = Scope::of(message, visibility).jobs(cluster);
    let jobs = jobs.filter(move |job| is_named(job, &wanted) && visibility.job(job));
    Box::new(jobs.map(|job| crate::view::array::state(cluster, job)))
}

/// Whether `wanted` is empty, or has the job, its hetjob, its array or one of its tasks.
fn is_named(job: &Job, wanted: &BTreeSet<(u32, u32)>) -> bool {
    let tasks_of = |id: JobId| wanted.range((id.0, 0)..=(id.0, u32::MAX)).map(|(_, task)| *task);
    let of_array = |array: &JobArray| {
        let has = |task: u32| wanted.contains(&(array.job.0, task));
        let waits = |task| array.undivided.contains(task);
        has(NO_VAL) || array.task.map_or_else(|| tasks_of(array.job).any(waits), has)
    };
    wanted.is_empty()
        || tasks_of(job.id).next().is_some()
        || job.het.as_ref().is_some_and(|het| tasks_of(het.leader).next().is_some())
        || job.array.as_deref().is_some_and(of_array)
}

/// Returns the job whose steps are requested; `None` for all, which scontrol requests with ID 0.
pub(crate) fn job_of_steps(job_id: u32) -> Option<JobId> {
    (!matches!(job_id, 0 | NO_VAL)).then_some(JobId(job_id))
}

/// Whether the request is for more than about `most` steps.
pub(super) fn has_many_steps(query: &StepInfoRequest, cluster: &Cluster, most: usize) -> bool {
    let steps = |id| cluster.steps_of(id).map_or(0, |steps| steps.running.len());
    match job_of_steps(query.step_id.job_id) {
        Some(id) => steps(id) > most,
        None => cluster.holding().flat_map(|job| 0..=steps(job.id)).nth(most).is_some(),
    }
}

/// Returns the records of all nodes or the named one. GRES usage is included only with
/// `SHOW_DETAIL` (`pack_node`).
pub(crate) fn nodes<'a>(
    message: &Message,
    view: &'a ViewContext<'_>,
    visibility: Visibility<'_>,
) -> Result<Records<'a, NodeInfo>, Refusal> {
    visibility.nodes()?;
    let (nodes, show_flags): (Records<'a, _>, _) = match message {
        Message::RequestNodeInfo(query) => (Box::new(view.cluster.nodes()), query.show_flags),
        Message::RequestNodeInfoSingle(query) => {
            let named = query.node_name.as_deref().and_then(|name| view.cluster.node(name));
            (Box::new(named.into_iter()), query.show_flags)
        }
        other => return Err(unsupported(other)),
    };
    Ok(Box::new(nodes.map(move |node| match show_flags & SHOW_DETAIL {
        0 => NodeInfo { gres_drain: None, gres_used: None, ..view.node(node) },
        _ => view.node(node),
    })))
}

/// Returns the listed partitions; hidden ones only on demand (`-a`) or for operators.
pub(crate) fn partitions<'a>(
    cluster: &'a Cluster,
    visibility: Visibility<'a>,
    show_flags: u16,
) -> Result<impl Iterator<Item = &'a Partition>, Refusal> {
    visibility.partitions()?;
    Ok(cluster.partitions().filter(move |one| visibility.lists_partition(one, show_flags)))
}
