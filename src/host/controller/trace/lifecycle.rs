//! The spans that follow from the replicated state: `job`, `queue`, `run` and `cleanup`.
//!
//! Every replica follows the sampled attempts, but only the leader that proposed an entry reports
//! it. Followers and a replay of the log therefore repeat nothing.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use flurm_base::{AttemptId, JobId, Time, hostlist};
use flurm_model::{Cluster, Event, Job, JobBase};

use crate::controller::observers::AppliedEntry;
use crate::trace::{self, Attributes, Links, Phase, Sampler, Span, Trace};

/// Derives spans from the applied log.
#[derive(Default)]
pub(crate) struct JobSpans {
    /// Empty while tracing is off.
    sampler: OnceLock<Sampler>,
    /// The last term in which this process proposed as the leader.
    led_term: AtomicU64,
    /// The sampled attempts that hold resources. A requeue resets the job's own record.
    started: BTreeMap<JobId, Job>,
}

impl JobSpans {
    /// Turns tracing on if there is a sampler. Call it before Raft starts.
    pub(crate) fn enable(&self, sampler: Option<Sampler>) {
        if let Some(sampler) = sampler {
            self.sampler.get_or_init(|| sampler);
        }
    }

    /// Makes this replica report the entries of `term`.
    pub(super) fn lead(&self, term: u64) {
        self.led_term.store(term, Ordering::Release);
    }

    pub(crate) fn applied(&mut self, entry: &AppliedEntry<'_>) {
        let Some(&sampler) = self.sampler.get() else { return };
        let (cluster, is_own) =
            (entry.cluster, self.led_term.load(Ordering::Acquire) == entry.term);
        let sampled = |id: JobId, attempt: AttemptId| {
            let trace = sampler.sampled(&cluster.settings().cluster_name, attempt)?;
            Some((trace, cluster.job(id).filter(|job| job.attempt == attempt)?))
        };
        let now = || entry.command.time().unwrap_or(cluster.updated().jobs);
        for event in entry.events {
            match *event {
                Event::JobStarted(id, attempt) | Event::JobEnding(id, attempt) => {
                    let Some((trace, job)) = sampled(id, attempt) else { continue };
                    self.started.insert(id, job.clone());
                    if is_own && matches!(event, Event::JobStarted(..)) {
                        queue_span(trace, job, now()).emit();
                    }
                }
                Event::JobEnded(id, attempt) => {
                    let Some((_, job)) = sampled(id, attempt) else { continue };
                    self.started.remove(&id);
                    if is_own {
                        report_end(sampler, cluster, job, None, now());
                    }
                }
                Event::JobRequeued(id, next) => {
                    if let Some(job) = self.started.remove(&id).filter(|_| is_own) {
                        report_end(sampler, cluster, &job, Some(next), now());
                    }
                }
                Event::JobPurged(id) => drop(self.started.remove(&id)),
                _ => {}
            }
        }
    }

    pub(crate) fn restored(&mut self, cluster: &Cluster) {
        let Some(sampler) = self.sampler.get() else { return };
        let started = cluster.jobs().filter(|job| {
            job.allocation.is_some()
                && !job.is_finished()
                && sampler.sampled(&cluster.settings().cluster_name, job.attempt).is_some()
        });
        self.started = started.map(|job| (job.id, job.clone())).collect();
    }
}

fn queue_span(trace: Trace, job: &Job, now: Time) -> Span<'_> {
    let mut span = Span::new(trace, job.id, Phase::Queue, job.submit, job.start.unwrap_or(now));
    span.attributes.partition = Some(job.partition.as_str());
    span
}

/// Reports an attempt whose nodes have cleaned up. `next` is the attempt that replaces it.
fn report_end(sampler: Sampler, cluster: &Cluster, job: &Job, next: Option<AttemptId>, now: Time) {
    let trace_of = |attempt| sampler.trace(&cluster.settings().cluster_name, attempt);
    let trace = trace_of(job.attempt);
    let state = match next.is_some() && !job.base.is_terminal() {
        true => "REQUEUED",
        false => flurm_query::inspect::job_state_name(job.base as u32),
    };
    let has_failed =
        job.base.is_terminal() && !matches!(job.base, JobBase::Completed | JobBase::Cancelled);
    let (error, status) = (has_failed.then_some(state), Some(job.exit_status));
    if let Some(allocation) = &job.allocation {
        let (start, end) = (job.start.unwrap_or(now), job.end.unwrap_or(now));
        let nodes = hostlist::compress(allocation.shares.iter().map(|share| share.node.as_str()));
        let (nodes, cpus) = (Some(&*nodes), Some(allocation.cpus()));
        let attributes = Attributes { nodes, cpus, status, ..Attributes::default() };
        Span { error, attributes, ..Span::new(trace, job.id, Phase::Run, start, end) }.emit();
        Span::new(trace, job.id, Phase::Cleanup, end, now).emit();
    } else {
        queue_span(trace, job, now).emit();
    }
    let (array, het_job) = (job.array.as_deref(), job.het.as_ref().map(|het| het.leader));
    let submitted_as = array.map(|array| array.job).or(het_job).filter(|id| *id != job.id);
    let root_of = |attempt| trace_of(attempt).context(Phase::Job);
    let links = Links {
        submitter: trace::submitter(&cluster.environment_of(&job.spec)),
        submission: submitted_as.and_then(|id| cluster.job(id)).map(|job| root_of(job.attempt)),
        requeue: next.map(root_of),
    };
    let attributes = Attributes {
        name: Some(&job.spec.name),
        user: job.spec.user_name.as_deref(),
        uid: Some(job.spec.uid),
        account: job.spec.account.as_deref(),
        partition: Some(job.partition.as_str()),
        array_job: array.map(|array| array.job.0),
        array_task: array.and_then(|array| array.task),
        het_job: het_job.map(|id| id.0),
        state: Some(state),
        status,
        ..Attributes::default()
    };
    Span { error, attributes, links, ..Span::new(trace, job.id, Phase::Job, job.submit, now) }
        .emit();
}
