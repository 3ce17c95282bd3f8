//! Runs the site factor script for pending jobs and commits the factors that change.
//!
//! The script in force is replicated. The leader's own files replace or remove it only on a
//! reconfiguration or an edit during its term, because they may be stale when it is elected.

mod file;
mod process;

use std::collections::BTreeSet;
use std::sync::Arc;

use flurm_base::{JobId, Span};
use flurm_ctld::FactorQueue;
use flurm_model::{Cluster, Operation, Reply, SiteFactorAct};
use flurm_rt::{AsyncRuntime, Clock, Env};

use self::file::ScriptFile;
use self::process::{Process, Results};
use crate::controller::scan::scan;
use crate::controller::state::Controller;
use crate::task::detach;

/// Maximum interval between two iterations, and the pause after a failed proposal.
const PAUSE: Span = Span::secs(1);
/// Pause after the script in force did not load.
const LOAD_RETRY_DELAY: Span = Span::secs(10);
/// A scan of the queue is followed by a pause that is this many times as long.
const SCAN_COOLDOWN_FACTOR: u64 = 9;
/// Number of distinct failures that are logged for one script.
const CAUSES_MAX: usize = 32;

/// Runs the script in the background until `term` ends.
pub(crate) fn begin<E: Env>(controller: &Controller<E>, term: u64) {
    let mut task = Task::new(controller, term);
    detach::<E>(async move {
        let inherited = scan(&task.controller, Cluster::pending_count, FactorQueue::inherit).await;
        task.queue = inherited.unwrap_or_default();
        let mut watch = task.controller.raft().watch();
        while task.controller.leading() == Some(term) {
            let _ = watch.current();
            match Box::pin(task.step()).await {
                Next::Now => {}
                Next::After(pause) => E::Rt::sleep(pause.duration()).await,
                Next::OnChange => {
                    let changed = E::Rt::timeout(PAUSE.duration(), Box::pin(watch.changed()));
                    if matches!(changed.await, Ok(false)) {
                        break;
                    }
                }
            }
        }
        task.stop().await;
    });
}

/// When the next iteration is due.
enum Next {
    Now,
    After(Span),
    /// When the state changes, or after [`PAUSE`].
    OnChange,
}

/// Times are monotonic.
struct Task<E: Env> {
    controller: Controller<E>,
    term: u64,
    /// Serial number of the last configuration that was acted on; `None` if this controller's files
    /// apply at once.
    serial: Option<u64>,
    file: ScriptFile,
    queue: FactorQueue,
    /// The script that `process` and `causes` belong to.
    script: Option<Arc<str>>,
    process: Option<Process<E>>,
    /// The failures that have been logged.
    causes: BTreeSet<String>,
    /// [`crate::Replica::queue_version`] at the last scan.
    scanned: Option<u64>,
    scan_at: Span,
    round_at: Span,
    load_at: Span,
}

impl<E: Env> Task<E> {
    fn new(controller: &Controller<E>, term: u64) -> Self {
        let replica = controller.locked();
        let settings = replica.cluster().settings();
        Self {
            controller: controller.clone(),
            term,
            // The files of a sole controller cannot be stale.
            serial: (settings.controllers.len() > 1).then_some(settings.files.serial),
            file: ScriptFile::default(),
            queue: FactorQueue::default(),
            script: None,
            process: None,
            causes: BTreeSet::new(),
            scanned: None,
            scan_at: Span(0),
            round_at: Span(0),
            load_at: Span(0),
        }
    }

    async fn step(&mut self) -> Next {
        let (serial, period, has_script) = {
            let replica = self.controller.locked();
            let cluster = replica.cluster();
            let settings = cluster.settings();
            let period = settings.priority.as_ref().map(|rules| rules.period);
            (settings.files.serial, period, cluster.site_factor_script().is_some())
        };
        let is_ordered = self.serial != Some(serial);
        let is_enabled = period.is_some() && self.controller.setup().conf().has_site_factor_lua();
        let is_kept = has_script && !is_ordered;
        let Some(period) = period.filter(|_| is_enabled || is_kept) else {
            if !has_script || self.remove().await {
                self.serial = Some(serial);
            }
            return Next::After(PAUSE);
        };
        self.serial = Some(serial);
        if is_ordered {
            // The parameters, or the modules that the script requires, may have changed.
            self.script = None;
        }
        if is_enabled
            && let Some(text) = self.file.poll(&self.controller, self.term, is_ordered).await
            && self.commit(SiteFactorAct::Script(Some(text))).await
        {
            tracing::info!("site_factor.lua is in force");
        }
        self.update_factors(period).await
    }

    /// Resets the script's factors and then removes it. Returns whether all of that is committed.
    async fn remove(&mut self) -> bool {
        self.stop().await;
        let Some(resets) = self.with_queue(|queue, cluster| queue.resets(cluster)).await else {
            return false;
        };
        for act in resets.into_iter().map(SiteFactorAct::Set).chain([SiteFactorAct::Script(None)]) {
            if !self.commit(act).await {
                return false;
            }
        }
        tracing::info!("the site factor script is removed, and its factors are reset");
        (self.file, self.queue) = Default::default();
        (self.script, self.scanned) = (None, None);
        true
    }

