//! Replies about jobs.

use flurm_wire::records::{JobInfo, Stats};
use flurm_wire::{INFINITE, Message, NO_VAL, NO_VAL16};

use super::{are_unset, job_id, same, text, tres_count};
use crate::reference::job_state::{PENDING, RUNNING};
use crate::reference::{Model, Moment, Outcome, Request};
use crate::world::evidence::{Exchange, JobStatus};

pub(super) fn listing(
    model: &Model<'_>,
    exchange: &Exchange,
    listed: &[JobInfo],
    at: Moment,
) -> Result<(), String> {
    for (id, status) in model.statuses(at) {
        let Some(request) = model.request(status, at.now) else { continue };
        let is_selected = match &exchange.request {
            Message::RequestJobUserInfo(query) => query.user_id == request.desc.user_id,
            Message::RequestJobInfoSingle(query) => {
                [id, status.submission].contains(&query.job.0.job_id)
            }
            Message::RequestJobInfo(query) if query.job_ids.iter().next().is_none() => true,
            _ => continue,
        };
        let shown = listed.iter().find(|job| job_id(job) == id);
        let fields = |shown| {
            check_request(shown, status, request)
                .and(options(model, shown, request))
                .and(decided(model, shown, status, request))
        };
        same(
            "its visibility",
            shown.is_some(),
            is_selected && model.may_see(exchange.uid, request),
        )
        .and_then(|()| shown.map_or(Ok(()), fields))
        .map_err(|text| format!("job {id}: {text}"))?;
    }
    Ok(())
}

fn check_request(shown: &JobInfo, status: &JobStatus, request: &Request) -> Result<(), String> {
    let desc = &request.desc;
    same("the owner", (shown.user_id, shown.group_id), (desc.user_id, desc.group_id))?;
    same("JobName", text(&shown.name), text(&desc.name))?;
    same("Comment", text(&shown.comment), text(&desc.comment))?;
    same("WorkDir", text(&shown.work_dir), text(&desc.work_dir))?;
    // A finished job shows the features with which a scheduler has tried it.
    if !status.is_finished() {
        same("Features", text(&shown.features), text(&desc.features))?;
    }
    // Some releases show the default count.
    let licenses =
        |list| text(list).split(',').map(|it| it.trim_end_matches(":1")).collect::<Vec<_>>();
    same("Licenses", licenses(&shown.licenses), licenses(&desc.licenses))?;
    same("ReqNodeList", text(&shown.req_nodes), text(&desc.req_nodes))?;
    same("ExcNodeList", text(&shown.exc_nodes), text(&desc.exc_nodes))?;
    same("Requeue", shown.requeue != 0, request.may_requeue)?;
    same("Nice", i64::from(shown.nice) - (1 << 31), request.nice())?;
    same("NumTasks", shown.num_tasks, desc.num_tasks)?;
    same("BatchFlag", shown.batch_flag != 0, true)?;
    same(
        "the requested CPUs",
        tres_count(shown.tres_req_str.as_deref(), "cpu"),
        desc.min_cpus.into(),
    )?;
    same(
        "ArrayJobId",
        shown.array_job_id,
        if request.tasks.is_empty() { 0 } else { status.submission },
    )?;
    if !request.account.is_empty() {
        same("Account", text(&shown.account), &request.account)?;
    }
    if desc.pn_min_memory != flurm_wire::NO_VAL64 {
        same("MinMemory", shown.pn_min_memory, desc.pn_min_memory)?;
    }
    Ok(())
}

