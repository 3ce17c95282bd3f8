//! How closely the replay of the current configuration matches the record.

use flurm_sched::CompletedJob;
use serde::Serialize;

use super::report::seconds;
use super::simulate::{Column, Site};
use super::workload::{Resources, Workload};

/// Two waits match if they differ by at most this many seconds, or by this share of the recorded one.
const WAIT_TOLERANCE: (f64, f64) = (60.0, 0.1);
/// The same for the mean waits.
const MEAN_TOLERANCE: (f64, f64) = (60.0, 0.25);
/// Advice is doubtful if more than this share of the jobs is missing, or gets other resources.
const SHARE_MAX: f64 = 0.02;
/// The number of unreadable rows that the text names.
const NAMED_MAX: usize = 10;

/// The comparison. Counts are of jobs.
#[derive(Default, Serialize)]
pub(super) struct Fidelity {
    configuration: String,
    /// Whether there is no warning.
    pub(super) trusted: bool,
    jobs: usize,
    ran: usize,
    /// Of those that ran, the jobs whose allocation is recorded, and those that got the same.
    with_resources: usize,
    same_resources: usize,
    /// Likewise for waits.
    with_wait: usize,
    same_wait: usize,
    recorded_wait_mean_s: f64,
    replayed_wait_mean_s: f64,
    in_reservations: usize,
    unreadable_rows: usize,
    unreadable: Vec<String>,
    missing_columns: Vec<&'static str>,
    untracked_tres: Vec<String>,
    warnings: Vec<String>,
}

pub(super) fn wait(job: &CompletedJob) -> f64 {
    job.started.since(job.arrived).as_secs() as f64
}

fn is_close(recorded: f64, replayed: f64, (least, share): (f64, f64)) -> bool {
    (recorded - replayed).abs() <= least.max(share * recorded)
}

/// Compares the amounts that both have.
fn is_same(recorded: &Resources, replayed: &Resources) -> bool {
    let counts = |it: &Resources| [it.nodes, it.cpus, it.memory_mb];
    let mut pairs = counts(recorded).into_iter().zip(counts(replayed));
    pairs.all(|(one, other)| one.zip(other).is_none_or(|(one, other)| one == other))
        && (recorded.gres.is_none() || recorded.gres == replayed.gres)
}

impl Fidelity {
    pub(super) fn of(workload: &Workload, site: &Site, column: &Column) -> Self {
        let is_rebuilt = workload.records.iter().any(|record| record.is_rebuilt);
        let mut found = Self {
            configuration: site.name.clone(),
            jobs: workload.jobs.len(),
            in_reservations: workload.records.iter().filter(|record| record.is_reserved).count(),
            unreadable_rows: workload.unreadable.0,
            unreadable: workload.unreadable.1.clone(),
            missing_columns: workload.missing_columns.clone(),
            untracked_tres: site.untracked_tres().into_iter().filter(|_| is_rebuilt).collect(),
            ..Self::default()
        };
        for (at, served) in
            column.served.iter().enumerate().filter_map(|(at, it)| Some((at, it.as_ref()?)))
        {
            let (job, allocated) = (&workload.jobs[at], &workload.records[at].allocated);
            found.ran += 1;
            found.with_resources += usize::from(allocated.cpus.is_some());
            found.same_resources +=
                usize::from(allocated.cpus.is_some() && is_same(allocated, &column.allocated[at]));
            if let Some(recorded) =
                job.started.map(|start| start.since(job.arrived).as_secs() as f64)
            {
                found.with_wait += 1;
                found.same_wait += usize::from(is_close(recorded, wait(served), WAIT_TOLERANCE));
                found.recorded_wait_mean_s += recorded;
                found.replayed_wait_mean_s += wait(served);
            }
        }
        found.recorded_wait_mean_s /= found.with_wait.max(1) as f64;
        found.replayed_wait_mean_s /= found.with_wait.max(1) as f64;
        found.warnings = found.find_warnings(is_rebuilt);
        found.trusted = found.warnings.is_empty();
        found
    }

    fn find_warnings(&self, is_rebuilt: bool) -> Vec<String> {
        let is_many = |count: usize| count as f64 > SHARE_MAX * self.jobs as f64;
        let (missing, other) = (self.jobs - self.ran, self.with_resources - self.same_resources);
        let means = (self.recorded_wait_mean_s, self.replayed_wait_mean_s);
        let untracked = self.untracked_tres.join(",");
        let all = [
            (
                is_many(self.unreadable_rows),
                format!("{} rows are unreadable", self.unreadable_rows),
            ),
            (is_many(missing), format!("{missing} jobs do not run")),
            (is_many(other), format!("{other} jobs get other resources than they had")),
            (
                is_rebuilt && self.with_resources == 0 && self.ran > 0,
                String::from("the record does not show what the jobs were allocated"),
            ),
            (
                self.with_wait == 0 && self.ran > 0,
                String::from("the record has no waits to compare with"),
            ),
            (
                !is_close(means.0, means.1, MEAN_TOLERANCE),
                String::from("the mean wait differs by more than a quarter"),
            ),
            (
                is_many(self.in_reservations),
                format!("{} jobs ran in reservations, which a replay lacks", self.in_reservations),
            ),
            (
                !untracked.is_empty(),
                format!(
                    "AccountingStorageTRES lacks {untracked}, so only requests on command lines are known"
                ),
            ),
        ];
        all.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text).collect()
    }

    /// The lines of the report.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = vec![format!("The replay of {} against the record:", self.configuration)];
        lines.push(format!("  {} of {} jobs run", self.ran, self.jobs));
        if self.with_resources > 0 {
            let (same, all) = (self.same_resources, self.with_resources);
            lines.push(format!(
                "  {same} of {all} get their recorded number of nodes, CPUs, memory and GRES"
            ));
        }
        if self.with_wait > 0 {
            let (same, all) = (self.same_wait, self.with_wait);
            lines.push(format!("  {same} of {all} wait as recorded, within a minute or a tenth"));
            let [recorded, replayed] =
                [self.recorded_wait_mean_s, self.replayed_wait_mean_s].map(seconds);
            lines.push(format!("  the mean wait is {replayed}, and was {recorded}"));
        }
        if !self.trusted {
            lines.push(String::from("Warning: do not trust advice from this replay, because"));
            lines.extend(self.warnings.iter().map(|text| format!("  {text}")));
        }
        if !self.missing_columns.is_empty() {
            lines.push(format!(
                "These columns of sacct would help: {}",
                self.missing_columns.join(",")
            ));
        }
        if self.unreadable_rows > 0 {
            let rows = if self.unreadable_rows == 1 { "row is" } else { "rows are" };
            lines.push(format!("{} unreadable {rows} left out:", self.unreadable_rows));
            lines.extend(self.unreadable.iter().take(NAMED_MAX).map(|cause| format!("  {cause}")));
            lines.extend(
                (self.unreadable_rows > NAMED_MAX).then(|| String::from("  --json names more")),
            );
        }
        lines
    }
}
