//! `flurm explain`: why a job is pending, its expected start, and changes that would start it now.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use flurm_base::{Span, Time};
use flurm_ctld::explain::{OBSTACLE, SHOW_FINDINGS, WAY_OUT, duration};
use flurm_host::inquiry::{self, Caller};
use flurm_rt::Clock;
use flurm_rt_tokio::{SystemClock, Tokio, local_time};
use flurm_wire::messages::{JobQuery, ReturnCode};
use flurm_wire::records::JobInfo;
use flurm_wire::{Errno, JobRef, Message};

use crate::daemon::startup;

/// SACK socket paths, in the search order of Slurm's clients (`src/common/sack_api.c`).
const SOCKETS: [&str; 3] =
    ["/run/slurm/sack.socket", "/run/slurmctld/sack.socket", "/run/slurmdbd/sack.socket"];
/// `JOB_PENDING` in slurm.h.
const PENDING: u32 = 0;
/// `JOB_STATE_BASE` in slurm.h: masks out the state flags.
const STATE_BASE: u32 = 0xff;

/// Prints the explanation for the job with ID `job`.
///
/// # Errors
/// The job ID or configuration is invalid, or the request failed.
pub fn run(conf: &Path, job: &str) -> Result<ExitCode, String> {
    let number: u32 = job.parse().map_err(|_| format!("invalid job ID: {job}"))?;
    let builder = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = builder.map_err(|error| error.to_string())?;
    let ask = JobQuery { job: JobRef::job(number), show_flags: SHOW_FINDINGS };
    let message = Message::RequestJobInfoSingle(ask);
    let reply = runtime.block_on(inquiry::ask(Tokio::new(), conf, &caller(), &message))?;
    match reply {
        Message::ResponseJobInfo(answer) => match answer.jobs.first() {
            Some(info) => {
                print!("{}", render(info, SystemClock.wall().secs()));
                Ok(ExitCode::SUCCESS)
            }
            None => Err(refusal(Errno::ESLURM_INVALID_JOB_ID)),
        },
        Message::ResponseSlurmRc(ReturnCode { return_code }) => Err(refusal(Errno(return_code))),
        Message::ResponseSlurmRcMsg(answer) => Err(answer.err_msg.unwrap_or_default()),
        other => Err(format!("unexpected reply {}", other.name())),
    }
}

/// Formats an errno, using Slurm's text for an unknown job.
fn refusal(errno: Errno) -> String {
    match errno {
        Errno::ESLURM_INVALID_JOB_ID => String::from("Invalid job id specified"),
        other => other.to_string(),
    }
}

pub(super) fn caller() -> Caller {
    let named = std::env::var_os("SLURM_SACK_SOCKET").map(PathBuf::from);
    Caller {
        own: startup::own(),
        jwt: std::env::var("SLURM_JWT").ok().filter(|token| !token.is_empty()),
        sockets: named.into_iter().chain(SOCKETS.map(PathBuf::from)).collect(),
    }
}

/// Renders the explanation. `now` is in Unix seconds.
fn render(info: &JobInfo, now: i64) -> String {
    let text =
        |text: &Option<flurm_wire::Text>| text.as_ref().map_or("", |text| text.as_str()).to_owned();
    let (name, partition) = (text(&info.name), text(&info.partition));
    let id = info.step_id.job_id;
    let found = text(&info.state_desc);
    if info.job_state & STATE_BASE != PENDING && !found.starts_with(OBSTACLE) {
        return format!("Job {id} ({name}) in partition {partition} does not wait.\n");
    }
    let mut lines = vec![format!("Job {id} ({name}) waits in partition {partition}:")];
    let of = |mark: &str| -> Vec<String> {
        found.lines().filter_map(|line| line.strip_prefix(mark)).map(str::to_owned).collect()
    };
    let obstacles = of(OBSTACLE);
    if obstacles.is_empty() {
        lines.push(String::from("  nothing blocks it: it is about to start"));
    }
    lines.extend(obstacles.into_iter().map(|line| format!("  {line}")));
    let start = info.start_time.0;
    if start > now {
        let nodes = text(&info.sched_nodes);
        let on = if nodes.is_empty() { nodes } else { format!(" on {nodes}") };
        let ahead = u64::try_from(start - now).unwrap_or(0);
        let ahead = duration(Span::secs(ahead));
        let at = local_time(Time::from_secs(start));
        let at = at.split('.').next().unwrap_or_default();
        lines.push(format!("It is expected to start in {ahead}, at {at}{on}."));
    }
    let suggestions = of(WAY_OUT);
    if !suggestions.is_empty() {
        lines.push(String::from("It would start now with any of:"));
        lines.extend(suggestions.into_iter().map(|line| format!("  {line}")));
    }
    lines.push(String::new());
    lines.join("\n")
}
