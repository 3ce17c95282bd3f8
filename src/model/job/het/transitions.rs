//! Submitting, starting, requeueing and ending the components of a hetjob together.

use std::collections::BTreeSet;

use flurm_base::{JobId, RequestKey};

use super::{COMPONENTS_MAX, Het};
use crate::cluster::Accepted;
use crate::cluster::apply::{Context, Events, Outcome};
use crate::job::lifecycle::Ending;
use crate::signals::SIGKILL;
use crate::{
    Actor, AllocClient, CLUSTER_VERSION_DETAILS, CLUSTER_VERSION_LIMITS, Chosen, Cluster, Errno,
    Event, Job, JobBase, JobSpec, JobSteps, Node, NodeName, Reason, Refusal, Reply, RequeueFlags,
    Start, StartRefusal, TaskAct,
};

/// State restored if a component fails to start.
struct Checkpoint {
    jobs: Vec<Job>,
    steps: Vec<(JobId, JobSteps)>,
    nodes: Vec<Node>,
    run_times: crate::run_times::RunTimes,
    submitted_requests: imbl::OrdMap<JobId, crate::shape::request::SubmittedRequest>,
    histories: imbl::OrdMap<JobId, crate::job::history::History>,
    node_details: imbl::OrdMap<NodeName, crate::node::details::NodeDetails>,
    events: usize,
}

impl Cluster {
    /// Looks up a hetjob component by offset.
    pub fn component(&self, leader: JobId, offset: u32) -> Option<&Job> {
        let het = self.jobs.get(&leader)?.het.as_ref()?;
        let member = het.members.get(usize::try_from(offset).ok()?)?;
        self.jobs.get(member).filter(|_| het.leader == leader)
    }

    /// All components of the job's hetjob, or just the job if it is not heterogeneous.
    pub fn components(&self, job: &Job) -> Vec<JobId> {
        job.het.as_ref().map_or_else(|| vec![job.id], |het| het.members.clone())
    }

    /// Whether the job or another of its components is CONFIGURING (`_het_job_ready`).
    pub fn is_configuring(&self, job: &Job) -> bool {
        let members = job.het.iter().flat_map(|het| &het.members);
        let mut all = members.filter_map(|id| self.jobs.get(id)).chain([job]);
        all.any(|job| job.flags.has(crate::JobFlags::CONFIGURING))
    }

    /// Whether a running job's time does not count yet, because it or another component is CONFIGURING.
    pub(crate) fn has_yet_to_begin(&self, job: &Job) -> bool {
        self.version() >= CLUSTER_VERSION_DETAILS
            && job.base == JobBase::Running
            && self.is_configuring(job)
    }

