//! Programs that a site configures to run on its nodes before and after each job.

use std::path::Path;

use flurm_base::{AttemptId, JobId, Span};
use flurm_model::prolog_flags;
use flurm_node::programs::{JobFacts, Occasion, Site, is_pattern, matches};
use flurm_node::step::StepOrder;
use flurm_rt::{AsyncRuntime, Child, Container, Env, Fs, Mutex as AsyncMutex, Proc, Spawn};
use flurm_wire::EXTERN_STEP;

use crate::log_target::NODE_PROGRAM;
use crate::node::NodeDaemon;
use crate::node::job::attempts;
use crate::node::resources::cgroup;
use crate::spool::RECORD_MAX;

/// What a program that could not be started or that ran too long counts as having returned.
const STATUS_FAILED: u32 = 1 << 8;

/// Whether any program is to run around jobs here.
pub(crate) fn are_configured<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    let conf = daemon.setup().conf();
    !conf.paths.prolog.is_empty() || !conf.paths.epilog.is_empty()
}

/// Whether they belong to their job and are held to what it was given.
pub(crate) fn run_in_job<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    daemon.setup().conf().prolog_flags & prolog_flags::RUN_IN_JOB != 0
}

/// Runs the programs of an occasion, one after another, as the daemon itself. The first that fails
/// ends the row, and its wait status is returned.
pub(crate) async fn run_all<E: Env>(
    daemon: &NodeDaemon<E>,
    facts: &JobFacts,
    occasion: Occasion,
) -> u32 {
    let conf = daemon.setup().conf();
    let (programs, limit, kind) = match occasion {
        Occasion::Prolog => (&conf.paths.prolog, conf.times.prolog_timeout, "prolog"),
        Occasion::Epilog(_) => (&conf.paths.epilog, conf.times.epilog_timeout, "epilog"),
    };
    if programs.is_empty() {
        return 0;
    }
    // As in Slurm, those of different jobs do not wait for each other inside of them.
    let serial = conf.prolog_flags & prolog_flags::SERIAL != 0 && !run_in_job(daemon);
    let _turn = if serial { Some(daemon.one_program().lock().await) } else { None };
    let job = facts.job.0;
    for path in programs {
        let found = found(daemon, path).await;
        if found.is_empty() {
            tracing::error!(target: NODE_PROGRAM, job, "{kind}: no program is called {path}");
            return STATUS_FAILED;
        }
        for program in found {
            let status = run(daemon, &program, facts, (occasion, kind), limit).await;
            if status != 0 {
                tracing::error!(target: NODE_PROGRAM, job, "{kind} {program} ended with status {status}");
                return status;
            }
        }
    }
    0
}

/// The programs that a path names: itself, or all in its folder that match its last part, from the
/// last name to the first, as Slurm runs them.
async fn found<E: Env>(daemon: &NodeDaemon<E>, path: &str) -> Vec<String> {
    if !is_pattern(path) {
        return vec![path.to_owned()];
    }
    let (folder, pattern) = path.rsplit_once('/').unwrap_or((".", path));
    let entries = daemon.env().fs().list(Path::new(folder)).await.unwrap_or_default();
    let names = entries.iter().filter(|entry| !entry.folder).map(|entry| entry.name.as_str());
    let mut names: Vec<&str> = names.filter(|name| matches(pattern, name)).collect();
    names.sort_unstable_by(|a, b| b.cmp(a));
    names.into_iter().map(|name| format!("{folder}/{name}")).collect()
}

