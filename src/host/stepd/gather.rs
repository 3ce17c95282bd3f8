//! Samples a step's resource usage (`JobAcctGatherType`) and records it for the completion report.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_node::attach::RunningTask;
use flurm_node::usage::{
    Final, MemoryMeasure, Tally, faults_of_children, step_interval_s, tracks_gpu_usage, transferred,
};
use flurm_rt::{AsyncRuntime, Clock, Container, Env, Fs, Proc, Usage};

use crate::setup::Setup;
use crate::spool::report::gathers;
use crate::spool::{AttemptDir, energy, gpus, procfs};
use crate::task::detach;

/// Delay of the first sample. It doubles up to the sampling interval, so that the tasks of a short
/// step are sampled too.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
/// Run time up to which the samples are too few to find a step's peak memory.
const SHORT_STEP: Span = Span::secs(30);

/// The sampler of one step. Dropping it stops the sampling.
pub(crate) struct Gather<E: Env> {
    setup: Setup<E>,
    dir: AttemptDir,
    samples: Arc<Mutex<Samples>>,
    /// [`children_io`] before the tasks were reaped.
    io_before: (u64, u64),
    /// When the container's peak memory stops counting; see [`Gather::record`].
    peak_until: Option<Span>,
}

struct Samples {
    tally: Tally,
    /// Bytes that the sampling itself has read.
    read: u64,
}

/// Describes a step's only process as its task.
pub(crate) fn only_task(task: u32, pid: u32) -> Vec<RunningTask> {
    vec![RunningTask { task, pid, program: String::new() }]
}

impl<E: Env> Gather<E> {
    /// Prepares the sampling, before any task starts; `None` if it is not configured.
    pub(crate) async fn new(setup: &Setup<E>, dir: &AttemptDir) -> Option<Self> {
        if !gathers(&setup.conf()) {
            return None;
        }
        Some(Self {
            setup: setup.clone(),
            dir: dir.clone(),
            samples: Arc::new(Mutex::new(Samples { tally: Tally::default(), read: 0 })),
            io_before: children_io(setup.env()).await,
            peak_until: None,
        })
    }

    /// Starts sampling `tasks`, whose `environment` may hold `--acctg-freq`.
    pub(crate) fn start(
        &mut self,
        container: &str,
        tasks: Vec<RunningTask>,
        environment: &[String],
    ) {
        let (env, conf) = (self.setup.env().clone(), self.setup.conf());
        self.samples.lock().tally = Tally::new(&tasks);
        let every_s = step_interval_s(conf.text("JobAcctGatherFrequency"), environment);
        if every_s == 0 {
            return;
        }
        self.peak_until = Some(env.clock().monotonic() + SHORT_STEP);
        let (samples, every) = (Arc::downgrade(&self.samples), Duration::from_secs(every_s));
        detach::<E>(sample(
            env,
            container.to_owned(),
            tasks,
            samples,
            every,
            MemoryMeasure::of(&conf),
            tracks_gpu_usage(&conf).then(|| self.dir.clone()),
        ));
    }

    /// Writes the usage record, once the tasks have exited. `used` is the container's usage.
    ///
    /// Its peak memory cannot be attributed to a task, so it counts only for steps with few samples.
    pub(crate) async fn record(self, used: Usage) {
        let (env, dir) = (self.setup.env(), &self.dir);
        let (read, written) = children_io(env).await;
        let major_faults = faults_of_children(&procfs::text(env, "self/stat").await);
        let joules = energy::of_step(&self.setup, dir).await;
        let is_long = self.peak_until.is_some_and(|until| until < env.clock().monotonic());
        let is_resident = MemoryMeasure::of(&self.setup.conf()) == MemoryMeasure::Resident;
        let peak_kib = if is_long || !is_resident { 0 } else { used.max_rss_kib };
        let bytes = {
            let mut samples = self.samples.lock();
            let last = Final {
                cpu_ms: used.user_us.saturating_add(used.system_us) / 1_000,
                resident_max: peak_kib.saturating_mul(1_024),
                major_faults,
                read: read.saturating_sub(self.io_before.0).saturating_sub(samples.read),
                written: written.saturating_sub(self.io_before.1),
                joules,
            };
            samples.tally.finish(&last);
            samples.tally.encode()
        };
        if let Err(error) = env.fs().put(&dir.usage(), &bytes, 0o600).await {
            tracing::error!("could not record the step's usage: {error}");
        }
    }
}

async fn sample<E: Env>(
    env: E,
    container: String,
    tasks: Vec<RunningTask>,
    samples: Weak<Mutex<Samples>>,
    every: Duration,
    measure: MemoryMeasure,
    with_gpus: Option<AttemptDir>,
) {
    let container = match env.proc().container(&container).await {
        Ok(container) => container,
        Err(error) => return tracing::warn!("cannot sample the step's usage: {error}"),
    };
    let mut pause = FIRST_PAUSE;
    while let Some(samples) = samples.upgrade() {
        let pids = container.pids().await.unwrap_or_default();
        let (uses, read) = procfs::sample(&env, &tasks, &pids, measure).await;
        let (of_gpus, read_for_gpus) = match &with_gpus {
            Some(dir) => gpus::of_tasks(&env, dir, &tasks, &pids).await,
            None => (Vec::new(), 0),
        };
        {
            let mut samples = samples.lock();
            samples.tally.sample(&tasks, &uses);
            samples.tally.sample_gpus(&of_gpus);
            samples.read += read + read_for_gpus;
        }
        drop(samples);
        E::Rt::sleep(pause).await;
        pause = pause.saturating_mul(2).min(every);
    }
}

/// Returns the bytes that this daemon's reaped children and exited threads read and wrote. The
/// kernel adds them to the process's counters, but not to those of its threads.
async fn children_io<E: Env>(env: &E) -> (u64, u64) {
    let (mut read, mut written) = transferred(&procfs::text(env, "self/io").await);
    for thread in env.fs().list(Path::new("/proc/self/task")).await.unwrap_or_default() {
        let own = transferred(&procfs::text(env, &format!("self/task/{}/io", thread.name)).await);
        (read, written) = (read.saturating_sub(own.0), written.saturating_sub(own.1));
    }
    (read, written)
}