    /// Calls the script in force for one batch, if any job is due.
    async fn update_factors(&mut self, period: Span) -> Next {
        let script = self.controller.locked().cluster().site_factor_script().cloned();
        let Some(script) = script else { return Next::After(PAUSE) };
        let now = self.controller.env().clock().monotonic();
        if !self.script.as_ref().is_some_and(|known| Arc::ptr_eq(known, &script)) {
            self.stop().await;
            self.queue.restart();
            self.causes.clear();
            (self.script, self.load_at, self.round_at) = (Some(script.clone()), now, now + period);
        }
        if self.round_at <= now {
            self.queue.begin_round();
            self.round_at = now + period;
        }
        let idle = self.scan().await;
        // The process is started ahead of the first job, which then need not wait for it.
        if self.process.is_none() && self.load_at <= now {
            let name = format!("site_factor_{}", self.term);
            match Process::start(&self.controller, &name, &script).await {
                Ok(process) => self.process = Some(process),
                Err(cause) => {
                    self.load_at = self.controller.env().clock().monotonic() + LOAD_RETRY_DELAY;
                    self.report(None, cause.to_string());
                }
            }
        }
        let Some(process) = &mut self.process else { return Next::After(PAUSE) };
        if self.queue.is_idle() {
            return idle;
        }
        let batch = self.controller.with_tables(|view| self.queue.next_batch(view));
        let results = process.call(&batch).await;
        self.conclude(results).await
    }

    /// Looks for new and changed jobs. Returns when to look again.
    async fn scan(&mut self) -> Next {
        let began = self.controller.env().clock().monotonic();
        let version = self.controller.locked().queue_version();
        if self.scanned == Some(version) {
            return Next::OnChange;
        }
        if began < self.scan_at {
            return Next::After((self.scan_at - began).min(PAUSE));
        }
        self.scanned = self.with_queue(FactorQueue::scan).await.map(|()| version);
        let ended = self.controller.env().clock().monotonic();
        self.scan_at = ended + Span((ended - began).0.saturating_mul(SCAN_COOLDOWN_FACTOR));
        Next::OnChange
    }

    /// Calls `read`, which visits every pending job, with the queue and the state.
    async fn with_queue<T: Send + 'static>(
        &mut self,
        read: fn(&mut FactorQueue, &Cluster) -> T,
    ) -> Option<T> {
        let mut queue = std::mem::take(&mut self.queue);
        let work = move |cluster: &Cluster| (read(&mut queue, cluster), queue);
        let (found, queue) = scan(&self.controller, Cluster::jobs_count, work).await?;
        self.queue = queue;
        Some(found)
    }

    /// Commits the factors of a batch that have changed, and reports its failures.
    async fn conclude(&mut self, Results { returned, fatal }: Results) -> Next {
        let mut next = Next::Now;
        if let Some((job, cause)) = fatal {
            self.stop().await;
            self.report(job, cause);
            match job {
                Some(job) => self.queue.fatal(job),
                None => next = Next::After(PAUSE),
            }
        }
        let changed: Vec<(JobId, i32)> = {
            let replica = self.controller.locked();
            let current = |id| replica.cluster().job(id).map(|job| job.spec.requests.site_factor);
            let factors =
                returned.iter().filter_map(|(id, one)| Some((*id, (*one.as_ref().ok()?)?)));
            factors.filter(|(id, factor)| current(*id) != Some(*factor)).collect()
        };
        if !changed.is_empty() && !self.commit(SiteFactorAct::Set(changed)).await {
            return Next::After(PAUSE);
        }
        for (job, result) in returned {
            let factor = result.map_err(|cause| self.report(Some(job), cause));
            self.queue.done(job, factor.ok().flatten());
        }
        next
    }

    /// Logs a failure of the script in force, once for each cause.
    fn report(&mut self, job: Option<JobId>, cause: String) {
        if self.causes.len() >= CAUSES_MAX || self.causes.contains(&cause) {
            return;
        }
        match job {
            Some(job) => tracing::error!(
                "the site factor script failed on JobId={job}, which keeps its factor: {cause}"
            ),
            None => tracing::error!("the site factor script in force does not run: {cause}"),
        }
        self.causes.insert(cause);
    }

    /// Returns whether the change is committed.
    async fn commit(&mut self, act: SiteFactorAct) -> bool {
        // This controller may lead again, in a later term that has a task of its own.
        if self.controller.leading() != Some(self.term) {
            return false;
        }
        let at = self.controller.env().clock().wall();
        let outcome = self.controller.propose(&Operation::OfSiteFactor { act }.at(at)).await;
        let is_done = matches!(outcome, Ok(Reply::Done));
        if !is_done {
            tracing::debug!("could not commit a change of the site factor: {outcome:?}");
        }
        is_done
    }

    async fn stop(&mut self) {
        if let Some(process) = self.process.take() {
            process.stop(&self.controller).await;
        }
    }
}
