//! Runs the `JobSubmitPlugins` on job submissions and updates before the leader decides them.
//!
//! job_submit/lua stays loaded in a separate process that serves one call at a time. The
//! controller's state is not locked during a call, and a script that times out is killed.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use flurm_base::codec;
use flurm_ctld::{
    Fields, FromScript, Refused, ScriptCall, ScriptResult, SiteRule, SubmitContext, ToScript,
};
use flurm_rt::{AsyncRuntime, Child, Container, Env, Mutex as _, Output, Proc, Spawn, Standard};
use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, Message};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::controller::peers::Forwarded;
use crate::controller::state::Controller;
use crate::controller::state::script::Running;
use crate::site_program;

/// Timeout for one call of the script.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Size limit of a message from the script, in bytes.
const ANSWER_MAX: usize = 16 << 20;
/// The container of the script's process.
const CONTAINER: &str = "job_submit";

/// The request as modified by the plugins, and their message for the user.
pub(crate) type Filtered<'a> = (Cow<'a, Message>, Option<String>);

/// Applies the plugins to a request, unless it retries an accepted submission.
///
/// # Errors
/// The reply to send if a plugin refuses the request.
pub(crate) async fn run_plugins<'a, E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    groups: &[String],
    message: &'a Message,
) -> Result<Filtered<'a>, Message> {
    let rules = SiteRule::of(&controller.setup().conf().job_submit_plugins);
    let is_retry = || flurm_ctld::is_accepted(request.key(), controller.replica().cluster());
    if rules.is_empty() || !flurm_ctld::is_judged(message) || is_retry() {
        return Ok((Cow::Borrowed(message), None));
    }
    let mut filtered = message.clone();
    let mut messages = Vec::new();
    let outcome = apply(controller, &rules, request, groups, &mut filtered, &mut messages).await;
    let messages = (!messages.is_empty()).then(|| messages.join("\n"));
    match outcome {
        Ok(()) => Ok((Cow::Owned(filtered), messages)),
        Err(refused) => Err(flurm_ctld::say(refused.message(), messages)),
    }
}

async fn apply<E: Env>(
    controller: &Controller<E>,
    rules: &[SiteRule],
    request: &Forwarded,
    groups: &[String],
    message: &mut Message,
    messages: &mut Vec<String>,
) -> Result<(), Refused> {
    let is_het = matches!(
        message,
        Message::RequestSubmitBatchHetJob(_) | Message::RequestHetJobAllocation(_)
    );
    let context = SubmitContext {
        identity: request.identity(),
        user_name: request.user.as_ref().map(|(name, _)| name.as_str()),
        groups,
        changes: matches!(message, Message::RequestUpdateJob(_)),
    };
    for (offset, desc) in (0..).zip(flurm_ctld::judged_descs(message)) {
        for rule in rules {
            controller.with_tables(|view| rule.apply(desc, &context, view))?;
            match rule {
                SiteRule::Lua => {
                    let offset = is_het.then_some(offset);
                    apply_script(controller, desc, offset, &context, messages).await?;
                }
                SiteRule::Logging => log(desc, &context),
                _ => {}
            }
        }
    }
    Ok(())
}

fn log(desc: &JobDesc, context: &SubmitContext<'_>) {
    let text = |value: &Option<flurm_wire::Text>| value.as_deref().unwrap_or("(null)").to_owned();
    tracing::info!(
        "job {} request: account:{} begin_time:{} dependency:{} name:{} partition:{} qos:{} \
         submit_uid:{} time_limit:{}",
        if context.changes { "modify" } else { "submit" },
        text(&desc.account),
        desc.begin_time.0,
        text(&desc.dependency),
        text(&desc.name),
        text(&desc.partition),
        text(&desc.qos),
        context.identity.uid,
        desc.time_limit,
    );
}

/// Calls the script for one job description and applies its changes.
async fn apply_script<E: Env>(
    controller: &Controller<E>,
    desc: &mut JobDesc,
    offset: Option<u32>,
    context: &SubmitContext<'_>,
    messages: &mut Vec<String>,
) -> Result<(), Refused> {
    let call = controller.with_tables(|view| flurm_ctld::script_call(desc, offset, context, view));
    let Some(call) = call else { return Ok(()) };
    let result = call_script(controller, call).await.map_err(|text| {
        tracing::error!("job_submit/lua: {text}");
        Refused::because(Errno::SLURM_ERROR.0, format!("job_submit/lua: {text}"))
    })?;
    messages.extend(result.said.clone());
    flurm_ctld::obey_script(desc, &result)
}

