//! `flurm goodput`.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use flurm_base::Time;
use flurm_base::terminal::escaped;
use flurm_ctld::NodeAction;
use flurm_host::admin::Request;
use flurm_query::goodput::{Hours, Query, ROWS_MAX, Report, Row, Suspect};

use super::error::OperateError;
use super::{say, table, time_text, with_client};

/// How long a controller may take; above its own limit for the accounting storage.
const WAIT: Duration = Duration::from_secs(40);
/// The start of the reasons that `--drain` sets.
const REASON_PREFIX: &str = "goodput:";

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Group {
    Job,
    Account,
    Node,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    /// The period, which ends now.
    #[arg(long, default_value = "week", value_parser = ["day", "week", "month"])]
    period: String,
    /// The rows of the tables. JSON has all three.
    #[arg(long, value_enum, default_value_t = Group::Job)]
    by: Group,
    /// Assume that an interrupted attempt loses at most this much work, and not all of it.
    #[arg(long, value_name = "MINUTES", value_parser = value_parser!(u32).range(..=1_000_000))]
    checkpoint: Option<u32>,
    /// The number of rows, with the largest losses first.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u32).range(..=ROWS_MAX as i64))]
    limit: u32,
    /// Drain the COUNT most suspect nodes, or 3. Needs root or SlurmUser.
    #[arg(long, value_name = "COUNT", num_args = 0..=1, default_missing_value = "3")]
    drain: Option<usize>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

impl Options {
    pub(in crate::cli) fn run(self, conf: &Path) -> Result<ExitCode, OperateError> {
        let checkpoint_s = self.checkpoint.map(|minutes| minutes * 60);
        let query = Query::new(self.period.clone(), checkpoint_s, self.limit as usize);
        with_client(conf, async |client| {
            let report = client.ask_ready(&Request::Goodput(query), WAIT).await;
            let report: Report = report.map_err(OperateError::request)?;
            say(&if self.json {
                serde_json::to_string(&report)? + "\n"
            } else {
                text(&report, self.by)
            });
            for suspect in report.suspects.iter().take(self.drain.unwrap_or(0)) {
                let Suspect { node, failures, expected, .. } = suspect;
                let reason = format!("{REASON_PREFIX} {failures} failures, {expected:.1} expected");
                let action = NodeAction::Drain { reason, prefix: Some(REASON_PREFIX.to_owned()) };
                let request = Request::ChangeNodes { nodes: node.clone(), action };
                client.ask_ready::<()>(&request, WAIT).await.map_err(OperateError::request)?;
                eprintln!("flurm: drained {}", escaped(node));
            }
            Ok(ExitCode::SUCCESS)
        })
    }
}

fn text(report: &Report, by: Group) -> String {
    let [start, end] = [report.start, report.end].map(|at| time_text(Time::from_secs(at)));
    let scope = if report.only_own { "Your jobs" } else { "Jobs" };
    let mut text = format!("{scope} from {start} to {end}\n");
    let (label, rows) = match by {
        Group::Job => ("JOB", &report.jobs),
        Group::Account => ("ACCOUNT", &report.accounts),
        Group::Node => ("NODE", &report.nodes),
    };
    let mut add = |unit: &str, hours: fn(&Row) -> Hours| {
        let rows = rows.iter().map(|row| cells(&row.name, row.attempts, hours(row)));
        let total = cells("(all)", report.total.attempts, hours(&report.total));
        let rows: Vec<_> = std::iter::once(total).chain(rows).collect();
        let header =
            [label, "ATTEMPTS", unit, "WORK", "IDLE GPUS", "FAILURES", "RESTARTS", "PREEMPTION"];
        text += &format!("\n{}", table(header, &rows));
    };
    if report.total.gpu_hours.allocated > 0.0 {
        add("GPU HOURS", |row| row.gpu_hours);
    }
    add("NODE HOURS", |row| row.node_hours);
    if report.suspects.is_empty() {
        return text + "\nNo node has more failures than chance explains.\n";
    }
    let suspects: Vec<_> = report.suspects.iter().map(suspect_cells).collect();
    text + "\n" + &table(["SUSPECT", "EVIDENCE", "FAILURES", "EXPECTED", "CHANCE"], &suspects)
}

fn cells(name: &str, attempts: u32, hours: Hours) -> [String; 8] {
    let share = |part: f64| match hours.allocated > 0.0 {
        true => format!("{:.1}%", 100.0 * part / hours.allocated),
        false => "-".to_owned(),
    };
    [
        if name.is_empty() { "(none)".to_owned() } else { escaped(name) },
        attempts.to_string(),
        format!("{:.2}", hours.allocated),
        share(hours.work),
        share(hours.idle_gpus),
        share(hours.failures),
        share(hours.restarts),
        share(hours.preemption),
    ]
}

fn suspect_cells(suspect: &Suspect) -> [String; 5] {
    [
        escaped(&suspect.node),
        if suspect.has_failed_itself { "node failures" } else { "failed jobs" }.to_owned(),
        suspect.failures.to_string(),
        format!("{:.1}", suspect.expected),
        format!("{:.0e}", suspect.p_value),
    ]
}
