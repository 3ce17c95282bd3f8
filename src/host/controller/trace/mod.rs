//! The controller's part of a job's [trace]. With tracing off, nothing here reads the
//! clock or the state.

mod lifecycle;
mod proposal;

use flurm_base::{AttemptId, Time};
use flurm_model::{Command, Order, Reply};
use flurm_rt::{Clock, Env};
use flurm_wire::Message;

use crate::controller::state::Controller;
use crate::trace::{self, Phase, Span, Trace};

pub(crate) use lifecycle::JobSpans;
use proposal::Proposal;

/// The start of a span; `None` while tracing is off.
pub(crate) fn begin<E: Env>(controller: &Controller<E>) -> Option<Time> {
    controller.executable().trace_sampler().map(|_| controller.env().clock().wall())
}

fn trace_of<E: Env>(controller: &Controller<E>, attempt: AttemptId) -> Option<Trace> {
    let sampler = controller.executable().trace_sampler()?;
    Some(sampler.trace(&controller.locked().cluster().settings().cluster_name, attempt))
}

fn sampled<E: Env>(controller: &Controller<E>, attempt: AttemptId) -> Option<Trace> {
    let sampler = controller.executable().trace_sampler()?;
    sampler.sampled(&controller.locked().cluster().settings().cluster_name, attempt)
}

/// Call it before proposing `command`.
pub(crate) fn propose<E: Env>(controller: &Controller<E>, command: &Command) -> Option<Proposal> {
    let sampler = controller.executable().trace_sampler()?;
    let (term, now) = (controller.leading()?, controller.env().clock().wall());
    Some(Proposal::new(sampler, &controller.locked(), term, command, now))
}

/// Reports the `submit` span of a request that has created a job.
pub(crate) fn submitted<E: Env>(controller: &Controller<E>, began: Option<Time>, reply: &Reply) {
    if let (Some(began), Reply::Submitted { job, attempt, repeated: false }) = (began, reply)
        && let Some(trace) = sampled(controller, *attempt)
    {
        Span::new(trace, *job, Phase::Submit, began, controller.env().clock().wall()).emit();
    }
}

/// Reports the `launch` span of a completed order.
pub(crate) fn executed<E: Env>(controller: &Controller<E>, began: Option<Time>, order: &Order) {
    if let (Some(began), Order::Launch { job, attempt, node }) = (began, order)
        && let Some(trace) = sampled(controller, *attempt)
    {
        let mut span =
            Span::new(trace, *job, Phase::Launch, began, controller.env().clock().wall());
        span.attributes.node = Some(node.as_str());
        span.emit();
    }
}

/// Gives a batch script its `TRACEPARENT`.
pub(crate) fn export_to_script<E: Env>(
    controller: &Controller<E>,
    attempt: AttemptId,
    environment: &mut Vec<String>,
) {
    if let Some(trace) = trace_of(controller, attempt) {
        trace::replace(environment, trace);
    }
}

/// Has salloc or srun set `TRACEPARENT`, if `message` grants an allocation. All components of a
/// hetjob get the first one's.
pub(crate) fn export_to_client<E: Env>(controller: &Controller<E>, message: &mut Message) {
    let granted = match message {
        Message::ResponseResourceAllocation(one) => std::slice::from_mut(&mut **one),
        Message::ResponseHetJobAllocation(list) => &mut list.components[..],
        _ => return,
    };
    let attempt = granted.first().map(|first| AttemptId(first.step_id.sluid));
    if let Some(trace) = attempt.and_then(|attempt| trace_of(controller, attempt)) {
        granted.iter_mut().for_each(|one| trace::add_if_missing(&mut one.environment, trace));
    }
}
