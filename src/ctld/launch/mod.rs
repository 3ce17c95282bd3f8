//! Builds the messages that launch and terminate an attempt on a node.
//!
//! The messages are Slurm's. The attempt ID travels as the SLUID. The leader's term and the start
//! time of the target daemon travel in the SPANK environment ([`flurm_wire::launch_fields`]).
//!
//! A slurmd that has replaced flurmd accepts these launches until it has registered, so they must
//! run there too.

pub(crate) mod job_environment;
pub(crate) mod option_env;
pub(crate) mod prepare;

use flurm_base::{Span, Time};
use flurm_model::shape::task;
use flurm_model::{Job, JobBase, JobFlags, JobSpec, Limit, NodeAllocation, NodeName, OpenMode};
use flurm_wire::launch_fields::{CLIENT_ENTRY, RUN_ENTRY, TERM_ENTRY};
use flurm_wire::records::{
    BatchJobLaunch, CredentialBody, Identity, KillJob, PartitionAndSwitch, Runs, SignedCredential,
};
use flurm_wire::{BATCH_STEP, NO_VAL, NO_VAL16, StepId, UnixTime};

use crate::view::context::{ViewContext, ordered_hosts, unix};

/// The variable that lists the nodes which a restarted job no longer has.
const REPLACED_NODES: &str = "FLURM_REPLACED_NODES=";

/// Entry of the alias list in the credential of a step whose attempt has leases.
pub(crate) const LEASE_MARK: &str = "flurm-lease";

/// A job's owner, as credentials name it.
pub(crate) fn owner_identity(spec: &JobSpec) -> Identity {
    let (pw_name, gids) = (spec.user_name.clone(), spec.groups.clone());
    Identity { uid: spec.uid, gid: spec.gid, pw_name, gids, ..Identity::default() }
}

/// Whether a step may run only under a lease. A node that has rebooted would not know otherwise.
pub fn needs_lease(credential: &CredentialBody) -> bool {
    credential.job_alias_list.iter().flat_map(|list| list.split(',')).any(|it| it == LEASE_MARK)
}

/// A batch launch message whose credential is not signed yet.
#[derive(Clone, Debug, PartialEq)]
pub struct UnsignedLaunch {
    /// The message, without credential.
    pub launch: BatchJobLaunch,
    /// The credential to sign.
    pub credential: CredentialBody,
}

