//! Listings show the site's files, the jobs' requests and the committed decisions, to exactly those
//! users whom `PrivateData` allows.

use flurm_wire::records::{JobInfo, LicenseInfo, NodeInfo, PartitionInfo};
use flurm_wire::{INFINITE, Message, NO_VAL, Release, Text};

use super::{Verdict, same, tres_count};
use crate::reference::job_state::{PENDING, RUNNING, SUSPENDED};
use crate::reference::{Coverage, Model, Moment, Request, Role, Truth, user_name};
use crate::world::evidence::{Exchange, JobStatus};

pub(super) fn job_id(job: &JobInfo) -> u32 {
    if matches!(job.step_id.job_id, 0 | NO_VAL) { job.job_id } else { job.step_id.job_id }
}

fn text(field: &Option<Text>) -> &str {
    field.as_deref().unwrap_or_default()
}

pub(super) fn check(model: &Model<'_>) -> Verdict {
    for (exchange, reply, at) in
        model.quiet_replies().filter(|_| model.site.coverage == Coverage::Queue)
    {
        match reply {
            Message::ResponseJobInfo(all) => jobs(model, exchange, &all.jobs, at),
            Message::ResponseNodeInfo(all) => {
                all.nodes.iter().try_for_each(|it| node(model, it, exchange.release, at))
            }
            Message::ResponsePartitionInfo(all) => {
                all.partitions.iter().try_for_each(|it| partition(model, it))
            }
            Message::ResponseLicenseInfo(all) => {
                all.licenses.iter().try_for_each(|it| license(model, it, at))
            }
            Message::ResponseReservationInfo(all) => {
                reservations(model, exchange, &all.reservations)
            }
            _ => Ok(()),
        }
        .map_err(|text| (at.now, format!("{} of user {}: {text}", reply.name(), exchange.uid)))?;
    }
    Ok(())
}

