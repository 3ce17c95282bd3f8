//! Job IDs and states as squeue and sinfo print them.

use std::fmt::Write;

use flurm_base::slurm::node_state;
use flurm_base::slurm::node_state::PLANNED;
use flurm_model::{Job, JobArray, JobFlags, NodeFlags, TaskSet};

/// Name and code of each base state, by its number.
const JOB_BASES: [(&str, &str); 12] = [
    ("PENDING", "PD"),
    ("RUNNING", "R"),
    ("SUSPENDED", "S"),
    ("COMPLETED", "CD"),
    ("CANCELLED", "CA"),
    ("FAILED", "F"),
    ("TIMEOUT", "TO"),
    ("NODE_FAIL", "NF"),
    ("PREEMPTED", "PR"),
    ("BOOT_FAIL", "BF"),
    ("DEADLINE", "DL"),
    ("OUT_OF_MEMORY", "OOM"),
];

/// Flags that are shown instead of the base state. The first that is set wins.
const JOB_FLAGS: [(u32, (&str, &str)); 9] = [
    (JobFlags::COMPLETING, ("COMPLETING", "CG")),
    (JobFlags::STAGE_OUT, ("STAGE_OUT", "SO")),
    (JobFlags::CONFIGURING, ("CONFIGURING", "CF")),
    (JobFlags::EXPEDITING, ("EXPEDITING", "PD")),
    (JobFlags::REQUEUE, ("REQUEUED", "RQ")),
    (JobFlags::REQUEUE_HOLD, ("REQUEUE_HOLD", "RH")),
    (JobFlags::SPECIAL_EXIT, ("SPECIAL_EXIT", "SE")),
    (JobFlags::STOPPED, ("STOPPED", "ST")),
    (JobFlags::SIGNALING, ("SIGNALING", "SI")),
];

/// Returns the name and code of a job state number (`job_state_string`).
pub(super) fn job_state(state: u32) -> (&'static str, &'static str) {
    let flag = JOB_FLAGS.iter().find(|(flag, _)| state & flag != 0).map(|(_, names)| names);
    flag.or(JOB_BASES.get(state as usize & 0xff)).copied().unwrap_or(("?", "?"))
}

/// Returns the name of a job state number.
pub fn job_state_name(state: u32) -> &'static str {
    job_state(state).0
}

/// The names and codes of all job states.
pub(super) fn job_states() -> impl Iterator<Item = (&'static str, &'static str)> {
    JOB_BASES.into_iter().chain(JOB_FLAGS.into_iter().map(|(_, names)| names))
}

/// Formats a record's ID: `12`, `12_3`, `12_[4-9%2]` or `12+1`.
pub(super) fn job_id(job: &Job) -> String {
    match (job.array.as_deref(), &job.het) {
        (Some(JobArray { job, task: Some(task), .. }), _) => format!("{job}_{task}"),
        (Some(JobArray { job, undivided, running_max, .. }), _) => {
            let throttle = running_max.map(|max| format!("%{max}")).unwrap_or_default();
            format!("{job}_[{}{throttle}]", task_list(undivided))
        }
        (None, Some(het)) => format!("{}+{}", het.leader, het.offset),
        (None, None) => job.id.to_string(),
    }
}

/// Formats array tasks with a step or as ranges, shortened to 63 bytes (`xlate_array_task_str`).
fn task_list(tasks: &TaskSet) -> String {
    let (Some(first), Some(last)) = (tasks.first(), tasks.last()) else { return String::new() };
    if first < last && last - first == tasks.count() - 1 {
        return format!("{first}-{last}");
    }
    let step = tasks.iter().nth(1).map_or(1, |second| second - first);
    let is_regular = || tasks.iter().zip(tasks.iter().skip(1)).all(|(a, b)| b - a == step);
    if last - first > 10 && tasks.count() > 5 && step > 1 && is_regular() {
        return format!("{first}-{last}:{step}");
    }
    let (mut text, mut rest) = (String::new(), tasks.iter().peekable());
    while let Some(low) = rest.next() {
        let mut high = low;
        while let Some(next) = rest.next_if(|next| next - high == 1) {
            high = next;
        }
        let comma = if text.is_empty() { "" } else { "," };
        // Writing to a string cannot fail.
        let _ = match low == high {
            true => write!(text, "{comma}{low}"),
            false => write!(text, "{comma}{low}-{high}"),
        };
        if text.len() > 61 {
            return format!("{}...", &text[..60]);
        }
    }
    text
}