/// Calls the script, starting its process if needed. Restarts a process that has died, once.
async fn call_script<E: Env>(
    controller: &Controller<E>,
    call: ScriptCall,
) -> Result<ScriptResult, String> {
    let request = codec::encode(&ToScript::Call(Box::new(call)));
    let mut slot = controller.script().running.lock().await;
    let mut again = slot.is_some();
    loop {
        // Take the process out of the slot: if this future is cancelled it is dropped, so a later
        // call cannot receive this call's result.
        let mut running = match slot.take() {
            Some(running) => running,
            None => start(controller).await?,
        };
        let exchange = exchange(controller, &mut running, &request);
        match E::Rt::timeout(CALL_TIMEOUT, Box::pin(exchange)).await {
            Ok(Ok(result)) => {
                *slot = Some(running);
                return Ok(result);
            }
            Ok(Err(error)) if again => {
                tracing::warn!("job_submit/lua exited ({error}); restarting it");
                again = false;
            }
            Ok(Err(error)) => return Err(format!("the script's process ended: {error}")),
            Err(_) => {
                kill_script(controller).await;
                return Err(format!("the script took longer than {} s", CALL_TIMEOUT.as_secs()));
            }
        }
        kill_script(controller).await;
    }
}

/// Sends one call and serves the script's table requests until it returns.
async fn exchange<E: Env>(
    controller: &Controller<E>,
    running: &mut Running<E>,
    request: &[u8],
) -> Result<ScriptResult, String> {
    let failed = |error: std::io::Error| error.to_string();
    write(&mut running.input, request).await.map_err(failed)?;
    loop {
        let bytes = read(&mut running.output).await.map_err(failed)?;
        match codec::decode(&bytes)? {
            FromScript::Done(result) => return Ok(result),
            FromScript::Wants(table) => {
                let table: BTreeMap<String, Fields> =
                    controller.with_tables(|view| flurm_ctld::script_table(table, view));
                let table = codec::encode(&ToScript::Table(table));
                write(&mut running.input, &table).await.map_err(failed)?;
            }
        }
    }
}

async fn write(pipe: &mut (impl AsyncWriteExt + Unpin), bytes: &[u8]) -> std::io::Result<()> {
    pipe.write_all(&(bytes.len() as u64).to_le_bytes()).await?;
    pipe.write_all(bytes).await?;
    pipe.flush().await
}

async fn read(pipe: &mut (impl AsyncReadExt + Unpin)) -> std::io::Result<Vec<u8>> {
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

async fn start<E: Env>(controller: &Controller<E>) -> Result<Running<E>, String> {
    let file = controller.setup().conf_path().with_file_name("job_submit.lua");
    let proc = controller.env().proc();
    let container = controller.container_name(CONTAINER);
    proc.container(&container).await.map_err(|error| error.to_string())?;
    let argv = vec!["flurmlua".into(), "--job-submit".into(), file.display().to_string()];
    let spawn = site_program::as_lua(controller.lua().to_path_buf(), argv, container);
    let spawn = Spawn { stdin: Output::Pipe, ..spawn };
    let mut child = proc.spawn(spawn).await.map_err(|error| error.to_string())?;
    let (input, output) = (child.take_pipe(Standard::Input), child.take_pipe(Standard::Output));
    let (Some(input), Some(output)) = (input, output) else {
        return Err("could not open pipes to the script".into());
    };
    Ok(Running { _child: child, input, output })
}

/// Kills the script's process and removes its container.
async fn kill_script<E: Env>(controller: &Controller<E>) {
    let container =
        match controller.env().proc().container(&controller.container_name(CONTAINER)).await {
            Ok(container) => container,
            Err(error) => return tracing::warn!("could not kill job_submit/lua: {error}"),
        };
    for done in [container.kill().await.map(drop), container.remove().await] {
        if let Err(error) = done {
            tracing::debug!("could not clean up after job_submit/lua: {error}");
        }
    }
}
