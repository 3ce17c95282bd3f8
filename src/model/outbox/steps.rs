//! Records of steps. The batch and extern steps exist only here; the others follow [`crate::Step`].

use flurm_base::slurm::signal::SIG_OOM;
use flurm_base::slurm::{BATCH_STEP, EXTERN_STEP};
use flurm_base::{AttemptId, BitSet, JobId, Time};
use serde::{Deserialize, Serialize};

use super::jobs::{TEXT_BYTES_MAX, cut};
use super::reported::lost_only_node;
use super::tracker::counts;
use crate::job::launch_failure::ERRNO_PROLOG_FAILED;
use crate::{
    Amounts, BatchEnd, CLUSTER_VERSION_DETAILS, Cluster, Command, GresHeld, JobBase, JobKey,
    Launch, NodeAllocation, Operation, Record, StepEnd, StepStart, StepUsage, TresCounts,
    prolog_flags,
};

/// `AccountingStorageEnforce=nosteps`.
const NO_STEPS: u16 = 1 << 6;
/// slurm.h, `NO_VAL`: the status of a step that has not reported one.
const NO_STATUS: u32 = 0xffff_fffe;

/// A step whose start was recorded and whose end was not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenStep {
    key: JobKey,
    start: Time,
    tasks: u32,
    nodes: u32,
    /// Indexes of the nodes whose usage is in `usage`.
    reported: BitSet,
    usage: Option<Box<StepUsage>>,
    /// Whether it reached its own time limit.
    timed_out: bool,
    /// The UID that last sent it SIGKILL.
    #[serde(deserialize_with = "crate::codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<27, _>")]
    killed_by: Option<u32>,
}

/// The TRES of a step from its CPUs, memory and GRES on each node.
fn step_tres<'a>(parts: impl Iterator<Item = (u32, u64, &'a [GresHeld])>) -> TresCounts {
    let mut all = Amounts::default();
    for (cpus, memory_mb, gres) in parts {
        all.cpus += u64::from(cpus);
        all.memory_mb = all.memory_mb.saturating_add(memory_mb);
        all.nodes += 1;
        for held in gres {
            let typed = held.kind.as_ref().map(|kind| format!("gres/{}:{kind}", held.name));
            for name in typed.into_iter().chain([format!("gres/{}", held.name)]) {
                let sum = all.others.entry(name.to_lowercase()).or_default();
                *sum = sum.saturating_add(held.count);
            }
        }
    }
    counts(&all)
}

impl Cluster {
    fn records_steps(&self) -> bool {
        self.has_storage() && self.settings.accounting.enforce & NO_STEPS == 0
    }

    /// Assigns the open steps of a job to its record `key`.
    pub(crate) fn move_open_steps(&mut self, key: JobKey) {
        let tracked = self.tracker.jobs.get_mut(&key.job).into_iter();
        tracked.flat_map(|job| job.steps.values_mut()).for_each(|step| step.key = key);
    }

    fn open_step(&mut self, mut start: StepStart) {
        // Unlike a job, a step lists its memory even if that is not allocated.
        let lacks_memory = start.allocated.iter().all(|(name, _)| name != "mem");
        if lacks_memory && start.step != EXTERN_STEP && self.reports_as_slurmctld() {
            start.allocated.push(("mem".into(), 0));
        }
        let nodes = u32::try_from(start.nodes.len()).unwrap_or(u32::MAX);
        let (key, tasks, reported) = (start.key, start.tasks, BitSet::new());
        let open = OpenStep {
            key,
            start: start.start,
            tasks,
            nodes,
            reported,
            usage: None,
            timed_out: false,
            killed_by: None,
        };
        let tracked = self.tracker.jobs.get_mut(&key.job).expect("the job is tracked");
        tracked.steps.insert(start.step, open);
        let frequency = self.step_details(key.job, start.step).map(|details| details.cpu_freq);
        let frequency = frequency.filter(|_| self.reports_as_slurmctld()).unwrap_or_default();
        let record = Record::StepStart(Box::new(start), frequency);
        self.record_of_job(record);
    }

