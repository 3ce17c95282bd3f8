//! The text of `flurm migrate check`, `import` and `back`.

use flurm_conf::Conf;
use flurm_migrate::import::{Converted, Findings, Severity};
use flurm_model::Job;

use crate::cli::operate::time_text;

/// Subjects that are named for a difference. Losses are all named.
const CHANGED_SUBJECTS_MAX: usize = 20;

/// Describes how the number of controllers affects availability.
pub(super) fn controllers(conf: &Conf) -> &'static str {
    match conf.controllers.len() {
        2 => {
            "note: SlurmctldHost: two controllers stop when either fails, unlike Slurm's primary \
             and backup; add a third, or a `Peer` in flurm.conf\n"
        }
        _ => "",
    }
}

/// Counts what was converted, and lists the findings.
pub(super) fn state(converted: &Converted) -> String {
    let cluster = &converted.cluster;
    let tasks = |job: &Job| u64::from(job.tasks_waiting().max(1));
    let lines = [
        format!(
            "State of slurmctld {}, saved at {}:",
            converted.release,
            time_text(converted.saved)
        ),
        format!(
            "  {} pending jobs, {} running or suspended, {} completing, {} finished",
            cluster.pending().map(tasks).sum::<u64>(),
            cluster.running_count(),
            cluster.holding().count() - cluster.running_count(),
            cluster.jobs().filter(|job| job.is_finished()).count(),
        ),
        format!(
            "  {} nodes ({} out of service), {} reservations, {} associations",
            cluster.nodes().count(),
            cluster.nodes().filter(|node| node.is_barred()).count(),
            cluster.reservations().count(),
            cluster.associations().len(),
        ),
        format!("  the next job ID is {}", cluster.job_id_next()),
    ];
    lines.join("\n") + "\n" + &findings(&converted.findings)
}

/// Lists the findings, one line for each cause.
pub(super) fn findings(findings: &Findings) -> String {
    let mut text = String::new();
    for (severity, cause, subjects) in findings.iter() {
        let (label, most) = match severity {
            Severity::Lost => ("cannot be carried", usize::MAX),
            Severity::Changed => ("differs", CHANGED_SUBJECTS_MAX),
        };
        let mut named = subjects[..subjects.len().min(most)].join(", ");
        if subjects.len() > most {
            named += &format!(" and {} more", subjects.len() - most);
        }
        text += &printable(&format!("{label}: {named}: {cause}"));
        text.push('\n');
    }
    text
}

/// Escapes control characters, which users' text may contain.
pub(super) fn printable(text: &str) -> String {
    let escape = |one: char| match one.is_control() {
        true => one.escape_default().to_string(),
        false => one.to_string(),
    };
    text.chars().map(escape).collect()
}
