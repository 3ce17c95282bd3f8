//! Listings, a script's environment and the accounting records all show what was committed. This needs
//! no model of the request, so it holds under any option and setting.

use flurm_wire::dbd::JobRecord;
use flurm_wire::records::{JobInfo, NodeInfo};
use flurm_wire::{INFINITE, Message, NO_VAL, Release};

use super::listings_match::{indices, job_id, text};
use super::{Verdict, of_job, same, tres_count};
use crate::reference::job_state::{COMPLETING, PENDING, RUNNING};
use crate::reference::{Model, Moment, Run, node_state};
use crate::site::{Node, Partition};
use crate::world::Nanos;
use crate::world::evidence::{Commit, Exchange, JobStatus, Script};

// slurm.h, `enum job_state_reason`.
const NO_REASON: u32 = 0;
const RESOURCES: u32 = 3;
const BAD_CONSTRAINTS: u32 = 21;

pub(super) fn check(model: &Model<'_>) -> Verdict {
    for (exchange, reply, at) in
        model.prompt_replies().filter(|(.., at)| at.now < model.edited_at())
    {
        let verdict = match reply {
            Message::ResponseJobInfo(all) => all.jobs.iter().try_for_each(|shown| {
                let id = job_id(shown);
                let status = model.jobs.get(&id).and_then(|it| it.at(at));
                let verdict = status
                    .map_or(Err("it does not exist".into()), |it| job(model, shown, it, at.now));
                (verdict.and_then(|()| has_cause_to_wait(model, shown, at)))
                    .map_err(|text| format!("job {id}: {text}"))
            }),
            Message::ResponseNodeInfo(all) if exchange.release == Release::NEWEST => {
                all.nodes.iter().try_for_each(|it| node(model, it, at))
            }
            _ => Ok(()),
        };
        verdict.map_err(|text| (at.now, format!("{}: {text}", reply.name())))?;
    }
    let is_static = |run: &Run<'_, '_>| {
        has_static_nodes(model, run.start().after) && run.ended() < model.edited_at()
    };
    for run in model.jobs.values().flat_map(|job| job.runs()).filter(is_static) {
        let start = run.start();
        // A launch may read the job before or after an update.
        let launch = |script| {
            run.active.iter().map(|it| environment(model, script, it.after)).reduce(Result::or)
        };
        (model.script(&run).and_then(launch).unwrap_or(Ok(())))
            .and_then(|()| records(model, &run))
            .map_err(of_job(start.job, start.commit.at))?;
    }
    Ok(())
}

fn has_static_nodes(model: &Model<'_>, status: &JobStatus) -> bool {
    status.shares.iter().all(|it| it.node < model.site.nodes.len())
}

/// Whether `count` can be the CPUs that a job is charged, which include the specialized cores of whole nodes.
fn is_charged(model: &Model<'_>, status: &JobStatus, count: u64) -> bool {
    let nodes = || status.shares.iter().map(|it| &model.site.nodes[it.node]);
    let is_special = |it: &Node| {
        ["CPUSpecList", "CoreSpecCount"].iter().any(|key| !it.options.text(key).is_empty())
    };
    let has_special =
        nodes().any(is_special) || !model.site.options.text("AllowSpecResourcesUsage").is_empty();
    count == status.allocated()[0]
        || has_special
            && (status.allocated()[0]..=nodes().map(|it| it.size[0]).sum()).contains(&count)
}

