//! `--test-only`: estimates when a job would start.

use flurm_base::{JobId, Time};
use flurm_model::{Cluster, Errno, JobBase, JobSpec, PartitionName, Placement, Refusal};
use flurm_sched::{Forecast, ForecastTarget};
use flurm_wire::records::{JobDesc, WillRun};
use flurm_wire::{JobRef, Message, UnixTime};

use crate::access::job::visible_job;
use crate::access::visibility::Visibility;
use crate::action::Action;
use crate::job::admission::{admit, submitter_of};
use crate::job::feasibility::infeasible;
use crate::job::submit::{allocation_job, batch_job};
use crate::request::Rpc;
use crate::view::context::ViewContext;

/// Validates the request, and replies with the job's expected start time and nodes.
pub(crate) fn decide(rpc: Rpc<'_>, desc: &JobDesc) -> Result<Action, Refusal> {
    let Rpc { request, cluster, now, .. } = rpc;
    if let Some(number) = desc.job_number() {
        let job = visible_job(Visibility::of(request, cluster), cluster, number)?;
        if job.base != JobBase::Pending {
            return Err(Errno::ESLURM_DISABLED.into());
        }
        return Ok(Action::Reply(forecast(cluster, now, ForecastTarget::Waiting(job.id))));
    }
    let submitter = submitter_of(request, desc, cluster);
    let has_script = desc.script.as_ref().is_some_and(|script| !script.is_empty());
    let mut spec = match has_script {
        true => batch_job(desc, &submitter)?,
        false => allocation_job(desc, &submitter)?,
    };
    admit(request, desc, &mut spec, cluster)?;
    let spec = cluster.would_accept(now, &spec)?;
    if let Some(refusal) = infeasible(cluster, &spec, now) {
        // srun prints an explanation as an error, where scripts expect only the verdict.
        return Err(if spec.batch.is_some() { refusal } else { refusal.errno.into() });
    }
    Ok(Action::Reply(forecast(cluster, now, ForecastTarget::New(&spec, &spec.partitions))))
}

impl ViewContext<'_> {
    /// Builds the will-run reply. A hypothetical job is reported with the next job ID.
    pub fn will_run(
        &self,
        job: Option<JobId>,
        start: Time,
        partition: &PartitionName,
        placements: &[Placement],
    ) -> Message {
        let number = job.map_or_else(|| self.cluster.job_id_next(), |job| job.0);
        let cpus = placements.iter().map(|part| part.cpus).sum();
        Message::ResponseJobWillRun(WillRun {
            job: JobRef::job(number),
            job_submit_user_msg: None,
            node_list: Some(self.host_list(placements.iter().map(|part| &part.node))),
            part_name: Some(partition.to_string()),
            preemptee_job_id: flurm_wire::List::default(),
            proc_cnt: cpus,
            start_time: UnixTime(start.secs()),
            sys_usage_per: 0.0,
        })
    }
}

fn forecast(cluster: &Cluster, now: Time, requested: ForecastTarget<'_>) -> Message {
    let view = ViewContext::new(cluster, now);
    let job = if let ForecastTarget::Waiting(job) = requested { Some(job) } else { None };
    let estimate =
        |requested: ForecastTarget<'_>| flurm_sched::forecast_preempting(cluster, now, requested);
    let as_new = |spec: &JobSpec| estimate(ForecastTarget::New(spec, &spec.partitions));
    let found = match requested {
        ForecastTarget::New(spec, _) => with_node_range(spec)
            .and_then(|spread| as_new(&spread))
            .or_else(|| estimate(requested))
            .or_else(|| {
                Some((flurm_sched::forecast_without_limits(cluster, now, spec)?, Vec::new()))
            }),
        // Like Slurm, estimate a held or dependent job as if it were eligible.
        ForecastTarget::Waiting(id) => {
            estimate(requested).or_else(|| as_new(&cluster.job(id)?.spec))
        }
    };
    let Some((Forecast { start, partition, placements }, preemptees)) = found else {
        return Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE.into();
    };
    let mut reply = view.will_run(job, start, &partition, &placements);
    if let Message::ResponseJobWillRun(reply) = &mut reply {
        if !preemptees.is_empty() {
            reply.preemptee_job_id = Some(preemptees.iter().map(|id| id.0).collect());
        }
        // Slurm names no more nodes than `MaxNodes`, even for a job that needs more.
        if let (ForecastTarget::New(spec, _), Some(own)) =
            (requested, cluster.partition(&partition))
        {
            let most = cluster.exemptions(spec).nodes_max(&own.conf).or(u32::MAX).max(1);
            let named = placements.iter().take(most as usize).map(|part| &part.node);
            reply.node_list = Some(view.host_list(named));
        }
    }
    reply
}

/// Slurm's estimate reads `--ntasks` without `--nodes` as a range of up to one node per task.
fn with_node_range(spec: &JobSpec) -> Option<JobSpec> {
    let size = &spec.size;
    let is_open =
        size.nodes_max.is_none() && size.tasks_per_node.is_none() && spec.nodes_required.is_empty();
    let tasks = size.tasks.filter(|tasks| is_open && *tasks > size.nodes_min.max(1))?;
    let mut spread = spec.clone();
    spread.size.nodes_max = Some(tasks);
    Some(spread)
}
