//! A stand-in for `flurmgpu`, on nodes with two GPUs. The name of a job tells when it uses them.

use crate::world::history::{Effect, History, JobProcess};
use crate::world::pipes::{self, Direction};
use crate::world::process::Start;
use crate::world::{self, Nanos, SECOND, TaskFuture};

/// The node and index of a GPU whose driver never reports a utilization.
const UNMEASURED: (&str, &str) = ("n1", "1");
/// Separates a job's name from the first and last second of its idle time.
const IDLE_MARK: &str = "-idle-";

/// The name of a job whose GPUs are idle for a part of its first attempt, in seconds from its start.
pub(crate) fn idle_job_name(name: &str, (from, to): (u64, u64)) -> String {
    format!("{name}{IDLE_MARK}{from}-{to}")
}

/// The time in which a process's GPUs are measured as idle, if there is one.
pub(crate) fn measured_idle_time(
    history: &History,
    process: &JobProcess,
) -> Option<(Nanos, Nanos)> {
    let node = history.machine_name(process.machine);
    let is_measured =
        process.devices.as_ref()?.split(',').all(|device| (node, device) != UNMEASURED);
    idle_time(history, process).filter(|_| is_measured)
}

fn idle_time(history: &History, process: &JobProcess) -> Option<(Nanos, Nanos)> {
    let (from, to) = process.key.as_ref()?.split_once(IDLE_MARK)?.1.split_once('-')?;
    let (started, first) = history.effects().iter().find_map(|(at, effect)| match effect {
        Effect::Started(other) if other.job == process.job => Some((*at, other)),
        _ => None,
    })?;
    let time = |seconds: &str| Some(started + seconds.parse::<u64>().ok()? * SECOND);
    time(from).zip(time(to)).filter(|_| first.attempt == process.attempt)
}

/// Returns the main task of one invocation.
pub(super) fn program(start: &Start) -> TaskFuture {
    pipes::open(start.key);
    let (key, machine, is_sample) = (start.key, start.machine, start.spawn.argv.len() > 1);
    let line = move |device: &str| {
        world::with(|w| {
            let jobs = w
                .processes
                .alive()
                .filter(|it| it.machine == machine)
                .filter_map(|it| it.job.as_ref());
            let mut users = jobs
                .filter(|job| job.devices.iter().any(|all| all.split(',').any(|it| it == device)));
            let is_busy = |job| {
                idle_time(&w.history, job).is_none_or(|(from, to)| !(from..to).contains(&w.now()))
            };
            let percent = if users.any(is_busy) { "80" } else { "0" };
            match (is_sample, (w.history.machine_name(machine), device) == UNMEASURED) {
                (false, _) => format!("sim|/dev/gpu{device}\n"),
                (true, true) => format!("gpu|/dev/gpu{device}||0|0|0\n"),
                (true, false) => format!("gpu|/dev/gpu{device}|{percent}|0|0|0\n"),
            }
        })
    };
    Box::pin(
        async move { pipes::write(key, Direction::Output, (line("0") + &line("1")).as_bytes()) },
    )
}
