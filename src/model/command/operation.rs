//! The operations of commands.

use std::sync::{Arc, LazyLock};

use flurm_base::{AttemptId, JobId, RequestKey, Time};
use serde::{Deserialize, Serialize};

use crate::IdleGpuChange::{Busy, Idle};
use crate::{
    Actor, AllocClient, AllocationNotice, BatchEnd, Command, CommandTexts, Config, DownCause,
    JobChanges, JobSpec, Limit, NodeChanges, NodeFacts, NodeName, PartitionConf, PartitionName,
    PowerProgram, PowerStep, Reason, RequeueFlags, Start, StepSpec, TaskAct, TaskSet,
};

/// The state change of a [`Command`]. Stored: append new variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Applies a configuration. Idempotent.
    Configure {
        /// The complete configuration.
        config: Box<Config>,
        /// Replaces the details of the settings.
        details: Option<Box<crate::SettingDetails>>,
    },
    /// Submits a job.
    Submit {
        /// Idempotency key that deduplicates retries.
        key: Option<RequestKey>,
        /// The requesting user.
        by: Actor,
        /// The request.
        spec: Box<JobSpec>,
        /// `--clusters` in a federation: names separated by commas.
        clusters: Option<String>,
        /// The user's `SLURM_SUBMIT_KEY`.
        submit_key: Option<crate::SubmitKey>,
    },
    /// Updates, holds or releases a job.
    Update {
        /// Job ID.
        job: JobId,
        /// The requesting user.
        by: Actor,
        /// The fields to update.
        changes: Box<JobChanges>,
        /// `--clusters` in a federation: names separated by commas.
        clusters: Option<String>,
    },
    /// Requeues a job.
    Requeue {
        /// Job ID.
        job: JobId,
        /// The requesting user.
        by: Actor,
        /// Requeue options.
        flags: RequeueFlags,
    },
    /// Signals a job; SIGKILL without flags cancels it.
    Kill {
        /// Job ID.
        job: JobId,
        /// The requesting user.
        by: Actor,
        /// Signal number.
        signal: u16,
        /// Slurm's `KILL_*` flags.
        flags: u16,
    },
    /// Applies the result of a scheduling pass.
    Schedule {
        /// Jobs to start, in order.
        starts: Vec<Start>,
        /// Reasons for jobs that stay pending.
        reasons: Vec<(JobId, Reason)>,
        /// For each start, the cores and devices of each placement. `apply` chooses by itself where an
        /// entry is missing or no longer free.
        selected: Vec<Vec<crate::Chosen>>,
        /// The key of a submission that was not yet committed when the pass ran. The command is stale
        /// unless it starts that job.
        submission: Option<RequestKey>,
    },
    /// A node accepted an attempt's batch step.
    LaunchConfirmed {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Node name.
        node: NodeName,
    },
    /// A node refused an attempt's batch step.
    LaunchFailed {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Node name.
        node: NodeName,
        /// Slurm's error.
        errno: u32,
    },
    /// A batch script ended.
    BatchComplete {
        /// The node's report.
        end: BatchEnd,
        /// The usage of the step on the reporting nodes.
        usage: Option<Box<crate::StepUsage>>,
    },
    /// A node has cleaned up an attempt: its epilog ran, or it answered a termination with "already
    /// complete" and will refuse a late launch.
    EpilogComplete {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Node name.
        node: NodeName,
        /// The epilog's return code; non-zero drains the node.
        rc: u32,
    },
    /// A signal was delivered to a job's nodes.
    SignalDelivered {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Sequence number of the signal.
        sequence: u32,
    },
    /// A job passed its time limit or deadline.
    TimeLimitReached {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
    },
    /// A node registered.
    NodeRegistered {
        /// Node name.
        node: NodeName,
        /// The reported hardware and software.
        facts: Box<NodeFacts>,
        /// Attempts still present on the node.
        running: Vec<(JobId, AttemptId)>,
        /// Its changeable features, with `node_features/helpers`.
        features: Option<crate::ReportedFeatures>,
    },
    /// A node stopped responding.
    NodeNotResponding {
        /// Node name.
        node: NodeName,
    },
    /// A node answered a ping.
    NodeResponding {
        /// Node name.
        node: NodeName,
        /// Load average times 100, if reported.
        cpu_load: Option<u32>,
        /// Free memory in MB, if reported.
        free_memory_mb: Option<u64>,
    },
    /// The leader sets a node DOWN.
    NodeDown {
        /// Node name.
        node: NodeName,
        /// The cause, which selects the node's reason.
        cause: DownCause,
    },
    /// An operator changes a node.
    UpdateNode {
        /// Node name.
        node: NodeName,
        /// The requesting user.
        by: Actor,
        /// The fields to update.
        changes: Box<NodeChanges>,
    },
    /// An operator changes or creates a partition.
    UpdatePartition {
        /// The requesting user.
        by: Actor,
        /// Create it rather than change it.
        create: bool,
        /// The complete new definition.
        partition: Box<PartitionConf>,
    },
    /// An operator deletes a partition.
    DeletePartition {
        /// The requesting user.
        by: Actor,
        /// Partition name.
        partition: PartitionName,
    },
    /// Purges jobs that finished `MinJobAge` ago, and expired request keys.
    Purge,
    /// A running attempt's `--signal` warning is due.
    Warn {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
    },
    /// Updates, requeues, signals or suspends tasks of a job array.
    OfTasks {
        /// The requesting user.
        by: Actor,
        /// The array.
        array: JobId,
        /// Which of its tasks; `None` is the whole array.
        tasks: Option<TaskSet>,
        /// The action to apply.
        act: TaskAct,
    },
    /// Requests an allocation for salloc or srun: a job without a batch script.
    Allocate {
        /// Idempotency key that deduplicates retries.
        key: Option<RequestKey>,
        /// The requesting user.
        by: Actor,
        /// The request.
        spec: Box<JobSpec>,
        /// Where the client listens.
        client: Box<AllocClient>,
        /// `--clusters` in a federation: names separated by commas.
        clusters: Option<String>,
    },
    /// The client releases its allocation.
    AllocationOver {
        /// Job ID.
        job: JobId,
        /// The requesting user.
        by: Actor,
        /// The client's wait status.
        status: u32,
    },
    /// An allocation notice was delivered, or is undeliverable.
    NoticeDelivered {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// The notice.
        news: AllocationNotice,
    },
    /// A step completed on a range of its nodes.
    StepPartEnded {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Step ID.
        step: u32,
        /// Inclusive range of node indexes within the step.
        range: (u32, u32),
        /// The highest wait status of the tasks on those nodes.
        status: u32,
        /// The usage of the step on the reporting nodes.
        usage: Option<Box<crate::StepUsage>>,
    },
    /// Signals a step.
    SignalStep {
        /// Job ID.
        job: JobId,
        /// Step ID.
        step: u32,
        /// Signal number.
        signal: u16,
        /// Slurm's `KILL_*` flags.
        flags: u16,
        /// The UID of the sender of SIGKILL, for accounting.
        killer: Option<u32>,
    },
    /// A signal was delivered to a step's nodes.
    StepSignalDelivered {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Step ID.
        step: u32,
        /// Sequence number of the signal.
        sequence: u32,
    },
    /// A step passed its time limit.
    StepTimeLimitReached {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Step ID.
        step: u32,
    },
    /// Suspends or resumes a job.
    Suspend {
        /// Job ID.
        job: JobId,
        /// The requesting user.
        by: Actor,
        /// Resume instead of suspend.
        resume: bool,
    },
    /// A node confirmed a suspend or resume order.
    SuspendConfirmed {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Node name.
        node: NodeName,
        /// Sequence number of the order.
        sequence: u32,
    },
    /// Moves jobs ahead of their user's other jobs (`scontrol top`).
    Top {
        /// The requesting user.
        by: Actor,
        /// The jobs, highest priority first.
        jobs: Vec<JobId>,
    },
    /// Creates or updates a reservation.
    PutReservation {
        /// The requesting user.
        by: Actor,
        /// Create instead of update.
        create: bool,
        /// The complete new definition.
        reservation: Box<crate::Reservation>,
    },
    /// Deletes a reservation.
    DeleteReservation {
        /// The requesting user.
        by: Actor,
        /// Reservation name.
        name: String,
    },
    /// A reservation reached its end time.
    ReservationOver {
        /// Reservation name.
        name: String,
    },
    /// Preempts running jobs for a pending one. If any victim is no longer preemptable, none is
    /// preempted.
    Preempt {
        /// The pending job.
        job: JobId,
        /// Its attempt.
        attempt: AttemptId,
        /// The partition it will start in.
        partition: PartitionName,
        /// The attempts to preempt.
        victims: Vec<(JobId, AttemptId)>,
    },
    /// Submits a hetjob, as a batch job or an allocation.
    SubmitHet {
        /// Idempotency key that deduplicates retries.
        key: Option<RequestKey>,
        /// The requesting user.
        by: Actor,
        /// One spec per component; only the first may have a batch script.
        specs: Vec<JobSpec>,
        /// Where the client listens; `None` for a batch job.
        client: Option<Box<AllocClient>>,
        /// The user's `SLURM_SUBMIT_KEY`.
        submit_key: Option<crate::SubmitKey>,
    },
    /// Updates, requeues, signals or suspends all components of a hetjob.
    OfHet {
        /// The requesting user.
        by: Actor,
        /// The first component.
        leader: JobId,
        /// The action to apply.
        act: TaskAct,
    },
    /// Changes the time limit of a job's steps.
    UpdateStep {
        /// Job ID.
        job: JobId,
        /// Step ID; `None` for all running steps.
        step: Option<u32>,
        /// The limit, counted from each step's start.
        time_limit: Limit,
    },
    /// An attempt passed a time limit threshold that triggers mail (`--mail-type=TIME_LIMIT*`).
    MarkPassed {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
    },
    /// `MailProg` was run for a mail event.
    MailSent {
        /// Job ID.
        job: JobId,
        /// One of [`crate::mail_types`].
        kind: u16,
        /// When the mail was queued.
        written: Time,
    },
    /// Sets, clears, evaluates or completes event triggers.
    OfTriggers {
        /// The action to apply.
        act: Box<crate::TriggerAct>,
    },
    /// Replaces a user's crontab and all its jobs.
    SetCrontab {
        /// The requesting user.
        by: Actor,
        /// The crontab's owner.
        uid: u32,
        /// The new text; `None` removes the crontab.
        text: Option<String>,
        /// Its jobs, in the order of their lines.
        specs: Vec<JobSpec>,
    },
    /// A stage of a job's burst buffer begins or has ended.
    OfBurst {
        /// Job ID.
        job: JobId,
        /// The action to apply.
        act: Box<crate::BurstAct>,
    },
    /// Re-evaluates a reservation: purges it if idle for too long, or replaces nodes.
    EvaluateReservation {
        /// Reservation name.
        name: String,
    },
    /// Requests a reboot of a node once it is idle.
    Reboot {
        /// Node name.
        node: NodeName,
        /// The requesting user.
        by: Actor,
        /// Drain the node until it reboots.
        asap: bool,
        /// State after the reboot, from [`crate::next_states`]; `None` keeps the state.
        next_state: Option<u32>,
        /// The reason to set on the node.
        reason: Option<String>,
    },
    /// A power state transition is due for some nodes.
    Power {
        /// The transition.
        step: PowerStep,
        /// The affected nodes.
        nodes: Vec<NodeName>,
    },
    /// A power saving or reboot program was run.
    PowerProgramRan {
        /// The program.
        program: PowerProgram,
        /// When it became due.
        since: Time,
        /// The nodes.
        nodes: Vec<NodeName>,
    },
    /// Creates dynamic nodes.
    CreateNodes {
        /// The affected nodes.
        nodes: Vec<crate::NodeConf>,
        /// Their common settings.
        settings: Option<crate::NodeSettings>,
    },
    /// Deletes a dynamic node.
    DeleteNode {
        /// Node name.
        node: NodeName,
    },
    /// Rotates gang time slices and resumes jobs suspended by preemption.
    RotateTimeSlices {
        /// Attempts to suspend.
        stop: Vec<(JobId, AttemptId)>,
        /// Attempts to resume.
        go: Vec<(JobId, AttemptId)>,
    },
    /// `PrologSlurmctld` or `EpilogSlurmctld` finished.
    ProgramRan {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// The program.
        program: crate::JobProgram,
        /// It failed or timed out.
        failed: bool,
    },
    /// A node finished or failed an attempt's prolog.
    NodePrepared {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Node name.
        node: NodeName,
        /// Slurm errno; 0 on success.
        errno: u32,
    },
    /// The client of an allocation stopped responding.
    ClientSilent {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
    },
    /// Sets a runtime override, such as the log level.
    Tune {
        /// The override.
        tune: crate::Tune,
    },
    /// Nodes reported their energy use.
    EnergyUsed {
        /// One reading per node.
        readings: Vec<(NodeName, crate::PowerUse)>,
    },
    /// Holds a pending job on which the scheduler panicked.
    Quarantine {
        /// Job ID.
        job: JobId,
        /// The pending attempt.
        attempt: AttemptId,
    },
    /// Lookups of users with associations succeeded after the configuration was applied.
    UsersFound {
        /// UIDs by user name.
        uids: std::collections::BTreeMap<String, u32>,
    },
    /// A DOWN node has not responded for `SlurmdTimeout`. Releases the jobs that need not wait for it.
    NodeLost {
        /// Node name.
        node: NodeName,
    },
    /// A lost node was fenced.
    NodeFenced {
        /// Node name.
        node: NodeName,
        /// The start of the outage, as it was before fencing began.
        since: Time,
        /// The evidence.
        fence: crate::FenceKind,
    },
    /// Continues the evaluation of dependencies that earlier commands deferred.
    EvaluateDependencies,
    /// Applies a change that comes from the accounting storage.
    OfAssociations {
        /// The change.
        act: Box<crate::AssociationAct>,
    },
    /// Trims or extends an outbox.
    OfOutbox {
        /// The change.
        act: Box<crate::OutboxAct>,
    },
    /// Raises the cluster version, begins an epoch, or marks a checkpoint.
    OfCluster {
        /// The change.
        act: crate::ClusterAct,
    },
    /// Replaces the site factor script, or applies its results.
    OfSiteFactor {
        /// The change.
        act: crate::SiteFactorAct,
    },
    /// Changes the state of the federation.
    OfFederation {
        /// The change.
        act: Box<crate::FederationAct>,
    },
    /// Creates a step by the rules of [`crate::shape::step`].
    PlaceStep {
        /// The job.
        job: JobId,
        /// Idempotency key that deduplicates retries.
        key: Option<RequestKey>,
        /// The request, resolved by [`crate::Cluster::resolve_step`].
        spec: Box<StepSpec>,
        /// Its other options. `None` in old logs selects the rules of cluster version 19.
        options: Option<Box<crate::shape::step::StepOptions>>,
        /// With `srun --async`: the step is queued if it has to wait, and the leader launches it.
        launch: Option<Arc<crate::StepLaunch>>,
    },
    /// Signals a pending component of a hetjob without the others.
    KillComponent {
        /// Job ID.
        job: JobId,
        /// The requesting user.
        by: Actor,
        /// Signal number.
        signal: u16,
        /// Slurm's `KILL_*` flags.
        flags: u16,
    },
    /// Applies a decision of the idle GPU policy.
    OfIdleGpus {
        /// Job ID.
        job: JobId,
        /// SlurmUser.
        by: Actor,
        /// The decision.
        change: crate::IdleGpuChange,
        /// Whether a job that it ends is requeued instead of cancelled.
        requeues: bool,
    },
    /// Changes the asynchronous steps of a job, or their swait clients.
    OfAsyncSteps {
        /// The change.
        change: crate::AsyncChange,
    },
    /// Replaces the details of the settings without a reconfiguration.
    ReplaceSettingDetails {
        /// The new details.
        details: Box<crate::SettingDetails>,
    },
    /// Only opens the command's receipt.
    OpenReceipt,
    /// Is refused. It stands for `--clusters` with an operation that takes none.
    Unsupported {
        /// The names.
        clusters: String,
    },
}

