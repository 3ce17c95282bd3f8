//! The `flurmlua` processes that keep a script loaded, and the state of the `JobSubmitPlugins`.

use flurm_base::JobId;
use flurm_ctld::{ScriptLevel, SubmitThrottle};
use flurm_rt::SpawnError;
use flurm_rt::{AsyncRuntime, Child, Container, Env, Mutex as _, Output, Proc, Spawn, Standard};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::controller::orders::OrderError;
use crate::controller::state::Controller;
use crate::site_program;

/// Size limit of a message from the script, in bytes.
const ANSWER_MAX: usize = 16 << 20;

/// Why a call of a site's Lua script fails.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScriptError {
    #[error("{function} timed out after {seconds} s")]
    FunctionTimeout { function: String, seconds: u64 },
    #[error("on a sample job: {0}")]
    OnSampleJob(String),
    #[error("on JobId={id}: {reason}")]
    OnJob { id: JobId, reason: String },
    #[error("the script took longer than {0} s")]
    Timeout(u64),
    #[error("could not open pipes to the script")]
    NoPipes,
    /// A message of the interpreter cannot be decoded.
    #[error(transparent)]
    Undecodable(flurm_base::codec::Error),
    /// Reported by the script or its interpreter.
    #[error("{0}")]
    Failed(String),
    #[error("the script's process ended: {0}")]
    Ended(#[source] std::io::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    #[error(transparent)]
    Order(#[from] OrderError),
}

type ChildOf<E> = <<E as Env>::Proc as Proc>::Child;

type PipeOf<E> = <ChildOf<E> as Child>::Pipe;

pub(crate) struct Script<E: Env> {
    /// The script's process; absent before the first call and after a failure.
    pub(crate) running: <E::Rt as AsyncRuntime>::Mutex<Option<Running<E>>>,
    pub(crate) throttle: <E::Rt as AsyncRuntime>::Mutex<SubmitThrottle>,
}

pub(crate) struct Running<E: Env> {
    /// Owns the process, which exits when its stdin closes.
    pub(crate) _child: ChildOf<E>,
    pub(crate) input: PipeOf<E>,
    pub(crate) output: PipeOf<E>,
    /// The number of configurations that had been applied when the script was loaded.
    pub(crate) configured: u64,
}

impl<E: Env> Default for Script<E> {
    fn default() -> Self {
        Self {
            running: <E::Rt as AsyncRuntime>::Mutex::new(None),
            throttle: <E::Rt as AsyncRuntime>::Mutex::new(SubmitThrottle::default()),
        }
    }
}

/// Writes a message of a script to the log.
pub(crate) fn log(level: ScriptLevel, text: &str) {
    match level {
        ScriptLevel::Error => tracing::error!("lua: {text}"),
        ScriptLevel::Info => tracing::info!("lua: {text}"),
        ScriptLevel::Debug => tracing::debug!("lua: {text}"),
        ScriptLevel::Trace => tracing::trace!("lua: {text}"),
    }
}

/// Sends one message.
pub(crate) async fn write(
    pipe: &mut (impl AsyncWriteExt + Unpin),
    bytes: &[u8],
) -> std::io::Result<()> {
    pipe.write_all(&(bytes.len() as u64).to_le_bytes()).await?;
    pipe.write_all(bytes).await?;
    pipe.flush().await
}

/// Receives one message.
pub(crate) async fn read(pipe: &mut (impl AsyncReadExt + Unpin)) -> std::io::Result<Vec<u8>> {
    let mut length = [0; 8];
    pipe.read_exact(&mut length).await?;
    let length = usize::try_from(u64::from_le_bytes(length)).unwrap_or(usize::MAX);
    if length > ANSWER_MAX {
        return Err(std::io::Error::other(format!("reply of {length} bytes is too large")));
    }
    let mut bytes = vec![0; length];
    pipe.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// Starts `flurmlua` in a container.
pub(crate) async fn spawn<E: Env>(
    controller: &Controller<E>,
    container: &str,
    arguments: &[&str],
) -> Result<Running<E>, ScriptError> {
    let proc = controller.env().proc();
    proc.container(container).await?;
    let argv = ["flurmlua"].iter().chain(arguments).map(|word| (*word).to_owned()).collect();
    let spawn = site_program::as_lua(controller.lua().to_path_buf(), argv, container.to_owned());
    let spawn = Spawn { stdin: Output::Pipe, ..spawn };
    let mut child = proc.spawn(spawn).await?;
    let (input, output) = (child.take_pipe(Standard::Input), child.take_pipe(Standard::Output));
    let (Some(input), Some(output)) = (input, output) else {
        return Err(ScriptError::NoPipes);
    };
    Ok(Running { _child: child, input, output, configured: controller.locked().configured() })
}

/// Kills the script's process and removes its container.
pub(crate) async fn kill<E: Env>(controller: &Controller<E>, name: &str) {
    let container = match controller.env().proc().container(name).await {
        Ok(container) => container,
        Err(error) => return tracing::warn!("could not kill the script in {name}: {error}"),
    };
    for done in [container.kill().await.map(drop), container.remove().await] {
        if let Err(error) = done {
            tracing::debug!("could not clean up after the script in {name}: {error}");
        }
    }
}