fn decided(
    model: &Model<'_>,
    shown: &JobInfo,
    status: &JobStatus,
    request: &Request,
) -> Result<(), String> {
    let wall = |time| model.history.wall_s(time);
    same("JobState", shown.job_state & 0xff, status.base())?;
    same("Restarts", shown.restart_cnt, status.restarts)?;
    if status.state == PENDING {
        let (mut named, mut check_request): (Vec<_>, _) = (
            text(&shown.partition).split(',').map(String::from).collect(),
            request.partitions.clone(),
        );
        named.sort();
        check_request.sort();
        same("Partition", named, check_request)?;
        same("NumNodes", shown.num_nodes as usize, request.nodes)?;
        if status.tasks.len() > 1 {
            same(
                "ArrayTaskThrottle",
                shown.array_max_tasks as usize,
                request.throttle.unwrap_or(0),
            )?;
        }
    } else if status.is_finished() {
        same("ExitCode", shown.exit_code, status.exit_status)?;
    } else if status.is_active() {
        allocation(model, shown, status, request)?;
    }
    if !model.has_true_clocks {
        return Ok(());
    }
    if let Some(start) = status.start.filter(|_| status.base() != PENDING) {
        same("StartTime", shown.start_time.0, wall(start))?;
        let is_plain =
            status.state == RUNNING && shown.suspend_time.0 == 0 && status.grace_end.is_none();
        let planned = status
            .time_limit_min
            .filter(|_| is_plain && request.reservation().is_empty())
            .map(|it| wall(start) + i64::from(it) * 60);
        let end = planned.or(status.end.filter(|_| status.is_finished()).map(wall));
        same("EndTime", shown.end_time.0, end.unwrap_or(shown.end_time.0))?;
    }
    same("SubmitTime", shown.submit_time.0, wall(status.submit))
}

/// The options that have a default, and those that no known request sets.
fn options(model: &Model<'_>, shown: &JobInfo, request: &Request) -> Result<(), String> {
    let desc = &request.desc;
    let or = |check_request: u16, default| {
        if check_request == NO_VAL16 { default } else { check_request }
    };
    same("CPUs/Task", shown.cpus_per_task, or(desc.cpus_per_task, 1))?;
    same("NtasksPerN", shown.ntasks_per_node, or(desc.ntasks_per_node, shown.ntasks_per_node))?;
    same("TimeMin", u64::from(shown.time_min), request.time_min().unwrap_or(0))?;
    same("Deadline", shown.deadline, desc.deadline)?;
    same("MailType", shown.mail_type, or(desc.mail_type, 0))?;
    same("the cluster", text(&shown.cluster), model.site.options.text("ClusterName"))?;
    same(
        "the requested nodes",
        tres_count(shown.tres_req_str.as_deref(), "node"),
        request.nodes as u64,
    )?;
    let gpus = text(&shown.tres_per_node).rsplit(':').next().and_then(|it| it.parse().ok());
    same("TresPerNode", gpus.unwrap_or(0), request.gpus_per_node)?;
    let numbers = (
        shown.het_job_id,
        shown.req_switch,
        shown.reboot,
        shown.contiguous,
        shown.pn_min_tmp_disk,
        shown.resize_time.0,
    );
    same("an unset number", numbers, (0, 0, 0, 0, 0, 0))?;
    if model.knows_policies() && model.enforces_limits() {
        same("QOS", text(&shown.qos), &request.qos)?;
    }
    are_unset(&[
        &shown.batch_features,
        &shown.burst_buffer,
        &shown.burst_buffer_state,
        &shown.cluster_features,
        &shown.container,
        &shown.cpus_per_tres,
        &shown.cronspec,
        &shown.extra,
        &shown.fed_origin_str,
        &shown.het_job_id_set,
        &shown.mcs_label,
        &shown.mem_per_tres,
        &shown.network,
        &shown.prefer,
        &shown.resv_ports,
        &shown.tres_bind,
        &shown.tres_freq,
        &shown.tres_per_job,
        &shown.tres_per_socket,
        &shown.wckey,
    ])
}

