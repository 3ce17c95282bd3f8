//! Jobs as squeue and `scontrol show job` show them.

use flurm_base::Span;
use flurm_base::panics::{Place, fault_point};
use flurm_model::{
    Cluster, Hold, Job, JobBase, JobSpec, Limit, Node, NodeAllocation, NodeFlags, NodeName, Reason,
    Storage,
};
use flurm_wire::records::JobInfo;
use flurm_wire::{Release, StepId, Text, UnixTime};

use crate::job::submit::NICE_OFFSET;
use crate::options::stored;
use crate::view::context::{SHOWN_BYTES_MAX, ViewContext, clipped, limit, seconds, unix};
use crate::view::estimates::Expected;

/// Slurm shows an unlimited job's end one year after its start.
const UNLIMITED_RUN: Span = Span::secs(365 * 24 * 3600);

/// For a pending job it multiplies `INFINITE` by 60, in 32 bits.
const UNLIMITED_PENDING: Span = Span::secs(u32::MAX.wrapping_mul(60) as u64);
/// Request flag that adds per-node details (slurm.h).
pub(crate) const SHOW_DETAIL: u16 = 2;

/// The inputs of a job's record besides the job itself, its priority and the cluster's
/// [`ConfigSnapshot`](flurm_model::ConfigSnapshot).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stability {
    /// None.
    Stable,
    /// The time, which is before the job's begin time.
    BeforeBegin,
    /// Estimates, node states, steps or another job. The record cannot be reused.
    Volatile,
}

pub(crate) fn shown(text: &str) -> Text {
    Text::from(&*clipped(text))
}

