//! site_factor/lua: the exchange with the script's process, and which jobs are due for a call.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::{AttemptId, JobId, Time};
use flurm_model::{Cluster, Hold, Job, JobBase, JobSpec, Limit};
use serde::{Deserialize, Serialize};

use crate::plugins::script_call::ScriptLevel;
use crate::plugins::script_records::job_fields;
use crate::plugins::script_value::{Fields, LuaValue};
use crate::view::context::ViewContext;

/// Maximum number of jobs in a batch, and so of factors in a command.
const BATCH_JOBS_MAX: usize = 256;
/// A batch is closed once the texts of its jobs reach this size.
const BATCH_BYTES: usize = 4 << 20;

/// The first message to the script's process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FactorScript {
    /// The source code.
    pub text: String,
    /// `PrioritySiteFactorParameters`.
    pub parameters: String,
    /// `ClusterName`.
    pub cluster: String,
    /// The leader's time.
    pub now: Time,
}

/// Each later message to the script's process: the jobs to call the script for, in order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FactorBatch {
    /// The job records.
    pub jobs: Vec<(JobId, Fields)>,
    /// The priority of each QOS.
    pub qos: BTreeMap<String, u32>,
    /// The leader's time.
    pub now: Time,
}

/// A message from the script's process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FactorEvent {
    /// The process waits for a batch. It may leave the end of the previous one unanswered.
    Ready,
    /// The result for the next job: a factor, `nil`, or the cause of a failure.
    Returned(Result<Option<i32>, String>),
    /// A line for the controller's log.
    Log(ScriptLevel, String),
    /// The process exits, for this reason.
    Stopped(String),
}

impl FactorBatch {
    /// The jobs on which a new script is tried: pending ones from the whole queue, or else a sample
    /// job, whose ID is 0.
    pub fn trial(view: &ViewContext<'_>) -> Self {
        let count = view.cluster.pending_count();
        if count == 0 {
            return Self::of(std::iter::once(&view.cluster.sample_job(view.now)), view);
        }
        Self::of(view.cluster.pending().step_by(count.div_ceil(BATCH_JOBS_MAX)), view)
    }

    /// Takes as many of `jobs` as fit.
    fn of<'a>(jobs: impl Iterator<Item = &'a Job>, view: &ViewContext<'_>) -> Self {
        let qos = view.cluster.qos_all().iter().map(|qos| (qos.name.to_lowercase(), qos.priority));
        let mut batch = Self { jobs: Vec::new(), qos: qos.collect(), now: view.now };
        let mut bytes = 0;
        for job in jobs.take(BATCH_JOBS_MAX) {
            let fields = job_fields(job, view);
            bytes += fields.values().map(text_bytes).sum::<usize>();
            batch.jobs.push((job.id, fields));
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        batch
    }
}

fn text_bytes(value: &LuaValue) -> usize {
    match value {
        LuaValue::Text(text) => text.len(),
        LuaValue::List(_, texts) => texts.iter().map(String::len).sum(),
        LuaValue::Nothing | LuaValue::Truth(_) | LuaValue::Number(_) => 0,
    }
}

/// A pending job as it was last seen.
struct Seen {
    spec: Arc<JobSpec>,
    state: (AttemptId, Hold, Limit),
    /// The job's factor, if it came from the script.
    by_script: Option<i32>,
    /// The script's process hung or died on this job, so it is left out of periodic rounds.
    is_fatal: bool,
}

impl Seen {
    /// Records the job's present state. Returns whether it has changed, other than by taking the
    /// script's factor: a result must not cause another call.
    fn update(&mut self, job: &Job) -> bool {
        let is_same_spec = Arc::ptr_eq(&self.spec, &job.spec) || {
            let mut expected = JobSpec::clone(&self.spec);
            if let Some(factor) = self.by_script {
                expected.requests.site_factor = factor;
            }
            expected == *job.spec || self.spec == job.spec
        };
        let is_changed = !is_same_spec || self.state != state(job);
        if !Arc::ptr_eq(&self.spec, &job.spec) {
            self.spec = Arc::clone(&job.spec);
        }
        self.state = state(job);
        self.is_fatal &= !is_changed;
        is_changed
    }
}

