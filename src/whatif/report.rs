//! The tables of a comparison.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use flurm_base::terminal::{clipped, escaped};
use flurm_base::{Span, calendar};
use flurm_ctld::explain::duration;
use flurm_model::shape::request::gres_requests;
use flurm_sched::{QueueMetrics, RecordedJob};

use super::Workload;
use super::fidelity::Fidelity;
use super::simulate::Column;

/// Only the accounts with the most jobs get a row.
const ACCOUNTS_MAX: usize = 20;
/// The width of a row's label, and the least of a cell.
const WIDTHS: [usize; 2] = [17, 16];

/// The jobs of one size or account.
pub(super) struct Group {
    pub(super) name: String,
    pub(super) jobs: usize,
    /// The mean wait in each column, in seconds.
    pub(super) waits: Vec<f64>,
}

/// The result of `flurm whatif`.
pub(super) struct Report {
    pub(super) heading: String,
    /// The index of the first job that is compared.
    pub(super) first: usize,
    pub(super) columns: Vec<Column>,
    pub(super) fidelity: Fidelity,
    /// The line for slurm.conf that `--tune` has found.
    pub(super) recommended: Option<String>,
    pub(super) summary: Vec<Vec<String>>,
    /// Mean waits, under the name of what divides the jobs.
    pub(super) groups: Vec<(&'static str, Vec<Group>)>,
    pub(super) notes: Vec<String>,
}

pub(super) fn seconds(value: f64) -> String {
    duration(Span::secs(value.round() as u64))
}

/// The account of a job, or else its user.
pub(super) fn owner(job: &RecordedJob) -> String {
    let user = || job.spec.user_name.clone().unwrap_or_else(|| job.spec.uid.to_string());
    job.spec.account.clone().unwrap_or_else(user)
}

/// Whether a job is counted by its GPUs, and the power of two that its count rounds up to.
fn size(job: &RecordedJob) -> (bool, u64) {
    let requests = gres_requests(&job.spec).into_iter().filter(|request| request.name == "gpu");
    let nodes = u64::from(job.spec.size.nodes_min);
    let gpus = requests.map(|it| it.per_job.max(it.per_node.saturating_mul(nodes))).max();
    let count = gpus.unwrap_or(job.spec.size.cpus_min.into());
    (gpus.is_some(), count.min(u32::MAX.into()).next_power_of_two())
}

fn size_name((has_gpus, most): (bool, u64)) -> String {
    let unit = if has_gpus { "GPU" } else { "CPU" };
    match most {
        1 => format!("1 {unit}"),
        2 => format!("2 {unit}s"),
        _ => format!("{}-{most} {unit}s", most / 2 + 1),
    }
}

/// Divides the jobs from index `first` on by `key`, in its order.
pub(super) fn groups<K: Ord>(
    (workload, first): (&Workload, usize),
    columns: &[Column],
    key: fn(&RecordedJob) -> K,
    name: fn(K) -> String,
) -> Vec<Group> {
    let mut members = BTreeMap::<K, Vec<usize>>::new();
    for (at, job) in workload.jobs.iter().enumerate().skip(first) {
        members.entry(key(job)).or_default().push(at);
    }
    let group = |(key, jobs): (K, Vec<usize>)| {
        let waits = columns.iter().map(|column| column.measure(jobs.iter().copied()).wait_mean_s);
        Group { name: name(key), jobs: jobs.len(), waits: waits.collect() }
    };
    members.into_iter().map(group).collect()
}

impl Report {
    /// Compares the jobs from index `first` on.
    pub(super) fn new(
        workload: &Workload,
        all: Vec<Column>,
        first: usize,
        fidelity: Fidelity,
    ) -> Self {
        let columns = &all[..];
        let mut accounts = groups((workload, first), columns, owner, |name| name);
        accounts.sort_by_key(|group| Reverse(group.jobs));
        accounts.truncate(ACCOUNTS_MAX);
        let has_accounts = workload.jobs.iter().any(|job| job.spec.account.is_some());
        let sizes = groups((workload, first), columns, size, size_name);
        let mut notes = Vec::new();
        for column in columns {
            let mut counts = BTreeMap::<&str, usize>::new();
            for (_, _, why) in column.failures.iter().filter(|(at, ..)| *at >= first) {
                *counts.entry(why).or_default() += 1;
            }
            notes.extend(
                counts.iter().map(|(why, count)| format!("{}: {count} times: {why}", column.name)),
            );
        }
        Self {
            heading: heading(workload, first),
            summary: summary(columns, first),
            groups: vec![
                ("size", sizes),
                (if has_accounts { "account" } else { "user" }, accounts),
            ],
            notes,
            first,
            columns: all,
            fidelity,
            recommended: None,
        }
    }