fn job(model: &Model<'_>, shown: &JobInfo, status: &JobStatus, now: Nanos) -> Result<(), String> {
    let (site, wall) = (model.site, |time| model.history.wall_s(time));
    // A requeued job that awaits the fence of a lost node is listed as plain PENDING.
    let may_await_fence = status.base() == PENDING
        && status.nodes().into_iter().any(|it| model.may_have_failed(it, now));
    let mask = if may_await_fence { 0xff } else { 0xff | COMPLETING };
    same("JobState", shown.job_state & mask, status.state & mask)?;
    same("Restarts", shown.restart_cnt, status.restarts)?;
    same(
        "ArrayJobId",
        shown.array_job_id,
        if status.tasks.is_empty() { 0 } else { status.submission },
    )?;
    if status.state == PENDING {
        let is_held =
            status.is_held || shown.state_reason == BAD_CONSTRAINTS && shown.priority == 0;
        same("the hold", shown.priority == 0, is_held)?;
        same("NodeList", text(&shown.nodes), "")?;
    }
    let has_weights = |it: &Partition| !it.options.text("TRESBillingWeights").is_empty();
    if now < model.followed_until && !site.partitions.iter().any(has_weights) {
        for tres in [&shown.tres_req_str, &shown.tres_alloc_str] {
            same(
                "the billing",
                tres_count(tres.as_deref(), "billing"),
                tres_count(tres.as_deref(), "cpu"),
            )?;
        }
    }
    if model.has_true_clocks {
        same("SubmitTime", shown.submit_time.0, wall(status.submit))?;
    }
    if !status.is_active()
        || !has_static_nodes(model, status)
        || status.shares.iter().any(|it| it.is_freed)
    {
        return Ok(());
    }
    let (cpus, memory, nodes) = (shown.num_cpus.into(), status.allocated()[1], status.nodes());
    ensure!(is_charged(model, status, cpus), "NumCPUs is {cpus}");
    same("Partition", text(&shown.partition), &status.partition)?;
    same("NodeList", &site.nodes_named(text(&shown.nodes)), &nodes)?;
    same("the number of node indices", indices(shown.node_inx.as_ref()).len(), nodes.len())?;
    same("NumNodes", shown.num_nodes as usize, nodes.len())?;
    let tres = ["cpu", "mem", "node"].map(|it| tres_count(shown.tres_alloc_str.as_deref(), it));
    same("AllocTRES", tres, [cpus, memory, nodes.len() as u64])?;
    same("TimeLimit", shown.time_limit, status.time_limit_min.unwrap_or(INFINITE))?;
    same("ArrayTaskId", shown.array_task_id, status.tasks.first().copied().unwrap_or(NO_VAL))?;
    let start = status.start.filter(|_| model.has_true_clocks).map(wall);
    same("StartTime", shown.start_time.0, start.unwrap_or(shown.start_time.0))
}

/// A cluster that has been idle and unchanged for a while lacks nothing for a job that it can run at all.
fn has_cause_to_wait(model: &Model<'_>, shown: &JobInfo, at: Moment) -> Result<(), String> {
    let is_plain = shown.job_state == PENDING && shown.het_job_id == 0 && shown.req_switch == 0;
    // Slurm, too, accepts `-n1 --ntasks-per-node=3` and never starts it.
    let is_contradictory = u32::from(shown.ntasks_per_node) > shown.num_tasks;
    if !is_plain || is_contradictory || ![NO_REASON, RESOURCES].contains(&shown.state_reason) {
        return Ok(());
    }
    let since = model.moment(at.now.saturating_sub(2 * model.reaction()));
    let is_idle = |it: &Commit| it.nodes.iter().all(|it| *it == node_state::IDLE);
    let commits = &model.evidence.commits[since.commits.saturating_sub(1)..at.commits];
    let changes_site = |it: &Exchange| {
        let name = it.request.name();
        (name.contains("UPDATE") || name.contains("CREATE"))
            && (it.answered() > since.now || name.contains("RESERVATION"))
    };
    let must_start = model.is_calm(since.now, at.now)
        && model.site.options.text("SchedulerParameters").is_empty()
        && commits.iter().all(is_idle)
        && commits.iter().skip(1).all(|it| it.jobs.is_empty())
        && !model.evidence.exchanges.iter().any(|it| it.sent <= at.now && changes_site(it));
    ensure!(!must_start, "it waits on an idle cluster, with reason {}", shown.state_reason);
    Ok(())
}

fn node(model: &Model<'_>, shown: &NodeInfo, at: Moment) -> Result<(), String> {
    let name = text(&shown.name);
    let [index] = model.site.nodes_named(name)[..] else { return Ok(()) };
    let Some(commit) = model.evidence.commits[..at.commits].last() else { return Ok(()) };
    let is_closed = [shown.node_state, commit.nodes[index]].map(node_state::is_closed);
    ensure!(is_closed[0] == is_closed[1], "{name} has the state {:#x}", shown.node_state);
    let shares = model.statuses(at).flat_map(|(_, job)| job.shares.iter().map(move |it| (job, it)));
    let held: Vec<_> = shares.filter(|(_, it)| it.node == index && !it.is_freed).collect();
    if held.iter().all(|(job, _)| job.state == RUNNING) {
        same(&format!("whether {name} has CPUs in use"), shown.alloc_cpus > 0, !held.is_empty())?;
        let memory = held.iter().map(|(_, it)| it.memory_mib).sum();
        same(&format!("AllocMem of {name}"), shown.alloc_memory, memory)?;
    }
    Ok(())
}

