//! SPANK plugins in the slurmd and job-script contexts. They run in a process of their own
//! (`flurmstepd --spank`), so that a faulty one cannot harm the node daemon.

use std::path::Path;

use flurm_conf::{Conf, PlugStack};
use flurm_rt::{Callback, Env, JobScripts, PluginContext, PluginStack, Plugins, Proc};

use super::error::StepError;
use crate::plugstack::{self, ANSWER, READY};

/// Calls `slurm_spank_init`, gives `answer` a line for the node daemon, and calls
/// `slurm_spank_slurmd_exit` after `stop`.
///
/// # Errors
/// A required plugin cannot be loaded or fails.
pub async fn run_slurmd_context<E: Env>(
    env: &E,
    conf: (&Conf, &Path),
    answer: impl FnOnce(String),
    stop: impl Future<Output = ()>,
) -> Result<(), StepError> {
    let started = async {
        let (plugins, scripts) = load(env, conf, PluginContext::Slurmd).await?;
        call(plugins, Callback::Init).await.map(|()| (plugins, scripts))
    };
    let started = started.await;
    answer(match &started {
        Ok((_, JobScripts { prolog, epilog })) => format!("\n{ANSWER}{READY} {prolog} {epilog}"),
        Err(text) => format!("\n{ANSWER}{text}"),
    });
    let (plugins, _) = started?;
    stop.await;
    call(plugins, Callback::SlurmdExit).await
}

/// Calls [`Callback::JobProlog`] or [`Callback::JobEpilog`] for a job, given by its ID, UID and GID.
///
/// # Errors
/// A required plugin cannot be loaded or fails.
pub async fn run_job_script<E: Env>(
    env: &E,
    conf: (&Conf, &Path),
    callback: Callback,
    [job, uid, gid]: [u32; 3],
) -> Result<(), StepError> {
    let (plugins, _) = load(env, conf, PluginContext::JobScript { job, uid, gid }).await?;
    call(plugins, callback).await
}

async fn load<'a, E: Env>(
    env: &'a E,
    (conf, conf_path): (&Conf, &Path),
    context: PluginContext,
) -> Result<(&'a dyn Plugins, JobScripts), StepError> {
    let host = env.proc().plugins().ok_or(StepError::NoPlugins)?;
    let (plugins, _) = plugstack::read(env, conf, conf_path).await?;
    let (dirs, slurm_conf) = (PlugStack::plugin_dirs(conf), conf_path.to_path_buf());
    Ok((
        host,
        host.load(PluginStack { plugins, dirs, slurm_conf, context })
            .await
            .map_err(StepError::PluginLoad)?,
    ))
}

async fn call(plugins: &dyn Plugins, callback: Callback) -> Result<(), StepError> {
    plugins
        .call(callback)
        .await
        .failure
        .map_or(Ok(()), |failure| Err(StepError::Plugin(failure.text)))
}
