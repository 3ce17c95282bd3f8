//! Carries out the leader's decision on a request: commits commands and builds the reply.

use flurm_base::Time;
use flurm_ctld::{Action, ReplyKind};
use flurm_model::{Command, Operation, Refusal, Reply};
use flurm_rt::{Clock, Env};
use flurm_wire::records::BurstBufferStatus;
use flurm_wire::{Errno, Message};

use crate::controller::leader::scheduler::EarlyStart;
use crate::controller::leader::{burst_buffer, trigger};
use crate::controller::once::{Attempt, Plan};
use crate::controller::rpc::decide::{self, internal_error};
use crate::controller::rpc::leadership::Leadership;
use crate::controller::rpc::reply::code;
use crate::controller::rpc::{allocations, many, node_addresses};
use crate::controller::state::{Controller, ProposeFailure, Urgency};
use crate::controller::{accounting, admin, reconfigure, trace};
use crate::task::contain_future;

/// The job_submit plugins' effects that follow a commit.
pub(super) struct Additions {
    pub(super) user_message: Option<String>,
    /// Privileged changes that follow a successful update.
    pub(super) second: Option<Box<Command>>,
}

impl Additions {
    /// Commits the second command, and adds the message to the reply.
    pub(super) async fn complete<E: Env>(
        self,
        attempt: &Attempt<'_, E>,
        reply: Message,
    ) -> Result<Message, ProposeFailure> {
        if let Some(second) = self.second.filter(|_| reply == code(Errno::SLURM_SUCCESS)) {
            attempt.controller().propose(&attempt.part(1, *second)).await?;
        }
        Ok(flurm_ctld::with_user_message(reply, self.user_message))
    }
}

/// Executes an action and returns the reply for a client with protocol version `release`.
pub(super) async fn execute<E: Env>(
    attempt: &Attempt<'_, E>,
    leadership: Leadership,
    (action, additions): (Action, &Additions),
    release: u16,
    began: Option<Time>,
) -> Result<Message, ProposeFailure> {
    let controller = attempt.controller();
    match &action {
        Action::Propose(..) => {}
        Action::ProposeMany(commands, _) if !commands.is_empty() => leadership.check(controller)?,
        _ => leadership.confirm(controller).await?,
    }
    Ok(match action {
        Action::Reply(reply) => reply,
        Action::Replay(kind, earlier) => reply_for(controller, &kind, &earlier).await?,
        Action::Propose(command, kind) => {
            let reply = commit(attempt, leadership, &command, (&kind, additions), began).await?;
            if matches!(command.operation, Operation::OfTriggers { .. }) {
                // A failover after the reply must fire the trigger. The trigger is set even if this
                // fails, and the leader's timers try again.
                let _failure = trigger::record_leader(controller).await;
            }
            reply
        }
        Action::ProposeMany(commands, gather) => {
            let commands = commands.into_iter().map(|command| *command).collect();
            many::answer(attempt, leadership.term(), commands, &gather).await?
        }
        Action::Reconfigure => reconfigure_cluster(attempt).await,
        Action::AccountingUpdate(all) => accounting::updates::apply(attempt, &all).await,
        Action::Statistics { reset } => statistics(controller, reset).await,
        Action::SignSbcast(body) => allocations::sign_sbcast(controller, *body, release).await,
        Action::SignAddresses(nodes) => node_addresses::answer(controller, nodes, release).await,
        Action::BurstBufferStatus(arguments) => {
            let status_resp = Some(burst_buffer::status(controller, &arguments).await);
            Message::ResponseBurstBufferStatus(BurstBufferStatus { status_resp })
        }
        Action::NotifyClient(client, notice) => {
            attempt.open(&Plan::Notify, None).await?;
            allocations::notify_client(controller, client, &notice)
        }
        Action::NotifyBatchHost(node, notice) => {
            attempt.open(&Plan::Notify, None).await?;
            allocations::notify_batch_host(controller, node, &notice)
        }
    })
}