impl Operation {
    /// The command that does this at time `at`.
    pub fn at(self, at: Time) -> Command {
        Command { at, receipt: None, texts: CommandTexts::default(), operation: self }
    }

    /// A [`Self::Configure`] that keeps the details of the settings.
    pub const fn configure(config: Box<Config>) -> Self {
        Self::Configure { config, details: None }
    }

    /// A [`Self::Submit`] without `--clusters` and a submit key.
    pub const fn submit(key: Option<RequestKey>, by: Actor, spec: Box<JobSpec>) -> Self {
        Self::Submit { key, by, spec, clusters: None, submit_key: None }
    }

    /// A [`Self::Update`] without `--clusters`.
    pub const fn update(job: JobId, by: Actor, changes: Box<JobChanges>) -> Self {
        Self::Update { job, by, changes, clusters: None }
    }

    /// A [`Self::Schedule`] that leaves cores and devices to `apply`.
    pub const fn schedule(starts: Vec<Start>, reasons: Vec<(JobId, Reason)>) -> Self {
        Self::Schedule { starts, reasons, selected: Vec::new(), submission: None }
    }

    /// A [`Self::BatchComplete`] without usage.
    pub const fn batch_complete(end: BatchEnd) -> Self {
        Self::BatchComplete { end, usage: None }
    }