impl ViewContext<'_> {
    /// Builds the record of one job.
    pub fn job(&self, job: &Job) -> JobInfo {
        fault_point(Place::Listing, &job.spec.name);
        let request = self.cluster.effective_request(job);
        let mut info = self.identity(job, &request);
        self.put_times(job, &mut info);
        self.put_derived(job, &mut info);
        self.put_placement(job, &mut info);
        self.put_choices(job, &mut info);
        self.put_shape(job, &request, &mut info);
        put_completing_counts(self.cluster, job, &mut info);
        put_files(job, self.script_spec(job), self.release, &mut info);
        crate::view::array::put_array(job, &mut info);
        info.gres_total = self.gres_total(job);
        crate::job::het::put(job, &mut info);
        self.put_fences(job, &mut info);
        crate::federation::view::put_siblings(self.cluster, job, &mut info);
        info
    }

    /// Builds the record of a job as a listing with `show_flags` has it.
    pub(crate) fn listed_job(&self, job: &Job, show_flags: u16) -> JobInfo {
        let mut info = self.job(job);
        info.show_flags = show_flags;
        if show_flags & SHOW_DETAIL != 0 {
            self.put_details(job, &mut info);
        }
        info
    }

    /// Classifies the inputs of [`Self::listed_job`]. Listings cache records by it, so it must cover
    /// every input that a record gains.
    pub(crate) fn stability(&self, job: &Job, show_flags: u16) -> Stability {
        let has_steps = || self.cluster.steps_of(job.id).is_some_and(|all| !all.running.is_empty());
        let is_volatile = self.expected(job).is_some()
            || self.detailed_reason(job).is_some()
            || job.reason == Reason::RequiredNodeNotAvailable
            || job.is_led()
            || job
                .depends
                .iter()
                .flat_map(|all| &all.list)
                .any(|one| matches!(one.state, flurm_model::DependencyState::Due(_)))
            || job.spec.requests.prefer.is_some() && job.allocation.is_some()
            || self.has_priority_array(job)
            || self.has_lost_reservation(job)
            || lost_shares(self.cluster, job).next().is_some()
            || self.cluster.fences_awaited(job).next().is_some()
            || show_flags & SHOW_DETAIL != 0 && job.allocation.is_some() && has_steps();
        match is_volatile {
            true => Stability::Volatile,
            false if job.spec.begin.is_some_and(|begin| begin > self.now) => Stability::BeforeBegin,
            false if job.spec.begin.is_some_and(|begin| begin.secs() == self.now.secs()) => {
                Stability::Volatile
            }
            false => Stability::Stable,
        }
    }

    /// Returns the spec that holds the job's script: the leader's for a hetjob component.
    fn script_spec<'j>(&'j self, job: &'j Job) -> &'j JobSpec {
        let leader = job.het.as_ref().and_then(|het| self.cluster.job(het.leader));
        leader.map_or(&job.spec, |leader| &leader.spec)
    }

    fn identity(&self, job: &Job, spec: &JobSpec) -> JobInfo {
        let requests = &spec.requests;
        let desc = self.reason_description(job);
        let has_storage = self.cluster.settings().recording.storage != Storage::None;
        let batch = self.script_spec(job).batch.as_ref();
        let command = batch.and_then(|batch| command(&batch.argv, self.release));
        JobInfo {
            step_id: StepId::job(job.id.0).with_sluid(job.attempt.0),
            job_id: job.id.0,
            account: spec.account.as_deref().map(shown),
            admin_comment: spec.admin_comment.as_deref().map(shown),
            alloc_node: spec.submit_host.as_deref().map(shown),
            alloc_sid: spec.alloc_sid,
            batch_flag: if batch.is_some() { job.launch_failures.saturating_add(1) } else { 0 },
            cronspec: spec.cron.as_ref().map(|cron| cron.text.as_str().into()),
            comment: spec.comment.as_deref().map(shown),
            cluster: Some(self.cluster.settings().cluster_name.as_str().into()),
            derived_ec: job.derived_exit_status,
            exit_code: job.exit_status,
            failed_node: job.failed_node.as_ref().map(|node| node.to_string()).map(Text::from),
            features: spec.features.as_deref().map(shown),
            group_id: spec.gid,
            job_state: job.state_number(),
            mail_type: spec.mail.types,
            resv_name: requests.reservation_text().map(Text::from),
            licenses: requests.licenses.as_deref().map(shown),
            licenses_allocated: licenses_of(job).as_deref().map(shown),
            mail_user: Some(shown(&self.mail_user(job))),
            name: Some(shown(&spec.name))
                .filter(|name| !name.is_empty() || self.release < Release::V26_05),
            priority: self.priority(job),
            qos: spec.qos.as_deref().or(has_storage.then_some("")).map(shown),
            req_switch: requests.switches.map_or(0, |(count, _)| count),
            wait4switch: requests.switches.map_or(0, |(_, wait)| self.switch_wait_s(wait)),
            restart_cnt: job.restarts,
            site_factor: NICE_OFFSET.wrapping_add_signed(requests.site_factor),
            start_protocol_ver: spec.client_release,
            state_desc: desc.map(Text::from),
            state_reason: self.reason_number(job),
            user_id: spec.uid,
            user_name: spec.user_name.as_deref().map(shown),
            nice: NICE_OFFSET.wrapping_add_signed(spec.nice),
            command: command
                .map(Text::from)
                .or_else(|| requests.details.command.as_deref().map(shown)),
            submit_line: spec.submit_line.as_deref().map(shown),
            work_dir: Some(shown(&spec.work_dir)),
            requeue: u16::from(spec.requeue.unwrap_or(self.cluster.settings().requeue_default)),
            dependency: job.depends.as_ref().map(|depends| depends.to_string()).map(Text::from),
            burst_buffer_state: crate::plugins::burst_buffer::shown(job).map(Text::from),
            reboot: spec.reboot.into(),
            ..stored::list(requests)
        }
    }

    /// Slurm shows any hold as an administrator's once a dependency has failed.
    fn listed_reason(&self, job: &Job) -> Reason {
        match job.shown_reason() {
            Reason::HeldUser
                if job.dependency_reason(self.now) == Some(Reason::DependencyNeverSatisfied) =>
            {
                // Without a user who has cancelled it, the dependency has.
                match job.base.is_terminal() && job.ended_by.is_none() {
                    true => Reason::DependencyNeverSatisfied,
                    false => Reason::HeldAdmin,
                }
            }
            // The scheduler replaces the cause of a requeue, but does not look at a held job.
            Reason::NodeDown if job.base == JobBase::Pending => match job.hold {
                Hold::None => Reason::NodeDown,
                Hold::User => Reason::HeldUser,
                Hold::Admin => Reason::HeldAdmin,
            },
            reason => reason,
        }
    }

    /// Whether no node meets the job's `--extra`, which an update of a node can change.
    pub(super) fn waits_for_extra(&self, job: &Job) -> bool {
        job.base == JobBase::Pending
            && self.listed_reason(job) == Reason::BadConstraints
            && self.cluster.setting_details().has_extra_constraints
            && job.spec.requests.extra.is_some()
    }

    /// Returns the job's reason as a number of Slurm's protocol.
    pub(super) fn reason_number(&self, job: &Job) -> u32 {
        const FAIL_CONSTRAINTS: u32 = 200;
        if self.waits_for_extra(job) { FAIL_CONSTRAINTS } else { self.listed_reason(job).number() }
    }

    /// Returns the text that clients show instead of the name of the job's reason.
    pub fn reason_description(&self, job: &Job) -> Option<String> {
        let is_current =
            !job.reason_text.is_empty() && self.listed_reason(job) == job.shown_reason();
        let stored = is_current.then(|| job.reason_text.to_string());
        let desc = stored
            .or_else(|| self.cluster.access_text(job))
            .or_else(|| self.nodes_rebooting(job))
            .or_else(|| self.detailed_reason(job).cloned());
        desc.or_else(|| self.nodes_lacking(job))
    }

    /// The priority that clients see.
    pub fn priority(&self, job: &Job) -> u32 {
        match (job.hold, job.base) {
            // Slurm gives a manually suspended job priority 0, so that it does not resume by
            // itself.
            (Hold::None, _) if job.gives_cpus_away() => 0,
            (Hold::None, _) if job.is_unsatisfiable() && !self.waits_for_extra(job) => 0,
            (Hold::None, _) => self.listed_priority(job),
            (Hold::User | Hold::Admin, _) => 0,
        }
    }

    fn put_times(&self, job: &Job, info: &mut JobInfo) {
        let spec = &job.spec;
        info.submit_time = unix(Some(job.submit));
        info.eligible_time = unix(self.cluster.eligible_time(job, self.now));
        info.accrue_time = unix(self.cluster.accrue_time(job, self.now));
        info.start_time = unix(job.start.or_else(|| self.expected_start(job)));
        info.suspend_time = unix(job.suspend);
        info.resize_time = unix(job.resized);
        info.pre_sus_time = UnixTime(seconds(job.ran_before()));
        info.preempt_time = unix(job.preempt);
        info.last_sched_eval = unix(job.last_sched.or(Some(job.submit)));
        info.deadline = unix(spec.deadline);
        info.time_limit = limit(self.listed_time_limit(job));
        info.time_min = spec.time_min.unwrap_or(0);
        let end = match (
            job.end,
            job.start.or_else(|| self.expected_start(job)),
            self.listed_time_limit(job),
        ) {
            (Some(end), _, _) => Some(end),
            (None, Some(start), Limit::Unlimited) if job.start.is_none() => {
                Some(start + UNLIMITED_PENDING)
            }
            (None, Some(start), Limit::Unlimited) => Some(job.postponed(start + UNLIMITED_RUN)),
            (None, Some(start), Limit::Max(minutes)) => Some(job.end_after(start, minutes)),
            (None, None, _) => None,
        };
        let grace = job.preempt_grace.map(|grace| grace.until);
        info.end_time = unix(end.map(|end| grace.map_or(end, |grace| grace.min(end))));
        let yields = self.cluster.preempt_mode(job).is_some();
        info.preemptable_time = unix(self.cluster.preemptable_from(job).filter(|_| yields));
    }

    /// Returns a pending job's estimated start, or else its future begin time, as Slurm does.
    pub fn expected_start(&self, job: &Job) -> Option<flurm_base::Time> {
        let begin = job.spec.begin.filter(|begin| *begin > self.now);
        let expected = self.expected(job).map(|expected| expected.start);
        (job.base == JobBase::Pending).then_some(expected.or(begin)).flatten()
    }

    /// Returns the start estimate of a pending job that is not held.
    pub fn expected(&self, job: &Job) -> Option<&Expected> {
        let waits = job.base == JobBase::Pending && job.hold == Hold::None;
        self.estimates.filter(|_| waits)?.jobs.get(&job.id)
    }

    /// Returns the detailed pending reason (`ExplainInQueue`).
    pub(super) fn detailed_reason(&self, job: &Job) -> Option<&String> {
        let estimates = self.estimates.filter(|_| job.hold == Hold::None)?;
        let is_cancelled = job.base == JobBase::Cancelled && job.reason == Reason::Resources;
        let applies =
            job.base == JobBase::Pending || is_cancelled && estimates.is_short_of_nodes(job.id);
        estimates.sentences.get(&job.id).filter(|_| applies)
    }

    /// Returns the time of the last scheduling pass.
    pub(crate) fn last_backfill(&self) -> UnixTime {
        unix(self.estimates.and_then(|estimates| estimates.made))
    }

    fn put_placement(&self, job: &Job, info: &mut JobInfo) {
        let spec = &job.spec;
        info.partition = Some(match job.base {
            JobBase::Pending if job.partitions.len() == 1 => job.partitions[0].as_str().into(),
            JobBase::Pending => {
                let names: Vec<&str> = job.partitions.iter().map(|name| name.as_str()).collect();
                names.join(",").into()
            }
            _ => job.partition.as_str().into(),
        });
        if let Some(allocation) = &job.allocation {
            // With nodes that boot, Slurm picks it once `PrologSlurmctld` has ended.
            let boots = |share: &NodeAllocation| {
                self.cluster.node(&share.node).is_some_and(Node::boots_for_jobs)
            };
            let is_picked = job.programs.prolog.is_none() || !allocation.shares.iter().any(boots);
            info.batch_host = is_picked.then(|| allocation.batch_host().to_string().into());
            let nodes: Vec<&NodeName> = allocation
                .shares
                .iter()
                .filter(|share| !info_is_completing(job) || share.is_open())
                .map(|share| &share.node)
                .collect();
            info.nodes = Some(self.host_list(nodes.iter().copied()).into());
            info.node_inx = self.bits(nodes.iter().map(|name| name.as_str()));
        }
        if let Some(expected) = self.expected(job) {
            info.sched_nodes = Some(self.host_list(&expected.nodes).into());
        }
        if !spec.nodes_required.is_empty() {
            let of_tasks = spec.requests.details.task_hosts.as_deref().map(shown);
            info.req_nodes = of_tasks.or_else(|| Some(self.host_list(&spec.nodes_required).into()));
            info.req_node_inx = self.bits(spec.nodes_required.iter().map(|name| name.as_str()));
        }
        if !spec.nodes_excluded.is_empty() {
            info.exc_nodes = Some(self.host_list(&spec.nodes_excluded).into());
            info.exc_node_inx = self.bits(spec.nodes_excluded.iter().map(|name| name.as_str()));
        }
    }
}

