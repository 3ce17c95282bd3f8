//! The Raft state of controllers and of a data directory, and log entries.

use flurm_base::terminal::escaped;
use flurm_host::admin::health::{Health, Member};

use super::{optional, optional_time, time};
use crate::cli::console::offline::{LogRow, Position};
use crate::cli::console::text::{fields, table};

const UNCOMMITTED: &str = "may be uncommitted";

pub(in crate::cli::console) fn health(health: &Health) -> String {
    let row = |member: &Member| {
        let status = member.status.as_ref();
        [
            member.endpoint.name.clone(),
            optional(status.map(|status| status.id)),
            status.map_or("unreachable", |status| &status.role).to_owned(),
            optional(status.map(|status| status.term)),
            optional(status.map(|status| status.last_log)),
            optional(status.map(|status| status.applied)),
            optional(member.lag),
            optional(status.map(|status| &status.daemon.build.version)),
        ]
    };
    let head = fields([
        ("Leader", health.leader.clone().unwrap_or_else(|| String::from("none"))),
        ("Quorum", String::from(if health.quorum { "yes" } else { "no" })),
        ("Term", health.term.to_string()),
        ("Epoch", health.epoch.to_string()),
        ("Cluster version", health.cluster_version.to_string()),
    ]);
    let header = ["CONTROLLER", "ID", "ROLE", "TERM", "LAST_LOG", "APPLIED", "LAG", "VERSION"];
    let mut text = format!("{head}\n{}", table(header, health.controllers.iter().map(row)));
    text.extend(health.warnings.iter().map(|one| format!("Warning: {}\n", escaped(one))));
    text.extend(health.problems.iter().map(|one| format!("Problem: {}\n", escaped(one))));
    text
}

/// The position in one line.
pub(in crate::cli::console) fn position(position: &Position) -> String {
    let Some(log) = &position.log else {
        return format!(
            "Backup of cluster {}, taken at {}\n",
            escaped(&position.cluster),
            time(position.time)
        );
    };
    let when = if position.time > 0 { format!(", {}", time(position.time)) } else { String::new() };
    let mark = if log.committed { String::new() } else { format!(" ({UNCOMMITTED})") };
    format!("At index {} of {} to {}{when}{mark}\n", log.index, log.first_index, log.last_index)
}

pub(in crate::cli::console) fn directory(at: &Position) -> String {
    let Some(log) = &at.log else { return position(at) };
    let mark = if log.committed { String::new() } else { format!(" ({UNCOMMITTED})") };
    fields([
        ("Cluster", at.cluster.clone()),
        ("Member", log.member.to_string()),
        ("Index", format!("{}{mark}", log.index)),
        ("Term", optional(log.term)),
        ("Time", optional_time(Some(at.time).filter(|time| *time > 0))),
        ("Retained", format!("{} to {}", log.first_index, log.last_index)),
        ("Committed", optional(log.commit_index)),
        ("Snapshot", optional(log.snapshot_index)),
    ])
}

pub(in crate::cli::console) fn log(rows: &[LogRow]) -> String {
    let row = |row: &LogRow| {
        let index = format!("{}{}", row.index, if row.committed { "" } else { "?" });
        [
            index,
            row.term.to_string(),
            optional_time(row.time),
            row.command.clone(),
            row.effects.clone(),
        ]
    };
    let text = table(["INDEX", "TERM", "TIME", "COMMAND", "EFFECTS"], rows.iter().map(row));
    if rows.iter().all(|row| row.committed) { text } else { format!("{text}(? {UNCOMMITTED})\n") }
}
