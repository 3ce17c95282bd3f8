//! The idle GPU policy: from the nodes' reports to warnings, cancellations and requeues.
//!
//! The leader polls the nodes, passes their reports to [`Monitor::review`], commits the result and
//! delivers [`Monitor::warnings`]. See docs/decisions/idle-gpus.md.

mod demand;
mod selection;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use flurm_base::{JobId, Span, Time, calendar, planted};
use flurm_conf::{IdleGpuAction, IdleGpuPolicy};
use flurm_model::{Actor, Cluster, Command, IdleGpuChange, IdleGpus, Job, NodeName, Operation};
use serde::{Deserialize, Serialize};

pub use self::selection::nodes_to_poll;
use self::selection::{gpu_jobs, gpus_of, policy_of};

/// A node's recent measurement of one GPU, on its monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Idleness {
    /// From the first to the last of an unbroken series of idle samples; 0 if the last one was busy.
    pub duration: Span,
    /// The time since the last sample.
    pub age: Span,
}

impl Idleness {
    /// A measurement.
    pub const fn new(duration: Span, age: Span) -> Self {
        Self { duration, age }
    }
}

/// The measurements of a node's GPUs, by device index.
pub type NodeReport = BTreeMap<u32, Idleness>;

/// The idle GPU policy's memory of one leader's term.
#[derive(Debug, Default)]
pub struct Monitor {
    /// The findings that this leader has delivered, with the monotonic time.
    warned: BTreeMap<JobId, (IdleGpus, Span)>,
    last_poll: Option<Span>,
}

/// The result of [`Monitor::review`].
#[derive(Debug, Default)]
pub struct Review {
    /// To be committed.
    pub commands: Vec<Command>,
    /// The time for which allocated GPUs were idle since the last review, summed over the GPUs.
    pub idle_time: Span,
}

/// The inputs of one review.
struct Round<'a> {
    cluster: &'a Cluster,
    reports: &'a BTreeMap<NodeName, NodeReport>,
    now: Time,
    polled: Span,
}

impl Monitor {
    /// Decides about every running job with GPUs. `polled` is the monotonic time before the requests
    /// for `reports` were sent.
    pub fn review(
        &mut self,
        cluster: &Cluster,
        policies: &[IdleGpuPolicy],
        reports: &BTreeMap<NodeName, NodeReport>,
        (now, polled): (Time, Span),
    ) -> Review {
        let round = Round { cluster, reports, now, polled };
        let interval = self.last_poll.replace(polled).map_or(Span(0), |last| polled - last);
        let finding_of = |id| cluster.idle_gpus(cluster.job(id)?);
        self.warned.retain(|id, (finding, _)| finding_of(*id) == Some(finding));
        let (mut review, mut due_if_needed) = (Review::default(), Vec::new());
        for job in gpu_jobs(cluster) {
            for gpu in round.measurements(job).flatten() {
                review.idle_time = review.idle_time + gpu.duration.min(interval);
            }
            let policy = policy_of(job, policies);
            match (self.decide(&round, job, policy), policy) {
                (Some(change @ IdleGpuChange::End(..)), Some(policy)) if policy.only_if_needed => {
                    due_if_needed.push((job, round.command(job, Some(policy), change)));
                }
                (Some(change), _) => review.commands.push(round.command(job, policy, change)),
                (None, _) => {}
            }
        }
        review.commands.extend(demand::first_needed(cluster, due_if_needed));
        review
    }

