//! Counts the job events of the log. Every controller counts the same ones while it runs.

use flurm_model::{Event, Job, JobBase, Operation};

use crate::controller::observers::AppliedEntry;
use crate::metrics::{Durations, Page};

/// Bucket bounds in seconds for the time in the queue, up to a week.
const WAIT_BUCKETS: &[f64] = &[
    0.1, 1.0, 5.0, 15.0, 60.0, 300.0, 900.0, 1_800.0, 3_600.0, 10_800.0, 21_600.0, 43_200.0,
    86_400.0, 259_200.0, 604_800.0,
];
/// Bucket bounds in seconds for a launch, which may include a prolog or a boot.
const LAUNCH_BUCKETS: &[f64] =
    &[0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0];

/// The final states and their labels.
const FINAL_STATES: [(JobBase, &str); 9] = [
    (JobBase::Completed, "COMPLETED"),
    (JobBase::Cancelled, "CANCELLED"),
    (JobBase::Failed, "FAILED"),
    (JobBase::Timeout, "TIMEOUT"),
    (JobBase::NodeFail, "NODE_FAIL"),
    (JobBase::Preempted, "PREEMPTED"),
    (JobBase::BootFail, "BOOT_FAIL"),
    (JobBase::Deadline, "DEADLINE"),
    (JobBase::OutOfMemory, "OUT_OF_MEMORY"),
];

/// Job events since this controller started.
pub(crate) struct JobMetrics {
    submitted: u64,
    requeued: u64,
    launch_failures: u64,
    /// In the order of [`FINAL_STATES`].
    ended: [u64; FINAL_STATES.len()],
    queue_wait: Durations,
    launch: Durations,
}

impl Default for JobMetrics {
    fn default() -> Self {
        Self {
            submitted: 0,
            requeued: 0,
            launch_failures: 0,
            ended: Default::default(),
            queue_wait: Durations::new(WAIT_BUCKETS),
            launch: Durations::new(LAUNCH_BUCKETS),
        }
    }
}

impl JobMetrics {
    pub(crate) fn applied(&mut self, entry: &AppliedEntry<'_>) {
        // A repeated command changes nothing, and has no events.
        if entry.is_replay || entry.events.is_empty() {
            return;
        }
        let cluster = entry.cluster;
        match &entry.command.operation {
            Operation::LaunchConfirmed { job, .. } => {
                if let Some(start) = cluster.job(*job).and_then(|job| job.start) {
                    self.launch.observe(entry.command.at.since(start));
                }
            }
            Operation::LaunchFailed { .. } => self.launch_failures += 1,
            _ => {}
        }
        for event in entry.events {
            match event {
                Event::JobSubmitted(_) => self.submitted += 1,
                Event::JobRequeued(..) => self.requeued += 1,
                Event::JobStarted(id, _) => self.started(cluster.job(*id)),
                Event::JobEnded(id, _) => self.ended(cluster.job(*id)),
                _ => {}
            }
        }
    }

    fn started(&self, job: Option<&Job>) {
        if let Some(Job { run, eligible, submit, .. }) = job
            && let Some(start) = &run.start
        {
            self.queue_wait.observe(start.since(eligible.unwrap_or(*submit)));
        }
    }

    fn ended(&mut self, job: Option<&Job>) {
        let base = job.map(|job| job.base);
        if let Some(at) = FINAL_STATES.iter().position(|(state, _)| Some(*state) == base) {
            self.ended[at] += 1;
        }
    }

    pub(super) fn add_to(&self, page: &mut Page) {
        page.counter(
            "flurm_jobs_submitted",
            "Submitted jobs; an array counts once",
            self.submitted,
        );
        page.counter("flurm_jobs_requeued", "Requeues", self.requeued);
        let ended = FINAL_STATES.iter().zip(self.ended).map(|((_, name), count)| (*name, count));
        page.counters("flurm_jobs_ended", "Jobs that reached a final state", "state", ended);
        let help = "Time from a job's eligibility to its start";
        page.histogram("flurm_job_queue_wait_seconds", help, &self.queue_wait);
        let help = "Time from a batch job's start until its node has accepted the launch";
        page.histogram("flurm_job_launch_duration_seconds", help, &self.launch);
        let help = "Batch launches that a node refused";
        page.counter("flurm_job_launch_failures", help, self.launch_failures);
    }
}
