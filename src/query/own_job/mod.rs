//! Finds a job for a caller who wants its output or its usage, which are kept on its nodes.
//!
//! Only the job's owner and administrators get it. A job that has been purged is found in accounting.

mod output;
mod recorded;

use flurm_base::slurm::private_data;
use flurm_base::{AttemptId, JobId, Time};
use flurm_ctld::Identity;
use flurm_model::{Cluster, Job, JobBase, Limit, NodeName};
use flurm_wire::dbd::JobRecord;

pub use self::output::OutputFiles;
pub use self::recorded::recorded_query;
use crate::inspect::{ErrorKind, Named, QueryError, job_state_name, shortened};

/// One attempt of a job, as far as its output and usage depend on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnJob {
    /// The ID as squeue prints it.
    pub name_in_queue: String,
    /// The ID of its record.
    pub id: JobId,
    /// The attempt, unless it is from accounting.
    pub attempt: Option<AttemptId>,
    /// Its name.
    pub name: String,
    /// Its owner's UID.
    pub owner: u32,
    /// Its owner's name.
    pub user_name: String,
    /// Its state, as squeue prints it.
    pub state: &'static str,
    /// Whether it has ended on all nodes, and will not run again.
    pub is_finished: bool,
    /// Whether it is running or suspended.
    pub is_running: bool,
    /// The number of requeues.
    pub restarts: u16,
    /// The start of the attempt.
    pub start: Option<Time>,
    /// Its end.
    pub end: Option<Time>,
    /// Its time limit in minutes.
    pub time_limit: Option<u32>,
    /// Its nodes.
    pub nodes: Vec<NodeShare>,
    /// The files of the last attempt that has started; `None` before the first.
    pub output: Option<OutputFiles>,
    /// Whether it has a script. Interactive jobs write to their terminal.
    pub is_batch: bool,
    /// The warning or the reason of the idle GPU policy.
    pub idle_gpus: Option<String>,
}

/// A job's allocation on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeShare {
    /// The node.
    pub node: NodeName,
    /// Its CPUs.
    pub cpus: u64,
    /// Its memory in MB; 0 if memory is not allocated.
    pub memory_mb: u64,
    /// Its GPUs.
    pub gpus: u64,
}

impl OwnJob {
    /// Resolves a job ID expression; `None` if the state has no such job.
    ///
    /// # Errors
    /// It is malformed or names a whole array, or the caller may not read the job.
    pub fn find(
        cluster: &Cluster,
        id: &str,
        caller: Identity,
        conf: &flurm_conf::Conf,
    ) -> Result<Option<Self>, QueryError> {
        let Some(named) = Named::find(cluster, id)? else { return Ok(None) };
        let job = named.job;
        authorize(caller, job.spec.uid, id, cluster, conf)?;
        if named.is_whole && job.array.is_some() {
            return Err(whole_array(job.array.as_ref().map_or(job.id, |array| array.job).0));
        }
        Ok(Some(Self::of(cluster, job, named.id())))
    }

    /// Returns another job of the owner that has written to `path` while this one ran, or later.
    /// `recorded` has those of accounting.
    pub fn other_writer(
        &self,
        path: &str,
        cluster: &Cluster,
        recorded: &[JobRecord],
    ) -> Option<String> {
        let queued = cluster.jobs_of_user(self.owner).filter(|job| job.allocation.is_some());
        let queued = queued.map(|job| Self::of(cluster, job, job.id.to_string()));
        let purged = recorded.iter().filter(|job| cluster.job(JobId(job.jobid)).is_none());
        let mut others = queued.chain(purged.map(|job| Self::of_record(job, &[], cluster)));
        let writes = |other: &Self| {
            let has_path = |files: &OutputFiles| files.paths.iter().any(|it| it == path);
            other.id != self.id
                && other.is_batch
                && other.end.is_none_or(|end| Some(end.secs()) > self.start.map(Time::secs))
                && other.output.as_ref().is_some_and(has_path)
        };
        others.find(writes).map(|other| other.name_in_queue)
    }

    fn of(cluster: &Cluster, job: &Job, name_in_queue: String) -> Self {
        let is_running = matches!(job.base, JobBase::Running | JobBase::Suspended);
        let shares = job.allocation.iter().flat_map(|allocation| &allocation.shares);
        let nodes = shares.map(|share| NodeShare {
            node: share.node.clone(),
            cpus: share.cpus.into(),
            memory_mb: share.memory_mb,
            gpus: share.gres.iter().filter(|held| held.name == "gpu").map(|held| held.count).sum(),
        });
        let idle_gpus = cluster.idle_gpus(job).map(|finding| match finding.is_enforced {
            true => format!("The job was {}.", finding.text),
            false => finding.text.clone(),
        });
        let mut found = Self {
            name_in_queue,
            id: job.id,
            attempt: Some(job.attempt),
            name: job.spec.name.clone(),
            owner: job.spec.uid,
            user_name: job.spec.user_name.clone().unwrap_or_else(|| job.spec.uid.to_string()),
            state: job_state_name(job.state_number()),
            is_finished: job.is_finished(),
            is_running,
            restarts: job.restarts,
            start: job.start.filter(|_| job.allocation.is_some()),
            end: job.end.filter(|_| !is_running),
            time_limit: match job.time_limit {
                Limit::Max(minutes) => Some(minutes),
                Limit::Unlimited => None,
            },
            nodes: nodes.collect(),
            output: None,
            is_batch: job.is_batch(),
            idle_gpus,
        };
        found.output = output_of(cluster, job, &found);
        found
    }
}

fn output_of(cluster: &Cluster, job: &Job, found: &OwnJob) -> Option<OutputFiles> {
    let (attempt, node): (AttemptId, NodeName) = match job.allocation.as_ref() {
        Some(allocation) if !allocation.shares.is_empty() => {
            (job.attempt, allocation.batch_host().clone())
        }
        _ => cluster.previous_attempt(job.id)?.clone(),
    };
    let streams = &job.spec.streams;
    // A requeue counts at once, while the attempt is still being cleaned up.
    let is_requeued = attempt != job.attempt || job.base == JobBase::Pending;
    let names = output::Names {
        attempt,
        array: job.array.as_ref().and_then(|array| Some((array.job.0, array.task?))),
        restarts: job.restarts.saturating_sub(is_requeued.into()),
        work_dir: &job.spec.work_dir,
        patterns: [streams.std_out.as_deref(), streams.std_err.as_deref()],
    };
    Some(OutputFiles::new(found, node, &names))
}

/// Under `PrivateData=jobs`, another user's job looks like one that does not exist.
fn authorize(
    caller: Identity,
    owner: u32,
    id: &str,
    cluster: &Cluster,
    conf: &flurm_conf::Conf,
) -> Result<(), QueryError> {
    if caller.uid == owner || caller.is_administrator(cluster.settings()) {
        return Ok(());
    }
    let text = format!("permission denied: job {} belongs to another user", shortened(id));
    Err(match conf.private_data & private_data::JOBS {
        0 => QueryError::new(ErrorKind::Denied, text),
        _ => not_found(id),
    })
}

/// The error for a job that neither the state nor accounting has.
pub fn not_found(id: &str) -> QueryError {
    QueryError::new(ErrorKind::NotFound, format!("job {} not found", shortened(id)))
}

fn whole_array(id: u32) -> QueryError {
    QueryError::new(ErrorKind::Invalid, format!("job {id} is an array; name a task, as in {id}_1"))
}