    /// Opens the batch and extern steps of a job that has started, and closes the steps that are
    /// left once its nodes are free.
    pub(super) fn record_own_steps(&mut self, at: Time, id: JobId) {
        if self.has_abandoned_batch_step(id) {
            self.close_step(at, id, BATCH_STEP, Some(JobBase::Cancelled), NO_STATUS);
        }
        let (job, tracked) = (&self.jobs[&id], &self.tracker.jobs[&id]);
        let (Some(allocation), Some(start)) = (job.allocation.as_deref(), job.start) else {
            return;
        };
        if !allocation.is_open() && !self.awaits_controller_epilog(job) {
            return self.close_steps(at, id);
        }
        let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
        if tracked.launched || !runs || self.awaits_configuration(job) || !self.records_steps() {
            return;
        }
        let own = |step, name: &str, shares: &[&NodeAllocation], allocated| StepStart {
            key: tracked.key,
            step,
            name: name.to_owned(),
            start,
            nodes: self.indexed(shares.iter().map(|share| &share.node)),
            tasks: u32::try_from(shares.len()).unwrap_or(u32::MAX),
            distribution: 0,
            time_limit: None,
            allocated,
            submit_line: None,
            container: job.spec.requests.container.as_deref().map(|it| cut(it, TEXT_BYTES_MAX)),
            work_dir: None,
            streams: Default::default(),
        };
        let host = allocation.share(allocation.batch_host()).filter(|_| job.launch != Launch::None);
        let batch = host.map(|host| {
            let tres = step_tres([(host.cpus, host.memory_mb, &host.gres[..])].into_iter());
            own(BATCH_STEP, "batch", &[host], tres)
        });
        let contained = self.settings.programs.has(prolog_flags::CONTAIN).then(|| {
            let shares: Vec<&NodeAllocation> = allocation.shares.iter().collect();
            own(EXTERN_STEP, "extern", &shares, self.allocated(job))
        });
        self.tracker.jobs.get_mut(&id).expect("looked up above").launched = true;
        batch.into_iter().chain(contained).for_each(|start| self.open_step(start));
    }

