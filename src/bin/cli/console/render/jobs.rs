//! Jobs, the plan and job histories. Job names come last in a row, so they cannot shift columns.

use flurm_base::Time;
use flurm_base::terminal::{clipped, escaped};
use flurm_query::inspect::{History, JobDetail, JobRow, Page, Plan};

use super::{CELL_MAX, duration, footer, groups, optional, optional_time, time, time_limit};
use crate::cli::console::text::{fields, table};

pub(super) fn list(page: &Page<JobRow>) -> String {
    let row = |job: &JobRow| {
        let is_pending = job.state == "PENDING";
        let place = if is_pending { format!("({})", job.reason) } else { job.nodelist.clone() };
        [
            clipped(&job.id, CELL_MAX),
            job.user.clone(),
            clipped(&job.partition, CELL_MAX),
            job.state.clone(),
            duration(job.elapsed_s),
            job.nodes.to_string(),
            job.cpus.to_string(),
            job.priority.to_string(),
            clipped(&place, CELL_MAX),
            clipped(&job.name, CELL_MAX),
        ]
    };
    let header = [
        "JOBID",
        "USER",
        "PARTITION",
        "STATE",
        "TIME",
        "NODES",
        "CPUS",
        "PRIORITY",
        "NODELIST(REASON)",
        "NAME",
    ];
    table(header, page.rows.iter().map(row)) + &footer(page)
}

pub(super) fn plan(plan: &Plan) -> String {
    let row = |job: &JobRow| {
        [
            clipped(&job.id, CELL_MAX),
            optional_time(job.start_time),
            optional_time(job.end_time),
            job.user.clone(),
            job.cpus.to_string(),
            job.priority.to_string(),
            clipped(&job.nodelist, CELL_MAX),
            clipped(&job.name, CELL_MAX),
        ]
    };
    let header = ["JOBID", "START", "END", "USER", "CPUS", "PRIORITY", "NODELIST", "NAME"];
    let made = match plan.made {
        Some(made) => format!("(planned at {})\n", time(made)),
        None => String::from("(the scheduler has not run yet)\n"),
    };
    table(header, plan.jobs.rows.iter().map(row)) + &footer(&plan.jobs) + &made
}

pub(super) fn detail(detail: &JobDetail, now: Time) -> String {
    let job = &detail.job;
    let positive =
        |number: u64, unit: &str| optional((number > 0).then(|| format!("{number}{unit}")));
    let main = [
        ("JobId", job.id.clone()),
        ("JobName", job.name.clone()),
        ("User", format!("{}({})", job.user, job.uid)),
        ("Account", job.account.clone()),
        ("QOS", job.qos.clone()),
        ("Partition", job.partition.clone()),
        ("JobState", job.state.clone()),
        ("Reason", job.reason.clone()),
        ("ExitCode", optional(job.exit_code.as_ref())),
        ("Priority", job.priority.to_string()),
        ("NumNodes", job.nodes.to_string()),
        ("NumCPUs", job.cpus.to_string()),
        ("Memory", positive(job.memory_mb, " MB")),
        ("GPUs", positive(job.gpus, "")),
        (if job.state == "PENDING" { "SchedNodeList" } else { "NodeList" }, job.nodelist.clone()),
        ("SubmitTime", time(job.submit_time)),
        ("StartTime", optional_time(job.start_time)),
        ("EndTime", optional_time(job.end_time)),
        ("RunTime", duration(job.elapsed_s)),
        ("TimeLimit", time_limit(job.time_limit_s)),
        ("Members", groups(&detail.member_states)),
    ];
    let more = detail.attributes.iter().map(|one| (one.name.as_str(), one.value.clone()));
    let mut sections = vec![fields(main.into_iter().chain(more))];
    if !detail.steps.is_empty() {
        let steps = detail.steps.iter().map(|step| {
            let (tasks, cpus) = (step.tasks.to_string(), step.cpus.to_string());
            let (nodes, name) = (clipped(&step.nodelist, CELL_MAX), clipped(&step.name, CELL_MAX));
            [step.id.clone(), time(step.start_time), tasks, cpus, nodes, name]
        });
        sections.push(table(["STEPID", "START", "TASKS", "CPUS", "NODELIST", "NAME"], steps));
    }
    sections.extend(detail.members.as_ref().map(list));
    let explained = detail.explanation.as_ref().filter(|explanation| explanation.pending);
    sections.extend(explained.map(|one| crate::cli::explain::render_job(one, now)));
    sections.join("\n")
}

/// Removes the leading pairs that have columns of their own.
fn without_columns(detail: &str) -> &str {
    ["JobId=", "State="].into_iter().fold(detail, |text, key| match text.starts_with(key) {
        true => text.split_once(' ').map_or("", |(_, rest)| rest),
        false => text,
    })
}

pub(super) fn history(history: &History) -> String {
    let rows = history.entries.iter().map(|entry| {
        [
            time(entry.time),
            optional(entry.index),
            clipped(&entry.job, CELL_MAX),
            entry.event.clone(),
            entry.state.clone(),
            clipped(without_columns(&entry.detail), 3 * CELL_MAX),
        ]
    });
    let note = history.incomplete.as_ref().map(|why| format!("(incomplete: {})\n", escaped(why)));
    table(["TIME", "INDEX", "JOBID", "EVENT", "STATE", "DETAIL"], rows) + &note.unwrap_or_default()
}