/// The script, the allocation or the end time of one job.
pub(super) fn detail(
    model: &Model<'_>,
    query: &Message,
    reply: &Message,
    at: Moment,
) -> Option<Result<(), String>> {
    let id = match query {
        Message::RequestBatchScript(query) => query.job.0.job_id,
        Message::RequestJobAllocationInfo(query) | Message::RequestJobEndTime(query) => {
            query.job.0.job_id
        }
        _ => return None,
    };
    let job = model.jobs.get(&id)?;
    let status = job.at(at)?;
    let request = model.request(status, at.now)?;
    Some(match reply {
        Message::ResponseBatchScript(it) => {
            same("the script", it.script.as_deref(), request.desc.script.as_deref())
        }
        Message::ResponseJobAllocationInfo(it) => {
            let nodes = model.site.nodes_named(it.node_list.as_deref().unwrap_or_default());
            same(
                "the allocation",
                (nodes, it.node_cnt as usize, it.partition.as_deref()),
                (status.nodes(), request.nodes, Some(&status.partition)),
            )
        }
        Message::SrunTimeout(it) => {
            let is_plain = status.state == RUNNING
                && status.grace_end.is_none()
                && request.reservation().is_empty();
            (is_plain && model.has_true_clocks && job.run_at(at)?.suspensions() == 0)
                .then_some(())?;
            same(
                "the end time",
                it.timeout.0,
                model.history.wall_s(status.start?) + i64::from(status.time_limit_min?) * 60,
            )
        }
        _ => return None,
    })
}

/// The job counts of `sdiag`, which a new leader begins again.
pub(super) fn statistics(model: &Model<'_>, shown: &Stats, at: Moment) -> Result<(), String> {
    let is_reset = |it: &Exchange| {
        matches!(&it.request, Message::RequestStatsInfo(query) if query.command_id == 0)
            && it.sent <= at.now
            && !matches!(it.outcome(), Outcome::Refused(_))
    };
    if !model.is_calm(0, at.now) || model.evidence.exchanges.iter().any(is_reset) {
        return Ok(());
    }
    let count = |state| -> usize {
        let jobs = model.statuses(at).filter(|(_, it)| it.base() == state);
        jobs.map(|(_, it)| it.tasks.len().max(1)).sum()
    };
    let submitted = model.changes().filter(|it| it.index < at.commits && it.before.is_none());
    same(
        "the number of submitted jobs",
        shown.jobs_submitted as usize,
        submitted.map(|it| it.after.tasks.len().max(1)).sum(),
    )?;
    let starts = model.changes().filter(|it| it.index < at.commits && it.is_start()).count();
    let found = [shown.jobs_started, shown.jobs_running, shown.jobs_pending].map(|it| it as usize);
    same(
        "the number of started, running and pending jobs",
        found,
        [starts, count(RUNNING), count(PENDING)],
    )
}

fn allocation(
    model: &Model<'_>,
    shown: &JobInfo,
    status: &JobStatus,
    request: &Request,
) -> Result<(), String> {
    let (site, [cpus, memory, gpus]) = (model.site, status.allocated());
    let partition = site.partition(&status.partition).ok_or("its partition is unknown")?;
    let billing = site.billing(partition, status.allocated()) as u64;
    same("Partition", text(&shown.partition), &status.partition)?;
    same("NodeList", site.nodes_named(text(&shown.nodes)), status.nodes())?;
    same("the node indices", super::indices(shown.node_inx.as_ref()), status.nodes())?;
    same("BatchHost", site.nodes_named(text(&shown.batch_host)).first(), status.nodes().first())?;
    same(
        "NumNodes and NumCPUs",
        (shown.num_nodes as usize, shown.num_cpus.into()),
        (request.nodes, cpus),
    )?;
    let tres = ["cpu", "mem", "node", "billing", "gres/gpu"]
        .map(|it| tres_count(shown.tres_alloc_str.as_deref(), it));
    same(
        "AllocTRES",
        tres,
        [cpus, memory, request.nodes as u64, billing, gpus * u64::from(site.tracks_gpus())],
    )?;
    same("TimeLimit", shown.time_limit, status.time_limit_min.unwrap_or(INFINITE))?;
    same("Reservation", text(&shown.resv_name), request.reservation())?;
    same("ArrayTaskId", shown.array_task_id, status.tasks.first().copied().unwrap_or(NO_VAL))
}
