//! Runs the `JobSubmitPlugins` on job submissions and updates before the leader decides them.

use std::borrow::Cow;

use flurm_ctld::{LuaValue, PrivilegedFields, SiteRule, SubmitContext, SubmitPlugin};
use flurm_model::Refusal;
use flurm_rt::{Clock, Env, Mutex as _};
use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, Message};

use crate::controller::peers::Forwarded;
use crate::controller::rpc::job_submit_lua;
use crate::controller::state::Controller;

/// A request that the plugins have accepted.
pub(crate) struct Filtered<'a> {
    /// The request with their changes.
    pub(crate) message: Cow<'a, Message>,
    /// Their message for the user.
    pub(crate) user_message: Option<String>,
    /// The changes that the caller could not have made, for each job description.
    pub(crate) privileged: Vec<PrivilegedFields>,
}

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
    let plugins = SubmitPlugin::of(&controller.setup().conf().job_submit_plugins);
    let is_retry = || flurm_ctld::is_accepted(request.key(), controller.locked().cluster());
    let mut filtered =
        Filtered { message: Cow::Borrowed(message), user_message: None, privileged: Vec::new() };
    if plugins.is_empty() || !flurm_ctld::runs_submit_plugins(message) || is_retry() {
        return Ok(filtered);
    }
    let is_batch_het = matches!(message, Message::RequestSubmitBatchHetJob(_));
    let is_het = is_batch_het || matches!(message, Message::RequestHetJobAllocation(_));
    let context = SubmitContext {
        identity: request.identity(),
        user_name: request.user.as_ref().map(|(name, _)| name.as_str()),
        groups,
        changes: matches!(message, Message::RequestUpdateJob(_)),
    };
    let (mut lines, mut refusal) = (Vec::new(), None);
    for (offset, desc) in (0..).zip(flurm_ctld::job_descs(filtered.message.to_mut())) {
        let mut job = Job {
            desc,
            offset: is_het.then_some(offset),
            peer: &request.peer,
            messages: Vec::new(),
            privileged: PrivilegedFields::default(),
        };
        let outcome = apply(controller, &plugins, &context, &mut job).await;
        let prefix = if is_batch_het { format!("{offset}: ") } else { String::new() };
        let messages = job.messages.iter().flat_map(|text| text.split('\n'));
        lines.extend(messages.map(|line| format!("{prefix}{line}")));
        filtered.privileged.push(job.privileged);
        if let Err(refused) = outcome {
            let entry = job.desc.crontab_entry.as_ref();
            refusal =
                Some(match entry.filter(|_| matches!(message, Message::RequestUpdateCrontab(_))) {
                    Some(at) => flurm_ctld::crontab_refused((at.line_start, at.line_end), &refused),
                    None => refused.into(),
                });
            break;
        }
    }
    filtered.user_message = (!lines.is_empty()).then(|| lines.join("\n"));
    match refusal {
        None => Ok(filtered),
        Some(reply) => Err(flurm_ctld::with_user_message(reply, filtered.user_message)),
    }
}

/// One job description on its way through the plugins.
struct Job<'a> {
    desc: &'a mut JobDesc,
    /// Its index in a hetjob.
    offset: Option<u32>,
    /// The client's IP address; empty for a Unix socket.
    peer: &'a str,
    /// Messages for the user.
    messages: Vec<String>,
    privileged: PrivilegedFields,
}

async fn apply<E: Env>(
    controller: &Controller<E>,
    plugins: &[SubmitPlugin],
    context: &SubmitContext<'_>,
    job: &mut Job<'_>,
) -> Result<(), Refusal> {
    controller.with_tables(|view| flurm_ctld::check_before_plugins(job.desc, context, view))?;
    for plugin in plugins {
        match plugin {
            SubmitPlugin::Rule(SiteRule::Lua) => apply_script(controller, context, job).await?,
            SubmitPlugin::Rule(SiteRule::Logging) => log(job.desc, context),
            SubmitPlugin::Rule(rule) => {
                controller.with_tables(|view| rule.apply(job.desc, context, view))?;
            }
            SubmitPlugin::Throttle if context.changes => {}
            SubmitPlugin::Throttle => {
                let conf = controller.setup().conf();
                let limit = conf.scheduler_parameters.number("jobs_per_user_per_hour").unwrap_or(0);
                let owner = flurm_ctld::owner_uid(job.desc, context.identity.uid);
                let mut throttle = controller.script().throttle.lock().await;
                throttle.admit(owner, limit, controller.env().clock().wall())?;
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
    context: &SubmitContext<'_>,
    job: &mut Job<'_>,
) -> Result<(), Refusal> {
    let call =
        controller.with_tables(|view| flurm_ctld::script_call(job.desc, job.offset, context, view));
    let Some(mut call) = call else { return Ok(()) };
    // Scripts base policy on this field, so the client's own claim does not count.
    let address = if job.peer.is_empty() { "localhost" } else { job.peer };
    call.desc.insert("alloc_node".into(), LuaValue::Text(address.into()));
    let result = job_submit_lua::call(controller, call).await.map_err(|text| {
        tracing::error!("job_submit/lua: {text}");
        Refusal::new(Errno::SLURM_ERROR, format!("job_submit/lua: {text}"))
    })?;
    job.messages.extend(result.said.clone());
    flurm_ctld::apply_script_result(job.desc, &result)?;
    job.privileged.take(job.desc, &result, context.changes);
    Ok(())
}
