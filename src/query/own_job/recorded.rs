//! Finds a purged job in accounting.

use flurm_base::slurm::job_cond::NO_TRUNCATION;
use flurm_base::{AttemptId, Hostlist, JobId};
use flurm_ctld::Identity;
use flurm_ctld::{wire_number as number, wire_time as time};
use flurm_model::{Cluster, NodeName};
use flurm_wire::dbd::{JobCond, JobRecord, Tres};
use flurm_wire::messages::SelectedStep;
use flurm_wire::{BATCH_STEP, NO_VAL, StepId};

use super::{NodeShare, OutputFiles, OwnJob, authorize, not_found, output, whole_array};
use crate::dashboard::{is_gres, record_id, tres_count};
use crate::inspect::{QueryError, job_state_name};

/// The IDs that Slurm gives these TRES everywhere.
const CPU: u32 = 1;
const MEMORY: u32 = 2;

/// Selects the job `12`, `12_3` or `12+1` with its batch step; `None` for another expression.
pub fn recorded_query(cluster: &str, id: &str) -> Option<JobCond> {
    let part = |separator| id.split_once(separator).map_or(Ok(NO_VAL), |(_, part)| part.parse());
    let job = id.split(['_', '+']).next()?.parse().ok()?;
    let selected = SelectedStep {
        step_id: StepId { step_id: BATCH_STEP, ..StepId::job(job) },
        array_task_id: part('_').ok()?,
        het_job_offset: part('+').ok()?,
        ..SelectedStep::default()
    };
    let (cluster_list, step_list) = (Some(vec![cluster.to_owned()]), Some(vec![selected]));
    Some(JobCond { cluster_list, flags: NO_TRUNCATION, step_list, ..JobCond::default() })
}

impl OwnJob {
    /// Converts the reply to [`recorded_query`]. Accounting has only the totals of an allocation, so they
    /// are spread evenly over its nodes.
    ///
    /// # Errors
    /// As for [`Self::find`], or there is no such job.
    pub fn recorded(
        (records, tres): (&[JobRecord], &[Tres]),
        id: &str,
        caller: Identity,
        (cluster, conf): (&Cluster, &flurm_conf::Conf),
    ) -> Result<Self, QueryError> {
        let is_named = |job: &&JobRecord| record_id(job) == id || job.jobid.to_string() == id;
        let job = records.iter().filter(is_named).max_by_key(|job| job.submit.0);
        let job = job.ok_or_else(|| not_found(id))?;
        authorize(caller, job.uid, id, cluster, conf)?;
        if job.array_job_id.to_string() == id {
            return Err(whole_array(job.array_job_id));
        }
        Ok(Self::of_record(job, tres, cluster))
    }

    pub(super) fn of_record(job: &JobRecord, tres: &[Tres], cluster: &Cluster) -> Self {
        let hosts = job.nodes.as_deref().and_then(|list| Hostlist::parse(list).ok());
        let hosts = hosts.iter().flat_map(Hostlist::iter).map(NodeName::from);
        let hosts: Vec<NodeName> = hosts.filter(|name| cluster.node(name).is_some()).collect();
        let each = |id| {
            let total = tres_count(job.tres_alloc_str.as_deref(), id).unwrap_or(0);
            total.div_ceil(job.alloc_nodes.max(1).into())
        };
        let gpus = tres.iter().find(|it| is_gres(it, "gpu")).map_or(0, |it| each(it.id));
        let share = |node| NodeShare { node, cpus: each(CPU), memory_mb: each(MEMORY), gpus };
        let batch = job.steps.iter().find(|step| step.step_id.step_id == BATCH_STEP);
        let batch_host = batch.and_then(|step| step.nodes.as_deref()).map(NodeName::from);
        let batch_host = batch_host.or_else(|| hosts.first().cloned());
        let reason = job.admin_comment.as_deref().and_then(flurm_model::IdleGpus::reason_in);
        let mut found = Self {
            name_in_queue: record_id(job),
            id: JobId(job.jobid),
            attempt: None,
            name: job.jobname.clone().unwrap_or_default(),
            owner: job.uid,
            user_name: job.user.clone().unwrap_or_else(|| job.uid.to_string()),
            state: job_state_name(job.state),
            is_finished: true,
            is_running: false,
            restarts: job.restart_cnt,
            start: time(job.start).filter(|_| !hosts.is_empty()),
            end: time(job.end),
            time_limit: number(job.timelimit).filter(|minutes| *minutes < NO_VAL),
            is_batch: batch.is_some() || hosts.is_empty() || job.std_out.is_some(),
            nodes: hosts.into_iter().map(share).collect(),
            output: None,
            idle_gpus: reason.map(|reason| format!("The job was {reason}.")),
        };
        let names = output::Names {
            attempt: AttemptId(job.sluid),
            array: Some((job.array_job_id, job.array_task_id)).filter(|(array, _)| *array != 0),
            restarts: job.restart_cnt,
            work_dir: job.work_dir.as_deref().unwrap_or("/"),
            patterns: [job.std_out.as_deref(), job.std_err.as_deref()],
        };
        found.output = batch_host.map(|node| OutputFiles::new(&found, node, &names));
        found
    }
}