impl ViewContext<'_> {
    /// The order to start a job's batch step; `None` when the job has no script or no nodes.
    pub fn launch(&self, job: &Job, term: u64) -> Option<UnsignedLaunch> {
        let batch = job.spec.batch.as_ref()?;
        let allocation = job.allocation.as_ref()?;
        let spec = &job.spec;
        let nodes = ordered_hosts(allocation.shares.iter().map(|share| &share.node));
        let mut spank = user_spank_environment(spec).collect::<Vec<_>>();
        spank.push(format!("{TERM_ENTRY}{term}"));
        spank.push(format!("{CLIENT_ENTRY}{}", spec.client_release));
        let host = self.cluster.node(allocation.batch_host().as_str());
        spank.extend(crate::node::lost_spool::run_entries(host));
        spank.extend(self.lease_entry(job, allocation.batch_host()));
        let requests = &spec.requests;
        let array = job.array.as_ref();
        let het_job = job.het.as_ref().map_or(NO_VAL, |het| het.leader.0);
        let launch = BatchJobLaunch {
            het_job_id: het_job,
            job_id: job.id.0,
            uid: spec.uid,
            gid: spec.gid,
            user_name: spec.user_name.clone(),
            gids: spec.groups.clone(),
            partition: Some(job.partition.to_string()),
            ntasks: task::requested_tasks(spec).unwrap_or(0),
            pn_min_memory: crate::view::context::memory(spec.size.memory),
            open_mode: match spec.streams.open_mode {
                Some(OpenMode::Append) => 1,
                Some(OpenMode::Truncate) => 2,
                None => 0,
            },
            overcommit: u8::from(spec.size.overcommit),
            container: requests.container.clone(),
            oom_kill_step: requests.oom_kill_step.unwrap_or(self.cluster.settings().oom_kills_step),
            acctg_freq: requests.acctg_freq.clone(),
            cpu_bind_type: requests.cpu_bind_type.unwrap_or(0),
            cpu_bind: requests.cpu_bind.clone(),
            cpus_per_task: spec.size.cpus_per_task.unwrap_or(0),
            restart_cnt: job.restarts,
            job_core_spec: spec.size.core_spec.unwrap_or(NO_VAL16),
            cpus_per_node: self.cpu_runs(job, &allocation.shares),
            nodes: Some(nodes.clone()),
            script: self.cluster.script_of(spec).map(Into::into),
            work_dir: Some(spec.work_dir.clone()),
            std_err: spec.streams.std_err.clone(),
            std_in: spec.streams.std_in.clone(),
            // slurmstepd 26.05 dies without it.
            std_out: self.output_pattern(job),
            argv: batch.argv.clone(),
            spank_job_env: spank,
            environment: self.batch_environment(job),
            array_job_id: array.map_or(0, |array| array.job.0),
            array_task_id: array.and_then(|array| array.task).unwrap_or(NO_VAL),
            job_mem: allocation.share(allocation.batch_host()).map_or(0, |share| share.memory_mb),
            account: spec.account.clone(),
            qos: spec.qos.clone(),
            resv_name: requests.reservation_text(),
            profile: requests.profile.unwrap_or(0),
            tres_bind: requests.tres_bind.clone(),
            tres_freq: requests.tres_freq.clone(),
            tres_per_task: requests.tres_per_task.clone(),
            cpu_freq_min: requests.cpu_freq[0].unwrap_or(NO_VAL),
            cpu_freq_max: requests.cpu_freq[1].unwrap_or(NO_VAL),
            cpu_freq_gov: requests.cpu_freq[2].unwrap_or(NO_VAL),
            ..BatchJobLaunch::default()
        };
        let credential = self.credential(job, &allocation.shares, nodes);
        Some(UnsignedLaunch { launch, credential })
    }

    fn lease_entry(&self, job: &Job, node: &NodeName) -> Option<String> {
        Some(flurm_wire::launch_fields::lease_entry(&self.cluster.lease_terms(job, node)?.text()))
    }

    /// Returns the submitted environment plus the controller's variables.
    fn batch_environment(&self, job: &Job) -> Vec<String> {
        let mut environment = self.cluster.environment_of(&job.spec).into_owned();
        let array = job.spec.array.as_deref().into_iter();
        environment.extend(array.flat_map(crate::view::array::environment));
        environment.extend(self.het_environment(job));
        environment.extend(job.burst.iter().flat_map(|burst| burst.environment.clone()));
        self.add_option_variables(job, &mut environment);
        if job.spec.requests_expediting() {
            environment.retain(|entry| !entry.starts_with(REPLACED_NODES));
            environment
                .extend(job.replaced_nodes().map(|nodes| format!("{REPLACED_NODES}{nodes}")));
        }
        environment
    }

    /// Returns a job's `SLURM_TASKS_PER_NODE`; `None` if it has no nodes or no valid layout.
    pub(crate) fn tasks_per_node(&self, job: &Job) -> Option<String> {
        let shares = &job.allocation.as_ref()?.shares;
        let nodes: Vec<NodeName> = shares.iter().map(|share| share.node.clone()).collect();
        let cpus: Vec<u32> = shares.iter().map(|share| self.usable_cpus(job, share)).collect();
        let counts = task::tasks_per_node(&job.spec, &nodes, &cpus)?;
        Some(crate::job::het::compressed(counts.into_iter()))
    }

    /// Encodes a job's IMEX channels for a credential. slurmd might be of any release, and gets none.
    pub(crate) fn imex_channels(&self, job: &Job, release: flurm_wire::Release) -> flurm_wire::Mem {
        let nodes = job.allocation.iter().flat_map(|all| &all.shares).map(|share| &share.node);
        let channels = flurm_wire::records::ImexChannels::new(job.imex_channels());
        match channels.0.is_empty() || crate::slurmd::is_among(self.cluster, nodes) {
            true => flurm_wire::Mem::default(),
            false => channels.encode(release),
        }
    }

    pub(crate) fn credential(
        &self,
        job: &Job,
        shares: &[NodeAllocation],
        nodes: String,
    ) -> CredentialBody {
        let spec = &job.spec;
        let cores = self.job_cores(shares);
        let count = u32::try_from(shares.len()).unwrap_or(u32::MAX);
        let bitmap = Some(cores.bits(shares.iter().map(|share| Some(&share.cores))));
        let (job_exclusive, job_oversubscribe) = self.split_sharing(job);
        CredentialBody {
            switch_step: self.imex_channels(job, flurm_wire::Release::NEWEST),
            job_gres_list: crate::node::gres::job_states(self.cluster, shares),
            step_id: StepId::step(job.id.0, BATCH_STEP).with_sluid(job.attempt.0),
            id: owner_identity(spec),
            job_core_spec: spec.size.core_spec.unwrap_or(NO_VAL16),
            job_account: spec.account.clone(),
            job_comment: spec.comment.clone(),
            job_constraints: spec.features.clone(),
            job_end_time: unix(exported_end_time(job)),
            job_extra: spec.requests.extra.clone(),
            job_exclusive,
            job_oversubscribe,
            job_partition: PartitionAndSwitch::from(job.partition.as_str()),
            job_qos: spec.qos.clone(),
            job_licenses: spec.requests.licenses.clone(),
            job_reservation: spec.requests.reservation_text(),
            job_restart_cnt: job.restarts,
            job_start_time: unix(job.start),
            job_std_err: spec.streams.std_err.clone(),
            job_std_in: spec.streams.std_in.clone(),
            job_std_out: self.output_pattern(job),
            job_x11: spec.requests.x11,
            step_hostlist: Some(nodes.clone()),
            ctime: UnixTime(self.now.secs()),
            tot_core_cnt: cores.total(),
            job_core_bitmap: bitmap.clone(),
            step_core_bitmap: bitmap,
            cores: cores.runs(),
            cpu_array: self.cpu_runs(job, shares),
            job_nhosts: count,
            job_ntasks: spec.size.tasks.unwrap_or(0),
            job_hostlist: Some(nodes),
            job_mem_alloc: Runs::of(shares.iter().map(|share| share.memory_mb)),
            step_mem_alloc: Runs::of(shares.iter().map(|share| share.memory_mb)),
            ..CredentialBody::default()
        }
    }

    /// Returns `--output`, or the default of a batch job.
    pub(crate) fn output_pattern(&self, job: &Job) -> Option<String> {
        let leader = job.het.as_ref().and_then(|het| self.cluster.job(het.leader));
        let default = leader.unwrap_or(job).spec.batch.as_ref().map(|_| default_output(job));
        job.spec.streams.std_out.as_deref().or(default).map(str::to_owned)
    }

    /// Like [`Self::terminate`], with the job's attributes for `Epilog`. Their credential is
    /// unsigned, so it authorizes nothing.
    pub fn terminate_with_epilog(&self, job: &Job, term: u64) -> KillJob {
        let (mut kill, mut body) = self.slurmd_terminate(job);
        (body.job_core_bitmap, body.step_core_bitmap) = (None, None);
        (kill.exit_code, body.job_restart_cnt) = self.epilog_values(job);
        kill.details = self.termination_message(job);
        kill.cred = Some(Box::new(SignedCredential { body, ..Default::default() }.into()));
        kill.spank_job_env.push(format!("{TERM_ENTRY}{term}"));
        kill
    }

    /// Returns the text that flurmd adds to the output of a failed job's steps, or else of its script.
    fn termination_message(&self, job: &Job) -> Option<String> {
        if job.base == JobBase::Failed {
            return Some(job.reason_text.to_string()).filter(|text| !text.is_empty());
        }
        self.cluster.failed_prolog(job.id).filter(|_| job.is_batch()).map(ToString::to_string)
    }

    /// Builds the termination message for an attempt. The message type conveys a timeout or
    /// preemption.
    pub fn terminate(&self, job: &Job, term: u64) -> KillJob {
        let base = match job.failed_node.is_some() && job.base == JobBase::Pending {
            true => JobBase::NodeFail,
            false => job.base,
        };
        let nodes = job
            .allocation
            .as_ref()
            .map(|allocation| self.host_list(allocation.all().map(|share| &share.node)));
        KillJob {
            details: self.termination_message(job),
            derived_ec: job.derived_exit_status,
            exit_code: job.exit_status,
            step_id: StepId { step_id: NO_VAL, ..StepId::job(job.id.0).with_sluid(job.attempt.0) },
            job_state: base.number() | JobFlags::COMPLETING,
            job_uid: job.spec.uid,
            job_gid: job.spec.gid,
            nodes,
            spank_job_env: vec![format!("{TERM_ENTRY}{term}")],
            start_time: unix(job.start),
            time: UnixTime(self.now.secs()),
            work_dir: Some(job.spec.work_dir.clone()),
            ..KillJob::default()
        }
    }
}

