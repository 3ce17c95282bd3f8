//! `flurm whatif --tune`: searches `SchedulerParameters` on the earlier jobs, and checks the best on
//! the later ones.

use flurm_conf::Parameters;
use flurm_sched::QueueMetrics;

use super::Workload;
use super::error::WhatifError;
use super::report::{Group, Report, groups, owner, seconds};
use super::simulate::Site;

/// The share of the jobs that the search sees, in percent.
const TRAINING_PERCENT: usize = 70;
const JOBS_MIN: usize = 20;
/// A change must lower the mean wait by this share.
const GAIN_MIN: f64 = 0.02;
/// It may raise the longest wait by this share.
const LOSS_MAX: f64 = 0.1;
/// The number of accounts and sizes that are named as waiting longer.
const NAMED_MAX: usize = 10;
/// Options, each with the forms to try; an empty one removes the option. They change how gaps are
/// filled, and leave the site's priorities and limits alone.
const OPTIONS: [(&str, &[&str]); 4] = [
    ("bf_learned_times", &["bf_learned_times", ""]),
    ("bf_max_job_test", &["bf_max_job_test=1", "bf_max_job_test=10", ""]),
    ("bf_busy_nodes", &["bf_busy_nodes", ""]),
    ("pack_by_end_time", &["pack_by_end_time", ""]),
];

pub(super) fn run(workload: &Workload, sites: &[Site]) -> Result<Report, WhatifError> {
    let (count, split) = (workload.jobs.len(), workload.jobs.len() * TRAINING_PERCENT / 100);
    let ([current], JOBS_MIN..) = (sites, count) else {
        return Err(WhatifError::CannotTune(JOBS_MIN));
    };
    let (best, mut notes) = search(workload, current, split)?;
    // The earlier jobs run too, so that the later ones meet a queue and a history.
    let mut columns = vec![current.replay(workload, count)?];
    let Some(best) = best else {
        notes.push(String::from(
            "No setting that was tried is clearly better. Keep the configuration.",
        ));
        return Ok(with_notes(Report::new(workload, &columns, split), notes));
    };
    columns.push(best.replay(workload, count)?);
    columns[1].name = String::from("tuned");
    let report = Report::new(workload, &columns, split);
    let [before, after] = [0, 1].map(|nth| columns[nth].measure(split..count));
    let line = format!("SchedulerParameters={}", best.conf.scheduler_parameters.0);
    let change = |old: f64, new: f64| format!("{:+.1} %", 100.0 * (new - old) / old.max(1.0));
    notes.push(format!(
        "On the later jobs, the mean wait changes by {} and the longest by {}.",
        change(before.wait_mean_s, after.wait_mean_s),
        change(before.wait_max_s as f64, after.wait_max_s as f64)
    ));
    if is_better(&after, &before, &before) {
        notes.extend([String::from("Recommended for slurm.conf:"), line]);
        let owners = groups((workload, split), &columns, owner, |name| name);
        notes.extend(losers(report.groups[0].1.iter().chain(&owners)));
    } else {
        notes.push(format!("That does not confirm {line}. Keep the configuration."));
    }
    Ok(with_notes(report, notes))
}

fn with_notes(mut report: Report, notes: Vec<String>) -> Report {
    report.notes.extend(notes);
    report
}

/// Changes one option at a time, and keeps what helps. Also returns a line for each trial.
fn search(
    workload: &Workload,
    current: &Site,
    count: usize,
) -> Result<(Option<Site>, Vec<String>), WhatifError> {
    let mut lines = vec![format!("Mean and longest wait of the first {count} jobs:")];
    let mut trial = |site: &Site| {
        let found = site.replay(workload, count)?.measure(0..count);
        let (mean, longest) = (seconds(found.wait_mean_s), seconds(found.wait_max_s as f64));
        lines.push(format!("{mean:>13} {longest:>13}  {}", site.name));
        Ok::<_, WhatifError>(found)
    };
    let baseline = trial(current)?;
    let (mut best, mut lowest) = (None, baseline);
    for (name, forms) in OPTIONS {
        let base: Site = best.clone().unwrap_or_else(|| current.clone());
        for site in forms.iter().filter_map(|form| with_option(&base, name, form)) {
            let found = trial(&site)?;
            if is_better(&found, &lowest, &baseline) {
                (best, lowest) = (Some(site), found);
            }
        }
    }
    Ok((best, lines))
}

/// Replaces the option `name`; `None` if that changes nothing.
fn with_option(site: &Site, name: &str, form: &str) -> Option<Site> {
    let is_own =
        |word: &&str| word.split('=').next().is_some_and(|it| it.eq_ignore_ascii_case(name));
    let words = site.conf.scheduler_parameters.0.split(',').map(str::trim);
    let (own, mut others): (Vec<&str>, Vec<&str>) = words.partition(is_own);
    (!own.last().unwrap_or(&"").eq_ignore_ascii_case(form)).then_some(())?;
    others.push(form);
    others.retain(|word| !word.is_empty());
    let mut changed = site.clone();
    changed.conf.scheduler_parameters = Parameters(others.join(","));
    changed.name = format!("SchedulerParameters={}", others.join(","));
    Some(changed)
}

fn is_better(found: &QueueMetrics, best: &QueueMetrics, baseline: &QueueMetrics) -> bool {
    found.jobs >= baseline.jobs
        && found.wait_mean_s < best.wait_mean_s * (1.0 - GAIN_MIN)
        && found.wait_max_s as f64 <= baseline.wait_max_s as f64 * (1.0 + LOSS_MAX)
}

/// Names the groups that lose the most waiting time in all.
fn losers<'g>(groups: impl Iterator<Item = &'g Group>) -> Vec<String> {
    let loss = |group: &Group| (group.waits[1] - group.waits[0]) * group.jobs as f64;
    let mut losers = Vec::from_iter(groups.filter(|group| group.waits[1] >= group.waits[0] + 1.0));
    losers.sort_by(|one, other| loss(other).total_cmp(&loss(one)));
    let heading = match losers.len() {
        0 => String::from("No job size, account or user would wait longer on average."),
        count => {
            format!("{count} job sizes, accounts or users would wait longer on average, above all:")
        }
    };
    let line = |group: &Group| {
        let [before, after] = [0, 1].map(|nth| seconds(group.waits[nth]));
        format!("  {} ({} jobs): {after} instead of {before}", group.name, group.jobs)
    };
    [heading].into_iter().chain(losers.into_iter().take(NAMED_MAX).map(line)).collect()
}
