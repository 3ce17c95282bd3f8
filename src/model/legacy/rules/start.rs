//! Starts below cluster version 22.

use flurm_base::{JobId, Time};

use crate::cluster::apply::Context;
use crate::job::start::{NodeContext, check_placements, check_request, has_enough_time};
use crate::{
    CLUSTER_VERSION_SHAPES, Chosen, Cluster, CoreMap, Event, GresRequest, Job, Limit, Placement,
    Reason, Reply, Start, StartRefusal,
};

pub(super) fn schedule(
    cluster: &mut Cluster,
    cx: &mut Context<'_>,
    starts: &[Start],
    selected: &[Vec<Chosen>],
    reasons: &[(JobId, Reason)],
) -> Reply {
    let (mut started, mut refused, mut rest) = (Vec::new(), Vec::new(), starts);
    while let Some(first) = rest.first() {
        let selected = selected.get(starts.len() - rest.len()..).unwrap_or_default();
        let (group, later) = rest.split_at(cluster.starts_together(rest));
        rest = later;
        if cluster.job(first.job).is_some_and(|job| job.het.is_some()) {
            match cluster.start_all(cx, group, selected) {
                Ok(()) => started.extend(group.iter().map(|start| start.job)),
                Err(refusal) => refused.push(cluster.count_refusal(refusal)),
            }
            continue;
        }
        let selected = selected.first().map_or(&[][..], Vec::as_slice);
        cluster.enter_reservation(cx.at, first, selected);
        let claimed = cluster.claim_start(cx.at, first, selected);
        match claimed.and_then(|()| cluster.split_first_task(cx, first)) {
            Ok(task) => {
                start(cluster, cx, &task, selected);
                started.push(task.job);
            }
            Err(refusal) => refused.push((first.job, refusal)),
        }
    }
    if cluster.limits_accrual() {
        cluster.settle_accrual(cx.at, Some(cx.events));
    }
    for &(id, reason) in reasons {
        if cluster.job(id).is_some_and(|job| job.takes_reason(reason)) {
            cluster.change_job(cx.at, id, |job, _| job.set_pending_reason(cx.at, reason));
            cx.events.push(Event::JobChanged(id));
        }
    }
    Reply::Scheduled { started, refused }
}

pub(crate) fn check_start(
    cluster: &Cluster,
    at: Time,
    start: &Start,
    selected: &[Chosen],
) -> Result<(), StartRefusal> {
    let (job, conf) = cluster.startable(at, start)?;
    let spec = cluster.request_in(&job.spec, conf).ok_or(StartRefusal::Partition)?;
    let (has_shapes, size) = (cluster.version() >= CLUSTER_VERSION_SHAPES, &spec.size);
    if has_shapes {
        check_request(&spec, &start.placements)?;
    } else {
        let gres = GresRequest::of(&spec.requests, size).or(Err(StartRefusal::Shape))?;
        check_placements(&spec, &start.placements, size.nodes_max, size.cpus_min.into(), &gres)?;
    }
    has_enough_time(job, start).then_some(()).ok_or(StartRefusal::Shape)?;
    cluster.check_resources(at, start, &spec, selected)?;
    // Below version 20, memory counts for every thread that the job may use on its cores.
    let lacks_memory = |part: &Placement| {
        let conf = &cluster.nodes[&part.node].conf;
        let per_core = CoreMap::of(conf).cpus_per_core.into();
        let cpus = crate::cpus_with_memory(part.cpus, per_core, size.threads_used());
        size.memory.is_some_and(|it| part.memory_mb < it.on_node(cpus, conf.usable_memory_mb()))
    };
    let is_short =
        !has_shapes && cluster.settings.select.memory && start.placements.iter().any(lacks_memory);
    if is_short { Err(StartRefusal::Shape) } else { Ok(()) }
}

/// Selects cores and devices below version 20.
pub(crate) fn choose(
    cluster: &Cluster,
    job: &Job,
    part: &Placement,
    context: &NodeContext<'_>,
) -> Option<Chosen> {
    let requested = GresRequest::of(&job.spec.requests, &job.spec.size).unwrap_or_default();
    cluster.choose_free(job, part, context, &requested)
}

pub(crate) fn start(
    cluster: &mut Cluster,
    cx: &mut Context<'_>,
    start: &Start,
    selected: &[Chosen],
) {
    let at = cx.at;
    if cluster.version() >= CLUSTER_VERSION_SHAPES {
        cluster.fix_request(at, start.job, &start.partition);
    }
    let grant = cluster.grant(at, start, selected);
    cluster.change_job(at, start.job, |job, _| {
        job.begin_run(at, &start.partition, grant);
        job.time_limit = start.time_limit.map_or(job.time_limit_from(at), Limit::Max);
    });
    cluster.announce_start(cx, start);
    start.placements.iter().for_each(|part| super::stamp_node(cluster, cx, &part.node));
}
