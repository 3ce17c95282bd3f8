//! Samples each job's use of CPUs, memory and GPUs, for the dashboard.
//!
//! A job's series lies in one of a fixed number of files, where it stays after the job's end until a later
//! job needs that file.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use flurm_base::sync::Mutex;
use flurm_base::{AttemptId, JobId, Span};
use flurm_node::gpus::GpuSample;
use flurm_node::usage::{MemoryMeasure, Series, gather_interval_s};
use flurm_rt::{AsyncRuntime, Clock, Container, Env, Fs, Proc};

use crate::node::job::attempts::Attempt;
use crate::node::state::NodeDaemon;
use crate::spool::{gpus, procfs};
use crate::task::detach;

/// The number of files.
const FILES: u32 = 8_192;
/// Size limit of one.
const FILE_BYTES_MAX: usize = 64 << 10;
/// The time between the first samples of a job, and between its later ones.
const INTERVAL_FIRST_S: u64 = 4;
const INTERVAL_MAX: Span = Span::secs(30);

/// The series of the running attempts.
#[derive(Default)]
pub(crate) struct UsageSampler {
    is_started: AtomicBool,
    running: Mutex<BTreeMap<JobId, Series>>,
}

/// An attempt's counters at its last sample.
#[derive(Default)]
struct Reading {
    at: Span,
    /// The CPU time of its container, which includes steps that have ended. It is 0 without cgroups.
    total_ms: u64,
    /// The CPU time of the live processes of each step, or of the script.
    parts_ms: BTreeMap<Option<u32>, u64>,
    memory_mb: u64,
    gpu_percent: Option<u64>,
}

/// Starts sampling if the dashboard is on.
pub(crate) fn start<E: Env>(daemon: &NodeDaemon<E>) {
    if daemon.setup().flurm().dashboard && !daemon.usage().is_started.swap(true, Ordering::AcqRel) {
        detach::<E>(run(daemon.clone()));
    }
}

/// The series of the job's last attempt on this node.
pub(crate) async fn series<E: Env>(daemon: &NodeDaemon<E>, job: JobId) -> Option<Series> {
    if let Some(series) = daemon.usage().running.lock().get(&job) {
        return Some(series.clone());
    }
    let bytes = daemon.env().fs().read(&path(daemon, job), FILE_BYTES_MAX).await.ok()?;
    Series::decode(&bytes).filter(|series| series.subject().0 == job)
}

fn path<E: Env>(daemon: &NodeDaemon<E>, job: JobId) -> PathBuf {
    daemon.spool().usage_series().join((job.0 % FILES).to_string())
}

async fn run<E: Env>(daemon: NodeDaemon<E>) {
    let (env, dir) = (daemon.env(), daemon.spool().usage_series());
    if let Err(error) = env.fs().create_folder(&dir, 0o700).await {
        tracing::warn!("could not create {}: {error}", dir.display());
    }
    let mut readings: BTreeMap<(JobId, AttemptId), Reading> = BTreeMap::new();
    loop {
        let mut attempts = daemon.live_attempts();
        attempts.retain(|attempt| attempt.is_launched() && daemon.setup().flurm().dashboard);
        let mut earlier = std::mem::take(&mut readings);
        let gpus = gpus::latest(env, &daemon.spool().gpu_sample()).await.0;
        for attempt in &attempts {
            let last = earlier.remove(&(attempt.job, attempt.id));
            readings.insert((attempt.job, attempt.id), sample(attempt, last, gpus.as_ref()).await);
        }
        daemon.usage().running.lock().retain(|_, series| readings.contains_key(&series.subject()));
        let configured = gather_interval_s(daemon.setup().conf().text("JobAcctGatherFrequency"));
        let seconds =
            if configured == 0 { INTERVAL_FIRST_S } else { configured.min(INTERVAL_FIRST_S) };
        E::Rt::sleep(Span::secs(seconds).duration()).await;
    }
}

/// Takes a reading if one is due, and adds its difference from `last` to the series.
async fn sample<E: Env>(
    attempt: &Attempt<E>,
    last: Option<Reading>,
    gpus: Option<&GpuSample>,
) -> Reading {
    let (daemon, clock) = (&attempt.daemon, attempt.daemon.env().clock());
    let Some(last) = last else { return read(attempt, gpus).await };
    let stored =
        series(daemon, attempt.job).await.filter(|series| series.subject().1 == attempt.id);
    let mut series = stored.unwrap_or_else(|| Series::new(attempt.job, attempt.id));
    if clock.monotonic() - last.at < series.resolution().min(INTERVAL_MAX) {
        return last;
    }
    let reading = read(attempt, gpus).await;
    if !attempt.is_launched() {
        return last;
    }
    let increase =
        |(part, ms): (_, &u64)| ms.saturating_sub(*last.parts_ms.get(part).unwrap_or(&0));
    let cpu_ms = reading.parts_ms.iter().map(increase).sum::<u64>();
    let cpu_ms = cpu_ms.max(reading.total_ms.saturating_sub(last.total_ms));
    series.add(
        (clock.wall(), reading.at - last.at),
        cpu_ms,
        reading.memory_mb,
        reading.gpu_percent,
    );
    let bytes = series.encode();
    daemon.usage().running.lock().insert(attempt.job, series);
    if let Err(error) = daemon.env().fs().put(&path(daemon, attempt.job), &bytes, 0o600).await {
        tracing::debug!(job = attempt.job.0, "could not store the usage series: {error}");
    }
    reading
}

async fn read<E: Env>(attempt: &Attempt<E>, gpus: Option<&GpuSample>) -> Reading {
    let env = attempt.daemon.env();
    let measure = MemoryMeasure::of(&attempt.daemon.setup().conf());
    // Opening a container creates it, so those of an attempt that is ending are left alone.
    let open = async |name: &str| match attempt.is_launched() {
        true => env.proc().container(name).await.ok(),
        false => None,
    };
    let gpus = gpus.filter(|sample| !sample.devices.is_empty());
    let (mut reading, mut memory) =
        (Reading { gpu_percent: gpus.map(|_| 0), ..Reading::default() }, 0);
    let parts = attempt.parts().await;
    for part in &parts {
        let Some(container) = open(&part.container).await else { continue };
        let pids = container.pids().await.unwrap_or_default();
        let (uses, _) = procfs::sample(env, &[], &pids, measure).await;
        reading.parts_ms.insert(part.step, uses.iter().map(|used| used.cpu_ms).sum());
        memory += uses.iter().map(|used| used.resident).sum::<u64>();
        let on_gpus = pids.iter().filter_map(|pid| gpus?.processes.get(pid));
        let percent = on_gpus.map(|used| used.utilization).sum::<u64>();
        reading.gpu_percent = reading.gpu_percent.map(|sum| sum + percent);
    }
    if !parts.is_empty()
        && let Some(container) = open(&attempt.container()).await
        && let Ok(used) = container.usage().await
    {
        reading.total_ms = used.user_us.saturating_add(used.system_us) / 1_000;
    }
    Reading { at: env.clock().monotonic(), memory_mb: memory.div_ceil(1 << 20), ..reading }
}