/// Flags that add a suffix to a node's state. The first that is set wins.
const NODE_SUFFIXES: [(u32, &str); 8] = [
    (NodeFlags::MAINT, "$"),
    (NodeFlags::REBOOT_ISSUED, "^"),
    (NodeFlags::REBOOT_REQUESTED, "@"),
    (NodeFlags::POWERING_UP, "#"),
    (NodeFlags::POWERING_DOWN, "%"),
    (NodeFlags::POWERED_DOWN, "~"),
    (NodeFlags::POWER_DOWN, "!"),
    (NodeFlags::NO_RESPOND, "*"),
];

/// The names that [`node_state()`] returns.
pub(super) const NODE_STATES: [&str; 16] = [
    "allocated",
    "completing",
    "down",
    "drained",
    "draining",
    "fail",
    "failing",
    "future",
    "idle",
    "inval",
    "maint",
    "mixed",
    "planned",
    "reboot",
    "reserved",
    "unknown",
];

/// Returns the name and suffix of a node state number (`node_state_string`), in lower case.
pub(crate) fn node_state(state: u32) -> (&'static str, &'static str) {
    let has = |flag: u32| state & flag != 0;
    let base = state & 0xf;
    let is_used = matches!(base, node_state::ALLOCATED | node_state::MIXED);
    let is_busy = is_used || has(NodeFlags::COMPLETING);
    let silent = if has(NodeFlags::NO_RESPOND) { "*" } else { "" };
    let suffix = NODE_SUFFIXES.iter().find(|(flag, _)| has(*flag)).map_or("", |(_, text)| text);
    match base {
        _ if has(NodeFlags::INVALID_REG) => ("inval", ""),
        _ if has(NodeFlags::MAINT)
            && !has(NodeFlags::DRAIN)
            && !is_used
            && base != node_state::DOWN =>
        {
            ("maint", silent)
        }
        _ if has(NodeFlags::REBOOT_ISSUED) && !is_used => ("reboot", "^"),
        _ if has(NodeFlags::REBOOT_REQUESTED) && !is_used => ("reboot", silent),
        _ if has(NodeFlags::DRAIN) => (if is_busy { "draining" } else { "drained" }, suffix),
        _ if has(NodeFlags::FAIL) => (if is_busy { "failing" } else { "fail" }, silent),
        node_state::DOWN => ("down", suffix),
        node_state::ALLOCATED if suffix.is_empty() && has(NodeFlags::COMPLETING) => {
            ("allocated", "+")
        }
        node_state::ALLOCATED => ("allocated", suffix),
        _ if has(NodeFlags::COMPLETING) => ("completing", suffix),
        node_state::IDLE if suffix.is_empty() && has(NodeFlags::RESERVED) => ("reserved", ""),
        node_state::IDLE if suffix.is_empty() && has(PLANNED) => ("planned", ""),
        node_state::IDLE => ("idle", suffix),
        node_state::MIXED if suffix.is_empty() && has(PLANNED) => ("mixed", "-"),
        node_state::MIXED => ("mixed", suffix),
        node_state::FUTURE => ("future", suffix),
        _ => ("unknown", silent),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_are_listed_as_squeue_lists_them() {
        let list = |text| task_list(&TaskSet::parse(text, 1001).unwrap());
        assert_eq!(list("7"), "7");
        assert_eq!(list("0-9"), "0-9");
        assert_eq!(list("1-7:2"), "1,3,5,7");
        assert_eq!(list("1-21:2"), "1-21:2");
        assert_eq!(list("1-3,5,8-9"), "1-3,5,8-9");
        let long = list("1-2,4-900:2");
        assert!(long.len() == 63 && long.starts_with("1-2,4,6,") && long.ends_with("..."));
    }

    #[test]
    fn node_flags_select_the_name_and_suffix() {
        let text = |state| <[&str; 2]>::from(node_state(state)).concat();
        assert_eq!(text(node_state::DOWN | NodeFlags::NO_RESPOND), "down*");
        assert_eq!(text(node_state::DOWN | NodeFlags::DRAIN), "drained");
        assert_eq!(text(node_state::MIXED | NodeFlags::DRAIN | NodeFlags::MAINT), "draining$");
        assert_eq!(text(node_state::IDLE | NodeFlags::RESERVED | NodeFlags::MAINT), "maint");
        assert_eq!(text(node_state::IDLE | NodeFlags::POWERED_DOWN | PLANNED), "idle~");
        assert_eq!(text(node_state::IDLE | NodeFlags::COMPLETING), "completing");
        assert_eq!(text(node_state::ALLOCATED | NodeFlags::COMPLETING), "allocated+");
        assert_eq!(text(node_state::MIXED | NodeFlags::REBOOT_REQUESTED), "mixed@");
    }
}
