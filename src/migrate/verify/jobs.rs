//! The changes that a job goes through by itself.

use super::{Record, Records};

/// The fields that a start, an end or a requeue sets.
const OF_ATTEMPT: [&str; 11] = [
    "Dependency",
    "MinMemory",
    "NodeList",
    "NumCPUs",
    "NumNodes",
    "Partition",
    "QOS",
    "Reason",
    "Reservation",
    "StartTime",
    "TimeLimit",
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Pending,
    Running,
    Finished,
}

fn value<'a>(job: &'a Record, field: &str) -> &'a str {
    job.get(field).map_or("", String::as_str)
}

fn phase(job: &Record) -> Phase {
    match value(job, "State") {
        "PENDING" | "EXPEDITING" | "REQUEUED" | "REQUEUE_HOLD" | "SPECIAL_EXIT" => Phase::Pending,
        "RUNNING" | "CONFIGURING" | "SUSPENDED" | "STOPPED" | "RESIZING" | "SIGNALING" => {
            Phase::Running
        }
        _ => Phase::Finished,
    }
}

fn is_held(job: &Record) -> bool {
    phase(job) == Phase::Pending && value(job, "Reason").to_lowercase().contains("held")
}

/// Whether a job that is no longer listed had finished, or has since.
pub(super) fn may_be_purged(name: &str, job: &Record, ended: &Records) -> bool {
    phase(job) == Phase::Finished || !is_held(job) && ended.contains_key(name)
}

/// Whether `field` may differ between `old` and `new` without anybody's doing.
pub(super) fn is_progress(field: &str, old: &Record, new: &Record) -> bool {
    if is_held(old) {
        return field == "StartTime" || field == "Dependency" && is_subset(old, new);
    }
    let restarts = |job| value(job, "RestartCnt").parse::<u32>().unwrap_or(0);
    if restarts(old) < restarts(new) {
        // A node that lost its job in the migration has it requeued, which must be seen.
        return field != "RestartCnt"
            && (field == "State" || field == "SubmitTime" || OF_ATTEMPT.contains(&field));
    }
    let is_transient = matches!(value(old, "State"), "CONFIGURING" | "COMPLETING" | "SIGNALING");
    match (phase(old), phase(new), field) {
        (before, after, "State") => before < after || before == after && is_transient,
        (Phase::Pending, Phase::Pending, "Reason") => !is_held(new),
        (Phase::Pending, Phase::Pending, "Dependency") => is_subset(old, new),
        // These are the scheduler's estimates.
        (Phase::Pending, Phase::Pending, _) => ["StartTime", "NumNodes"].contains(&field),
        (Phase::Pending, _, _) => OF_ATTEMPT.contains(&field),
        (_, _, "Reason") => true,
        // Nodes leave a completing job one by one.
        (_, _, "NodeList" | "NumCPUs" | "NumNodes") => {
            [old, new].into_iter().any(|job| value(job, "State") == "COMPLETING")
        }
        _ => false,
    }
}

/// Whether each condition of the job's dependency was one before. Those that are met disappear.
fn is_subset(old: &Record, new: &Record) -> bool {
    fn conditions(job: &Record) -> impl Iterator<Item = &str> {
        let all = value(job, "Dependency").split([',', '?']);
        all.filter_map(|one| one.split('(').next()).filter(|one| !one.is_empty())
    }
    conditions(new).all(|one| conditions(old).any(|other| other == one))
}
