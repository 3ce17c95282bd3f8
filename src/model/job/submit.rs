//! Job submission: defaults, validation, job ID assignment and queueing.

use std::sync::Arc;

use flurm_base::{JobId, RequestKey, Span, Time};

use crate::cluster::Accepted;
use crate::cluster::apply::{Context, Outcome, PRIORITY_MAX};
use crate::federation::membership::{LOCAL_ID_MAX, job_ids_of};
use crate::shape::request::{self, flags::SPREAD_JOB};
use crate::{
    Actor, CLUSTER_VERSION_LIMITS, CLUSTER_VERSION_SHAPES, Cluster, EnforcePartLimits, Errno,
    Event, Hold, Job, JobArray, JobBase, JobFlags, JobRun, JobSpec, Limit, NodeName, Partition,
    PartitionName, Reason, Refusal, Reply, job_spec, legacy,
};

/// Maximum request keys kept for deduplication; the oldest are evicted first.
pub(crate) const REQUESTS_MAX: usize = 100_000;
/// A flood of submissions evicts no key that is younger than this.
const REQUEST_AGE_MIN: Span = Span::secs(30);
/// Limit on the keys including those young ones. Reaching it takes 33,000 accepted jobs a second.
const RECENT_REQUESTS_MAX: usize = 1_000_000;
/// Number of keys that one submission evicts.
const EVICTIONS_MAX: usize = 16;
/// How long a request key is remembered: no client retries longer.
pub(crate) const REQUEST_AGE_MAX: Span = Span::secs(3_600);

impl JobSpec {
    /// Tells a memory size that the job requests from a default that it gets later.
    pub(crate) fn note_own_memory(&mut self) {
        if self.size.memory.is_some() {
            self.requests.bitflags |= crate::MEMORY_SET;
        }
    }
}

impl Cluster {
    /// Submits a job that may name the clusters of the federation that may run it.
    pub(crate) fn submit(
        &mut self,
        cx: &mut Context<'_>,
        key: Option<RequestKey>,
        by: Actor,
        spec: &JobSpec,
        clusters: Option<&str>,
    ) -> Outcome {
        let at = cx.at;
        let repeats = !flurm_base::planted::is("model_forgets_request_keys");
        if let Some(earlier) = key.and_then(|key| self.requests.get(&key)).filter(|_| repeats) {
            flurm_base::sometimes!("a submission was repeated and answered with the same job");
            return self.repeat_outcome(earlier);
        }
        self.check_job_count(spec)?;
        let origin = self.federate(spec, clusters)?;
        let partitions = self.partitions_for(spec)?;
        let spec = self.resolve_spec(at, spec, &partitions)?;
        let depends = self.dependencies_of(&spec)?;
        let id = self.next_job_id()?;
        let mut job = self.new_job(at, id, by, spec, partitions);
        job.depends = depends.map(Box::new);
        let attempt = job.attempt;
        self.set_first_priority(at, &mut job);
        self.add_job(at, job);
        origin.into_iter().for_each(|origin| self.add_origin(id, origin));
        cx.events.push(Event::JobSubmitted(id));
        if let Some(refusal) = self.jobs[&id].spec.rejection() {
            self.reject_job(cx, id);
            if let Some(key) = key
                && !flurm_base::planted::is("model_forgets_rejections")
            {
                let rejection = Some(refusal.errno);
                self.remember(key, Accepted { job: id, attempt, at, rejection });
            }
            return Err(refusal);
        }
        self.evaluate_dependencies(cx, id);
        self.update_eligibility(at, id);
        if self.jobs[&id].burst.is_some() {
            self.split_all_tasks(cx, id);
        }
        if let Some(key) = key.filter(|_| repeats) {
            self.remember(key, Accepted { job: id, attempt, at, rejection: None });
        }
        Ok(Reply::Submitted { job: id, attempt, repeated: false })
    }

    /// Dry run of [`crate::Operation::Submit`]: returns the spec with defaults resolved.
    ///
    /// # Errors
    /// The refusal that the submission would get.
    pub fn would_accept(&self, at: Time, spec: &JobSpec) -> Result<JobSpec, Refusal> {
        self.check_job_count(spec)?;
        let partitions = self.partitions_for(spec)?;
        let spec = self.resolve_spec(at, spec, &partitions)?;
        self.dependencies_of(&spec)?;
        Ok(spec)
    }