/// Formats the licenses of the current attempt, also after its end.
fn licenses_of(job: &Job) -> Option<String> {
    let held = job.licenses.iter();
    let texts: Vec<String> = held.map(|(name, count)| format!("{name}:{count}")).collect();
    (!texts.is_empty()).then(|| texts.join(";"))
}

fn info_is_completing(job: &Job) -> bool {
    job.flags.has(flurm_model::JobFlags::COMPLETING)
}

/// A completing job counts the nodes that have yet to clean up, and the CPUs of all nodes that are up,
/// if there are any.
fn put_completing_counts(cluster: &Cluster, job: &Job, info: &mut JobInfo) {
    let shares =
        job.allocation.iter().filter(|_| info_is_completing(job)).flat_map(|all| &all.shares);
    if let Ok(count @ 1..) = u32::try_from(shares.filter(|share| share.is_open()).count()) {
        info.num_nodes = count;
    }
    let lost = lost_shares(cluster, job).map(|share| cluster.charged_cpus(share));
    let lost = lost.fold(0, u32::saturating_add);
    if lost < info.num_cpus {
        info.num_cpus -= lost;
    }
}

/// A completing job's shares on nodes that are down, off or booting.
fn lost_shares<'a>(cluster: &'a Cluster, job: &'a Job) -> impl Iterator<Item = &'a NodeAllocation> {
    let is_lost = |node: &Node| {
        node.is_down() || node.flags.0 & (NodeFlags::POWERED_DOWN | NodeFlags::POWERING_UP) != 0
    };
    let shares =
        job.allocation.iter().filter(|_| info_is_completing(job)).flat_map(|all| &all.shares);
    shares.filter(move |share| cluster.node(&share.node).is_some_and(is_lost))
}

/// Fills in the standard streams as submitted. Clients expand the patterns, and before 25.05 also
/// supply the default output file.
fn put_files(job: &Job, script: &JobSpec, reader: Release, info: &mut JobInfo) {
    let streams = &job.spec.streams;
    let has_default = script.batch.is_some() && reader >= Release::V25_05;
    let default = has_default.then(|| crate::launch::default_output(job));
    info.std_in = streams.std_in.as_deref().map(shown);
    info.std_out = streams.std_out.as_deref().or(default).map(shown);
    info.std_err = streams.std_err.as_deref().map(shown);
}

/// Returns the `Command` field: with arguments for 22.05, only the script's name for later
/// releases.
fn command(argv: &[String], reader: Release) -> Option<String> {
    let mut command = clipped(argv.first()?).into_owned();
    for argument in argv[1..].iter().take_while(|_| reader < Release::V23_02) {
        if command.len() > SHOWN_BYTES_MAX {
            break;
        }
        command.push(' ');
        command.push_str(&clipped(argument));
    }
    Some(clipped(&command).into_owned())
}
