//! `flurm explain`: why a job waits, when it is expected to start, and with what it would start now.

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

/// Where daemons make tokens of auth/slurm, in the order in which Slurm's commands look
/// (`src/common/sack_api.c`).
const SOCKETS: [&str; 3] =
    ["/run/slurm/sack.socket", "/run/slurmctld/sack.socket", "/run/slurmdbd/sack.socket"];
/// Slurm's number of the state of jobs that wait (slurm.h, `JOB_PENDING`).
const PENDING: u32 = 0;
/// The part of a state that is not a flag (slurm.h, `JOB_STATE_BASE`).
const STATE_BASE: u32 = 0xff;

/// Explains a job by its number.
///
/// # Errors
/// What is wrong with the number, the configuration, or the controllers' answer.
pub fn run(conf: &Path, job: &str) -> Result<ExitCode, String> {
    let number: u32 = job.parse().map_err(|_| format!("{job} is no job's number"))?;
    let builder = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = builder.map_err(|error| error.to_string())?;
    let ask = JobQuery { job: JobRef::job(number), show_flags: SHOW_FINDINGS };
    let message = Message::RequestJobInfoSingle(ask);
    let reply = runtime.block_on(inquiry::ask(Tokio::new(), conf, &asker(), &message))?;
    match reply {
        Message::ResponseJobInfo(answer) => match answer.jobs.first() {
            Some(info) => {
                print!("{}", told(info, SystemClock.wall().secs()));
                Ok(ExitCode::SUCCESS)
            }
            None => Err(refusal(Errno::ESLURM_INVALID_JOB_ID)),
        },
        Message::ResponseSlurmRc(ReturnCode { return_code }) => Err(refusal(Errno(return_code))),
        Message::ResponseSlurmRcMsg(answer) => Err(answer.err_msg.unwrap_or_default()),
        other => Err(format!("unexpected reply {}", other.name())),
    }
}

/// The words that users know from Slurm's commands, where that is a likely answer.
fn refusal(errno: Errno) -> String {
    match errno {
        Errno::ESLURM_INVALID_JOB_ID => String::from("Invalid job id specified"),
        other => other.to_string(),
    }
}

fn asker() -> Caller {
    let named = std::env::var_os("SLURM_SACK_SOCKET").map(PathBuf::from);
    Caller {
        own: startup::own(),
        jwt: std::env::var("SLURM_JWT").ok().filter(|token| !token.is_empty()),
        sockets: named.into_iter().chain(SOCKETS.map(PathBuf::from)).collect(),
    }
}

/// All lines about a job. `now` is in seconds since 1970.
fn told(info: &JobInfo, now: i64) -> String {
    let text =
        |text: &Option<flurm_wire::Text>| text.as_ref().map_or("", |text| text.as_str()).to_owned();
    let (name, partition) = (text(&info.name), text(&info.partition));
    let id = info.step_id.job_id;
    if info.job_state & STATE_BASE != PENDING {
        return format!("Job {id} ({name}) in partition {partition} does not wait.\n");
    }
    let mut lines = vec![format!("Job {id} ({name}) waits in partition {partition}:")];
    let found = text(&info.state_desc);
    let of = |mark: &str| -> Vec<String> {
        found.lines().filter_map(|line| line.strip_prefix(mark)).map(str::to_owned).collect()
    };
    let obstacles = of(OBSTACLE);
    if obstacles.is_empty() {
        lines.push(String::from("  nothing keeps it back: it is about to start"));
    }
    lines.extend(obstacles.into_iter().map(|line| format!("  {line}")));
    let start = info.start_time.0;
    if start > now {
        let nodes = text(&info.sched_nodes);
        let on = if nodes.is_empty() { nodes } else { format!(" on {nodes}") };
        let ahead = u64::try_from(start - now).unwrap_or(0);
        let ahead = duration(Span::secs(ahead));
        let at = local_time(Time(start * 1_000_000));
        let at = at.split('.').next().unwrap_or_default();
        lines.push(format!("It is expected to start in {ahead}, at {at}{on}."));
    }
    let ways = of(WAY_OUT);
    if !ways.is_empty() {
        lines.push(String::from("It would start now with any of:"));
        lines.extend(ways.into_iter().map(|line| format!("  {line}")));
    }
    lines.push(String::new());
    lines.join("\n")
}