    /// Makes the time limits and warnings of all components count from the moment at which `id` has been
    /// configured (`_het_job_time_limit_incr`). The batch step may begin too.
    pub(crate) fn component_configured(&mut self, cx: &mut Context<'_>, id: JobId) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return;
        }
        self.change_job(cx.at, id, |job, _| job.warned = false);
        for member in self.components(&self.jobs[&id]) {
            if member != id && self.job(member).is_some_and(|job| job.base == JobBase::Running) {
                self.change_job(cx.at, member, |job, _| {
                    job.count_time_limit_from(cx.at);
                    job.warned = false;
                });
                cx.events.push(Event::JobChanged(member));
            }
        }
    }

    pub(crate) fn submit_het(
        &mut self,
        cx: &mut Context<'_>,
        key: Option<RequestKey>,
        by: Actor,
        specs: &[JobSpec],
        client: Option<&AllocClient>,
    ) -> Outcome {
        let at = cx.at;
        if let Some(earlier) = key.and_then(|key| self.requests.get(&key)) {
            return self.repeat_outcome(earlier);
        }
        if specs.is_empty() || specs.len() > COMPONENTS_MAX {
            let text = format!("a hetjob must have 1 to {COMPONENTS_MAX} components");
            return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
        }
        let more = u64::try_from(specs.len()).unwrap_or(u64::MAX);
        self.check_max_job_count(more)?;
        let mut settled = Vec::with_capacity(specs.len());
        for (offset, spec) in specs.iter().enumerate() {
            let component = self.resolve_component(at, spec);
            settled.push(component.map_err(|refusal| self.name_component(offset, refusal))?);
        }
        self.check_component_limits(settled.iter().map(|(spec, ..)| spec))?;
        // The leader's requeue setting applies to all components.
        let requeue = settled[0].0.requeue;
        settled.iter_mut().for_each(|(spec, ..)| spec.requeue = requeue);
        let members = self.next_job_ids(specs.len())?;
        if self.version() >= crate::CLUSTER_VERSION_ACCESS && self.enforces_limits() {
            // Each component counts against the submit limits of the next. Only `apply` sees the
            // submissions that have committed since the leader's decision.
            let mut trial = self.clone();
            for ((spec, partitions, _), id) in settled.iter().zip(&members) {
                trial.apply_limits(&mut spec.clone())?;
                let job = trial.new_job(at, *id, by, spec.clone(), partitions.clone());
                trial.add_job(at, job);
            }
        }
        let leader = members[0];
        for ((offset, (spec, partitions, depends)), id) in (0u32..).zip(settled).zip(&members) {
            let mut job = self.new_job(at, *id, by, spec, partitions);
            job.depends = depends.map(Box::new);
            job.het = Some(Box::new(Het { leader, offset, members: members.clone() }));
            self.add_job(at, job);
            cx.events.push(Event::JobSubmitted(*id));
        }
        let attempt = self.jobs[&leader].attempt;
        if let Some(key) = key {
            self.remember(key, Accepted { job: leader, attempt, at, rejection: None });
        }
        if let Some(client) = client {
            self.change_steps(at, leader, |steps| {
                steps.attempt = attempt;
                steps.client = Some(client.clone());
            });
        }
        members.iter().for_each(|id| self.evaluate_dependencies(cx, *id));
        Ok(Reply::Submitted { job: leader, attempt, repeated: false })
    }

    /// Allocates `count` distinct job IDs.
    pub(crate) fn next_job_ids(&mut self, count: usize) -> Result<Vec<JobId>, Refusal> {
        let mut ids = Vec::with_capacity(count);
        for _ in 0..count {
            ids.push(self.next_job_id()?);
        }
        let different: BTreeSet<&JobId> = ids.iter().collect();
        if different.len() < count {
            return Err(Refusal::new(Errno::ESLURM_MAX_JOB_COUNT, "not enough free job IDs"));
        }
        Ok(ids)
    }

    /// Applies an action to all components of a hetjob.
    pub(crate) fn act_on_het(
        &mut self,
        cx: &mut Context<'_>,
        by: Actor,
        leader: JobId,
        act: &TaskAct,
    ) -> Outcome {
        let job = self.find_job(leader)?;
        let Some(het) = job.het.as_ref().filter(|het| het.leader == leader) else {
            return Err(Refusal::from(Errno::ESLURM_NOT_HET_JOB_LEADER));
        };
        let members: Vec<JobId> =
            het.members.iter().copied().filter(|id| self.jobs.contains_key(id)).collect();
        match act {
            TaskAct::Update(changes) => {
                self.for_each(&members, |cluster, id| cluster.update_job(cx, id, by, changes))
            }
            TaskAct::Suspend { resume } => {
                self.for_each(&members, |cluster, id| cluster.suspend(cx, id, *resume))
            }
            // Cancelling the leader cancels all components.
            TaskAct::Kill { signal: SIGKILL, flags } if crate::job::control::is_whole(*flags) => {
                self.kill(cx, leader, by, SIGKILL, *flags)
            }
            TaskAct::Kill { signal, flags } => {
                // The reply has the last error, also that of an ended component (`het_job_signal`).
                let is_current = self.version() >= CLUSTER_VERSION_DETAILS;
                let counts =
                    |base: JobBase| base == JobBase::Running || is_current && base.is_terminal();
                let mut members = members;
                members.retain(|id| counts(self.jobs[id].base) || *id == leader);
                let kill = |id| self.kill(cx, id, by, *signal, *flags).err();
                let mut refusals = Vec::from_iter(members.into_iter().filter_map(kill)).into_iter();
                let refusal = if is_current { refusals.next_back() } else { refusals.next() };
                refusal.map_or(Ok(Reply::Done), Err)
            }
            TaskAct::Requeue(flags) => self.requeue_het(cx, leader, &members, *flags),
        }
    }

    /// Applies `act` to every member and returns the first refusal.
    fn for_each(
        &mut self,
        members: &[JobId],
        mut act: impl FnMut(&mut Self, JobId) -> Outcome,
    ) -> Outcome {
        let mut first = None;
        for id in members {
            if let Err(refusal) = act(self, *id) {
                first = first.or(Some(refusal));
            }
        }
        first.map_or(Ok(Reply::Done), Err)
    }

    fn requeue_het(
        &mut self,
        cx: &mut Context<'_>,
        leader: JobId,
        members: &[JobId],
        flags: RequeueFlags,
    ) -> Outcome {
        let whole = self.jobs[&leader].het.as_ref().map_or(0, |het| het.members.len());
        if members.len() < whole {
            return Err(Refusal::new(
                Errno::ESLURM_DISABLED,
                "a hetjob component was already purged",
            ));
        }
        let reply = self.requeue_job(cx, leader, flags)?;
        let again = self.jobs[&leader].base == JobBase::Pending;
        for id in members.iter().filter(|id| again && **id != leader) {
            self.requeue_component(cx, *id, Reason::Cleaning);
            if flags.hold || flags.special_exit {
                self.change_job(cx.at, *id, |job, _| {
                    crate::job::control::mark_requeue_hold(job, flags)
                });
            }
        }
        Ok(reply)
    }

    /// Requeues a component along with its leader.
    fn requeue_component(&mut self, cx: &mut Context<'_>, id: JobId, reason: Reason) {
        match self.jobs[&id].base {
            JobBase::Pending => {}
            JobBase::Running | JobBase::Suspended => self.requeue_attempt(cx, id, reason),
            _ => {
                if self.version() >= CLUSTER_VERSION_DETAILS && self.jobs[&id].is_finished() {
                    self.remember_tres(cx.at, id);
                }
                self.change_job(cx.at, id, |job, _| {
                    job.restarts = job.restarts.saturating_add(1);
                    job.base = JobBase::Pending;
                    job.reason = Reason::Cleaning;
                });
                self.complete_cleanup(cx, id);
                cx.events.push(Event::JobChanged(id));
            }
        }
    }

    /// Whether a job may be requeued automatically. A component follows its leader.
    pub(crate) fn may_requeue(&self, job: &Job) -> bool {
        let leader = job.het.as_ref().map_or(job.id, |het| het.leader);
        let leader = self.jobs.get(&leader).unwrap_or(job);
        leader.is_batch() && leader.spec.requeue == Some(true)
    }

    /// Propagates the end of a component's attempt. The leader ends all others; a component that
    /// was requeued or lost a node ends the leader.
    pub(crate) fn end_components(&mut self, cx: &mut Context<'_>, id: JobId) {
        let job = &self.jobs[&id];
        let Some(het) = job.het.clone() else { return };
        let base = job.base;
        if het.leader != id {
            let lost = matches!(base, JobBase::Pending | JobBase::NodeFail);
            let leads = self.jobs.get(&het.leader).is_some_and(runs);
            if lost && leads {
                flurm_base::sometimes!("a component was lost and took its whole job with it");
                self.end_like(cx, id, het.leader);
            }
            return;
        }
        for member in het.members.into_iter().filter(|member| *member != id) {
            let Some(other) = self.jobs.get(&member) else { continue };
            match (base, runs(other)) {
                (JobBase::Pending, _) => {
                    let Job { reason, ref run, .. } = self.jobs[&id];
                    if runs(other) && self.version() >= CLUSTER_VERSION_DETAILS {
                        let failed_node = run.failed_node.clone();
                        self.change_job(cx.at, member, |job, _| job.failed_node = failed_node);
                    }
                    self.requeue_component(cx, member, reason);
                }
                (_, true) => self.end_like(cx, id, member),
                (_, false) => {}
            }
        }
    }

    /// Ends the attempt of `id` in the same way as that of `like`.
    fn end_like(&mut self, cx: &mut Context<'_>, like: JobId, id: JobId) {
        let model = &self.jobs[&like];
        let (base, reason) = (model.base, model.reason);
        let (ended_by, failed_node) = (model.ended_by, model.failed_node.clone());
        let ending = self.ending_like(model);
        self.change_job(cx.at, id, |job, _| {
            job.ended_by = job.ended_by.or(ended_by);
            job.failed_node = failed_node;
        });
        match base {
            JobBase::Pending => self.requeue_attempt(cx, id, reason),
            _ => self.end_attempt(cx, id, ending),
        }
    }

    /// The ending that `job` passes on to other components. A cancelled job has a status only from
    /// its own prolog.
    fn ending_like(&self, job: &Job) -> Ending {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return crate::legacy::rules::ending_like(job);
        }
        Ending {
            base: job.base,
            cause: job.end_cause.unwrap_or(crate::EndCause::Killed),
            reason: job.reason,
            reason_text: job.reason_text.clone(),
            exit_status: if job.base == JobBase::Cancelled { 0 } else { job.exit_status },
        }
    }

    /// Cancels the other pending components once one is cancelled.
    pub(crate) fn cancel_components(&mut self, cx: &mut Context<'_>, id: JobId) {
        let job = &self.jobs[&id];
        let (base, ended_by) = (job.base, job.ended_by);
        let Some(het) = job.het.clone() else { return };
        for member in het.members {
            let waits = |job: &Job| job.base == JobBase::Pending;
            if self.jobs.get(&member).is_some_and(waits) {
                self.change_job(cx.at, member, |job, _| job.ended_by = ended_by);
                self.cancel_pending(cx, member, base);
            }
        }
    }

    /// The next step ID. Hetjob components share one sequence, because a step that spans several
    /// has a single ID.
    pub(crate) fn step_number_next(&self, job: &Job) -> u32 {
        let next = |id: &JobId| self.steps.get(id).map_or(0, |steps| steps.next);
        self.components(job).iter().map(next).max().unwrap_or(0)
    }

    /// Whether a finished job may be purged. It must have no mail or burst buffer outstanding; a
    /// component waits for the whole hetjob, and the record with an array's ID goes last
    /// (`_test_job_array_purged`).
    pub(crate) fn may_purge(&self, id: JobId) -> bool {
        if self.index.mailing.contains(&id)
            || self.index.bursting.contains(&id)
            || self.awaits_origin(id)
        {
            return false;
        }
        if self.jobs.get(&id).is_some_and(|job| self.has_deferred_dependents(job)) {
            return false;
        }
        if self.index.arrays.get(&id).is_some_and(|array| array.records.len() > 1) {
            return false;
        }
        let Some(het) = self.jobs.get(&id).and_then(|job| job.het.as_ref()) else { return true };
        het.members.iter().filter_map(|id| self.jobs.get(id)).all(Job::is_finished)
    }

    /// Number of leading `starts` that belong to the same job or hetjob.
    pub(crate) fn starts_together(&self, starts: &[Start]) -> usize {
        let leader = |start: &Start| {
            let het = self.jobs.get(&start.job).and_then(|job| job.het.as_ref());
            het.map(|het| het.leader)
        };
        let Some(first) = starts.first().and_then(leader) else { return 1.min(starts.len()) };
        starts.iter().take_while(|start| leader(start) == Some(first)).count()
    }

    /// Starts all components of a job, or none.
    pub(crate) fn start_all(
        &mut self,
        cx: &mut Context<'_>,
        starts: &[Start],
        selected: &[Vec<Chosen>],
    ) -> Result<(), (JobId, StartRefusal)> {
        let first = starts[0].job;
        let known = self.jobs.get(&first).ok_or((first, StartRefusal::NotPending))?;
        let whole: BTreeSet<JobId> = self.components(known).into_iter().collect();
        let given: BTreeSet<JobId> = starts.iter().map(|start| start.job).collect();
        let apart = flurm_base::planted::is("model_starts_components_apart");
        if !apart && (whole != given || starts.len() != whole.len()) {
            return Err((first, StartRefusal::NotPending));
        }
        // Components must not share nodes.
        let places = starts.iter().flat_map(|start| start.placements.iter().map(|part| &part.node));
        let names: BTreeSet<&NodeName> = places.clone().collect();
        if names.len() < places.count() {
            return Err((first, StartRefusal::Node));
        }
        let before = self.checkpoint(starts, cx.events);
        for (nth, start) in starts.iter().enumerate() {
            let selected = selected.get(nth).map_or(&[][..], Vec::as_slice);
            if let Err(refusal) = self.check_start(cx.at, start, selected) {
                self.roll_back(cx, before);
                return Err((start.job, refusal));
            }
            self.start(cx, start, selected);
        }
        Ok(())
    }

    fn checkpoint(&self, starts: &[Start], events: &Events) -> Checkpoint {
        let jobs = starts.iter().filter_map(|start| self.jobs.get(&start.job).cloned());
        let names: BTreeSet<_> =
            starts.iter().flat_map(|start| &start.placements).map(|part| &part.node).collect();
        let nodes = names.into_iter().filter_map(|name| self.nodes.get(name).cloned());
        let steps = starts
            .iter()
            .filter_map(|start| Some(start.job).zip(self.steps.get(&start.job).cloned()));
        Checkpoint {
            jobs: jobs.collect(),
            nodes: nodes.collect(),
            steps: steps.collect(),
            run_times: self.run_times.clone(),
            submitted_requests: self.submitted_requests.clone(),
            histories: self.job_histories.clone(),
            node_details: self.node_details.clone(),
            events: events.len(),
        }
    }

    fn roll_back(&mut self, cx: &mut Context<'_>, before: Checkpoint) {
        let at = cx.at;
        flurm_base::sometimes!("a start of several components was taken back");
        for saved in before.jobs {
            self.layer_charges.remove(&saved.id);
            self.change_job(at, saved.id, |job, _| *job = saved);
        }
        for (id, saved) in before.steps {
            self.change_steps(at, id, |steps| *steps = saved);
        }
        for saved in before.nodes {
            let name = saved.conf.name.clone();
            self.change_node(cx, &name, |node| *node = saved);
        }
        if self.version() >= CLUSTER_VERSION_DETAILS {
            self.run_times = before.run_times;
            self.job_histories = before.histories;
            self.node_details = before.node_details;
            self.submitted_requests = before.submitted_requests;
        }
        cx.events.truncate(before.events);
    }
}

fn runs(job: &Job) -> bool {
    matches!(job.base, JobBase::Running | JobBase::Suspended)
}

impl Cluster {
    /// Names the component in a refusal, except in that of a limit, whose name tools match.
    fn name_component(&self, offset: usize, mut refusal: Refusal) -> Refusal {
        if self.version() < CLUSTER_VERSION_LIMITS
            || refusal.errno != Errno::ESLURM_ACCOUNTING_POLICY
        {
            let text = if refusal.text.is_empty() { "refused" } else { refusal.text.as_str() };
            refusal.text = format!("component {offset}: {text}");
        }
        refusal
    }
}
