//! Completed spans, and the `tracing` events that carry them.
//!
//! Fields named `otel.*` describe the span, and `link.*` are its links. The others are attributes.

use flurm_base::{JobId, Time};
use flurm_wire::token::sluid_text;

use super::{Trace, TraceParent};

/// Target of the events that carry spans. Logs must exclude it.
pub const TARGET: &str = "flurm_host::span";

/// Length at which a user's text is cut.
const TEXT_BYTES_MAX: usize = 256;

/// The kinds of span in a job's trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Job,
    Submit,
    Commit,
    Queue,
    Schedule,
    Run,
    Launch,
    Start,
    Prolog,
    Batch,
    Step,
    Cleanup,
    Terminate,
    Epilog,
    Accounting,
    Store,
}

impl Phase {
    /// The span's name, from which its ID is derived.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Job => "job",
            Self::Submit => "submit",
            Self::Commit => "commit",
            Self::Queue => "queue",
            Self::Schedule => "schedule",
            Self::Run => "run",
            Self::Launch => "launch",
            Self::Start => "start",
            Self::Prolog => "prolog",
            Self::Batch => "batch",
            Self::Step => "step",
            Self::Cleanup => "cleanup",
            Self::Terminate => "terminate",
            Self::Epilog => "epilog",
            Self::Accounting => "accounting",
            Self::Store => "store",
        }
    }

    /// A node's spans are children of spans that the leader derives from the state, so they have a
    /// parent even if the leader that launched the job has crashed.
    fn parent(self) -> Option<Self> {
        match self {
            Self::Job => None,
            Self::Submit | Self::Queue | Self::Schedule => Some(Self::Job),
            Self::Run | Self::Cleanup | Self::Accounting => Some(Self::Job),
            Self::Commit => Some(Self::Submit),
            Self::Launch | Self::Start | Self::Prolog | Self::Batch | Self::Step => Some(Self::Run),
            Self::Terminate | Self::Epilog => Some(Self::Cleanup),
            Self::Store => Some(Self::Accounting),
        }
    }
}

/// The optional attributes of a span.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Attributes<'a> {
    pub(crate) name: Option<&'a str>,
    pub(crate) user: Option<&'a str>,
    pub(crate) uid: Option<u32>,
    pub(crate) account: Option<&'a str>,
    pub(crate) partition: Option<&'a str>,
    pub(crate) array_job: Option<u32>,
    pub(crate) array_task: Option<u32>,
    pub(crate) het_job: Option<u32>,
    pub(crate) state: Option<&'a str>,
    pub(crate) nodes: Option<&'a str>,
    pub(crate) cpus: Option<u32>,
    /// The node of a phase that can have several spans.
    pub(crate) node: Option<&'a str>,
    pub(crate) step: Option<&'a str>,
    /// A wait status.
    pub(crate) status: Option<u32>,
    /// The span began before this daemon started, so its start time is not exact.
    pub(crate) is_recovered: bool,
}

/// Related spans of other traces.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Links {
    /// The `TRACEPARENT` of sbatch.
    pub(crate) submitter: Option<TraceParent>,
    /// The array or hetjob whose trace has the submission.
    pub(crate) submission: Option<TraceParent>,
    /// The attempt that follows a requeue.
    pub(crate) requeue: Option<TraceParent>,
}

/// A completed span of a sampled trace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span<'a> {
    pub(crate) trace: Trace,
    pub(crate) job: JobId,
    pub(crate) phase: Phase,
    pub(crate) start: Time,
    pub(crate) end: Time,
    /// Why it failed.
    pub(crate) error: Option<&'a str>,
    pub(crate) attributes: Attributes<'a>,
    pub(crate) links: Links,
}

impl Span<'_> {
    pub(crate) fn new(trace: Trace, job: JobId, phase: Phase, start: Time, end: Time) -> Self {
        let (attributes, links) = (Attributes::default(), Links::default());
        Self { trace, job, phase, start, end, error: None, attributes, links }
    }

    fn id(&self) -> u64 {
        let Some(node) = self.attributes.node else {
            return self.trace.context(self.phase).span_id;
        };
        let step = self.attributes.step.unwrap_or_default();
        let instance = node.bytes().chain(self.start.micros().to_be_bytes()).chain(step.bytes());
        self.trace.span_id(self.phase, instance)
    }

    /// Hands the span to the exporter. Never blocks.
    pub(crate) fn emit(&self) {
        fn cut(text: Option<&str>) -> Option<&str> {
            text.map(|text| &text[..text.floor_char_boundary(TEXT_BYTES_MAX)])
        }
        let (attributes, links) = (&self.attributes, &self.links);
        tracing::event!(
            target: TARGET,
            tracing::Level::INFO,
            otel.name = self.phase.name(),
            otel.trace_id = self.trace.id(),
            otel.span_id = self.id(),
            otel.parent_id = self.phase.parent().map(|parent| self.trace.context(parent).span_id),
            otel.start_us = self.start.micros(),
            otel.end_us = self.end.max(self.start).micros(),
            otel.error = cut(self.error),
            link.submitter = links.submitter.map(display),
            link.submission = links.submission.map(display),
            link.requeue = links.requeue.map(display),
            slurm.job.id = self.job.0,
            slurm.job.sluid = (self.phase == Phase::Job).then(|| sluid_text(self.trace.attempt.0)),
            slurm.job.name = cut(attributes.name),
            slurm.job.user = cut(attributes.user),
            slurm.job.uid = attributes.uid,
            slurm.job.account = cut(attributes.account),
            slurm.job.partition = attributes.partition,
            slurm.job.state = attributes.state,
            slurm.job.nodes = cut(attributes.nodes),
            slurm.job.cpus = attributes.cpus,
            slurm.array.job_id = attributes.array_job,
            slurm.array.task_id = attributes.array_task,
            slurm.het.job_id = attributes.het_job,
            slurm.node.name = attributes.node,
            slurm.step.id = attributes.step,
            slurm.exit.code = attributes.status.map(|status| status >> 8 & 0xff),
            slurm.exit.signal = attributes.status.map(|status| status & 0x7f),
            flurm.recovered = attributes.is_recovered.then_some(true),
        );
    }
}
