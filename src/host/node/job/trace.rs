//! A node's part of a job's [trace]. The node daemon reports for the step daemons,
//! which never contact a collector.

use flurm_base::{JobId, Time, steps};
use flurm_node::batch::{BatchEnd, BatchOrder};
use flurm_node::launch::is_unallocated;
use flurm_node::step::{StepEnd, StepOrder};
use flurm_rt::{Clock, Env};
use flurm_wire::{EXTERN_STEP, Errno, INTERACTIVE_STEP};

use crate::node::job::attempts::{self, Attempt};
use crate::node::state::NodeDaemon;
use crate::node::trial::slurmctld;
use crate::spool::AttemptDir;
use crate::trace::{self, Attributes, Phase, Sampler, Span, Trace};

/// Jobs of a slurmctld and `srun --no-allocate` have no trace.
fn sampler<E: Env>(daemon: &NodeDaemon<E>, job: JobId) -> Option<Sampler> {
    let sampler = daemon.executable().trace_sampler();
    sampler.filter(|_| slurmctld(daemon).is_none() && !is_unallocated(job))
}

/// Gives tasks the job's `TRACEPARENT` if srun has passed none, as with `--export=NONE`.
pub(crate) fn export_to_tasks<E: Env>(daemon: &NodeDaemon<E>, order: &mut StepOrder) {
    if let Some(sampler) = sampler(daemon, order.job) {
        let trace = sampler.trace(&daemon.setup().conf().cluster_name, order.attempt);
        trace::add_if_missing(&mut order.environment, trace);
    }
}

/// A span that has begun on this node.
pub(crate) struct OpenSpan {
    trace: Trace,
    job: JobId,
    start: Time,
    is_recovered: bool,
}

impl OpenSpan {
    /// Returns `None` unless the attempt is sampled.
    pub(crate) fn begin<E: Env>(attempt: &Attempt<E>) -> Option<Self> {
        let (daemon, job, id) = (&attempt.daemon, attempt.job, attempt.id);
        let trace = sampler(daemon, job)?.sampled(&daemon.setup().conf().cluster_name, id)?;
        Some(Self { trace, job, start: daemon.env().clock().wall(), is_recovered: false })
    }

    /// Begins the span of the step daemon in `dir`. Unless `is_new`, an earlier run of this daemon
    /// has started it, and has reported it if it has finished.
    pub(crate) async fn of_stepd<E: Env>(
        attempt: &Attempt<E>,
        dir: &AttemptDir,
        is_new: bool,
    ) -> Option<Self> {
        let span = Self::begin(attempt)?;
        if is_new {
            return Some(span);
        }
        if attempts::has(&attempt.daemon, &dir.reported()).await {
            return None;
        }
        // Only a batch script's launch record has a time: the job's start, in seconds.
        let order = attempts::decoded(&attempt.daemon, &dir.launch(), BatchOrder::decode).await;
        let start = order.map_or(span.start, |order| order.start_time);
        Some(Self { start, is_recovered: true, ..span })
    }

    /// Ends the span now.
    pub(crate) fn end<E: Env>(self, daemon: &NodeDaemon<E>, phase: Phase, error: Option<&str>) {
        let (node, now) = (&daemon.conf().name, daemon.env().clock().wall());
        Span { error, ..self.until(phase, node, now) }.emit();
    }

    /// Ends the span of a prolog or an epilog with its wait status.
    pub(crate) fn end_program<E: Env>(self, daemon: &NodeDaemon<E>, phase: Phase, status: u32) {
        let (node, now) = (&daemon.conf().name, daemon.env().clock().wall());
        emit_with_status(self.until(phase, node, now), Some(status));
    }

    /// Ends the span of a batch script whose step daemon has exited.
    pub(crate) async fn end_batch<E: Env>(self, daemon: &NodeDaemon<E>, dir: &AttemptDir) {
        let end = attempts::decoded(daemon, &dir.end(), BatchEnd::decode).await;
        let at = end.as_ref().map_or_else(|| daemon.env().clock().wall(), |end| end.ended_at);
        let errno = end.as_ref().map(|end| Errno(end.slurm_rc));
        let error = errno.filter(|errno| *errno != Errno::SLURM_SUCCESS).map(|it| it.to_string());
        let (node, error) = (&daemon.conf().name, error.as_deref());
        let span = Span { error, ..self.until(Phase::Batch, node, at) };
        emit_with_status(span, end.map(|end| end.status));
    }

    /// Ends the span of a step whose step daemon has exited.
    pub(crate) async fn end_step<E: Env>(
        self,
        daemon: &NodeDaemon<E>,
        dir: &AttemptDir,
        step: u32,
    ) {
        let (node, now) = (&daemon.conf().name, daemon.env().clock().wall());
        let end = attempts::decoded(daemon, &dir.end(), StepEnd::decode).await;
        let name = step_name(step);
        let mut span = self.until(Phase::Step, node, now);
        span.attributes.step = Some(&name);
        emit_with_status(span, end.filter(|_| step != EXTERN_STEP).map(|end| end.status));
    }

    fn until(self, phase: Phase, node: &str, end: Time) -> Span<'_> {
        let Self { trace, job, start, is_recovered } = self;
        let attributes = Attributes { node: Some(node), is_recovered, ..Attributes::default() };
        Span { attributes, ..Span::new(trace, job, phase, start, end) }
    }
}

fn emit_with_status(mut span: Span<'_>, status: Option<u32>) {
    span.attributes.status = status;
    span.error =
        span.error.or(status.filter(|status| *status != 0).map(|_| "non-zero exit status"));
    span.emit();
}

/// The step ID as sacct shows it.
fn step_name(step: u32) -> String {
    match (step, steps::split(step)) {
        (EXTERN_STEP, _) => "extern".into(),
        (INTERACTIVE_STEP, _) => "interactive".into(),
        (_, (number, Some(component))) => format!("{number}+{component}"),
        (_, (number, None)) => number.to_string(),
    }
}
