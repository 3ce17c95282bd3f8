//! `flurm explain`: why a job is pending, its expected start, and changes that would start it now.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use flurm_base::Time;
use flurm_base::terminal::{clipped, escaped};
use flurm_ctld::explain::{Explanation, Forecasts, JobExplanation, JobForecast, duration};
use flurm_host::Caller;
use flurm_host::admin::Request;
use flurm_query::inspect::QueryError;
use flurm_rt::Clock;
use flurm_rt_tokio::SystemClock;

use super::console::error::ConsoleError;
use super::console::live::Live;
use super::console::text::json;
use super::operate::time_text;
use crate::daemon::startup;

/// SACK socket paths, in the search order of Slurm's clients (`src/common/sack_api.c`).
const SOCKETS: [&str; 3] =
    ["/run/slurm/sack.socket", "/run/slurmctld/sack.socket", "/run/slurmdbd/sack.socket"];
/// Longest job name in a heading, in characters.
const NAME_MAX: usize = 40;

/// Why a job cannot be explained.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExplainError {
    #[error("{}", escaped(&.0.to_string()))]
    Query(#[source] Box<Self>),
    /// No controller answered, or it refused with this text.
    #[error("{0}")]
    Controller(String),
    #[error(transparent)]
    Console(#[from] ConsoleError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Prints the explanation for the job ID expression `job`, optionally as JSON.
pub(super) fn print(conf: &Path, job: &str, is_json: bool) -> Result<ExitCode, ExplainError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let explanation =
        runtime.block_on(ask(conf, job)).map_err(|error| ExplainError::Query(Box::new(error)))?;
    match is_json {
        true => print!("{}", json(&explanation, true)),
        false => print!("{}", render_forecasts(&explanation, SystemClock.wall())),
    }
    Ok(ExitCode::SUCCESS)
}

async fn ask(conf: &Path, job: &str) -> Result<Forecasts, ExplainError> {
    let forecasts = Live::new(conf).await?.ask(Request::Forecast(job.to_owned())).await;
    forecasts.map_err(|error| ExplainError::Controller(QueryError::from(error).message))
}

pub(super) fn caller() -> Caller {
    let named = std::env::var_os("SLURM_SACK_SOCKET").map(PathBuf::from);
    Caller {
        own: startup::own(),
        jwt: std::env::var("SLURM_JWT").ok().filter(|token| !token.is_empty()),
        sockets: named.into_iter().chain(SOCKETS.map(PathBuf::from)).collect(),
    }
}

/// Renders the explanation of all records.
pub(super) fn render(explanation: &Explanation, now: Time) -> String {
    render_forecasts(&explanation.clone().into(), now)
}

fn render_forecasts(explanation: &Forecasts, now: Time) -> String {
    let part = |one: &JobForecast| render_job(&one.job, now) + &render_forecast(one, now);
    let mut parts: Vec<String> = explanation.jobs.iter().map(part).collect();
    let id = escaped(&explanation.id);
    if explanation.omitted > 0 {
        let count = explanation.omitted;
        parts.push(format!("Pending records of job {id} that are not shown: {count}\n"));
    }
    match explanation.not_pending {
        0 => {}
        count if parts.is_empty() => {
            parts
                .push(format!("None of the {count} tasks or components of job {id} is pending.\n"));
        }
        1 => parts.push(format!("1 other task or component of job {id} is not pending.\n")),
        count => {
            parts.push(format!("{count} other tasks or components of job {id} are not pending.\n"))
        }
    }
    parts.join("\n")
}

fn render_forecast(forecast: &JobForecast, now: Time) -> String {
    let Some(times) = forecast.likely_start.zip(forecast.latest_start) else {
        return String::new();
    };
    let [likely, latest] =
        <[i64; 2]>::from(times).map(|at| duration(Time::from_secs(at).since(now)));
    format!(
        "By past run times, it will likely start in {likely}, and with 90 % certainty within {latest}.\n"
    )
}

/// Renders the explanation of one record.
pub(super) fn render_job(job: &JobExplanation, now: Time) -> String {
    let subject = format!("Job {} ({})", job.id, clipped(&job.name, NAME_MAX));
    if !job.pending {
        return escaped(&format!("{subject} is not pending; its state is {}.", job.state)) + "\n";
    }
    let mut lines = vec![format!("{subject} is pending in partition {}:", job.partition)];
    if job.findings.is_empty() {
        lines.push(String::from("  nothing blocks it; the next scheduling pass can start it"));
    }
    lines.extend(job.findings.iter().map(|finding| format!("  {}", finding.line())));
    let start = job.expected_start.map(|secs| Time::from_micros(secs.saturating_mul(1_000_000)));
    if let Some(start) = start.filter(|start| *start > now) {
        let on =
            job.expected_nodes.as_ref().map(|nodes| format!(" on {nodes}")).unwrap_or_default();
        let (wait, at) = (duration(start.since(now)), time_text(start));
        lines.push(format!("It is expected to start in {wait}, at {at}{on}."));
    }
    if !job.suggestions.is_empty() {
        lines.push(String::from("It would start now with any of:"));
        lines.extend(job.suggestions.iter().map(|suggestion| format!("  {suggestion}")));
    }
    lines.iter().map(|line| escaped(line) + "\n").collect()
}