    /// Adds the usage to a completion report.
    pub fn set_usage(&mut self, new: Box<crate::StepUsage>) {
        if let Self::BatchComplete { usage, .. } | Self::StepPartEnded { usage, .. } = self {
            *usage = Some(new);
        }
    }

    /// Adds `--clusters`. An operation that takes none becomes [`Self::Unsupported`].
    pub fn set_clusters(&mut self, names: String) {
        match self.clusters_mut() {
            Some(clusters) => *clusters = Some(names),
            None => *self = Self::Unsupported { clusters: names },
        }
    }

    pub(crate) fn clusters_mut(&mut self) -> Option<&mut Option<String>> {
        match self {
            Self::Submit { clusters, .. }
            | Self::Allocate { clusters, .. }
            | Self::Update { clusters, .. } => Some(clusters),
            _ => None,
        }
    }

    /// The user and the changes, if priorities and accounting treat this as an update of jobs.
    pub(crate) fn job_changes(&self) -> Option<(Actor, &JobChanges)> {
        static NO_CHANGES: LazyLock<JobChanges> = LazyLock::new(JobChanges::default);
        match self {
            Self::Update { by, changes, clusters: None, .. }
            | Self::OfTasks { by, act: TaskAct::Update(changes), .. }
            | Self::OfHet { by, act: TaskAct::Update(changes), .. } => Some((*by, changes)),
            Self::OfIdleGpus { by, change: Idle(_) | Busy(_), .. } => Some((*by, &NO_CHANGES)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Reply;
    use crate::test_support::{ALICE, Fixture, spec};

    #[test]
    fn an_early_start_is_only_for_its_own_submission() {
        let (own, other) = (RequestKey([1; 16]), RequestKey([2; 16]));
        for (keys, starts) in [(&[own, other][..], true), (&[other, own], false), (&[other], false)]
        {
            let mut fixture = Fixture::new(1);
            let submit = |key: &RequestKey| fixture.submit_with(Some(*key), ALICE, spec()).unwrap();
            let first = Vec::from_iter(keys.iter().map(submit))[0];
            let planned = vec![fixture.start_of(first, &["n1"])];
            let submission = Some(own);
            let start = Operation::Schedule {
                starts: planned,
                reasons: vec![],
                selected: vec![],
                submission,
            };
            let reply = fixture.apply(&start.at(fixture.now)).reply;
            assert_eq!(reply != Reply::Stale, starts, "{keys:?}");
            assert_eq!(fixture.job(first).allocation.is_some(), starts, "{keys:?}");
        }
    }
}
