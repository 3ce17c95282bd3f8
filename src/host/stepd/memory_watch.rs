//! Batch scripts and steps that use more memory than they were given: the kernel ends them where
//! cgroups hold them to it, and the step daemon where the site says so (slurm.conf(5),
//! `JobAcctGatherParams=OverMemoryKill`).

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use flurm_conf::Conf;
use flurm_node::usage::{gather_interval_s, resident};
use flurm_rt::{AsyncRuntime, Container, Env, Fs, Proc};

use crate::task::detach;

/// What ended for lack of memory has this status (slurm_protocol_defs.h, `SIG_OOM`).
pub(crate) const OUT_OF_MEMORY: u32 = 253;
/// How often it is looked whether something ended that takes all else with it.
const TOGETHER_EVERY: Duration = Duration::from_millis(500);
/// Largest file of `/proc` that is read, bytes.
const TEXT_MAX: usize = 64 * 1024;
/// Processes that are looked at.
const PROCESSES_MAX: usize = 4_096;
/// Bytes of a megabyte.
const MB: u64 = 1 << 20;

/// Looks at the memory of a container again and again. Clones are the same one.
#[derive(Clone)]
pub(crate) struct MemoryWatch {
    container: Arc<str>,
    /// Whether somebody was told that memory has run out.
    told: Arc<AtomicBool>,
    /// What was used, once that was too much.
    over: Arc<Mutex<Option<u64>>>,
    limit: u64,
}

impl MemoryWatch {
    /// Begins to look, where the site wants that and there is a limit. Where `ends_together`, everything
    /// ends when the kernel ended a process for lack of memory (`--oom-kill-step`).
    pub(crate) fn start<E: Env>(
        env: &E,
        conf: &Conf,
        container: &str,
        (limit_mb, ends_together): (u64, bool),
    ) -> Self {
        let watch = Self {
            container: container.into(),
            told: Arc::default(),
            over: Arc::default(),
            limit: limit_mb.saturating_mul(MB),
        };
        let gathers =
            !matches!(conf.text("JobAcctGatherType"), "" | "none" | "jobacct_gather/none");
        let params = conf.text("JobAcctGatherParams").to_ascii_lowercase();
        let kills = params.split(',').any(|word| word.trim() == "overmemorykill");
        let every_s = gather_interval_s(conf.text("JobAcctGatherFrequency"));
        if gathers && kills && limit_mb > 0 && every_s > 0 {
            let every = Duration::from_secs(every_s);
            detach::<E>(watch.clone().look(env.clone(), every));
        }
        if ends_together && limit_mb > 0 {
            detach::<E>(watch.clone().end_together(env.clone()));
        }
        watch
    }

    /// The words for the user if memory was too small for `what`; `None` where it was not.
    pub(crate) async fn verdict<E: Env>(&self, env: &E, what: &str) -> Option<String> {
        let over = *self.over.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(used) = over {
            let limit = self.limit;
            return Some(format!(
                "slurmstepd: error: StepId={what} exceeded memory limit ({used} > {limit}), being killed"
            ));
        }
        let container = env.proc().container(&self.container).await.ok()?;
        let kills = container.killed_for_memory().await.unwrap_or(0);
        let events = if kills == 1 { "event" } else { "events" };
        (kills > 0).then(|| {
            format!(
                "slurmstepd: error: Detected {kills} oom_kill {events} in StepId={what}. Some of the \
                 step tasks have been OOM Killed."
            )
        })
    }

    /// True for the first who asks: what happened to a step is told once.
    pub(crate) fn is_news(&self) -> bool {
        !self.told.swap(true, Ordering::Relaxed)
    }

    async fn end_together<E: Env>(self, env: E) {
        let Ok(container) = env.proc().container(&self.container).await else { return };
        while container.killed_for_memory().await.unwrap_or(0) == 0 {
            E::Rt::sleep(TOGETHER_EVERY).await;
        }
        if let Err(error) = container.kill().await {
            tracing::error!("could not end what lacks memory: {error}");
        }
    }

    async fn look<E: Env>(self, env: E, every: Duration) {
        let container = match env.proc().container(&self.container).await {
            Ok(container) => container,
            Err(error) => {
                tracing::warn!("the memory of a step is not limited: {error}");
                return;
            }
        };
        loop {
            E::Rt::sleep(every).await;
            let mut used = 0_u64;
            for pid in container.pids().await.unwrap_or_default().into_iter().take(PROCESSES_MAX) {
                let path = PathBuf::from(format!("/proc/{pid}/status"));
                let text = env.fs().read(&path, TEXT_MAX).await.unwrap_or_default();
                used = used.saturating_add(resident(&String::from_utf8_lossy(&text)));
            }
            if used > self.limit {
                *self.over.lock().unwrap_or_else(PoisonError::into_inner) = Some(used);
                if let Err(error) = container.kill().await {
                    tracing::error!("could not end a step over its memory: {error}");
                }
                return;
            }
        }
    }
}
