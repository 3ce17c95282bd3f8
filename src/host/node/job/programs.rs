//! Runs the site's `Prolog` and `Epilog` programs, and the job-script callbacks of SPANK plugins.

use std::path::Path;

use flurm_base::{JobId, Span};
use flurm_model::prolog_flags;
use flurm_node::programs::{JobFacts, ScriptContext, Site, is_pattern, matches};
use flurm_node::step::StepOrder;
use flurm_rt::{
    AsyncRuntime, Child, Container, Env, Fs, Mutex as AsyncMutex, Output, Proc, Spawn, Standard,
};
use flurm_wire::EXTERN_STEP;

use super::error::PrepareError;
use crate::captured::{Captured, LOGGED_BYTES_MAX};
use crate::log_target::NODE_PROGRAM;
use crate::node::job::attempts::{self, Attempt};
use crate::node::job::trace::OpenSpan;
use crate::node::spank;
use crate::node::state::NodeDaemon;
use crate::spool::{RECORD_MAX, limits};
use crate::trace::Phase;

/// Wait status reported for a program that failed to start or timed out.
const STATUS_FAILED: u32 = 1 << 8;

/// Returns whether there is a `Prolog` or a plugin with `slurm_spank_job_prolog`.
pub(crate) fn has_prolog<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    !daemon.setup().conf().paths.prolog.is_empty() || daemon.spank().scripts().prolog
}

/// Returns whether there is an `Epilog` or a plugin with `slurm_spank_job_epilog`.
pub(crate) fn has_epilog<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    !daemon.setup().conf().paths.epilog.is_empty() || daemon.spank().scripts().epilog
}

/// Returns whether the programs run in the job's cgroup (`PrologFlags=RunInJob`).
pub(crate) fn run_in_job<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    daemon.setup().conf().prolog_flags & prolog_flags::RUN_IN_JOB != 0
}

/// Runs the plugins and then the programs, in sequence and as the daemon's user. Stops at the first
/// program that fails. Returns its wait status, or else that of the plugins.
pub(crate) async fn run_all<E: Env>(
    daemon: &NodeDaemon<E>,
    facts: &JobFacts,
    context: ScriptContext,
) -> u32 {
    let span = OpenSpan::begin(&daemon.attempt(facts.job, facts.attempt));
    let status = run_in_sequence(daemon, facts, context).await;
    if let Some(span) = span {
        let phase = if context == ScriptContext::Prolog { Phase::Prolog } else { Phase::Epilog };
        span.end_program(daemon, phase, status);
    }
    status
}

async fn run_in_sequence<E: Env>(
    daemon: &NodeDaemon<E>,
    facts: &JobFacts,
    context: ScriptContext,
) -> u32 {
    let conf = daemon.setup().conf();
    let (programs, limit, kind) = match context {
        ScriptContext::Prolog => (&conf.paths.prolog, conf.times.prolog_timeout, "prolog"),
        ScriptContext::Epilog(_) => (&conf.paths.epilog, conf.times.epilog_timeout, "epilog"),
    };
    let scripts = daemon.spank().scripts();
    let has_plugins =
        if context == ScriptContext::Prolog { scripts.prolog } else { scripts.epilog };
    if programs.is_empty() && !has_plugins {
        return 0;
    }
    // As in Slurm, `RunInJob` overrides `Serial`.
    let serial = conf.prolog_flags & prolog_flags::SERIAL != 0 && !run_in_job(daemon);
    let _guard = if serial { Some(daemon.serial_lock().lock().await) } else { None };
    let job = facts.job.0;
    let mut of_plugins = 0;
    if has_plugins {
        let argv = spank::helper_argv(daemon, kind);
        of_plugins = run(daemon, argv, facts, (context, kind), limit).await;
        if of_plugins != 0 {
            tracing::error!(target: NODE_PROGRAM, job, "spank: job_{kind}() ended with status {of_plugins}");
        }
    }
    for path in programs {
        let found = expand_glob(daemon, path).await;
        if found.is_empty() {
            tracing::error!(target: NODE_PROGRAM, job, "{kind}: no program matches {path}");
            return STATUS_FAILED;
        }
        for program in found {
            let status = run(daemon, vec![program.clone()], facts, (context, kind), limit).await;
            if status != 0 {
                tracing::error!(target: NODE_PROGRAM, job, "{kind} {program} ended with status {status}");
                return status;
            }
        }
    }
    of_plugins
}

/// Expands a glob in the last path component, in reverse alphabetical order as Slurm does.
async fn expand_glob<E: Env>(daemon: &NodeDaemon<E>, path: &str) -> Vec<String> {
    if !is_pattern(path) {
        return vec![path.to_owned()];
    }
    let (dir, pattern) = path.rsplit_once('/').unwrap_or((".", path));
    let entries = daemon.env().fs().list(Path::new(dir)).await.unwrap_or_default();
    let names = entries.iter().filter(|entry| !entry.folder).map(|entry| entry.name.as_str());
    let mut names: Vec<&str> = names.filter(|name| matches(pattern, name)).collect();
    names.sort_unstable_by(|a, b| b.cmp(a));
    names.into_iter().map(|name| format!("{dir}/{name}")).collect()
}

