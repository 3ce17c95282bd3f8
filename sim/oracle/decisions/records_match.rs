//! The accounting record of each attempt has its owner, account, partition, times, and the TRES that
//! it requested, was allocated and is billed for (sacct(1)).

use flurm_wire::dbd::JobRecord;
use flurm_wire::{INFINITE, NO_VAL};

use super::{Verdict, of_job, same, tres_count};
use crate::reference::{Action, Coverage, Model, Request, Run};
use crate::world::SECOND;

/// The IDs of `cpu`, `mem`, `node` and `billing`.
const TRES: [&str; 4] = ["1", "2", "4", "5"];
/// The first ID of a TRES that a site adds.
const GPU: &str = "1001";

pub(super) fn check(model: &Model<'_>) -> Verdict {
    for records in model.evidence.job_records.values().filter(|_| model.has_true_clocks) {
        for (run, request) in model.runs() {
            let Some(end) = run.end.filter(|end| model.steady_request(end).is_some()) else {
                continue;
            };
            let start = run.start().after.start.map(|at| model.history.wall_s(at));
            let own = records.iter().filter(|it| it.jobid == end.job && Some(it.start.0) == start);
            // Two attempts may start in the same second.
            let verdict =
                own.map(|record| matches(model, record, &run, request)).reduce(Result::or);
            verdict
                .unwrap_or(Err("an attempt has no record".into()))
                .map_err(of_job(end.job, model.end))?;
        }
    }
    Ok(())
}

fn matches(
    model: &Model<'_>,
    record: &JobRecord,
    run: &Run<'_, '_>,
    request: &Request,
) -> Result<(), String> {
    let (status, desc) = (run.last(), &request.desc);
    let owner = (record.uid, record.gid, record.jobname.as_deref(), record.work_dir.as_deref());
    same(
        "the owner, name and directory",
        owner,
        (desc.user_id, desc.group_id, desc.name.as_deref(), desc.work_dir.as_deref()),
    )?;
    same("Partition", record.partition.as_deref(), Some(&status.partition))?;
    if !request.account.is_empty() {
        same("Account", record.account.as_deref(), Some(&request.account))?;
    }
    same(
        "NodeList",
        model.site.nodes_named(record.nodes.as_deref().unwrap_or_default()),
        status.nodes(),
    )?;
    same("AllocNodes", record.alloc_nodes as usize, request.nodes)?;
    same("Timelimit", record.timelimit, status.time_limit_min.unwrap_or(INFINITE))?;
    let task = status.tasks.first().map_or((0, NO_VAL), |task| (status.submission, *task));
    same("the array task", (record.array_job_id, record.array_task_id), task)?;
    let (elapsed, recorded) = (run.elapsed(run.ended()) / SECOND, u64::from(record.elapsed));
    let is_close = recorded.abs_diff(elapsed) <= 1 + 2 * run.suspensions();
    ensure!(is_close || !model.is_calm(0, run.ended()), "Elapsed is {recorded}, not {elapsed}");
    same("Reservation", record.resvid != 0, !request.reservation().is_empty())?;
    same("the hetjob", record.het_job_id, 0)?;
    if model.is_calm(0, run.ended()) {
        has_its_times(model, record, run, request)?;
    }
    let ([cpus, memory, gpus], allocated) = (status.allocated(), record.tres_alloc_str.as_deref());
    same("AllocCPUS", tres_count(allocated, TRES[0]), cpus)?;
    if model.site.coverage == Coverage::Queue {
        let partition =
            model.site.partition(&status.partition).ok_or("its partition is unknown")?;
        same("the GPUs", tres_count(allocated, GPU), gpus * u64::from(model.site.tracks_gpus()))?;
        same(
            "ReqNodes",
            tres_count(record.tres_req_str.as_deref(), TRES[2]),
            request.nodes as u64,
        )?;
        if desc.pn_min_memory != flurm_wire::NO_VAL64 {
            same("ReqMem", record.req_mem, desc.pn_min_memory)?;
        }
        let billing = model.site.billing(partition, status.allocated()) as u64;
        same(
            "AllocTRES",
            TRES.map(|id| tres_count(allocated, id)),
            [cpus, memory, request.nodes as u64, billing],
        )?;
        same("ReqCPUS", tres_count(record.tres_req_str.as_deref(), TRES[0]), desc.min_cpus.into())?;
    }
    Ok(())
}

fn has_its_times(
    model: &Model<'_>,
    record: &JobRecord,
    run: &Run<'_, '_>,
    request: &Request,
) -> Result<(), String> {
    let (status, wall) = (run.last(), |time| model.history.wall_s(time));
    if status.restarts == 0 {
        same("Submit", record.submit.0, wall(status.submit))?;
        // As in Slurm, a hold clears the eligible time even of a running job.
        let is_updated = model
            .actions_on(run.start().job, status)
            .any(|it| matches!(it.action, Action::Hold | Action::Release | Action::Update(_)));
        let eligible = wall(status.submit.max(request.begin))..=record.start.0;
        ensure!(
            is_updated || eligible.contains(&record.eligible.0),
            "Eligible is {:?}, not in {eligible:?}",
            record.eligible
        );
    }
    if let Some(end) = run.end.filter(|it| it.after.is_finished() && run.suspensions() == 0) {
        same("End", Some(record.end.0), end.after.end.map(wall))?;
        same("State", record.state, end.after.base())?;
        same("Suspended", record.suspended, 0)?;
    }
    for step in record.steps.iter().filter(|it| it.step_id.step_id == flurm_wire::BATCH_STEP) {
        let nodes = model.site.nodes_named(step.nodes.as_deref().unwrap_or_default());
        let cpus = tres_count(step.tres_alloc_str.as_deref(), TRES[0]);
        let first = status.shares.iter().min_by_key(|it| it.node).ok_or("it has no node")?;
        same(
            "the batch step",
            (nodes, step.nnodes, step.ntasks, cpus),
            (vec![first.node], 1, 1, first.cpus),
        )?;
    }
    Ok(())
}
