//! Lets the site's own rules look at submissions and changes of jobs before the leader decides about them.
//!
//! The script of job_submit/lua stays loaded in a process of its own, which answers one question after the
//! other. Nothing of the controller is locked meanwhile, and a script that takes too long is ended.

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

/// How long a script may think about one job.
const JUDGED_MAX: Duration = Duration::from_secs(5);
/// The longest answer of a script, in bytes.
const ANSWER_MAX: usize = 16 << 20;
/// The container of the script's process.
const CONTAINER: &str = "job_submit";

/// A request as the site's rules leave it, and what they say to the user.
pub(crate) type Judged<'a> = (Cow<'a, Message>, Option<String>);

/// Applies the site's rules to a request.
///
/// # Errors
/// The answer to a request that they refuse.
pub(crate) async fn judge<'a, E: Env>(
    controller: &Controller<E>,
    request: &Forwarded,
    groups: &[String],
    message: &'a Message,
) -> Result<Judged<'a>, Message> {
    let rules = SiteRule::of(&controller.setup().conf().job_submit_plugins);
    let is_retry = || flurm_ctld::is_accepted(request.key(), controller.replica().cluster());
    if rules.is_empty() || !flurm_ctld::is_judged(message) || is_retry() {
        return Ok((Cow::Borrowed(message), None));
    }
    let mut judged = message.clone();
    let mut said = Vec::new();
    let outcome = apply(controller, &rules, request, groups, &mut judged, &mut said).await;
    let said = (!said.is_empty()).then(|| said.join("\n"));
    match outcome {
        Ok(()) => Ok((Cow::Owned(judged), said)),
        Err(refused) => Err(flurm_ctld::say(refused.message(), said)),
    }
}

async fn apply<E: Env>(
    controller: &Controller<E>,
    rules: &[SiteRule],
    request: &Forwarded,
    groups: &[String],
    message: &mut Message,
    said: &mut Vec<String>,
) -> Result<(), Refused> {
    let is_het = matches!(
        message,
        Message::RequestSubmitBatchHetJob(_) | Message::RequestHetJobAllocation(_)
    );
    let asker = SubmitContext {
        identity: request.identity(),
        user_name: request.user.as_ref().map(|(name, _)| name.as_str()),
        groups,
        changes: matches!(message, Message::RequestUpdateJob(_)),
    };
    for (offset, desc) in (0..).zip(flurm_ctld::judged_descs(message)) {
        for rule in rules {
            controller.with_tables(|tables| rule.apply(desc, &asker, tables))?;
            match rule {
                SiteRule::Lua => {
                    let offset = is_het.then_some(offset);
                    ask_about(controller, desc, offset, &asker, said).await?;
                }
                SiteRule::Logging => log(desc, &asker),
                _ => {}
            }
        }
    }
    Ok(())
}

fn log(desc: &JobDesc, asker: &SubmitContext<'_>) {
    let text = |value: &Option<flurm_wire::Text>| value.as_deref().unwrap_or("(null)").to_owned();
    tracing::info!(
        "job {} request: account:{} begin_time:{} dependency:{} name:{} partition:{} qos:{} \
         submit_uid:{} time_limit:{}",
        if asker.changes { "modify" } else { "submit" },
        text(&desc.account),
        desc.begin_time.0,
        text(&desc.dependency),
        text(&desc.name),
        text(&desc.partition),
        text(&desc.qos),
        asker.identity.uid,
        desc.time_limit,
    );
}

/// Asks the script about one description and does to it what the script says.
async fn ask_about<E: Env>(
    controller: &Controller<E>,
    desc: &mut JobDesc,
    offset: Option<u32>,
    asker: &SubmitContext<'_>,
    said: &mut Vec<String>,
) -> Result<(), Refused> {
    let call =
        controller.with_tables(|tables| flurm_ctld::script_call(desc, offset, asker, tables));
    let Some(call) = call else { return Ok(()) };
    let word = ask(controller, call).await.map_err(|text| {
        tracing::error!("job_submit/lua: {text}");
        Refused::because(Errno::SLURM_ERROR.0, format!("job_submit/lua: {text}"))
    })?;
    said.extend(word.said.clone());
    flurm_ctld::obey_script(desc, &word)
}

/// Asks the script, which is started if it does not run. One that went away meanwhile is started again.
async fn ask<E: Env>(controller: &Controller<E>, call: ScriptCall) -> Result<ScriptResult, String> {
    let question = codec::encode(&ToScript::Call(Box::new(call)));
    let mut slot = controller.script().running.lock().await;
    let mut again = slot.is_some();
    loop {
        // Taken out of its place, it is dropped with this future, and never answers a later question
        // with an earlier answer.
        let mut running = match slot.take() {
            Some(running) => running,
            None => start(controller).await?,
        };
        let talk = talk(controller, &mut running, &question);
        match E::Rt::timeout(JUDGED_MAX, Box::pin(talk)).await {
            Ok(Ok(word)) => {
                *slot = Some(running);
                return Ok(word);
            }
            Ok(Err(error)) if again => {
                tracing::warn!("job_submit/lua ended ({error}): starting it again");
                again = false;
            }
            Ok(Err(error)) => return Err(format!("the script's process ended: {error}")),
            Err(_) => {
                end(controller).await;
                return Err(format!("the script took longer than {} s", JUDGED_MAX.as_secs()));
            }
        }
        end(controller).await;
    }
}

/// One question, with the tables that the script wants to see on the way.
async fn talk<E: Env>(
    controller: &Controller<E>,
    running: &mut Running<E>,
    question: &[u8],
) -> Result<ScriptResult, String> {
    let failed = |error: std::io::Error| error.to_string();
    write(&mut running.input, question).await.map_err(failed)?;
    loop {
        let bytes = read(&mut running.output).await.map_err(failed)?;
        match codec::decode(&bytes)? {
            FromScript::Done(word) => return Ok(word),
            FromScript::Wants(table) => {
                let table: BTreeMap<String, Fields> =
                    controller.with_tables(|tables| flurm_ctld::script_table(table, tables));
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
        return Err(std::io::Error::other(format!("its answer has {length} bytes")));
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
        return Err("its process has no pipes".into());
    };
    Ok(Running { _child: child, input, output })
}

/// Ends the script's process, whatever it does.
async fn end<E: Env>(controller: &Controller<E>) {
    let container =
        match controller.env().proc().container(&controller.container_name(CONTAINER)).await {
            Ok(container) => container,
            Err(error) => return tracing::warn!("could not end job_submit/lua: {error}"),
        };
    for done in [container.kill().await.map(drop), container.remove().await] {
        if let Err(error) = done {
            tracing::debug!("could not tidy up after job_submit/lua: {error}");
        }
    }
}