/// Commits a command, unless `burst_buffer.lua` refuses it, and returns the reply.
async fn commit<E: Env>(
    attempt: &Attempt<'_, E>,
    leadership: Leadership,
    command: &Command,
    (kind, additions): (&ReplyKind, &Additions),
    began: Option<Time>,
) -> Result<Message, ProposeFailure> {
    let controller = attempt.controller();
    if let Some(refusal) = burst_buffer::validate(controller, command).await {
        leadership.confirm(controller).await?;
        return Ok(refusal);
    }
    leadership.check(controller)?;
    if let Some(early) = planted_answer(controller, command) {
        return Ok(flurm_ctld::committed(kind, &early));
    }
    let (user_message, second) = (additions.user_message.clone(), additions.second.clone());
    let plan = Plan::One { kind: kind.clone(), user_message, second };
    let open = |urgency| attempt.open_with(&plan, Some(command), urgency);
    let reply = match EarlyStart::plan(controller, command).await {
        Some(start) => Box::pin(start.commit(controller, open(Urgency::Deferrable))).await?,
        None => open(Urgency::Prompt).await?,
    };
    // A command that needs a later cluster version is refused without a commit.
    let is_refused = matches!(reply, Reply::Refused(_));
    if is_refused && command.encode_for(controller.locked().cluster()).is_err() {
        leadership.confirm(controller).await?;
    }
    trace::submitted(controller, began, &reply);
    super::lost_steps::end_earlier_try(controller, command);
    let reply = allocations::retry_busy_step(controller, command, reply).await?;
    record_registration(controller, kind, &reply);
    allocations::on_answer(controller, command, &reply);
    reply_for(controller, kind, &reply).await
}

/// Builds the reply for a committed command.
pub(super) async fn reply_for<E: Env>(
    controller: &Controller<E>,
    kind: &ReplyKind,
    reply: &Reply,
) -> Result<Message, ProposeFailure> {
    let built = contain_future(async {
        match (kind, reply) {
            (ReplyKind::Allocated { immediate }, Reply::Submitted { job, .. }) => {
                allocations::allocated(controller, *job, *immediate).await
            }
            (ReplyKind::HetAllocated { .. }, Reply::Submitted { job, .. }) => {
                Ok(allocations::het_allocated(controller, *job))
            }
            (ReplyKind::StepCreated { release }, Reply::StepCreated { job, step }) => {
                Ok(allocations::step_created(controller, *job, *step, *release).await)
            }
            _ => Ok(flurm_ctld::committed(kind, reply)),
        }
    });
    let mut message = built.await.unwrap_or_else(|panic| {
        let note = String::from("the request was committed, but its reply could not be built");
        Ok(flurm_ctld::with_user_message(internal_error(panic), Some(note)))
    })?;
    trace::export_to_client(controller, &mut message);
    Ok(message)
}

/// Planted bugs: returns a result before the command has committed.
fn planted_answer<E: Env>(controller: &Controller<E>, command: &Command) -> Option<Reply> {
    let early = match &command.operation {
        Operation::Submit { .. } if flurm_base::planted::is("host_accepts_before_commit") => {
            let job = flurm_base::JobId(controller.locked().cluster().job_id_next());
            let attempt = flurm_base::AttemptId(0);
            Reply::Submitted { job, attempt, repeated: false }
        }
        Operation::Kill { .. } if flurm_base::planted::is("host_cancels_before_commit") => {
            Reply::Done
        }
        _ => return None,
    };
    let (controller, command) = (controller.clone(), command.clone());
    crate::task::detach::<E>(async move {
        // Ignoring the outcome is the bug.
        let _lost = controller.propose(&command).await;
    });
    Some(early)
}

/// Returns the sdiag statistics, optionally resetting them first.
async fn statistics<E: Env>(controller: &Controller<E>, reset: bool) -> Message {
    let (now, cluster) = (controller.env().clock().wall(), controller.cluster());
    let counters = controller.locked().diagnostics().clone();
    let is_long = decide::is_many(cluster.holding_count());
    let work = move || {
        let mut counts = counters.lock();
        if reset {
            counts.reset(now);
        }
        Message::ResponseStatsInfo(Box::new(counts.answer(&cluster, now)))
    };
    decide::run::<E, _>(is_long, work).await.unwrap_or_else(internal_error)
}

/// After a committed node registration, records the node as responding and logs its orphans.
fn record_registration<E: Env>(controller: &Controller<E>, kind: &ReplyKind, reply: &Reply) {
    if let (ReplyKind::Registered { node, .. }, Reply::Registered { orphans }) = (kind, reply) {
        crate::controller::orders::record_response(controller, node);
        for (job, attempt) in orphans {
            tracing::warn!(job = job.0, "terminating orphaned attempt {attempt} on {node}");
        }
    }
}

pub(super) async fn reconfigure_cluster<E: Env>(attempt: &Attempt<'_, E>) -> Message {
    // Before the reconfigure, which may replace the keys that the other daemons accept.
    let warnings = Box::pin(admin::compare_with_leader(attempt.controller())).await;
    match reconfigure::reconfigure(attempt).await {
        Ok(()) => {
            warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
            // scontrol prints the text, and succeeds.
            Refusal::new(Errno::SLURM_SUCCESS, warnings.join("\n")).into()
        }
        Err(error) => {
            tracing::error!("could not reconfigure: {error}");
            Refusal::new(Errno::SLURM_ERROR, error.to_string()).into()
        }
    }
}