    /// Validates a hetjob component and returns its resolved spec, partitions and dependencies.
    pub(crate) fn resolve_component(
        &self,
        at: Time,
        spec: &JobSpec,
    ) -> Result<(JobSpec, Vec<PartitionName>, Option<crate::Dependencies>), Refusal> {
        if spec.array.is_some() {
            return Err(Refusal::from(Errno::ESLURM_INVALID_ARRAY));
        }
        if let Some(federation) = self.federation() {
            federation.check_accepts_jobs()?;
            let constraint = spec.requests.cluster_features.as_deref();
            self.check_runs_here(federation.viable(None, constraint)?)?;
        }
        let partitions = self.partitions_for(spec)?;
        let spec = self.resolve_spec(at, spec, &partitions)?;
        let depends = self.dependencies_of(&spec)?;
        Ok((spec, partitions, depends))
    }

    fn dependencies_of(&self, spec: &JobSpec) -> Result<Option<crate::Dependencies>, Refusal> {
        let text = spec.requests.dependency.as_deref().unwrap_or("");
        self.read_dependencies(None, spec.client_release, text)
    }

    fn check_job_count(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let tasks = spec.array.as_ref().map_or(1, |array| u64::from(array.tasks.count()));
        self.check_max_job_count(tasks)
    }

    /// Checks that `more` additional jobs stay within `MaxJobCount`.
    pub(crate) fn check_max_job_count(&self, more: u64) -> Result<(), Refusal> {
        let most = u64::from(self.settings.job_count_max);
        if self.index.jobs_with_tasks.saturating_add(more) > most {
            let text =
                format!("job count would exceed MaxJobCount ({})", self.settings.job_count_max);
            return Err(Refusal::new(Errno::ESLURM_MAX_JOB_COUNT, text));
        }
        Ok(())
    }

    pub(crate) fn new_job(
        &mut self,
        at: Time,
        id: JobId,
        by: Actor,
        spec: JobSpec,
        partitions: Vec<PartitionName>,
    ) -> Job {
        let held = spec.priority == Some(0);
        let fixed = spec.priority.filter(|priority| by.privileged && *priority > 0);
        let priority = match fixed {
            Some(priority) => priority.min(PRIORITY_MAX),
            None if held => 0,
            None => self.next_priority(spec.nice),
        };
        let waits = spec.begin.is_some_and(|begin| begin > at);
        let eligible = (!held).then(|| spec.begin.map_or(at, |begin| begin.max(at)));
        let free = if waits { Reason::BeginTime } else { Reason::None };
        let reason = if held { Reason::HeldUser } else { free };
        let burst = self.burst_for(at, &spec).map(Box::new);
        Job {
            id,
            attempt: self.next_attempt(at),
            base: JobBase::Pending,
            flags: JobFlags::default(),
            reason,
            reason_text: Box::default(),
            priority,
            priority_fixed: fixed.is_some(),
            hold: if held { Hold::User } else { Hold::None },
            partition: partitions[0].clone(),
            partitions: partitions.into(),
            time_limit: self.pending_time_limit(&spec),
            submit: at,
            eligible,
            accrue: eligible.filter(|_| !waits),
            last_sched: None,
            depends: None,
            run: JobRun::share(JobRun { burst, ..JobRun::default() }),
            array: spec.array.as_ref().map(|array| Box::new(JobArray::new(id, array))),
            spec: Arc::new(spec),
        }
    }

    /// The partitions a submission names, or the default one. Never empty.
    fn partitions_for(&self, spec: &JobSpec) -> Result<Vec<PartitionName>, Refusal> {
        if spec.partitions.is_empty() {
            let default = self.partition_default();
            let default =
                default.ok_or_else(|| Refusal::from(Errno::ESLURM_DEFAULT_PARTITION_NOT_SET))?;
            return Ok(vec![self.open_partition(&default.conf.name)]);
        }
        let names = self.known_partitions(&spec.partitions)?;
        let names: Vec<PartitionName> =
            names.iter().map(|name| self.open_partition(name)).collect();
        self.known_partitions(&names)
    }

    /// The partition `name` or, if it accepts no jobs, its first `Alternate` that does
    /// (`_alt_part_test`).
    fn open_partition(&self, name: &PartitionName) -> PartitionName {
        let mut next = Some(name);
        for _ in 0..self.partitions.len() {
            let Some(partition) = next.and_then(|name| self.partitions.get(name)) else { break };
            if partition.conf.state.takes() {
                return partition.conf.name.clone();
            }
            next = partition.conf.alternate.as_ref();
        }
        name.clone()
    }