async fn run<E: Env>(
    daemon: &NodeDaemon<E>,
    argv: Vec<String>,
    facts: &JobFacts,
    (context, kind): (ScriptContext, &str),
    limit: Option<Span>,
) -> u32 {
    let setup = daemon.setup();
    let (cluster, node) = (setup.cluster_name(), daemon.conf().name.as_str());
    let slurm_conf = setup.conf_path().to_string_lossy().into_owned();
    let site = Site { cluster_name: &cluster, slurm_conf: &slurm_conf, node_name: node };
    let environment = facts.environment(&site, context);
    let (job, attempt) = (facts.job, daemon.attempt(facts.job, facts.attempt));
    if !run_in_job(daemon) {
        return run_in_own_container(&attempt, argv, kind, environment, limit).await;
    }
    if matches!(context, ScriptContext::Prolog) {
        attempts::wait_for_extern_step(&attempt).await;
    }
    let container = match extern_container(&attempt).await {
        Ok(container) => container,
        Err(text) => {
            tracing::error!(target: NODE_PROGRAM, job = job.0, "{text}");
            return STATUS_FAILED;
        }
    };
    let status = run_at(daemon, argv, job, &container, environment, limit).await;
    if matches!(context, ScriptContext::Epilog(_)) {
        // No later cleanup would kill processes that the epilog leaves behind.
        attempts::kill_all(&attempt, Some(EXTERN_STEP), &container).await;
    }
    status
}

/// Returns the extern step's container, recreating it with the step's limits if necessary.
async fn extern_container<E: Env>(attempt: &Attempt<E>) -> Result<String, PrepareError> {
    let (daemon, step) = (&attempt.daemon, attempt.step(EXTERN_STEP));
    let order = daemon.env().fs().read(&step.dir.launch(), RECORD_MAX).await.ok();
    match order.and_then(|bytes| StepOrder::decode(&bytes).ok()) {
        Some(order) => {
            let scope = attempt.container();
            limits::apply(daemon.setup(), &scope, &step.container, &order.holds).await?;
        }
        None => {
            tracing::debug!(target: NODE_PROGRAM, job = attempt.job.0, "the job has no extern step on this node")
        }
    }
    Ok(step.container)
}

/// Runs a site program in its own container, named after `kind`. Returns its wait status.
pub(crate) async fn run_in_own_container<E: Env>(
    attempt: &Attempt<E>,
    argv: Vec<String>,
    kind: &str,
    environment: Vec<String>,
    limit: Option<Span>,
) -> u32 {
    let container = format!("{}_{kind}", attempt.container());
    run_at(&attempt.daemon, argv, attempt.job, &container, environment, limit).await
}

/// Runs a site program in the named container. Returns its wait status.
async fn run_at<E: Env>(
    daemon: &NodeDaemon<E>,
    argv: Vec<String>,
    job: JobId,
    name: &str,
    mut environment: Vec<String>,
    limit: Option<Span>,
) -> u32 {
    // execve(2) refuses a longer variable, with which a user could make the node drain.
    environment.retain(|entry| entry.len() < flurm_node::batch::ENTRY_MAX);
    let (proc, program) = (daemon.env().proc(), &argv[0]);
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
        work_dir: proc.work_dir(),
        stdout: Output::Pipe,
        stderr: Output::SameAsStdout,
        ..Spawn::new(program, argv.clone())
    };
    let status = match proc.spawn(spawn).await {
        Ok(mut child) => {
            let output = Captured::start::<E>(&mut child, Standard::Output, LOGGED_BYTES_MAX);
            let status = wait_status::<E>(child, &container, program, job, limit).await;
            if status != 0 {
                output.log::<E>(&format!("{program} for job {job}")).await;
            }
            status
        }
        Err(error) => {
            tracing::error!(target: NODE_PROGRAM, job = job.0, "{program}: {error}");
            STATUS_FAILED
        }
    };
    // Background processes keep running, and the container with them.
    if let Err(error) = container.remove().await {
        tracing::debug!(target: NODE_PROGRAM, job = job.0, "{program} left processes running: {error}");
    }
    status
}

async fn wait_status<E: Env>(
    mut child: <E::Proc as Proc>::Child,
    container: &<E::Proc as Proc>::Container,
    program: &str,
    job: JobId,
    limit: Option<Span>,
) -> u32 {
    let job = job.0;
    let wait_status = match limit {
        Some(limit) => E::Rt::timeout(limit.duration(), child.wait()).await.ok(),
        None => Some(child.wait().await),
    };
    match wait_status {
        Some(Ok(status)) => status.0,
        Some(Err(error)) => {
            tracing::error!(target: NODE_PROGRAM, job, "{program}: {error}");
            STATUS_FAILED
        }
        None => {
            tracing::error!(target: NODE_PROGRAM, job, "{program} timed out");
            if let Err(error) = container.kill().await {
                tracing::error!(target: NODE_PROGRAM, job, "{program} could not be killed: {error}");
            }
            STATUS_FAILED
        }
    }
}
