//! The report as JSON.

use serde_json::{Value, json};

use super::report::Report;
use super::simulate::Column;
use super::workload::Workload;

/// `lists_jobs` adds an entry for each job.
pub(super) fn report(workload: &Workload, report: &Report, lists_jobs: bool) -> Value {
    let groups = report.groups.iter().map(|(by, groups)| {
        let entries = groups
            .iter()
            .map(|it| json!({ "name": it.name, "jobs": it.jobs, "wait_mean_s": it.waits }));
        ((*by).to_owned(), entries.collect())
    });
    let mut all = json!({
        "jobs": workload.jobs.len() - report.first,
        "never_ran": workload.skipped,
        "still_running": workload.unfinished,
        "columns": Vec::from_iter(report.columns.iter().map(|it| column(it, report.first))),
        "groups": Value::Object(groups.collect()),
        "fidelity": report.fidelity,
        "recommended": report.recommended,
        "notes": report.notes,
    });
    if lists_jobs {
        all["each_job"] =
            (report.first..workload.jobs.len()).map(|at| job(workload, report, at)).collect();
    }
    all
}

fn column(column: &Column, first: usize) -> Value {
    let found = column.measure(first..column.served.len());
    json!({
        "name": column.name,
        "ran": found.jobs,
        "refused": column.failed(first, true),
        "never_started": column.failed(first, false),
        "wait_mean_s": found.wait_mean_s,
        "wait_median_s": found.wait_median_s,
        "wait_95_s": found.wait_95_s,
        "wait_max_s": found.wait_max_s,
        "slowdown_mean": found.slowdown_mean,
        "utilization": Some(found.utilisation).filter(|part| *part > 0.0),
        "fairness": found.fairness,
    })
}

fn job(workload: &Workload, report: &Report, at: usize) -> Value {
    let outcome = |column: &Column| {
        let served = column.served[at]?;
        let (eligible, start) = (served.arrived.secs(), served.started.secs());
        Some(json!({ "eligible": eligible, "start": start, "allocated": column.allocated[at] }))
    };
    let record = &workload.records[at];
    let columns = Vec::from_iter(report.columns.iter().map(outcome));
    json!({ "id": record.name(), "submit": record.submitted.secs(), "columns": columns })
}
