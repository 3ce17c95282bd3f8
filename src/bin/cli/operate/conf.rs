//! `flurm conf apply`, `diff`, `history` and `rollback`.

use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use flurm_base::{Span, Time};
use flurm_ctld::conf_diff::{AffectedJob, HistoryEntry, JobEffect, Preview, Rollback};
use flurm_host::admin::drift::{self, Reference, Survey};
use flurm_host::admin::{Client, Request, health};
use flurm_rt_tokio::Tokio;

use super::error::OperateError;
use super::{say, table, time_text, with_client};

/// Longer than a follower waits for the leader.
const WAIT: Duration = Duration::from_secs(90);
/// How long a controller that has just responded may take to apply the files.
const APPLY_WAIT: Duration = Duration::from_secs(30);
/// How long `diff` waits for the nodes to describe their files.
const NODES_WAIT: Span = Span::secs(30);

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Command {
    /// Apply the leader's files, like `scontrol reconfigure`.
    Apply,
    /// Show what `scontrol reconfigure` would change, and which jobs it would end
    ///
    /// The leader reads its own files, and changes nothing. Exits with 1 if they are
    /// invalid. Warns of controllers and nodes that have other files.
    #[command(verbatim_doc_comment)]
    Diff {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List the last replicated configurations.
    History {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Apply an earlier replicated configuration
    ///
    /// Asks for confirmation if running jobs would be terminated. The files stay as they
    /// are, so the next reconfigure or restart of all controllers applies them again.
    #[command(verbatim_doc_comment)]
    Rollback {
        /// A number from `flurm conf history` (default: the previous configuration).
        number: Option<u64>,
        /// Terminate jobs without asking.
        #[arg(long)]
        yes: bool,
    },
}

impl Command {
    pub(in crate::cli) fn run(self, conf: &Path) -> Result<ExitCode, OperateError> {
        with_client(conf, async |client| match self {
            Self::Apply => apply(client).await,
            Self::Diff { json } => diff(client, json).await,
            Self::History { json: true } => print_json(client, &Request::ConfHistory).await,
            Self::History { json: false } => history(client).await,
            Self::Rollback { number, yes } => rollback(client, number, yes).await,
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

async fn print_json(client: &Client<Tokio>, request: &Request) -> Result<(), OperateError> {
    say(&format!(
        "{:#}\n",
        client.ask::<serde_json::Value>(request, WAIT).await.map_err(OperateError::request)?
    ));
    Ok(())
}

/// Describes the daemons whose files differ from `reference`.
async fn other_files(client: &Client<Tokio>, reference: Reference, wait: Span) -> Vec<String> {
    let survey = Survey::take(client, &health::survey(client).await, wait).await;
    let mut warnings = survey.warnings(reference);
    if survey.unchecked_nodes > 0 && wait == NODES_WAIT {
        warnings.push(format!("{} nodes did not describe their files", survey.unchecked_nodes));
    }
    warnings
}

async fn apply(client: &Client<Tokio>) -> Result<(), OperateError> {
    let applied = client.ask_ready::<()>(&Request::ConfApply, APPLY_WAIT).await;
    applied.map_err(OperateError::request)?;
    for warning in other_files(client, Reference::LeaderFiles, drift::ROUND_MAX).await {
        eprintln!("flurm: warning: {warning}");
    }
    Ok(())
}

async fn diff(client: &Client<Tokio>, json: bool) -> Result<(), OperateError> {
    let mut reply: serde_json::Value =
        client.ask(&Request::ConfDiff, WAIT).await.map_err(OperateError::request)?;
    let preview: Preview = serde_json::from_value(reply.clone())?;
    let reference = if preview.is_empty() { Reference::InForce } else { Reference::LeaderFiles };
    let warnings = other_files(client, reference, NODES_WAIT).await;
    if json {
        reply["warnings"] = warnings.into();
        say(&format!("{reply:#}\n"));
        return Ok(());
    }
    match (preview.is_empty(), warnings.is_empty()) {
        (true, true) => say("No changes: the leader's files match the configuration in force.\n"),
        (true, false) => say("The leader's files match the configuration in force.\n"),
        (false, _) => say(&preview_text(&preview)),
    }
    warnings.iter().for_each(|warning| say(&format!("Warning: {warning}.\n")));
    Ok(())
}

fn preview_text(preview: &Preview) -> String {
    let mut text = String::new();
    let lists = [("Changes", &preview.changes), ("Reverts from scontrol", &preview.reverted)];
    for (title, changes) in lists.into_iter().filter(|(_, changes)| !changes.is_empty()) {
        text += &format!("{title}:\n");
        text.extend(changes.iter().map(|change| format!("  {change}\n")));
        text.push('\n');
    }
    let row = |job: &AffectedJob| {
        let effect = match job.effect {
            JobEffect::Ended => "ended",
            JobEffect::Requeued => "requeued",
            JobEffect::Shrunk => "shrunk",
            JobEffect::Held => "held",
        };
        [job.id.to_string(), job.user.clone(), effect.to_owned(), job.reason.clone()]
    };
    let rows: Vec<_> = preview.jobs.iter().map(row).collect();
    match rows.is_empty() {
        true => text += "No job is ended, requeued or held.\n",
        false => text += &table(["JOBID", "USER", "EFFECT", "REASON"], &rows),
    }
    if preview.omitted > 0 {
        text += &format!("{} more changes and jobs are not listed.\n", preview.omitted);
    }
    text
}

async fn history(client: &Client<Tokio>) -> Result<(), OperateError> {
    let entries: Vec<HistoryEntry> =
        client.ask(&Request::ConfHistory, WAIT).await.map_err(OperateError::request)?;
    let row = |entry: &HistoryEntry| {
        let summary = if entry.summary.is_empty() { "-" } else { &entry.summary };
        let same = entry.same_as.map(|number| format!(" (same as {number})")).unwrap_or_default();
        [
            entry.number.to_string(),
            time_text(Time::from_micros(entry.time.saturating_mul(1_000_000))),
            if entry.in_force { "yes" } else { "no" }.to_owned(),
            format!("{summary}{same}"),
        ]
    };
    let rows: Vec<_> = entries.iter().map(row).collect();
    say(&table(["NUMBER", "APPLIED", "IN FORCE", "CHANGES"], &rows));
    Ok(())
}

async fn rollback(
    client: &Client<Tokio>,
    number: Option<u64>,
    yes: bool,
) -> Result<(), OperateError> {
    let mut done: Rollback =
        client.ask(&Request::ConfRollback(number), WAIT).await.map_err(OperateError::request)?;
    say(&preview_text(&done.preview));
    done.warnings.iter().for_each(|warning| say(&format!("Warning: {warning}.\n")));
    if done.applied_as.is_none() {
        if !yes && !confirm()? {
            return Err(OperateError::RollbackUnconfirmed);
        }
        let request =
            Request::ConfRollbackConfirmed { number: done.number, replaces: done.replaces };
        let listed = std::mem::replace(
            &mut done,
            client.ask(&request, WAIT).await.map_err(OperateError::request)?,
        )
        .preview;
        if listed != done.preview {
            say(&format!("\nThe cluster changed meanwhile.\n{}", preview_text(&done.preview)));
        }
    }
    let serial = done.applied_as.ok_or(OperateError::RollbackNotApplied)?;
    say(&format!(
        "\nRolled back to configuration {}, which is in force as number {serial}.\n\
         The files are unchanged: the next `scontrol reconfigure`, or a restart or upgrade of all\n\
         controllers, applies them again. Correct them now; `flurm conf diff` shows what differs.\n",
        done.number
    ));
    Ok(())
}

fn confirm() -> Result<bool, OperateError> {
    let mut answer = String::new();
    if io::stdin().is_terminal() {
        say("Terminate these jobs and roll back? [y/N] ");
        io::stdin().read_line(&mut answer)?;
    }
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}