    fn decide(
        &self,
        round: &Round<'_>,
        job: &Job,
        policy: Option<&IdleGpuPolicy>,
    ) -> Option<IdleGpuChange> {
        let finding = round.cluster.idle_gpus(job);
        let withdrawal = finding.map(|_| IdleGpuChange::Busy(job.attempt));
        let Some(policy) = policy else { return withdrawal };
        let all: Vec<_> = round.measurements(job).collect();
        if all.iter().flatten().any(|gpu| gpu.duration < policy.idle_time) {
            return withdrawal;
        }
        let all: Vec<Idleness> = all.into_iter().collect::<Option<_>>()?;
        let idle = all.iter().map(|gpu| gpu.duration).min()?;
        // The other components of a hetjob may be at work, and depend on this one.
        let ends = policy.action >= IdleGpuAction::Cancel && job.het.is_none();
        let verb = if round.requeues(job, policy) { "requeued" } else { "cancelled" };
        let cause = format!("its GPUs have been idle for {}", duration_text(idle));
        let Some(finding) = finding.filter(|finding| finding.deadline.is_some() == ends) else {
            let deadline = ends.then(|| round.now + policy.grace_time);
            let mut text = format!("Job {}: {cause}.", job.id);
            if let Some(deadline) = deadline {
                let condition =
                    if policy.only_if_needed { ", once another job needs them" } else { "" };
                let at = round.local(deadline);
                text += &format!(" Unless it uses them, it will be {verb} after {at}{condition}.");
            }
            return Some(IdleGpuChange::Idle(IdleGpus::new(job.attempt, deadline, text)));
        };
        // Clocks differ between controllers, so each leader lets the whole grace time pass on its own.
        let has_passed = |(_, warned): &(IdleGpus, Span)| {
            let is_later = |gpu: &Idleness| *warned + policy.grace_time + gpu.age <= round.polled;
            idle >= policy.grace_time && all.iter().all(is_later)
        };
        let has_passed = self.warned.get(&job.id).is_some_and(has_passed)
            || planted::is("ctld_trusts_the_deadline_of_idle_gpus");
        (has_passed && finding.deadline? <= round.now).then(|| {
            let (name, at, idle) = (&policy.name, round.local(round.now), duration_text(idle));
            let text =
                format!("{verb} at {at} by policy {name}, after its GPUs were idle for {idle}");
            IdleGpuChange::End(job.attempt, text)
        })
    }

    /// The committed findings whose owners this leader has yet to warn.
    pub fn warnings(
        &self,
        cluster: &Cluster,
        policies: &[IdleGpuPolicy],
    ) -> Vec<(JobId, IdleGpus)> {
        let warning = |job: &Job| {
            let finding = cluster.idle_gpus(job)?;
            let is_new = self.warned.get(&job.id).is_none_or(|(warned, _)| warned != finding);
            let warns = policy_of(job, policies)?.action >= IdleGpuAction::Warn;
            (is_new && warns).then(|| (job.id, finding.clone()))
        };
        gpu_jobs(cluster).filter_map(warning).collect()
    }

    /// Begins the grace time of a job whose warning was sent before the monotonic time `now`.
    pub fn record_warning(&mut self, job: JobId, finding: IdleGpus, now: Span) {
        self.warned.insert(job, (finding, now));
    }
}

impl Round<'_> {
    /// One item for each of the job's GPUs; `None` without a recent sample. Only the time since the
    /// job has started or resumed counts.
    fn measurements(&self, job: &Job) -> impl Iterator<Item = Option<Idleness>> {
        let running = job.start.max(job.suspend).map_or(Span(0), |since| self.now.since(since));
        gpus_of(job).map(move |(node, device)| {
            let guess = planted::is("ctld_takes_missing_samples_for_idle");
            let found = device.and_then(|device| self.reports.get(node)?.get(&device).copied());
            let Idleness { duration, age } =
                found.or(guess.then(|| Idleness::new(running, Span(0))))?;
            Some(Idleness { duration: duration.min(running - age), age })
        })
    }

    /// Cancelling a job of a crontab would disable its line.
    fn requeues(&self, job: &Job, policy: &IdleGpuPolicy) -> bool {
        (policy.action == IdleGpuAction::Requeue || job.is_cron())
            && self.cluster.accepts_requeue(job)
    }

    fn command(&self, job: &Job, policy: Option<&IdleGpuPolicy>, change: IdleGpuChange) -> Command {
        let by = Actor { uid: self.cluster.settings().slurm_uid, privileged: true };
        let ends = matches!(change, IdleGpuChange::End(..));
        let requeues = ends && policy.is_some_and(|policy| self.requeues(job, policy));
        Operation::OfIdleGpus { job: job.id, by, change, requeues }.at(self.now)
    }

    fn local(&self, time: Time) -> String {
        let text = calendar::text(Time::from_secs(self.cluster.settings().zone.local(time)));
        text.split('.').next().unwrap_or_default().to_owned()
    }
}

fn duration_text(span: Span) -> String {
    match span.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    }
}
