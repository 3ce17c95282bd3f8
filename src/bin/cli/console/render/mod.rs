//! Formats replies as text. Every string passes through [`super::text`], which escapes it.

mod jobs;
mod nodes;
pub(super) mod raft;

use flurm_base::terminal::{clipped, escaped};
use flurm_base::{Span, Time};
use flurm_query::inspect::{Counts, Group, Page, Reply, Summary, Usage};

use super::text::{fields, json, table};
use crate::cli::operate::time_text;

/// Longest free text in a table, in characters.
const CELL_MAX: usize = 40;

/// Formats a reply. `now` is the time of the state that it describes.
pub(super) fn reply(reply: &Reply, now: Time) -> String {
    match reply {
        Reply::Summary(totals) => summary(totals),
        Reply::Job(detail) => jobs::detail(detail, now),
        Reply::Explain(explanation) => crate::cli::explain::render(explanation, now),
        Reply::Jobs(page) => jobs::list(page),
        Reply::Plan(plan) => jobs::plan(plan),
        Reply::History(history) => jobs::history(history),
        Reply::Node(detail) => nodes::detail(detail),
        Reply::Nodes(page) => nodes::list(page),
        Reply::Partitions { rows } => nodes::partitions(rows),
        Reply::CountJobs(counts) | Reply::CountNodes(counts) => count(counts),
        Reply::Usage(load) => usage(load),
        // Replies to the dashboard's queries.
        other => json(other, true),
    }
}

fn time(secs: i64) -> String {
    time_text(Time::from_micros(secs.saturating_mul(1_000_000)))
}

fn optional_time(secs: Option<i64>) -> String {
    secs.map(time).unwrap_or_default()
}

fn duration(secs: u64) -> String {
    flurm_ctld::explain::duration(Span(secs.saturating_mul(1_000_000)))
}

fn time_limit(secs: Option<u64>) -> String {
    secs.map_or_else(|| String::from("UNLIMITED"), duration)
}

fn optional(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Says which part of a list a page is, unless it is all of it.
fn footer<T>(page: &Page<T>) -> String {
    let (end, total) = (page.offset.saturating_add(page.rows.len()), page.total);
    match page.rows.len() {
        shown if shown == total => String::new(),
        0 => format!("(none of {total} rows)\n"),
        _ if end < total => {
            format!(
                "(rows {} to {end} of {total}; continue with `offset {end}`)\n",
                page.offset + 1
            )
        }
        _ => format!("(rows {} to {end} of {total})\n", page.offset + 1),
    }
}

fn groups(groups: &[Group]) -> String {
    let each: Vec<String> =
        groups.iter().map(|one| format!("{} {}", one.count, one.value)).collect();
    each.join(", ")
}

fn count(counts: &Counts) -> String {
    let Some(by) = &counts.by else { return format!("{}\n", counts.count) };
    let row = |group: &Group| [group.count.to_string(), clipped(&group.value, CELL_MAX)];
    let text = table(["COUNT", &escaped(&by.to_uppercase())], counts.groups.iter().map(row));
    let others = counts.others;
    if others > 0 { format!("{text}({others} more in other groups)\n") } else { text }
}

fn summary(summary: &Summary) -> String {
    let with_groups = |counts: &Counts| match counts.groups.is_empty() {
        true => counts.count.to_string(),
        false => format!("{} ({})", counts.count, groups(&counts.groups)),
    };
    let jobs = if summary.jobs_are_private { "Visible jobs" } else { "Jobs" };
    let mut all = vec![
        ("Cluster", summary.cluster.clone()),
        ("Time", time(summary.now)),
        (jobs, with_groups(&summary.jobs)),
    ];
    if let Some(nodes) = &summary.nodes {
        let share = |used: u64, all: u64, unit: &str| match all {
            0 => String::new(),
            _ => format!("{used} of {all}{unit} allocated"),
        };
        all.extend([
            ("Nodes", with_groups(&nodes.states)),
            ("CPUs", share(nodes.cpus_allocated, nodes.cpus, "")),
            ("Memory", share(nodes.memory_allocated_mb, nodes.memory_mb, " MB")),
            ("GPUs", share(nodes.gpus_allocated, nodes.gpus, "")),
        ]);
    }
    fields(all)
}

fn usage(usage: &Usage) -> String {
    let omitted = |shown: usize, all: usize| match all > shown {
        true => format!("({shown} of {all} rows)\n"),
        false => String::new(),
    };
    let loads = usage.accounts.iter().map(|load| {
        let numbers = [
            load.running_jobs,
            load.running_cpus,
            load.running_gpus,
            load.pending_jobs,
            load.pending_cpus,
        ];
        let [running, cpus, gpus, pending, wanted] = numbers.map(|number| number.to_string());
        [running, cpus, gpus, pending, wanted, clipped(&load.account, CELL_MAX)]
    });
    let mut text = table(["RUNNING", "CPUS", "GPUS", "PENDING", "PENDING_CPUS", "ACCOUNT"], loads);
    text += &omitted(usage.accounts.len(), usage.accounts_total);
    if usage.shares.is_empty() {
        return text;
    }
    let shares = usage.shares.iter().map(|share| {
        [
            format!("{}{}", " ".repeat(share.depth.min(CELL_MAX)), share.account),
            share.user.clone().unwrap_or_default(),
            optional(share.shares_raw),
            format!("{:.6}", share.shares_norm),
            share.usage_raw.to_string(),
            format!("{:.6}", share.usage_effective),
            optional(share.fair_share.map(|factor| format!("{factor:.6}"))),
        ]
    });
    let header = ["ACCOUNT", "USER", "SHARES", "NORM_SHARES", "USAGE", "EFFECTIVE", "FAIRSHARE"];
    format!("{text}\n{}{}", table(header, shares), omitted(usage.shares.len(), usage.shares_total))
}
