//! A job's use over time, summed over its nodes, with advice for its next request.

use std::time::Duration;

use flurm_base::Time;
use flurm_ctld::Identity;
use flurm_node::usage::{Run, Series};
use flurm_query::inspect::QueryError;
use flurm_query::own_job::{NodeShare, OwnJob};
use flurm_rt::{Clock, Env};
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::{query_node, with_job};
use crate::admin::node::NodeQuery;
use crate::controller::state::Controller;

/// Most nodes that are asked. Those of a larger job are spread over its allocation.
const NODES_MAX: usize = 16;
const NODE_WAIT: Duration = Duration::from_secs(3);

/// Returns the dashboard's `job-usage`.
pub(crate) async fn usage<E: Env>(
    controller: &Controller<E>,
    caller: Identity,
    id: &str,
) -> Result<Value, QueryError> {
    with_job(controller, (caller, id), |job| async move { Ok(report(controller, &job).await) })
        .await
}

async fn series<E: Env>(
    controller: &Controller<E>,
    job: &OwnJob,
    share: &NodeShare,
) -> Option<Series> {
    let series: Option<Series> =
        query_node(controller, &share.node, NodeQuery::Usage(job.id), NODE_WAIT).await.ok()?;
    // The node may have an earlier attempt, or an earlier job with this ID.
    let series = series.filter(|series| match job.attempt {
        Some(attempt) => series.subject().1 == attempt,
        None => series.end() >= job.start,
    });
    // A node on which the job has started no step counts as unused. After the purge, it may have lost the series.
    series.or_else(|| Some(Series::new(job.id, job.attempt?)))
}

async fn report<E: Env>(controller: &Controller<E>, job: &OwnJob) -> Value {
    let asked: Vec<&NodeShare> =
        job.nodes.iter().step_by(job.nodes.len().div_ceil(NODES_MAX).max(1)).collect();
    let requests: Vec<_> = asked.iter().map(|share| series(controller, job, share)).collect();
    let replies = asked.iter().zip(join_all(requests).await);
    let (sampled, all): (Vec<&NodeShare>, Vec<Series>) =
        replies.filter_map(|(share, series)| Some((*share, series?))).unzip();
    let shown = if sampled.is_empty() { job.nodes.iter().collect() } else { sampled.clone() };
    let total =
        |amount: fn(&NodeShare) -> u64| shown.iter().map(|share| amount(share)).sum::<u64>();
    let peaks =
        all.iter().zip(&sampled).map(|(series, share)| (series.memory_peak_mb(), share.memory_mb));
    let end = job.end.unwrap_or_else(|| controller.env().clock().wall());
    let mut run = Run::default();
    (run.cpus, run.gpus) = (total(|share| share.cpus), total(|share| share.gpus));
    run.memory_mb =
        peaks.max().or(job.nodes.first().map(|share| (0, share.memory_mb))).unwrap_or_default();
    (run.is_partial, run.state) = (shown.len() < job.nodes.len(), job.state);
    (run.elapsed, run.time_limit) = (end.since(job.start.unwrap_or(end)), job.time_limit);
    let points = Series::sum(all);
    json!({
        "job": {
            "id": job.name_in_queue,
            "name": job.name,
            "state": job.state,
            "start_time": job.start.map(Time::secs),
            "end_time": job.end.map(Time::secs),
            "time_limit_s": job.time_limit.map(|minutes| u64::from(minutes) * 60),
        },
        "allocated": { "cpus": run.cpus, "memory_mb": total(|share| share.memory_mb), "gpus": run.gpus },
        "nodes": job.nodes.len(),
        "nodes_sampled": shown.len(),
        "advice": run.advice(&points),
        "points": points,
        "idle_gpus": job.idle_gpus,
    })
}