async fn run<E: Env>(
    daemon: &NodeDaemon<E>,
    program: &str,
    facts: &JobFacts,
    (occasion, kind): (Occasion, &str),
    limit: Option<Span>,
) -> u32 {
    let setup = daemon.setup();
    let (cluster, node) = (setup.cluster_name(), daemon.conf().name.as_str());
    let slurm_conf = setup.conf_path().to_string_lossy().into_owned();
    let site = Site { cluster_name: &cluster, slurm_conf: &slurm_conf, node_name: node };
    let environment = facts.environment(&site, occasion);
    let (job, attempt) = (facts.job, facts.attempt);
    if !run_in_job(daemon) {
        return run_beside(daemon, program, (job, attempt, kind), environment, limit).await;
    }
    if matches!(occasion, Occasion::Prolog) {
        attempts::extern_step_has_begun(daemon, job, attempt).await;
    }
    let place = extern_place(daemon, job, attempt).await;
    let status = run_at(daemon, program, (job, &place), environment, limit).await;
    if matches!(occasion, Occasion::Epilog(_)) {
        // Nobody comes after it who would clear away what it has left.
        attempts::kill_all(daemon, (job, attempt), Some(EXTERN_STEP), &place).await;
    }
    status
}

/// The container of a job's extern step, which is made again where the step is over, and held to what the
/// step was held to.
async fn extern_place<E: Env>(daemon: &NodeDaemon<E>, job: JobId, attempt: AttemptId) -> String {
    let step = attempts::Part::of_step(daemon, job, attempt, EXTERN_STEP);
    let order = daemon.env().fs().read(&step.folder.launch(), RECORD_MAX).await.ok();
    match order.and_then(|bytes| StepOrder::decode(&bytes).ok()) {
        Some(order) => {
            let scope = attempts::own_container(daemon, job, attempt);
            cgroup::hold(daemon.env(), &scope, &step.container, &order.holds).await;
        }
        None => tracing::debug!(target: NODE_PROGRAM, job = job.0, "it has no extern step here"),
    }
    step.container
}

/// Runs a program of the site for a job, in a container of its own that is called after its `kind`. Its
/// wait status.
pub(crate) async fn run_beside<E: Env>(
    daemon: &NodeDaemon<E>,
    program: &str,
    (job, attempt, kind): (JobId, AttemptId, &str),
    environment: Vec<String>,
    limit: Option<Span>,
) -> u32 {
    let own = attempts::own_container(daemon, job, attempt);
    run_at(daemon, program, (job, &format!("{own}_{kind}")), environment, limit).await
}

/// Runs a program of the site for a job, in the container of this name. Its wait status.
async fn run_at<E: Env>(
    daemon: &NodeDaemon<E>,
    program: &str,
    (job, name): (JobId, &str),
    environment: Vec<String>,
    limit: Option<Span>,
) -> u32 {
    let proc = daemon.env().proc();
    let container = match proc.container(name).await {
        Ok(container) => container,
        Err(error) => {
            tracing::error!(target: NODE_PROGRAM, job = job.0, "{program}: {error}");
            return STATUS_FAILED;
        }
    };
    let spawn = Spawn {
        environment,
        container: Some(name.to_owned()),
        ..Spawn::new(program, vec![program.to_owned()])
    };
    let status = match proc.spawn(spawn).await {
        Ok(child) => waited::<E>(child, &container, program, job, limit).await,
        Err(error) => {
            tracing::error!(target: NODE_PROGRAM, job = job.0, "{program}: {error}");
            STATUS_FAILED
        }
    };
    // What it has left running goes on, and keeps its container.
    if let Err(error) = container.remove().await {
        tracing::debug!(target: NODE_PROGRAM, job = job.0, "{program} has left something running: {error}");
    }
    status
}

async fn waited<E: Env>(
    mut child: <E::Proc as Proc>::Child,
    container: &<E::Proc as Proc>::Container,
    program: &str,
    job: JobId,
    limit: Option<Span>,
) -> u32 {
    let job = job.0;
    let waited = match limit {
        Some(limit) => E::Rt::timeout(limit.duration(), child.wait()).await.ok(),
        None => Some(child.wait().await),
    };
    match waited {
        Some(Ok(status)) => status.0,
        Some(Err(error)) => {
            tracing::error!(target: NODE_PROGRAM, job, "{program}: {error}");
            STATUS_FAILED
        }
        None => {
            tracing::error!(target: NODE_PROGRAM, job, "{program} ran longer than its time limit");
            if let Err(error) = container.kill().await {
                tracing::error!(target: NODE_PROGRAM, job, "{program} could not be killed: {error}");
            }
            STATUS_FAILED
        }
    }
}