    /// Validates and deduplicates a partition list.
    ///
    /// # Errors
    /// If the list is empty or names an unknown partition.
    pub fn known_partitions(
        &self,
        wanted: &[PartitionName],
    ) -> Result<Vec<PartitionName>, Refusal> {
        let mut names: Vec<PartitionName> = Vec::with_capacity(wanted.len());
        for name in wanted {
            if !self.partitions.contains_key(name) {
                let text = format!("invalid partition specified: {name}");
                return Err(Refusal::new(Errno::ESLURM_INVALID_PARTITION_NAME, text));
            }
            if !names.contains(name) {
                names.push(name.clone());
            }
        }
        if names.is_empty() {
            return Err(Refusal::from(Errno::ESLURM_INVALID_PARTITION_NAME));
        }
        Ok(names)
    }

    /// Fills in defaults and validates the result, in the order of `_job_create`.
    fn resolve_spec(
        &self,
        at: Time,
        spec: &JobSpec,
        names: &[PartitionName],
    ) -> Result<JobSpec, Refusal> {
        let mut spec = spec.clone();
        let partitions: Vec<&Partition> = names.iter().map(|name| &self.partitions[name]).collect();
        self.check_submittable(&spec, &partitions)?;
        spec.partitions = names.to_vec();
        self.resolve_association(&mut spec, names, false)?;
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::resolve_spec(self, at, spec, &partitions);
        }
        let first = &partitions[0].conf;
        // The leader has checked the sender.
        self.check_partitions(&spec, 0)?;
        spec.requeue = Some(spec.requeue.unwrap_or(self.settings.requeue_default));
        spec.time_limit = spec.time_limit.or(first.time_default);
        self.apply_site_rules(&mut spec, &partitions);
        spec.note_own_memory();
        spec.size.memory = spec.size.memory.or(self.default_memory(first));
        self.check_array(&spec)?;
        check_times(at, &spec)?;
        self.check_partition_memory(&spec)?;
        self.check_licenses(&spec)?;
        self.apply_limits(&mut spec)?;
        check_shape(&spec)?;
        self.resolve_wckey(&mut spec)?;
        self.resolve_mcs_label(&mut spec)?;
        self.check_reservation(&spec)
            .map_err(|refusal| self.dependencies_of(&spec).err().unwrap_or(refusal))?;
        if spec.rejection().is_none() {
            self.check_defaults(&spec)?;
        }
        Ok(spec)
    }

    /// Validates the association, QOS and partitions of a job that `sender` submits. Returns the
    /// request with those resolved.
    ///
    /// # Errors
    /// The refusal of the first of them that does not admit the job.
    pub fn check_admission(&self, spec: &JobSpec, sender: u32) -> Result<JobSpec, Refusal> {
        let names = self.partitions_for(spec)?;
        let partitions: Vec<&Partition> = names.iter().map(|name| &self.partitions[name]).collect();
        self.check_submittable(spec, &partitions)?;
        let mut spec = job_spec! { partitions: names.clone(), ..spec.clone() };
        self.resolve_association(&mut spec, &names, false)?;
        self.check_partitions(&spec, sender)?;
        Ok(spec)
    }

    pub(crate) fn apply_site_rules(&self, spec: &mut JobSpec, partitions: &[&Partition]) {
        spec.size.nodes_min = spec.size.nodes_min.max(1);
        spec.size.cpus_min = spec.size.cpus_min.max(1);
        spec.size.core_spec = spec.size.core_spec.filter(|_| self.settings.core_spec_by_jobs);
        let exempt = self.exemptions(spec);
        let least =
            partitions.iter().map(|partition| exempt.nodes_min(&partition.conf)).min().unwrap_or(0);
        let most = spec.size.nodes_max.unwrap_or(u32::MAX);
        if spec.size.nodes_min < least && least <= most {
            spec.size.nodes_min = least;
        }
    }

    /// Completes a [resolved](request::resolve) request with the counts that depend on the cluster.
    /// Call it before proposing the submission.
    ///
    /// # Errors
    /// If those counts contradict the request, or the cluster version cannot run it.
    pub fn complete_request(&self, spec: &mut JobSpec) -> Result<(), Refusal> {
        if self.version() < CLUSTER_VERSION_SHAPES {
            return legacy::rules::complete_request(self, spec);
        }

        let names = self.partitions_for(spec)?;
        let partitions: Vec<&Partition> = names.iter().map(|name| &self.partitions[name]).collect();
        let nodes = spec.size.nodes_min;
        // The default QOS may exempt the job from `MinNodes`.
        let (_, qos) = self.account_and_qos(spec);
        let named = std::mem::replace(&mut spec.qos, qos);
        self.apply_site_rules(spec, &partitions);
        spec.qos = named;
        if spec.size.nodes_min != nodes {
            request::resolve(&spec.requests, &mut spec.template.size)?;
        }
        spec.note_own_memory();
        let size = &mut spec.template.size;
        if spec.requests.bitflags & SPREAD_JOB != 0 && size.nodes_max.is_none() {
            let all = u32::try_from(self.nodes_listed()).unwrap_or(u32::MAX);
            size.nodes_max = size.tasks.map(|tasks| tasks.min(all).max(size.nodes_min));
        }
        request::check_task_count(size)
    }

    pub(crate) fn check_submittable(
        &self,
        spec: &JobSpec,
        partitions: &[&Partition],
    ) -> Result<(), Refusal> {
        if let Some(partition) = partitions.iter().find(|partition| !partition.conf.state.takes()) {
            let text = format!("partition {} is not accepting jobs", partition.conf.name);
            return Err(Refusal::new(Errno::ESLURM_PARTITION_NOT_AVAIL, text));
        }
        if spec.sharing == Some(crate::Sharing::Topology) && !self.settings.topology.is_flat() {
            self.require_version(crate::CLUSTER_VERSION_FABRIC, "--exclusive=topo")?;
        }
        self.check_nodes_exist(spec.nodes_required.iter().chain(&spec.nodes_excluded))
    }

    /// Checks that all nodes exist.
    ///
    /// # Errors
    /// Names the first unknown or removed node.
    pub fn check_nodes_exist<'n>(
        &self,
        mut names: impl Iterator<Item = &'n NodeName>,
    ) -> Result<(), Refusal> {
        match names.find(|name| self.nodes.get(*name).is_none_or(|node| node.removed)) {
            None => Ok(()),
            Some(name) => {
                Err(Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, format!("unknown node {name}")))
            }
        }
    }

    /// With `EnforcePartLimits`, the refusal of a job that is larger than its partition
    /// (`_part_access_check`).
    pub fn exceeds_partition(&self, spec: &JobSpec, name: &PartitionName) -> Option<Refusal> {
        if self.settings.enforce_part_limits == EnforcePartLimits::No {
            return None;
        }
        let members = self.partition(name)?.conf.nodes.iter().filter_map(|node| self.node(node));
        let (nodes, cpus) = members.fold((0u32, 0u32), |(nodes, cpus), node| {
            (nodes + 1, cpus.saturating_add(node.conf.cpus))
        });
        let per_node = self.partition(name)?.conf.cpus_per_node_max.or(u32::MAX);
        let (size, cpus) = (&spec.size, cpus.min(per_node.saturating_mul(nodes)));
        if size.cpus_min > cpus {
            let text = format!("partition {name} has {cpus} CPUs");
            return Some(Refusal::new(Errno::ESLURM_TOO_MANY_REQUESTED_CPUS, text));
        }
        let text = format!("partition {name} has {nodes} nodes");
        (size.nodes_min > nodes).then(|| Refusal::new(Errno::ESLURM_INVALID_NODE_COUNT, text))
    }

    /// Allocates the next free job ID, wrapping from `MaxJobId` to `FirstJobId`. In a federation,
    /// the cluster's ID is above that number.
    pub(crate) fn next_job_id(&mut self) -> Result<JobId, Refusal> {
        let (mut first, mut last) = (self.settings.job_id_first.max(1), self.settings.job_id_max);
        let mut origin = 0;
        if let Some(federation) = self.federation() {
            origin = job_ids_of(federation.own).start().0;
            last = last.min(LOCAL_ID_MAX);
            first = if first < last { first } else { 1 };
        }
        let mut candidate = self.job_id_next;
        for _ in 0..=self.jobs.len() + self.index.arrays.len() {
            if candidate < first || candidate > last {
                candidate = first;
            }
            let id = JobId(origin | candidate);
            if !self.jobs.contains_key(&id) && !self.index.arrays.contains_key(&id) {
                self.job_id_next = candidate.saturating_add(1);
                return Ok(id);
            }
            candidate = candidate.saturating_add(1);
        }
        Err(Refusal::new(Errno::ESLURM_MAX_JOB_COUNT, "no free job ID"))
    }

    /// The outcome of a submission for its retry.
    pub(crate) fn repeat_outcome(&self, earlier: &Accepted) -> Outcome {
        let Accepted { job, attempt, rejection, .. } = *earlier;
        match rejection {
            None => Ok(Reply::Submitted { job, attempt, repeated: true }),
            Some(errno) => {
                let recorded = self.job(job).and_then(|job| job.spec.rejection());
                Err(recorded.unwrap_or_else(|| errno.into()))
            }
        }
    }

    pub(crate) fn remember(&mut self, key: RequestKey, accepted: Accepted) {
        self.index.requests_by_age.insert((accepted.at, key));
        self.requests.insert(key, accepted);
        let keeps_recent = self.requests.len() <= RECENT_REQUESTS_MAX;
        for _ in 0..self.requests.len().saturating_sub(REQUESTS_MAX).min(EVICTIONS_MAX) {
            let (stored, _) =
                *self.index.requests_by_age.first().expect("every request is indexed");
            if keeps_recent && accepted.at < stored + REQUEST_AGE_MIN {
                break;
            }
            self.forget_oldest_request();
        }
        assert_eq!(self.requests.len(), self.index.requests_by_age.len(), "stale request index");
    }

    pub(crate) fn purge_requests(&mut self, at: Time) {
        self.receipts.expire(at);
        self.submit_keys.expire(at);
        while self.index.requests_by_age.first().is_some_and(|it| it.0 + REQUEST_AGE_MAX <= at) {
            self.forget_oldest_request();
        }
    }

    pub(crate) fn forget_oldest_request(&mut self) {
        if let Some(&(at, key)) = self.index.requests_by_age.first() {
            self.index.requests_by_age.remove(&(at, key));
            self.requests.remove(&key);
        }
    }
}

