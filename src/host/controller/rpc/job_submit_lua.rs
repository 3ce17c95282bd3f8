//! Calls job_submit/lua, which stays loaded in a separate process that serves one call at a time.
//!
//! The controller's state is not locked during a call, and a script that times out is killed.

use std::collections::BTreeMap;
use std::time::Duration;

use flurm_base::codec;
use flurm_ctld::{FromScript, ScriptCall, ScriptEvent, ScriptResult, ToScript};
use flurm_rt::{AsyncRuntime, Env, Mutex as _};

use crate::controller::state::Controller;
use crate::controller::state::script::ScriptError;
use crate::controller::state::script::{Running, kill, log, read, spawn, write};

/// Timeout for one call of the script, including its loading.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The container of the script's process.
const CONTAINER: &str = "job_submit";

/// How a process has answered a call.
enum Outcome {
    Done(ScriptResult),
    FileChanged,
    /// The script did not load, or the process has ended.
    Failed(String),
}

/// Calls the script.
///
/// # Errors
/// The script does not load, crashes or times out.
pub(super) async fn call<E: Env>(
    controller: &Controller<E>,
    call: ScriptCall,
) -> Result<ScriptResult, ScriptError> {
    let request = codec::encode(&ToScript::Call(Box::new(call)));
    let mut slot = controller.script().running.lock().await;
    // Take the process out of the slot: if this future is cancelled it is dropped, so a later call
    // cannot receive this call's result.
    let answer = Box::pin(call_current(controller, slot.take(), &request));
    let late = || Err(ScriptError::Timeout(CALL_TIMEOUT.as_secs()));
    match E::Rt::timeout(CALL_TIMEOUT, answer).await.unwrap_or_else(|_| late()) {
        Ok((running, result)) => {
            *slot = Some(running);
            Ok(result)
        }
        Err(error) => {
            kill(controller, &controller.container_name(CONTAINER)).await;
            Err(error)
        }
    }
}

/// Calls the `loaded` script, unless its process has ended or the file or the configuration has
/// changed. Then it reloads the script, and keeps the previous one only if that fails.
async fn call_current<E: Env>(
    controller: &Controller<E>,
    mut loaded: Option<Running<E>>,
    request: &[u8],
) -> Result<(Running<E>, ScriptResult), ScriptError> {
    let configured = controller.locked().configured();
    loop {
        if let Some(mut running) = loaded.take_if(|running| running.configured == configured) {
            match exchange(controller, &mut running, request).await {
                Outcome::Done(result) => return Ok((running, result)),
                Outcome::FileChanged => loaded = Some(running),
                Outcome::Failed(error) => tracing::warn!("job_submit/lua: {error}; restarting it"),
            }
        }
        let mut fresh = start(controller).await?;
        let error = match exchange(controller, &mut fresh, request).await {
            Outcome::Done(result) => return Ok((fresh, result)),
            Outcome::FileChanged => String::from("the file changed while it was loaded"),
            Outcome::Failed(error) => error,
        };
        let Some(previous) = &mut loaded else { return Err(ScriptError::Failed(error)) };
        tracing::error!("job_submit/lua: {error}; keeping the previous script");
        previous.configured = configured;
    }
}

/// Sends one call and serves the script's requests until it returns.
async fn exchange<E: Env>(
    controller: &Controller<E>,
    running: &mut Running<E>,
    request: &[u8],
) -> Outcome {
    let served = async {
        write(&mut running.input, request).await?;
        loop {
            let bytes = read(&mut running.output).await?;
            let table = match codec::decode(&bytes).map_err(std::io::Error::other)? {
                ScriptEvent::Call(FromScript::Done(result)) => return Ok(Outcome::Done(result)),
                ScriptEvent::FileChanged => return Ok(Outcome::FileChanged),
                ScriptEvent::LoadFailed(error) => return Ok(Outcome::Failed(error)),
                ScriptEvent::Log(level, text) => {
                    log(level, &text);
                    continue;
                }
                ScriptEvent::Call(FromScript::Wants(table)) => {
                    controller.with_tables(|view| flurm_ctld::script_table(table, view))
                }
                ScriptEvent::Association { uid, account, partition } => {
                    let (account, partition) = (account.as_deref(), partition.as_deref());
                    let fields = controller.with_tables(|view| {
                        flurm_ctld::association_fields(uid, account, partition, view)
                    });
                    BTreeMap::from([(String::new(), fields)])
                }
            };
            write(&mut running.input, &codec::encode(&ToScript::Table(table))).await?;
        }
    };
    let ended = |error: std::io::Error| format!("the script's process ended: {error}");
    served.await.unwrap_or_else(|error| Outcome::Failed(ended(error)))
}

async fn start<E: Env>(controller: &Controller<E>) -> Result<Running<E>, ScriptError> {
    let file = controller.setup().conf_path().with_file_name("job_submit.lua");
    let arguments = ["--job-submit", &file.display().to_string()];
    spawn(controller, &controller.container_name(CONTAINER), &arguments).await
}