fn jobs(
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
        let fields =
            |shown| asked(shown, status, request).and(decided(model, shown, status, request));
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

fn asked(shown: &JobInfo, status: &JobStatus, request: &Request) -> Result<(), String> {
    let desc = &request.desc;
    same("the owner", (shown.user_id, shown.group_id), (desc.user_id, desc.group_id))?;
    same("JobName", text(&shown.name), text(&desc.name))?;
    same("Comment", text(&shown.comment), text(&desc.comment))?;
    same("WorkDir", text(&shown.work_dir), text(&desc.work_dir))?;
    // A finished job shows the features with which a scheduler has tried it.
    if !status.is_finished() {
        same("Features", text(&shown.features), text(&desc.features))?;
    }
    same("Licenses", text(&shown.licenses), text(&desc.licenses))?;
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
        let (mut named, mut asked): (Vec<_>, _) = (
            text(&shown.partition).split(',').map(String::from).collect(),
            request.partitions.clone(),
        );
        named.sort();
        asked.sort();
        same("Partition", named, asked)?;
    } else if status.is_finished() {
        same("ExitCode", shown.exit_code, status.exit_status)?;
    } else if status.is_active() {
        let ([cpus, memory, _], allocated) = (status.allocated(), shown.tres_alloc_str.as_deref());
        let partition =
            model.site.partition(&status.partition).ok_or("its partition is unknown")?;
        let billing = model.site.billing(partition, status.allocated()) as u64;
        same("Partition", text(&shown.partition), &status.partition)?;
        same("NodeList", model.site.nodes_named(text(&shown.nodes)), status.nodes())?;
        same(
            "NumNodes and NumCPUs",
            (shown.num_nodes as usize, shown.num_cpus.into()),
            (request.nodes, cpus),
        )?;
        same(
            "AllocTRES",
            ["cpu", "mem", "node", "billing"].map(|it| tres_count(allocated, it)),
            [cpus, memory, request.nodes as u64, billing],
        )?;
        same("TimeLimit", shown.time_limit, status.time_limit_min.unwrap_or(INFINITE))?;
        same("ArrayTaskId", shown.array_task_id, status.tasks.first().copied().unwrap_or(NO_VAL))?;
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

fn node(model: &Model<'_>, shown: &NodeInfo, release: Release, at: Moment) -> Result<(), String> {
    let [index] = model.site.nodes_named(text(&shown.name))[..] else { return Ok(()) };
    let node = &model.site.nodes[index];
    same("the size", [shown.cpus.into(), shown.real_memory], [node.size[0], node.size[1]])?;
    same("AvailableFeatures", text(&shown.features), node.options.text("Features"))?;
    let mut used = [0, 0];
    for (_, status) in model.statuses(at) {
        for share in status.shares.iter().filter(|it| it.node == index && !it.is_freed) {
            if status.is_completing() || status.base() == SUSPENDED {
                return Ok(());
            }
            used = [used[0] + share.cpus, used[1] + share.memory_mib];
        }
    }
    // Earlier releases have these in the select plugin's data.
    if Some(&release) == Release::ALL.iter().max() && used[0] <= node.size[0] {
        same("CPUAlloc and AllocMem", [shown.alloc_cpus.into(), shown.alloc_memory], used)?;
    }
    Ok(())
}

fn partition(model: &Model<'_>, shown: &PartitionInfo) -> Result<(), String> {
    let site = model.site;
    let partition =
        shown.name.as_deref().and_then(|it| site.partition(it)).ok_or("an unknown partition")?;
    let numbers = [
        ("MaxTime", shown.max_time, INFINITE),
        ("DefaultTime", shown.default_time, NO_VAL),
        ("MaxNodes", shown.max_nodes, INFINITE),
        ("GraceTime", shown.grace_time, 0),
        ("PriorityTier", shown.priority_tier.into(), 1),
        ("PriorityJobFactor", shown.priority_job_factor.into(), 1),
    ];
    for (key, found, default) in numbers {
        same(key, found.into(), partition.options.number(key).unwrap_or(default.into()))?;
    }
    same("Nodes", &site.nodes_named(shown.nodes.as_deref().unwrap_or_default()), &partition.nodes)?;
    same("TotalNodes", shown.total_nodes as usize, partition.nodes.len())?;
    same("TotalCPUs", shown.total_cpus.into(), site.total(&partition.nodes)[0])
}

fn license(model: &Model<'_>, shown: &LicenseInfo, at: Moment) -> Result<(), String> {
    let name = shown.name.as_deref().unwrap_or_default();
    same("Total", shown.total.into(), model.site.options.item("Licenses", name).unwrap_or(1.0))?;
    let queue = model.queue(at).filter(|it| it.holders.iter().all(|it| it.status.is_active()));
    let Some(queue) = queue else { return Ok(()) };
    let held = queue.holders.iter().flat_map(|it| &it.request.licenses).filter(|it| it.0 == name);
    same("Used", u64::from(shown.in_use), held.map(|(_, count)| count).sum())
}

fn reservations(
    model: &Model<'_>,
    exchange: &Exchange,
    listed: &[flurm_wire::records::ReservationInfo],
) -> Result<(), String> {
    let (from, to, uid) = (exchange.sent, exchange.answered(), exchange.uid);
    let sees_all = !model.site.options.has("PrivateData", "reservations")
        || model.evidence.accounts.role(uid) >= Role::Operator;
    for it in model
        .reservations
        .iter()
        .filter(|it| it.exists(from, to) == Truth::Yes && to < it.end && model.has_true_clocks)
    {
        let shown = listed.iter().find(|shown| shown.name.as_ref() == Some(&it.name));
        let is_member = it.users.split(',').any(|user| user == user_name(uid));
        same("the visibility of a reservation", shown.is_some(), sees_all || is_member)?;
        let Some(shown) = shown.filter(|_| it.start > 0) else { continue };
        same(
            "Nodes",
            &model.site.nodes_named(shown.node_list.as_deref().unwrap_or_default()),
            &it.nodes,
        )?;
        same(
            "the times",
            [shown.start_time.0, shown.end_time.0],
            [it.start, it.end].map(|at| model.history.wall_s(at)),
        )?;
    }
    Ok(())
}
