//! `flurm whatif --tune`: searches `SchedulerParameters` on the earlier jobs, and checks the best on
//! the later ones.

use flurm_conf::Parameters;
use flurm_sched::QueueMetrics;

use super::Workload;
use super::error::WhatifError;
use super::fidelity::Fidelity;
use super::progress::Progress;
use super::report::{Group, Report, groups, owner, seconds};
use super::simulate::{Site, replay_all, threads};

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
    let progress = Progress::new(0);
    let (best, mut notes) = search(workload, current, (split, &progress))?;
    let line = best.as_ref().map(|best| best.name.clone());
    // The earlier jobs run too, so that the later ones meet a queue and a history.
    let tuned = best.map(|best| best.named(String::from("tuned")));
    let both = Vec::from_iter([current.clone()].into_iter().chain(tuned));
    progress.expect(both.len() * count);
    let columns = replay_all(&both, workload, count, &progress)?;
    let fidelity = Fidelity::of(workload, current, &columns[0]);
    let mut report = Report::new(workload, columns, split, fidelity);
    report.notes.append(&mut notes);
    match line {
        Some(line) => recommend(workload, &mut report, line),
        None => report.notes.push(String::from(
            "No setting that was tried is clearly better. Keep the configuration.",
        )),
    }
    Ok(report)
}

/// Recommends `line` if the later jobs confirm it.
fn recommend(workload: &Workload, report: &mut Report, line: String) {
    let Report { columns, notes, first, .. } = report;
    let [before, after] = [0, 1].map(|nth| columns[nth].measure(*first..workload.jobs.len()));
    let change = |old: f64, new: f64| format!("{:+.1} %", 100.0 * (new - old) / old.max(1.0));
    notes.push(format!(
        "On the later jobs, the mean wait changes by {} and the longest by {}.",
        change(before.wait_mean_s, after.wait_mean_s),
        change(before.wait_max_s as f64, after.wait_max_s as f64)
    ));
    if !is_better(&after, &before, &before) {
        return notes.push(format!("That does not confirm {line}. Keep the configuration."));
    }
    let doubt = if report.fidelity.trusted { "" } else { ", subject to the warning above," };
    notes.extend([format!("Recommended{doubt} for slurm.conf:"), line.clone()]);
    let owners = groups((workload, *first), columns, owner, |name| name);
    notes.extend(losers(report.groups[0].1.iter().chain(&owners)));
    report.recommended = Some(line);
}

/// Changes one option at a time, and keeps what helps. Also returns a line for each trial.
///
/// Several trials run at once. Those that assumed the wrong result of an earlier one are repeated, so
/// the number of cores does not change the result.
fn search(
    workload: &Workload,
    current: &Site,
    (count, progress): (usize, &Progress),
) -> Result<(Option<Site>, Vec<String>), WhatifError> {
    let mut lines = vec![format!("Mean and longest wait of the first {count} jobs:")];
    let trials_from = |option: usize, base: &Site| {
        let of_option = |(nth, (name, forms)): (usize, &(&str, &[&str]))| {
            Vec::from_iter(
                forms.iter().filter_map(|form| Some((nth + 1, with_option(base, name, form)?))),
            )
        };
        Vec::from_iter(OPTIONS.iter().enumerate().skip(option).flat_map(of_option))
    };
    // Each trial has the index of the option after its own.
    let mut trials = [vec![(0, current.clone())], trials_from(0, current)].concat();
    let (mut best, mut baseline, mut lowest) =
        (None, QueueMetrics::default(), QueueMetrics::default());
    while !trials.is_empty() {
        progress.expect(trials.len() * count + 2 * workload.jobs.len());
        let sites = Vec::from_iter(trials.iter().take(threads()).map(|(_, site)| site.clone()));
        let mut valid = sites.len();
        for (nth, column) in replay_all(&sites, workload, count, progress)?.iter().enumerate() {
            if nth >= valid {
                break;
            }
            let (found, (next, site)) = (column.measure(0..count), trials.remove(0));
            let (mean, longest) = (seconds(found.wait_mean_s), seconds(found.wait_max_s as f64));
            lines.push(format!("{mean:>13} {longest:>13}  {}", site.name));
            if next == 0 {
                (baseline, lowest) = (found, found);
            } else if is_better(&found, &lowest, &baseline) {
                trials.retain(|(own, _)| *own == next);
                valid = valid.min(nth + 1 + trials.len());
                trials.extend(trials_from(next, &site));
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
    let mut changed = site.clone().named(format!("SchedulerParameters={}", others.join(",")));
    changed.conf.scheduler_parameters = Parameters(others.join(","));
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