    /// The rows of a table of mean waits, beginning with its header.
    pub(super) fn rows(&self, by: &str, groups: &[Group]) -> Vec<Vec<String>> {
        let names = self.columns.iter().map(|column| column.name.clone());
        let header =
            [format!("wait by {by}")].into_iter().chain(names).chain([String::from("jobs")]);
        let row = |group: &Group| {
            let waits = group.waits.iter().map(|wait| seconds(*wait));
            [group.name.clone()].into_iter().chain(waits).chain([group.jobs.to_string()]).collect()
        };
        [header.collect()].into_iter().chain(groups.iter().map(row)).collect()
    }

    pub(super) fn text(&self) -> String {
        let [label_width, width] = WIDTHS;
        let line = |row: &Vec<String>| {
            let cells = row[1..].iter().map(|cell| format!(" {:>width$}", escaped(cell)));
            let label = escaped(&clipped(&row[0], label_width));
            format!("{label:<label_width$}{}\n", cells.collect::<String>())
        };
        let mut text = format!("{}\n", self.heading);
        text.extend(self.summary.iter().map(line));
        for (by, groups) in &self.groups {
            text.push('\n');
            text.extend(self.rows(by, groups).iter().map(line));
        }
        text.push('\n');
        text.extend(self.remarks().iter().map(|line| escaped(line) + "\n"));
        text
    }

    /// The lines below the tables.
    pub(super) fn remarks(&self) -> Vec<String> {
        let gap = self.notes.first().map(|_| String::new());
        self.fidelity.lines().into_iter().chain(gap).chain(self.notes.iter().cloned()).collect()
    }
}

fn heading(workload: &Workload, first: usize) -> String {
    let jobs = &workload.jobs[first..];
    let begin = calendar::text(jobs.iter().map(|job| job.arrived).min().unwrap_or_default());
    let mut text =
        format!("{} jobs since {}", jobs.len(), begin.split('.').next().unwrap_or_default());
    let counts = [
        (workload.skipped, ", without ", "that never ran"),
        (workload.unfinished, ", without ", "still running"),
        (jobs.iter().filter(|job| job.started.is_none()).count(), "; ", "have no recorded wait"),
        (if first == 0 { workload.dependent } else { 0 }, "; ", "with dependencies"),
        (workload.cleanup.as_secs() as usize, "; ", "s of cleanup after each"),
    ];
    let shown = counts.into_iter().filter(|(count, ..)| *count > 0);
    text.extend(shown.map(|(count, before, after)| format!("{before}{count} {after}")));
    text
}

fn summary(columns: &[Column], first: usize) -> Vec<Vec<String>> {
    let failed = |column: &Column, is_refused| column.failed(first, is_refused).to_string();
    let percent = |found: &QueueMetrics| match found.utilisation {
        0.0 => String::from("-"),
        part => format!("{:.1} %", part * 100.0),
    };
    type Cell<'c> = &'c dyn Fn(&Column, &QueueMetrics) -> String;
    let rows: [(&str, Cell<'_>); 11] = [
        ("", &|column, _| column.name.clone()),
        ("jobs that ran", &|_, found| found.jobs.to_string()),
        ("refused", &|column, _| failed(column, true)),
        ("never started", &|column, _| failed(column, false)),
        ("waiting, mean", &|_, found| seconds(found.wait_mean_s)),
        ("waiting, median", &|_, found| seconds(found.wait_median_s as f64)),
        ("waiting, 95 %", &|_, found| seconds(found.wait_95_s as f64)),
        ("waiting, longest", &|_, found| seconds(found.wait_max_s as f64)),
        ("slowdown, mean", &|_, found| format!("{:.2}", found.slowdown_mean)),
        ("CPUs in use", &|_, found| percent(found)),
        ("fairness", &|_, found| format!("{:.2}", found.fairness)),
    ];
    let metrics = Vec::from_iter(columns.iter().map(|it| it.measure(first..it.served.len())));
    let row = |(name, cell): (&str, Cell<'_>)| {
        let cells = columns.iter().zip(&metrics).map(|(column, found)| cell(column, found));
        [name.to_owned()].into_iter().chain(cells).collect()
    };
    rows.into_iter().map(row).collect()
}
