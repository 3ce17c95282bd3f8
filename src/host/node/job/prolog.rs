//! Runs the prolog once per attempt, before its first process on this node. That includes the
//! `job_prolog` of SPANK plugins and, last, the creation of private directories.
//!
//! A pending prolog is recorded before the ledger accepts the attempt, and its result before
//! anything starts, so a node daemon that restarts in between reruns it. Later steps and job
//! termination wait for it.

use flurm_base::slurm::{job_state, node_state};
use flurm_base::{AttemptId, JobId};
use flurm_model::JobBase;
use flurm_node::batch::BatchOrder;
use flurm_node::launch::job_facts;
use flurm_node::programs::{JobExit, JobFacts, ScriptContext};
use flurm_rt::{Env, Fs, Mutex as AsyncMutex};
use flurm_wire::launch_fields::term_of;
use flurm_wire::messages::NodeInfoSingleRequest;
use flurm_wire::records::{KillJob, NodeInfo, PrologComplete, UpdateNode};
use flurm_wire::{Errno, JobRef, Message, NO_VAL, Release, StepId};

use super::error::PrepareError;
use crate::node::job::attempts::{self, Attempt};
use crate::node::job::{namespace, programs};
use crate::node::state::NodeDaemon;
use crate::node::trial::failure;
use crate::spool::report::{Subject, call_with_retries, report_end, send_until_acknowledged};
use crate::task::detach;

const PENDING: &[u8] = b"pending\n";
const DONE: &[u8] = b"done\n";
const FAILED: &[u8] = b"failed\n";
/// The prolog succeeded, but the attempt was terminated meanwhile.
const LATE: &[u8] = b"late\n";
/// Slurm's drain reason.
pub(crate) const REASON: &str = "Prolog error";

/// State of an attempt's prolog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PrologState {
    /// Not required, or succeeded.
    Clear,
    /// Not finished yet.
    Pending,
    /// Failed.
    Failed,
    /// The attempt was terminated before the prolog finished.
    Late,
}

fn has_prolog<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    programs::has_prolog(daemon) || namespace::is_wanted(daemon)
}

/// Stores the job's attributes and marks the prolog pending. Call it before the ledger accepts the
/// attempt; steps use [`prepare_once`] afterwards.
///
/// # Errors
/// The records cannot be written.
pub(crate) async fn prepare<E: Env>(
    daemon: &NodeDaemon<E>,
    facts: &JobFacts,
) -> Result<(), PrepareError> {
    if !has_prolog(daemon) && !programs::has_epilog(daemon) {
        return Ok(());
    }
    let dir = daemon.spool().attempt(facts.job, facts.attempt);
    let fs = daemon.env().fs();
    let failed = |error: std::io::Error| PrepareError::WriteJobRecord(error);
    fs.create_folder(dir.path(), 0o751).await.map_err(failed)?;
    if has_prolog(daemon) {
        fs.put(&dir.prolog(), PENDING, 0o600).await.map_err(failed)?;
    }
    // Written last: its presence implies the other record.
    fs.put(&dir.facts(), &facts.encode(), 0o600).await.map_err(failed)
}

/// Like [`prepare`], for concurrent step launches of an attempt that is in the ledger.
///
/// # Errors
/// The records cannot be written.
pub(crate) async fn prepare_once<E: Env>(
    daemon: &NodeDaemon<E>,
    facts: &JobFacts,
) -> Result<(), PrepareError> {
    let attempt = daemon.attempt(facts.job, facts.attempt);
    if !has_prolog(daemon) && !programs::has_epilog(daemon) {
        return Ok(());
    }
    let lock = daemon.prolog_lock(facts.job, facts.attempt);
    let _guard = lock.lock().await;
    if !attempt.is_launched() || attempts::has(daemon, &attempt.dir().facts()).await {
        return Ok(());
    }
    prepare(daemon, facts).await
}

/// Returns whether [`prepare`] is needed: the attempt is new, or a power loss erased its records
/// between the prolog launch and the batch launch.
pub(crate) async fn is_unprepared<E: Env>(attempt: &Attempt<E>) -> bool {
    if attempt.phase().is_none() {
        return true;
    }
    let awaits = attempt.daemon.ledger().awaits_script(attempt.job, attempt.id);
    awaits && !attempts::has(&attempt.daemon, &attempt.dir().facts()).await
}

