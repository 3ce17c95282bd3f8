//! `flurm status`.

use std::path::Path;
use std::process::ExitCode;

use flurm_host::admin::drift::{self, Reference, Survey};
use flurm_host::admin::health::{self, Health, Member};

use super::error::OperateError;
use super::{size_text, table, with_client};

/// Prints the controllers' health, and fails if there is a problem.
pub(in crate::cli) fn run(conf: &Path, json: bool) -> Result<ExitCode, OperateError> {
    let (mut health, files) = with_client(conf, async |client| {
        let health = health::survey(client).await;
        let files = Survey::take(client, &health, drift::ROUND_MAX).await;
        Ok((health.with_terms_in_epoch(), files))
    })?;
    health.warnings.extend(files.warnings(Reference::InForce));
    match json {
        true => {
            let mut value = serde_json::to_value(&health)?;
            value["unchecked_nodes"] = files.unchecked_nodes.into();
            println!("{value:#}");
        }
        false => print!("{}", render(&health, files.unchecked_nodes)),
    }
    Ok(if health.healthy { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn render(health: &Health, unchecked_nodes: usize) -> String {
    let mut text = format!(
        "Leader: {}\nTerm: {}\nQuorum: {}\nCluster version: {}\nEpoch: {}\n\n",
        health.leader.as_deref().unwrap_or("none"),
        health.term,
        if health.quorum { "yes" } else { "no" },
        health.cluster_version,
        health.epoch
    );
    let rows: Vec<_> = health.controllers.iter().map(row).collect();
    text += &table(["CONTROLLER", "ROLE", "LAG", "VERSION", "DATA", "DISK FREE"], &rows);
    text.push('\n');
    if unchecked_nodes > 0 {
        text += &format!(
            "The files of {unchecked_nodes} nodes were not checked in time; `flurm conf diff` \
             waits longer.\n"
        );
    }
    text.extend(health.warnings.iter().map(|warning| format!("Warning: {warning}\n")));
    text.extend(health.problems.iter().map(|problem| format!("Problem: {problem}\n")));
    text + if health.healthy { "The cluster is healthy.\n" } else { "" }
}

fn row(member: &Member) -> [String; 6] {
    let (name, unknown) = (member.endpoint.name.clone(), || "-".to_owned());
    let Some(status) = &member.status else {
        return [name, "down".to_owned(), unknown(), unknown(), unknown(), unknown()];
    };
    let disk = status.disk_free_bytes.zip(status.disk_bytes);
    [
        name,
        status.role.clone(),
        member.lag.map_or_else(unknown, |lag| lag.to_string()),
        status.daemon.build.version.clone(),
        size_text(status.data_bytes),
        disk.map_or_else(unknown, |(free, all)| {
            format!("{} of {}", size_text(free), size_text(all))
        }),
    ]
}