fn environment(model: &Model<'_>, script: &Script, status: &JobStatus) -> Result<(), String> {
    let variable = |name| script.variable(name).unwrap_or_default();
    let Some(host) = model.site.nodes_named(variable("SLURMD_NODENAME")).pop() else {
        return Err("its script has no SLURMD_NODENAME".into());
    };
    same(
        "its batch host",
        model.history.machine_name(script.process.machine),
        &model.site.nodes[host].name,
    )?;
    let share = status
        .shares
        .iter()
        .find(|it| it.node == host)
        .ok_or("its script runs on a foreign node")?;
    let task = status.tasks.first().map(|it| u64::from(*it));
    let numbers = [
        // As in Slurm, that of the first node, even if `--batch` has chosen another host.
        ("SLURM_CPUS_ON_NODE", Some(status.shares[0].cpus)),
        ("SLURM_ARRAY_JOB_ID", task.and(Some(status.submission.into()))),
        ("SLURM_ARRAY_TASK_ID", task),
    ];
    for (name, expected) in numbers {
        same(name, variable(name).parse().ok(), expected)?;
    }
    if share.gpus > 0 {
        same("SLURM_GPUS_ON_NODE", variable("SLURM_GPUS_ON_NODE").parse(), Ok(share.gpus))?;
    }
    same("SLURM_JOB_ID", variable("SLURM_JOB_ID").parse().ok(), script.process.job)?;
    same("SLURM_JOB_PARTITION", variable("SLURM_JOB_PARTITION"), &status.partition)?;
    if script.variable("SLURM_HET_SIZE").is_some() {
        return Ok(());
    }
    same("SLURM_JOB_NUM_NODES", variable("SLURM_JOB_NUM_NODES").parse(), Ok(status.shares.len()))?;
    same(
        "SLURM_JOB_NODELIST",
        model.site.nodes_named(variable("SLURM_JOB_NODELIST")),
        status.nodes(),
    )?;
    let repeated = |item: &str| {
        let (cpus, times) = item.trim_end_matches(')').split_once("(x").unwrap_or((item, "1"));
        Some(cpus.parse::<u64>().ok()? * times.parse::<u64>().ok()?)
    };
    let cpus: Option<u64> = variable("SLURM_JOB_CPUS_PER_NODE").split(',').map(repeated).sum();
    same("the sum of SLURM_JOB_CPUS_PER_NODE", cpus, Some(status.allocated()[0]))
}

/// `attempts_are_recorded` checks that the records exist. A resize begins another record.
fn records(model: &Model<'_>, run: &Run<'_, '_>) -> Result<(), String> {
    let (start, status) = (run.start(), run.last());
    let is_steady = run.active.iter().all(|it| it.after.shares == start.after.shares);
    if !is_steady || !model.has_true_clocks {
        return Ok(());
    }
    let matches = |record: &JobRecord| {
        same("the recorded partition", record.partition.as_deref(), Some(&status.partition))?;
        let nodes = model.site.nodes_named(record.nodes.as_deref().unwrap_or_default());
        same("the recorded nodes", nodes, status.nodes())?;
        let (memory, tres) = (status.allocated()[1], record.tres_alloc_str.as_deref());
        let cpus = tres_count(tres, "1");
        ensure!(is_charged(model, status, cpus), "it is recorded with {cpus} CPUs");
        same(
            "the recorded TRES",
            ["2", "4"].map(|id| tres_count(tres, id)),
            [memory, status.shares.len() as u64],
        )?;
        let task = status.tasks.first().map_or((0, NO_VAL), |task| (status.submission, *task));
        same("the recorded array task", (record.array_job_id, record.array_task_id), task)
    };
    let began = status.start.map(|at| model.history.wall_s(at));
    model.evidence.job_records.values().try_for_each(|all| {
        let own = all.iter().filter(|it| it.jobid == start.job && Some(it.start.0) == began);
        own.map(matches).reduce(Result::or).unwrap_or(Ok(()))
    })
}