async fn prolog_state<E: Env>(attempt: &Attempt<E>) -> PrologState {
    match attempts::record(&attempt.daemon, &attempt.dir().prolog()).await {
        Ok(bytes) if bytes == DONE => PrologState::Clear,
        Ok(bytes) if bytes == PENDING => PrologState::Pending,
        Ok(bytes) if bytes == LATE => PrologState::Late,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => PrologState::Clear,
        Ok(_) | Err(_) => PrologState::Failed,
    }
}

/// Reads the job attributes that [`prepare`] stored.
async fn facts<E: Env>(attempt: &Attempt<E>) -> Result<JobFacts, PrepareError> {
    let bytes = attempts::record(&attempt.daemon, &attempt.dir().facts()).await;
    JobFacts::decode(&bytes?).map_err(PrepareError::Undecodable)
}

/// Runs the prolog. Returns 0 on success.
async fn run<E: Env>(daemon: &NodeDaemon<E>, facts: &JobFacts) -> u32 {
    let status = programs::run_all(daemon, facts, ScriptContext::Prolog).await;
    if status == 0
        && let Err(text) = Box::pin(namespace::create(daemon, facts)).await
    {
        tracing::error!(
            job = facts.job.0,
            "could not set up the job's private directories: {text}"
        );
        return 1;
    }
    status
}

/// Runs the attempt's prolog if pending, or waits for it. On success, runs `then` while still
/// holding the prolog lock.
async fn after_prolog<E: Env, T>(
    attempt: &Attempt<E>,
    then: impl AsyncFnOnce() -> T,
) -> Result<T, Errno> {
    let (daemon, job) = (&attempt.daemon, attempt.job);
    let lock = daemon.prolog_lock(job, attempt.id);
    let _guard = lock.lock().await;
    match prolog_state(attempt).await {
        PrologState::Clear => return Ok(then().await),
        PrologState::Failed => return Err(Errno::ESLURMD_PROLOG_FAILED),
        PrologState::Late => return Err(Errno::ESLURMD_CREDENTIAL_REVOKED),
        PrologState::Pending => {}
    }
    let status = match facts(attempt).await {
        Ok(facts) => run(daemon, &facts).await,
        Err(text) => {
            tracing::error!(job = job.0, "prolog failed: could not read the job record: {text}");
            1
        }
    };
    let (kept, result) = match (status, attempt.is_launched()) {
        (0, true) => (DONE, Ok(())),
        (0, false) => (LATE, Err(Errno::ESLURMD_CREDENTIAL_REVOKED)),
        (_, true | false) => (FAILED, Err(Errno::ESLURMD_PROLOG_FAILED)),
    };
    if let Err(error) = daemon.env().fs().put(&attempt.dir().prolog(), kept, 0o600).await {
        tracing::error!(job = job.0, "could not record the prolog's result: {error}");
        return Err(Errno::ESLURMD_PROLOG_FAILED);
    }
    result?;
    Ok(then().await)
}

/// Starts a batch job after its prolog; before returning if none is pending.
///
/// # Errors
/// The step daemon could not be spawned.
pub(crate) async fn start_batch<E: Env>(
    daemon: &NodeDaemon<E>,
    order: &BatchOrder,
) -> Result<(), PrepareError> {
    let attempt = daemon.attempt(order.job, order.attempt);
    if prolog_state(&attempt).await == PrologState::Clear {
        return attempts::start(daemon, order).await;
    }
    let (daemon, order) = (daemon.clone(), order.clone());
    let active = daemon.background().enter();
    detach::<E>(async move {
        let _active = active;
        let started = after_prolog(&attempt, async || attempts::start(&daemon, &order).await).await;
        let errno = match started {
            Ok(Ok(())) => return,
            Ok(Err(text)) => {
                tracing::error!(job = order.job.0, "{text}");
                Errno::ESLURMD_SETUP_ENVIRONMENT_ERROR
            }
            Err(errno) => errno,
        };
        if errno == Errno::ESLURMD_PROLOG_FAILED && !attempt.is_launched() {
            // The report of an attempt that has ended drains no node.
            detach::<E>(drain(daemon.clone(), REASON));
        }
        if errno != Errno::ESLURMD_CREDENTIAL_REVOKED {
            fail_launch(daemon, order, errno).await;
        }
    });
    Ok(())
}