    /// Whether a job has no steps yet. A hetjob's script waits for all components.
    fn awaits_configuration(&self, job: &crate::Job) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS || !job.is_batch() {
            return job.flags.has(crate::JobFlags::CONFIGURING);
        }
        self.is_configuring(job)
    }

    /// Records the start of a step unless that has been done.
    pub(super) fn record_step_start(&mut self, id: JobId, number: u32) {
        let tracked = self.tracker.jobs.get(&id).filter(|job| !job.steps.contains_key(&number));
        let (Some(tracked), Some(step), Some(job)) = (tracked, self.step(id, number), self.job(id))
        else {
            return;
        };
        if !self.records_steps() {
            return;
        }
        let text = |text: &Option<String>| text.as_deref().map(|text| cut(text, TEXT_BYTES_MAX));
        let memory = |part: &crate::StepPart| match (part.memory_mb, &job.allocation) {
            (0, Some(all)) => all.share(&part.node).map_or(0, |share| share.memory_mb),
            (own, _) => own,
        };
        let spec = &step.spec;
        let name = match step.is_interactive() {
            true => "interactive",
            false if spec.name.is_empty() => &job.spec.name,
            false => &spec.name,
        };
        let start = StepStart {
            key: tracked.key,
            step: number,
            name: cut(name, TEXT_BYTES_MAX),
            start: step.start,
            nodes: self.indexed(step.parts.iter().map(|part| &part.node)),
            tasks: step.parts.iter().map(|part| part.tasks.len() as u32).sum(),
            distribution: spec.effective_distribution(),
            time_limit: spec.time_limit,
            allocated: step_tres(
                step.parts.iter().map(|part| (part.cpus, memory(part), &part.gres[..])),
            ),
            submit_line: text(&spec.submit_line),
            container: text(&spec.container),
            work_dir: text(&spec.work_dir),
            streams: spec.std_streams.each_ref().map(text),
        };
        self.open_step(start);
    }

    /// Records a queued step. As in Slurm, it has no start time, and all nodes of its job.
    pub(crate) fn record_queued_step(&mut self, id: JobId, step: u32, spec: &crate::StepSpec) {
        let Some(tracked) = self.tracker.jobs.get(&id).filter(|_| self.records_steps()) else {
            return;
        };
        let shares = || self.jobs[&id].allocation.iter().flat_map(|all| &all.shares);
        let text = |text: &Option<String>| text.as_deref().map(|text| cut(text, TEXT_BYTES_MAX));
        let start = StepStart {
            key: tracked.key,
            step,
            name: cut(&spec.name, TEXT_BYTES_MAX),
            start: Time::EPOCH,
            nodes: self.indexed(shares().map(|share| &share.node)),
            tasks: spec.tasks,
            distribution: 0,
            time_limit: spec.time_limit,
            allocated: Vec::new(),
            submit_line: text(&spec.submit_line),
            container: None,
            work_dir: text(&spec.work_dir),
            streams: spec.std_streams.each_ref().map(text),
        };
        self.record_of_job(Record::StepStart(Box::new(start), [None; 3]));
    }

    /// Records the end of a step that was still queued.
    pub(crate) fn record_cancelled_step(&mut self, at: Time, id: JobId, step: u32) {
        let Some(tracked) = self.tracker.jobs.get(&id).filter(|_| self.records_steps()) else {
            return;
        };
        self.record_of_job(Record::StepEnd(Box::new(StepEnd {
            key: tracked.key,
            step,
            start: at,
            end: at,
            tasks: 0,
            state: Some(JobBase::Cancelled.number()),
            status: 0,
            usage: None,
            job_allocated: Vec::new(),
        })));
    }

    /// Takes the usage from a node's report, before the report is applied. A repeated report counts
    /// once.
    pub(crate) fn record_report(&mut self, report: &Command) {
        match &report.operation {
            Operation::BatchComplete { end, usage } if self.reports_batch_step(end) => {
                let usage = usage.as_deref();
                if self.job(end.job).is_some_and(|it| it.attempt == end.attempt && it.end.is_none())
                    && let Some(seen) =
                        self.tracker.jobs.get_mut(&end.job).and_then(|it| it.seen.as_mut())
                {
                    seen.has_exited = true;
                }
                let is_whole = self.add_usage(end.job, end.attempt, BATCH_STEP, (0, 0), usage);
                let status = if end.out_of_memory { SIG_OOM } else { end.status };
                if is_whole {
                    self.record_step_end(report.at, end.job, BATCH_STEP, status);
                }
            }
            Operation::StepPartEnded { job, attempt, step, range, usage, .. } => {
                let is_whole = self.add_usage(*job, *attempt, *step, *range, usage.as_deref());
                if is_whole && *step == EXTERN_STEP {
                    self.record_step_end(report.at, *job, EXTERN_STEP, 0);
                }
            }
            _ => {}
        }
    }

    /// Whether a report ends the batch step. One whose prolog has failed ends with its job, as CANCELLED.
    fn reports_batch_step(&self, end: &BatchEnd) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return !end.node_restarted;
        }
        !end.node_restarted && end.errno != ERRNO_PROLOG_FAILED
    }

    /// Returns whether all nodes of the step have now reported.
    fn add_usage(
        &mut self,
        id: JobId,
        attempt: AttemptId,
        step: u32,
        (first, last): (u32, u32),
        usage: Option<&StepUsage>,
    ) -> bool {
        let tracked = self.tracker.jobs.get_mut(&id).filter(|job| job.attempt == attempt);
        let Some(open) = tracked.and_then(|job| job.steps.get_mut(&step)) else { return false };
        if first > last || last >= open.nodes || open.reported.contains(first as usize) {
            return false;
        }
        for node in first..=last {
            open.reported.insert(node as usize);
        }
        if let Some(usage) = usage {
            open.usage.get_or_insert_default().merge(usage);
        }
        open.reported.len() == open.nodes as usize
    }

    pub(crate) fn record_step_timeout(&mut self, id: JobId, step: u32) {
        if let Some(open) = self.tracker.jobs.get_mut(&id).and_then(|job| job.steps.get_mut(&step))
        {
            open.timed_out = true;
        }
    }

    pub(crate) fn record_step_killer(&mut self, id: JobId, step: u32, uid: u32) {
        if let Some(open) = self.tracker.jobs.get_mut(&id).and_then(|job| job.steps.get_mut(&step))
        {
            open.killed_by = Some(uid);
        }
    }

    pub(crate) fn record_step_end(&mut self, at: Time, id: JobId, step: u32, status: u32) {
        let open = self.tracker.jobs.get(&id).and_then(|job| job.steps.get(&step));
        // A step on several nodes has the status that the others report.
        let is_lost = step != EXTERN_STEP && open.is_some_and(|open| open.nodes == 1);
        let lacks_report = open.is_some_and(|open| open.reported.len() < open.nodes as usize);
        let is_unreported = status == 0 && lacks_report && self.leaves_steps_unreported(id);
        let lost = self.lost_at(id).filter(|_| is_lost);
        let lost = lost.map(|_| self.unreported_end(at, &self.jobs[&id]));
        match lost.or(is_unreported.then_some(at)) {
            Some(at) => self.close_step(at, id, step, Some(JobBase::Cancelled), NO_STATUS),
            None => self.close_step(at, id, step, None, status),
        }
    }

    /// Whether slurmctld has ended the batch step of a job on a failed node.
    fn has_abandoned_batch_step(&self, id: JobId) -> bool {
        let job = &self.jobs[&id];
        // The node of another component may have failed instead.
        let is_own = self.version() < CLUSTER_VERSION_DETAILS
            || job.het.is_none()
            || job.failed_node.as_ref() == crate::job::lifecycle::batch_host(job);
        self.reports_as_slurmctld()
            && lost_only_node(job)
            && is_own
            && !self.awaits_controller_epilog(job)
            && !self.is_forced_off(job)
    }

    /// Whether a job has ended for `POWER_DOWN_FORCE` on a node that is not DOWN, and so still reports.
    fn is_forced_off(&self, job: &crate::Job) -> bool {
        let node = job.failed_node.as_ref().and_then(|name| self.node(name));
        self.version() >= CLUSTER_VERSION_DETAILS
            && node.is_some_and(|it| it.flags.has(crate::NodeFlags::POWER_DOWN) && !it.is_down())
    }

    /// Whether `EpilogSlurmctld` delays the end of the steps that no node has reported.
    fn awaits_controller_epilog(&self, job: &crate::Job) -> bool {
        job.programs.epilog.is_some() && self.version() >= CLUSTER_VERSION_DETAILS
    }

    /// When the job lost a node, if the rest of its cleanup is over. slurmctld ends the steps without
    /// that node's reports.
    pub(crate) fn lost_at(&self, id: JobId) -> Option<Time> {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return None;
        }
        let job = self.job(id).filter(|job| job.reason == crate::Reason::NodeDown)?;
        let is_awaited = job.programs.epilog.is_some() || self.is_forced_off(job);
        let failed = job.failed_node.as_ref().filter(|_| !is_awaited)?;
        let allocation = job.allocation.as_ref()?;
        // The node of another component may have failed instead.
        allocation.share(failed)?;
        job.end.filter(|_| allocation.all().all(|share| !share.is_open() || share.node == *failed))
    }

    /// When a step ends that no node has reported: at the cleanup, which does not wait for a failed node.
    fn unreported_end(&self, at: Time, job: &crate::Job) -> Time {
        let is_older = self.version() < CLUSTER_VERSION_DETAILS;
        let has_failed = job.failed_node.is_some() && !job.has_ended_suspended();
        job.end.filter(|_| is_older || has_failed).unwrap_or(at)
    }

    /// Whether the batch step of a job has been recorded as started, and not yet as ended.
    pub fn has_open_batch_step(&self, id: JobId) -> bool {
        self.tracker.jobs.get(&id).is_some_and(|job| job.steps.contains_key(&BATCH_STEP))
    }

    /// The status of a step that ends without a report.
    fn unreported_status(&self) -> u32 {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return 0;
        }
        NO_STATUS
    }

    fn close_step(&mut self, at: Time, id: JobId, step: u32, state: Option<JobBase>, status: u32) {
        let Some(tracked) = self.tracker.jobs.get_mut(&id) else { return };
        let Some(OpenStep { key, start, tasks, usage, timed_out, killed_by, .. }) =
            tracked.steps.remove(&step)
        else {
            return;
        };
        // The batch and extern steps span the others, so their energy includes that of the others.
        let energy = usage.as_ref().map_or(0, |usage| usage.energy);
        tracked.energy = match step {
            BATCH_STEP | EXTERN_STEP => tracked.energy.max(energy),
            _ => tracked.energy.saturating_add(energy),
        };
        let is_current = tracked.key == key;
        // slurmctld also sends the TRES of a job that has lost a node. The storage then takes the status
        // of the batch step for `DerivedExitCode` too.
        let has_lost_node =
            self.version() >= CLUSTER_VERSION_DETAILS && self.jobs[&id].details().has_lost_node;
        let job_allocated = if (energy > 0 || has_lost_node) && is_current {
            self.allocated(&self.jobs[&id])
        } else {
            Vec::new()
        };
        let state = timed_out.then_some(JobBase::Timeout).or(state);
        let (end, state) = (at.max(start), state.map(JobBase::number));
        let end = StepEnd { key, step, start, end, tasks, state, status, usage, job_allocated };
        let before = self.tracker.accounting.last();
        self.record_of_job(Record::StepEnd(Box::new(end)));
        if let Some(uid) = killed_by.filter(|_| self.tracker.accounting.last() > before) {
            self.tracker.accounting.set_last_killer(uid);
        }
    }

    /// Closes the steps that no node has reported.
    pub(super) fn close_steps(&mut self, at: Time, id: JobId) {
        let at = self.unreported_end(at, &self.jobs[&id]);
        for step in self.tracker.jobs[&id].steps.keys().copied().collect::<Vec<_>>() {
            let (state, status) = match step {
                EXTERN_STEP => (JobBase::Completed, 0),
                _ => (JobBase::Cancelled, self.unreported_status()),
            };
            self.close_step(at, id, step, Some(state), status);
        }
    }
}
