//! The node daemon's part in SPANK: the helper process of the slurmd context, and the plugins of
//! each launch. No plugin is ever loaded into this process.

use std::time::Duration;

use flurm_base::spank::Plugin;
use flurm_base::sync::Mutex;
use flurm_node::launch::SpankOrder;
use flurm_rt::SpawnError;
use flurm_rt::{
    AsyncRuntime, Child, Env, Fs, JobScripts, Mutex as AsyncMutex, Output, Proc, Spawn, Standard,
};
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};

use crate::node::state::NodeDaemon;
use crate::plugstack::PlugStackError;
use crate::plugstack::{self, ANSWER, READY};
use crate::spool::AttemptDir;
use crate::task::detach;

/// Where plugins find the programs that they run: systemd's default, which slurmd passes on.
pub(crate) const PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Timeout of `slurm_spank_init` in the slurmd context.
const INIT_MAX: Duration = Duration::from_secs(60);
/// Timeout of `slurm_spank_slurmd_exit`.
const EXIT_MAX: Duration = Duration::from_secs(4);
/// The default if the helper reports no callbacks, so that no required callback is skipped.
const ALL_SCRIPTS: JobScripts = JobScripts { prolog: true, epilog: true };

/// Why the node's SPANK plugins cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum SpankError {
    #[error("spank: {0}")]
    Spawn(#[source] SpawnError),
    #[error("spank: the helper has no stdout")]
    NoOutput,
    /// Reported by the helper process.
    #[error("{0}")]
    Plugin(String),
    #[error(transparent)]
    PlugStack(#[from] PlugStackError),
}

type ChildOf<E> = <<E as Env>::Proc as Proc>::Child;

/// The plugins of the slurmd context.
pub(crate) struct SlurmdContext<E: Env> {
    /// The helper. It calls `slurm_spank_slurmd_exit` when its stdin closes.
    helper: <E::Rt as AsyncRuntime>::Mutex<Option<ChildOf<E>>>,
    scripts: Mutex<JobScripts>,
}

impl<E: Env> Default for SlurmdContext<E> {
    fn default() -> Self {
        Self { helper: AsyncMutex::new(None), scripts: Mutex::default() }
    }
}

impl<E: Env> SlurmdContext<E> {
    /// The job-script callbacks that the plugins define.
    pub(crate) fn scripts(&self) -> JobScripts {
        *self.scripts.lock()
    }

    /// Ends the helper, if there is one.
    pub(crate) async fn stop(&self) {
        let Some(mut helper) = self.helper.lock().await.take() else { return };
        drop(helper.take_pipe(Standard::Input));
        if E::Rt::timeout(EXIT_MAX, Box::pin(helper.wait())).await.is_err() {
            tracing::warn!("spank: no longer waiting for slurmd_exit()");
        }
    }
}

/// Returns the arguments of `flurmstepd` that run the plugins in a context without a step.
pub(crate) fn helper_argv<E: Env>(daemon: &NodeDaemon<E>, context: &str) -> Vec<String> {
    let program = daemon.stepd().to_string_lossy();
    let conf = daemon.setup().conf_path().to_string_lossy();
    let node = daemon.conf().name.as_str();
    [&*program, "-f", &*conf, "-N", node, "--spank", context].map(str::to_owned).to_vec()
}

/// Starts or restarts the slurmd context.
///
/// # Errors
/// plugstack.conf is unreadable, or a required plugin cannot be loaded or reports a failure.
pub(crate) async fn start<E: Env>(daemon: &NodeDaemon<E>) -> Result<(), SpankError> {
    let context = daemon.spank();
    context.stop().await;
    let started = start_helper(daemon).await;
    let scripts = started.as_ref().copied().unwrap_or(ALL_SCRIPTS);
    *context.scripts.lock() = scripts;
    started.map(drop)
}

async fn start_helper<E: Env>(daemon: &NodeDaemon<E>) -> Result<JobScripts, SpankError> {
    let setup = daemon.setup();
    let (plugins, warnings) =
        plugstack::read(daemon.env(), &setup.conf(), setup.conf_path()).await?;
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    if plugins.is_empty() {
        return Ok(JobScripts::default());
    }
    let spawn = Spawn {
        environment: vec![PATH.to_owned(), format!("SLURM_CONF={}", setup.conf_path().display())],
        stdin: Output::Pipe,
        stdout: Output::Pipe,
        stderr: Output::Inherit,
        ..Spawn::new(daemon.stepd(), helper_argv(daemon, "slurmd"))
    };
    let spawned = daemon.env().proc().spawn(spawn).await;
    let mut helper = spawned.map_err(SpankError::Spawn)?;
    let output = helper.take_pipe(Standard::Output).ok_or(SpankError::NoOutput)?;
    *daemon.spank().helper.lock().await = Some(helper);
    let answer = E::Rt::timeout(INIT_MAX, Box::pin(answer::<E>(output))).await;
    let Some(answer) = answer.ok().flatten() else {
        tracing::error!(
            "spank: a plugin crashed or hung in the slurmd context; continuing without it"
        );
        return Ok(ALL_SCRIPTS);
    };
    match answer.split(' ').collect::<Vec<_>>()[..] {
        [READY, prolog, epilog] => {
            Ok(JobScripts { prolog: prolog == "true", epilog: epilog == "true" })
        }
        _ => Err(SpankError::Plugin(answer.clone())),
    }
}

/// Reads the helper's answer, and goes on discarding what its plugins print.
async fn answer<E: Env>(output: impl AsyncRead + Unpin + Send + 'static) -> Option<String> {
    let mut lines = BufReader::new(output).split(b'\n');
    loop {
        let line = lines.next_segment().await.ok()??;
        if let Some(answer) = String::from_utf8_lossy(&line).strip_prefix(ANSWER) {
            detach::<E>(async move { while let Ok(Some(_)) = lines.next_segment().await {} });
            return Some(answer.to_owned());
        }
    }
}

/// Reads the plugins for a launch, and has `build` make their order if there are any. As in Slurm,
/// a change to plugstack.conf reaches the next step, because it reaches the next client.
///
/// # Errors
/// plugstack.conf is unreadable.
pub(crate) async fn order<E: Env>(
    daemon: &NodeDaemon<E>,
    build: impl FnOnce(Vec<Plugin>) -> SpankOrder,
) -> Result<Option<SpankOrder>, SpankError> {
    let setup = daemon.setup();
    let (plugins, _) = plugstack::read(daemon.env(), &setup.conf(), setup.conf_path()).await?;
    Ok((!plugins.is_empty()).then(|| build(plugins)))
}

/// Writes the order for a step daemon. It must precede the launch record.
pub(crate) async fn write<E: Env>(
    daemon: &NodeDaemon<E>,
    dir: &AttemptDir,
    order: Option<&SpankOrder>,
) -> std::io::Result<()> {
    match order {
        Some(order) => daemon.env().fs().put(&dir.plugins(), &order.encode(), 0o600).await,
        None => Ok(()),
    }
}
