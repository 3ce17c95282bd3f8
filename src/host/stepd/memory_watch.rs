//! Detects batch scripts and steps that exceed their memory limit. The kernel kills them under
//! cgroup limits; the step daemon does with `JobAcctGatherParams=OverMemoryKill` (slurm.conf(5)).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use flurm_base::sync::Mutex;
use flurm_conf::Conf;
use flurm_node::usage::{MemoryMeasure, gather_interval_s};
use flurm_rt::{AsyncRuntime, Container, Env, Proc};

use crate::spool::procfs;
use crate::spool::report::gathers;
use crate::task::detach;

/// Wait status reported after an OOM kill (slurm_protocol_defs.h, `SIG_OOM`).
pub(crate) const OUT_OF_MEMORY: u32 = flurm_base::slurm::signal::SIG_OOM;
/// Polling interval for `--oom-kill-step`.
const OOM_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of processes sampled.
const PROCESSES_MAX: usize = 4_096;
/// Bytes per megabyte.
const MB: u64 = 1 << 20;

/// Shared handle to a container's memory monitor.
#[derive(Clone)]
pub(crate) struct MemoryWatch {
    container: Arc<str>,
    /// Whether the OOM message has been written.
    reported: Arc<AtomicBool>,
    /// Bytes in use when the limit was exceeded.
    over: Arc<Mutex<Option<u64>>>,
    limit: u64,
}

impl MemoryWatch {
    /// Starts monitoring if it is configured and there is a limit. With `oom_kill_step`, one kernel
    /// OOM kill terminates the whole container.
    pub(crate) fn start<E: Env>(
        env: &E,
        conf: &Conf,
        container: &str,
        (limit_mb, oom_kill_step): (u64, bool),
    ) -> Self {
        let watch = Self {
            container: container.into(),
            reported: Arc::default(),
            over: Arc::default(),
            limit: limit_mb.saturating_mul(MB),
        };
        let params = conf.text("JobAcctGatherParams").to_ascii_lowercase();
        let kills = params.split(',').any(|word| word.trim() == "overmemorykill");
        let every_s = gather_interval_s(conf.text("JobAcctGatherFrequency"));
        if gathers(conf) && kills && limit_mb > 0 && every_s > 0 {
            let every = Duration::from_secs(every_s);
            detach::<E>(watch.clone().enforce_limit(env.clone(), every, MemoryMeasure::of(conf)));
        }
        if oom_kill_step && limit_mb > 0 {
            detach::<E>(watch.clone().kill_on_oom(env.clone()));
        }
        watch
    }

    /// Returns slurmstepd's message if step `step_id` ran out of memory.
    pub(crate) async fn oom_message<E: Env>(&self, env: &E, step_id: &str) -> Option<String> {
        let over = *self.over.lock();
        if let Some(used) = over {
            let limit = self.limit;
            return Some(format!(
                "StepId={step_id} exceeded memory limit ({used} > {limit}), being killed"
            ));
        }
        let container = env.proc().container(&self.container).await.ok()?;
        let kills = container.killed_for_memory().await.unwrap_or(0);
        let events = if kills == 1 { "event" } else { "events" };
        (kills > 0).then(|| {
            format!(
                "Detected {kills} oom_kill {events} in StepId={step_id}. Some of the \
                 step tasks have been OOM Killed."
            )
        })
    }

    /// Returns `true` on the first call only, so that the message appears once per step.
    pub(crate) fn claim_report(&self) -> bool {
        !self.reported.swap(true, Ordering::Relaxed)
    }

    async fn kill_on_oom<E: Env>(self, env: E) {
        let Ok(container) = env.proc().container(&self.container).await else { return };
        while container.killed_for_memory().await.unwrap_or(0) == 0 {
            E::Rt::sleep(OOM_POLL_INTERVAL).await;
        }
        if let Err(error) = container.kill().await {
            tracing::error!("could not kill a step after an OOM event: {error}");
        }
    }

    async fn enforce_limit<E: Env>(self, env: E, every: Duration, measure: MemoryMeasure) {
        let container = match env.proc().container(&self.container).await {
            Ok(container) => container,
            Err(error) => {
                tracing::warn!("cannot enforce the step's memory limit: {error}");
                return;
            }
        };
        loop {
            E::Rt::sleep(every).await;
            let mut used = 0_u64;
            for pid in container.pids().await.unwrap_or_default().into_iter().take(PROCESSES_MAX) {
                let [status, rollup] = procfs::memory_files(&env, pid, measure).await;
                used = used.saturating_add(measure.bytes(&status, &rollup));
            }
            if used > self.limit {
                *self.over.lock() = Some(used);
                if let Err(error) = container.kill().await {
                    tracing::error!(
                        "could not kill a step that exceeded its memory limit: {error}"
                    );
                }
                return;
            }
        }
    }
}