/// Builds the termination message for an attempt that the cluster has no record of.
pub fn terminate_orphan(job: u32, attempt: u64, node: &NodeName, term: u64, now: Time) -> KillJob {
    KillJob {
        step_id: StepId { step_id: NO_VAL, ..StepId::job(job).with_sluid(attempt) },
        job_state: JobFlags::COMPLETING,
        nodes: Some(node.to_string()),
        spank_job_env: vec![format!("{TERM_ENTRY}{term}")],
        time: UnixTime(now.secs()),
        ..KillJob::default()
    }
}

/// Returns the pattern of a batch job's output file without `--output`.
pub(crate) const fn default_output(job: &Job) -> &'static str {
    if job.array.is_some() { "slurm-%A_%a.out" } else { "slurm-%j.out" }
}

/// Returns `SLURM_JOB_END_TIME`, which is a year after the start of a job without a time limit.
fn exported_end_time(job: &Job) -> Option<Time> {
    job.end.or_else(|| end_time(job)).or_else(|| Some(job.start? + Span::secs(365 * 24 * 3600)))
}

/// Returns the end of the time limit, if the job has started and has one.
pub(crate) fn end_time(job: &Job) -> Option<Time> {
    match (job.start, job.time_limit) {
        (Some(start), Limit::Max(minutes)) => Some(job.end_after(start, minutes)),
        (Some(_), Limit::Unlimited) | (None, _) => None,
    }
}

/// The submitter's SPANK environment, without the entries that only the controller may set. A node
/// that accepted a forged term would refuse every later order as stale.
pub(crate) fn user_spank_environment(spec: &flurm_model::JobSpec) -> impl Iterator<Item = String> {
    let reserved = [TERM_ENTRY, RUN_ENTRY, CLIENT_ENTRY];
    let entries = spec.spank_variables();
    entries.filter(move |entry| !reserved.iter().any(|name| entry.starts_with(name))).cloned()
}