/// Refuses contradictory node and CPU requests.
pub(crate) fn check_shape(spec: &JobSpec) -> Result<(), Refusal> {
    let size = &spec.size;
    if let Some(most) = size.nodes_max
        && most < size.nodes_min
    {
        let text = format!("maximum node count {most} is below the minimum {}", size.nodes_min);
        return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_COUNT, text));
    }
    if let Some(most) = size.cpus_max
        && most < size.cpus_min
    {
        let text = format!("maximum CPU count {most} is below the minimum {}", size.cpus_min);
        return Err(Refusal::new(Errno::ESLURM_INVALID_CPU_COUNT, text));
    }
    let required = spec.nodes_required.len();
    let most = size.nodes_max.map_or(usize::MAX, |most| most as usize);
    if required > most && !spec.chooses_among_nodes() {
        let text = format!("{required} nodes are required and {most} allowed");
        return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_COUNT, text));
    }
    if let Some(both) = spec.required_and_excluded() {
        let text = format!("node {both} is both required and excluded");
        return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, text));
    }
    Ok(())
}

/// Refuses contradictory time limits and deadlines.
pub(crate) fn check_times(at: Time, spec: &JobSpec) -> Result<(), Refusal> {
    if spec.time_limit == Some(Limit::Max(0)) {
        return Err(Refusal::new(Errno::ESLURM_INVALID_TIME_LIMIT, "the time limit is zero"));
    }
    if let (Some(min), Some(Limit::Max(max))) = (spec.time_min, spec.time_limit)
        && min > max
    {
        let text = format!("--time-min ({min} minutes) exceeds the time limit ({max} minutes)");
        return Err(Refusal::new(Errno::ESLURM_INVALID_TIME_MIN_LIMIT, text));
    }
    let Some(deadline) = spec.deadline else { return Ok(()) };
    let earliest = spec.begin.map_or(at, |begin| begin.max(at));
    let minutes = spec.time_min.or(match spec.time_limit {
        Some(Limit::Max(minutes)) => Some(minutes),
        Some(Limit::Unlimited) | None => None,
    });
    let end = earliest + Span::secs(u64::from(minutes.unwrap_or(0)) * 60);
    let errno = match spec.time_min {
        Some(_) if deadline >= at => Errno::ESLURM_INVALID_TIME_MIN_LIMIT,
        Some(_) | None => Errno::ESLURM_INVALID_TIME_LIMIT,
    };
    if end > deadline {
        return Err(Refusal::new(errno, "the job cannot finish before its deadline"));
    }
    Ok(())
}