/// Reports that an accepted batch script will not start. The attempt may have an extern step or
/// prolog side effects, so it stays in the ledger until the controllers terminate it.
pub(crate) async fn fail_launch<E: Env>(daemon: NodeDaemon<E>, order: BatchOrder, errno: Errno) {
    let end = attempts::end_now(&daemon, 0, errno);
    let attempt = daemon.attempt(order.job, order.attempt);
    attempts::withdraw(&daemon, &attempt.dir()).await;
    if !Box::pin(failure::give_up(&attempt, errno)).await {
        report_end(daemon.setup(), &attempt.dir(), Subject::of(&order), &end).await;
    }
}

/// After a restart, resumes a batch launch whose prolog was pending or had failed. Returns `false`
/// if there is nothing to resume.
pub(crate) async fn resume_batch<E: Env>(attempt: &Attempt<E>) -> bool {
    if prolog_state(attempt).await == PrologState::Clear {
        return false;
    }
    let (daemon, dir) = (&attempt.daemon, attempt.dir());
    let order = attempts::decoded(daemon, &dir.launch(), BatchOrder::decode).await;
    let Some(order) = order else { return false };
    match start_batch(daemon, &order).await {
        Ok(()) => true,
        Err(text) => {
            tracing::error!(job = attempt.job.0, "{text}");
            false
        }
    }
}

/// Waits for the attempt's prolog. Drains the node if it fails, also for an attempt that has ended.
///
/// # Errors
/// It has failed, or the attempt has ended.
pub(crate) async fn await_success<E: Env>(attempt: &Attempt<E>) -> Result<(), Errno> {
    let before = prolog_state(attempt).await;
    if before == PrologState::Clear {
        return Ok(());
    }
    let cleared = after_prolog(attempt, async || ()).await;
    if before == PrologState::Pending && cleared == Err(Errno::ESLURMD_PROLOG_FAILED) {
        detach::<E>(drain(attempt.daemon.clone(), REASON));
    }
    cleared
}

/// Waits for the attempt's prolog before a step starts, and reports its failure.
///
/// # Errors
/// The errno for srun.
pub(crate) async fn await_for_step<E: Env>(attempt: &Attempt<E>) -> Result<(), Errno> {
    let result = await_success(attempt).await;
    if result == Err(Errno::ESLURMD_PROLOG_FAILED) {
        let attempt = attempt.daemon.attempt(attempt.job, attempt.id);
        detach::<E>(async move { Box::pin(report(&attempt, Errno::ESLURMD_PROLOG_FAILED)).await });
    }
    result
}

/// Reports the result of the attempt's preparation.
pub(crate) async fn report<E: Env>(attempt: &Attempt<E>, errno: Errno) {
    let daemon = &attempt.daemon;
    // First, because slurmctld starts the job after the report, whatever its result.
    if errno != Errno::SLURM_SUCCESS {
        Box::pin(failure::give_up(attempt, errno)).await;
    }
    let report = Message::RequestCompleteProlog(PrologComplete {
        job: JobRef(StepId::job(attempt.job.0).with_sluid(attempt.id.0)),
        node_name: Some(daemon.conf().name.clone()),
        prolog_rc: errno.0,
    });
    send_until_acknowledged(daemon.setup(), &report).await;
}

/// Asks the controllers to drain this node, unless it is drained for another reason.
pub(crate) async fn drain<E: Env>(daemon: NodeDaemon<E>, reason: &str) {
    let query =
        NodeInfoSingleRequest { node_name: Some(daemon.conf().name.clone()), show_flags: 0 };
    let reply = call_with_retries(daemon.setup(), &Message::RequestNodeInfoSingle(query)).await;
    let is_drained = |node: &NodeInfo| node.node_state & node_state::DRAIN != 0;
    if !matches!(&reply, Message::ResponseNodeInfo(all) if all.nodes.iter().any(is_drained)) {
        drain_with_reason(daemon, reason).await;
    }
}