fn state(job: &Job) -> (AttemptId, Hold, Limit) {
    (job.attempt, job.hold, job.time_limit)
}

/// The leader's record of the pending jobs, and of those that are due for a call.
#[derive(Default)]
pub struct FactorQueue {
    seen: BTreeMap<JobId, Seen>,
    /// New and changed jobs. They go first.
    urgent: BTreeSet<JobId>,
    /// The rest of the periodic round.
    round: BTreeSet<JobId>,
}

impl FactorQueue {
    /// The queue of a new leader. If a script is in force, all factors count as its results.
    pub fn inherit(cluster: &Cluster) -> Self {
        let mut queue = Self::default();
        if cluster.site_factor_script().is_some() {
            queue.scan(cluster);
            queue.round = std::mem::take(&mut queue.urgent);
            for seen in queue.seen.values_mut() {
                seen.by_script = Some(seen.spec.requests.site_factor);
            }
        }
        queue
    }

    /// Finds new and changed jobs, and forgets those that are no longer pending.
    pub fn scan(&mut self, cluster: &Cluster) {
        for job in cluster.pending() {
            let mut is_due = false;
            let seen = self.seen.entry(job.id).or_insert_with(|| {
                is_due = true;
                let spec = Arc::clone(&job.spec);
                Seen { spec, state: state(job), by_script: None, is_fatal: false }
            });
            if seen.update(job) || is_due {
                self.urgent.insert(job.id);
            }
        }
        if self.seen.len() > cluster.pending_count() {
            let pending: BTreeSet<JobId> = cluster.pending().map(|job| job.id).collect();
            self.seen.retain(|id, _| pending.contains(id));
            self.urgent.retain(|id| pending.contains(id));
        }
    }

    /// Makes all jobs due for a new script.
    pub fn restart(&mut self) {
        self.seen.values_mut().for_each(|seen| seen.is_fatal = false);
        self.round = self.seen.keys().copied().collect();
    }

    /// Begins a periodic round, unless the previous one is unfinished.
    pub fn begin_round(&mut self) {
        if self.round.is_empty() {
            let usable = self.seen.iter().filter(|(_, seen)| !seen.is_fatal);
            self.round = usable.map(|(id, _)| *id).collect();
        }
    }

    /// Whether no job is due.
    pub fn is_idle(&self) -> bool {
        self.urgent.is_empty() && self.round.is_empty()
    }

    /// The next jobs to call the script for. They stay due until [`Self::done`].
    pub fn next_batch(&mut self, view: &ViewContext<'_>) -> FactorBatch {
        let due = self.urgent.iter().chain(self.round.difference(&self.urgent));
        let mut jobs = Vec::new();
        for id in due.take(BATCH_JOBS_MAX).copied().collect::<Vec<_>>() {
            match view.cluster.job(id).filter(|job| job.base == JobBase::Pending) {
                Some(job) => jobs.push(job),
                None => self.done(id, None),
            }
        }
        FactorBatch::of(jobs.into_iter(), view)
    }

    /// Records that a job has had its call, and the factor that it got.
    pub fn done(&mut self, id: JobId, factor: Option<i32>) {
        self.urgent.remove(&id);
        self.round.remove(&id);
        if let Some(seen) = self.seen.get_mut(&id) {
            seen.by_script = factor.or(seen.by_script);
        }
    }

    /// Records that the script's process hung or died on a job.
    pub fn fatal(&mut self, id: JobId) {
        self.done(id, None);
        if let Some(seen) = self.seen.get_mut(&id) {
            seen.is_fatal = true;
        }
    }

    /// The changes that reset the factors that came from the script, in batches.
    pub fn resets(&self, cluster: &Cluster) -> Vec<Vec<(JobId, i32)>> {
        let is_set = |job: &&Job| {
            let by_script = self.seen.get(&job.id).and_then(|seen| seen.by_script);
            by_script.is_some_and(|factor| factor != 0 && factor == job.spec.requests.site_factor)
        };
        let all: Vec<_> = cluster.pending().filter(is_set).map(|job| (job.id, 0)).collect();
        all.chunks(BATCH_JOBS_MAX).map(<[_]>::to_vec).collect()
    }
}