/// Asks the controllers to drain this node, and to replace any earlier reason.
pub(crate) async fn drain_with_reason<E: Env>(daemon: NodeDaemon<E>, reason: &str) {
    let update = UpdateNode {
        node_names: Some(daemon.conf().name.clone()),
        node_state: node_state::DRAIN,
        reason: Some(reason.to_owned()),
        reason_uid: NO_VAL,
        weight: NO_VAL,
        resume_after: NO_VAL,
        ..UpdateNode::default()
    };
    let errno =
        send_until_acknowledged(daemon.setup(), &Message::RequestUpdateNode(Box::new(update)))
            .await;
    tracing::warn!("requested a drain of this node: {reason} ({errno})");
}

/// Waits for a running prolog. Returns `false` if it did not succeed, so nothing was started.
pub(crate) async fn wait_until_finished<E: Env>(attempt: &Attempt<E>) -> bool {
    let lock = attempt.daemon.prolog_lock(attempt.job, attempt.id);
    let _guard = lock.lock().await;
    prolog_state(attempt).await == PrologState::Clear
}

/// The state of a job when its termination order arrives.
pub(crate) struct JobEnd {
    /// It gets no `KillWait`: it is suspended, so other jobs may have its CPUs, or it runs on
    /// without this node.
    pub is_abrupt: bool,
    /// The cause of the end for the job's output, from a FLURM controller.
    pub message: Option<String>,
    exit: JobExit,
    /// The job's current attributes, if a FLURM controller has sent them.
    facts: Option<Box<JobFacts>>,
}

impl JobEnd {
    pub(crate) fn of<E: Env>(daemon: &NodeDaemon<E>, kill: &KillJob) -> Self {
        let (job, attempt) = (JobId(kill.step_id.job_id), AttemptId(kill.step_id.sluid));
        let is_suspended = daemon.ledger().pause(job, attempt).is_some_and(|pause| pause.stops);
        let is_flurm = term_of(&kill.spank_job_env) != 0;
        let has_shrunk = is_flurm && kill.job_state & job_state::BASE == JobBase::Running.number();
        let credential = kill.cred.as_ref().filter(|_| is_flurm);
        let facts = credential.and_then(|it| it.body(Release::NEWEST)).map(|body| {
            let dir = kill.work_dir.as_deref().unwrap_or("/");
            let facts = daemon.with_local(|local| job_facts(local, &body, attempt, dir));
            Box::new(facts.with_job_control(&kill.spank_job_env).with_het_job(kill.het_job_id))
        });
        Self {
            is_abrupt: is_suspended || has_shrunk,
            message: kill.details.clone().filter(|_| is_flurm),
            exit: JobExit { status: kill.exit_code, derived: kill.derived_ec },
            facts,
        }
    }

    /// Whether the epilog can run even if the job has launched nothing on this node.
    pub(crate) const fn has_facts(&self) -> bool {
        self.facts.is_some()
    }
}

/// Runs the epilog. Returns 0, or the wait status of the program that failed.
pub(crate) async fn epilog<E: Env>(attempt: &Attempt<E>, ended: Option<JobEnd>) -> u32 {
    let (daemon, job) = (&attempt.daemon, attempt.job);
    daemon.drop_prolog_lock(job, attempt.id);
    if !programs::has_epilog(daemon) {
        return 0;
    }
    let context = ScriptContext::Epilog(ended.as_ref().map(|ended| ended.exit));
    let current = ended.and_then(|ended| ended.facts).filter(|facts| facts.attempt == attempt.id);
    let facts = match (facts(attempt).await, current) {
        (Ok(stored), Some(current)) => stored.updated(*current),
        (Ok(stored), None) => stored,
        (Err(_), Some(current)) => *current,
        (Err(text), None) => {
            tracing::warn!(
                job = job.0,
                "skipping the epilog: could not read the job record: {text}"
            );
            return 0;
        }
    };
    programs::run_all(daemon, &facts, context).await
}
