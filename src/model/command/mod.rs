//! Commands: the entries of the Raft log, and the only way to change the cluster.
//!
//! Append new variants: the log identifies them by position.

pub(crate) mod addition;
pub(crate) mod changes;
mod endings;
mod parts;
pub(crate) mod reply;
pub(crate) mod stamp;
mod task_act;

pub use endings::{BatchEnd, DownCause, RequeueFlags};
use flurm_base::{AttemptId, JobId, RequestKey, Time};
use serde::{Deserialize, Serialize};
pub use task_act::TaskAct;

use crate::{
    AllocClient, AllocationNotice, Config, JobChanges, JobSpec, Limit, NodeChanges, NodeFacts,
    NodeName, PartitionConf, PartitionName, PowerProgram, PowerStep, Reason, StepSpec, TaskSet,
};

/// The user behind a command. Authorization precedes the proposal, but the actor can still affect
/// the result (user hold or administrator hold, for example).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// User ID.
    pub uid: u32,
    /// Operator, SlurmUser or root.
    pub privileged: bool,
}

/// A scheduler decision to start a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// Job ID.
    pub job: JobId,
    /// The attempt that was pending when the decision was taken.
    pub attempt: AttemptId,
    /// The partition to run in.
    pub partition: PartitionName,
    /// Resources per node, in node order; the first node is the default batch host.
    pub placements: Vec<Placement>,
    /// A reduced time limit in minutes, no less than `--time-min`.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub time_limit: Option<u32>,
}

/// The resources that the scheduler assigns to a job on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Node name.
    pub node: NodeName,
    /// Allocated CPUs.
    pub cpus: u32,
    /// Allocated memory in MB.
    pub memory_mb: u64,
    /// Number of tasks.
    pub tasks: u32,
    /// Whether the node is allocated exclusively.
    pub whole_node: bool,
    /// Generic resources.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub gres: Vec<crate::GresGrant>,
    /// Whether the CPUs may be oversubscribed.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub shared: bool,
}

/// A state change, as stored in the Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Applies a configuration. Idempotent.
    Configure {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The complete configuration.
        config: Box<Config>,
    },
    /// Submits a job.
    Submit {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Idempotency key that deduplicates retries.
        key: Option<RequestKey>,
        /// The requesting user.
        by: Actor,
        /// The request.
        spec: Box<JobSpec>,
    },
    /// Updates, holds or releases a job.
    Update {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// The requesting user.
        by: Actor,
        /// The fields to update.
        changes: Box<JobChanges>,
    },
    /// Requeues a job.
    Requeue {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// The requesting user.
        by: Actor,
        /// Requeue options.
        flags: RequeueFlags,
    },
    /// Signals a job; SIGKILL without flags cancels it.
    Kill {
        /// Timestamp assigned by the leader.
        at: Time,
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
        /// Timestamp assigned by the leader.
        at: Time,
        /// Jobs to start, in order.
        starts: Vec<Start>,
        /// Reasons for jobs that stay pending.
        reasons: Vec<(JobId, Reason)>,
    },
    /// A node accepted an attempt's batch step.
    LaunchConfirmed {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Node name.
        node: NodeName,
    },
    /// A node refused an attempt's batch step.
    LaunchFailed {
        /// Timestamp assigned by the leader.
        at: Time,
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
        /// When it was reported.
        at: Time,
        /// The node's report.
        end: BatchEnd,
    },
    /// A node has cleaned up an attempt: its epilog ran, or it answered a termination with "already
    /// complete" and will refuse a late launch.
    EpilogComplete {
        /// Timestamp assigned by the leader.
        at: Time,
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
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
    },
    /// A node registered.
    NodeRegistered {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Node name.
        node: NodeName,
        /// The reported hardware and software.
        facts: Box<NodeFacts>,
        /// Attempts still present on the node.
        running: Vec<(JobId, AttemptId)>,
    },
    /// A node stopped responding.
    NodeNotResponding {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Node name.
        node: NodeName,
    },
    /// A node answered a ping.
    NodeResponding {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Node name.
        node: NodeName,
        /// Load average times 100, if reported.
        cpu_load: Option<u32>,
        /// Free memory in MB, if reported.
        free_memory_mb: Option<u64>,
    },
    /// The leader sets a node DOWN.
    NodeDown {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Node name.
        node: NodeName,
        /// The cause, which selects the node's reason.
        cause: DownCause,
    },
    /// An operator changes a node.
    UpdateNode {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Node name.
        node: NodeName,
        /// The requesting user.
        by: Actor,
        /// The fields to update.
        changes: Box<NodeChanges>,
    },
    /// An operator changes or creates a partition.
    UpdatePartition {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The requesting user.
        by: Actor,
        /// Create it rather than change it.
        create: bool,
        /// The complete new definition.
        partition: Box<PartitionConf>,
    },
    /// An operator deletes a partition.
    DeletePartition {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The requesting user.
        by: Actor,
        /// Partition name.
        partition: PartitionName,
    },
    /// Purges jobs that finished `MinJobAge` ago, and expired request keys.
    Purge {
        /// Timestamp assigned by the leader.
        at: Time,
    },
    /// A running attempt's `--signal` warning is due.
    Warn {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
    },
    /// Updates, requeues, signals or suspends tasks of a job array.
    OfTasks {
        /// Timestamp assigned by the leader.
        at: Time,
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
        /// Timestamp assigned by the leader.
        at: Time,
        /// Idempotency key that deduplicates retries.
        key: Option<RequestKey>,
        /// The requesting user.
        by: Actor,
        /// The request.
        spec: Box<JobSpec>,
        /// Where the client listens.
        client: Box<AllocClient>,
    },
    /// The client releases its allocation.
    AllocationOver {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// The requesting user.
        by: Actor,
        /// The client's wait status.
        status: u32,
    },
    /// An allocation notice was delivered, or is undeliverable.
    NewsTold {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// The notice.
        news: AllocationNotice,
    },
    /// Creates a step by the rules up to cluster version 19; see [`Self::PlaceStep`].
    CreateStep {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// Idempotency key that deduplicates retries.
        key: Option<RequestKey>,
        /// The request.
        spec: Box<StepSpec>,
    },
    /// A step completed on a range of its nodes.
    StepPartEnded {
        /// Timestamp assigned by the leader.
        at: Time,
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
    },
    /// Signals a step.
    SignalStep {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// Step ID.
        step: u32,
        /// Signal number.
        signal: u16,
        /// Slurm's `KILL_*` flags.
        flags: u16,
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
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Step ID.
        step: u32,
    },
    /// Suspends or resumes a job.
    Suspend {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// The requesting user.
        by: Actor,
        /// Resume instead of suspend.
        resume: bool,
    },
    /// A node confirmed a suspend or resume order.
    SuspensionTold {
        /// Timestamp assigned by the leader.
        at: Time,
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
        /// Timestamp assigned by the leader.
        at: Time,
        /// The requesting user.
        by: Actor,
        /// The jobs, highest priority first.
        jobs: Vec<JobId>,
    },
    /// Creates or updates a reservation.
    PutReservation {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The requesting user.
        by: Actor,
        /// Create instead of update.
        create: bool,
        /// The complete new definition.
        reservation: Box<crate::Reservation>,
    },
    /// Deletes a reservation.
    DeleteReservation {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The requesting user.
        by: Actor,
        /// Reservation name.
        name: String,
    },
    /// A reservation reached its end time.
    ReservationOver {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Reservation name.
        name: String,
    },
    /// Preempts running jobs for a pending one. If any victim is no longer preemptable, none is
    /// preempted.
    Preempt {
        /// Timestamp assigned by the leader.
        at: Time,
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
        /// Timestamp assigned by the leader.
        at: Time,
        /// Idempotency key that deduplicates retries.
        key: Option<RequestKey>,
        /// The requesting user.
        by: Actor,
        /// One spec per component; only the first may have a batch script.
        specs: Vec<JobSpec>,
        /// Where the client listens; `None` for a batch job.
        client: Option<Box<AllocClient>>,
    },
    /// Updates, requeues, signals or suspends all components of a hetjob.
    OfHet {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The requesting user.
        by: Actor,
        /// The first component.
        leader: JobId,
        /// The action to apply.
        act: TaskAct,
    },
    /// Changes the time limit of a job's steps.
    UpdateStep {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// Step ID; `None` for all running steps.
        step: Option<u32>,
        /// The limit, counted from each step's start.
        time_limit: Limit,
    },
    /// An attempt passed a time limit threshold that triggers mail (`--mail-type=TIME_LIMIT*`).
    MarkPassed {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
    },
    /// `MailProg` was run for a mail event.
    MailSent {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// One of [`crate::mail_types`].
        kind: u16,
        /// When the mail was queued.
        written: Time,
    },
    /// Sets, clears, evaluates or completes event triggers.
    OfTriggers {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The action to apply.
        act: Box<crate::TriggerAct>,
    },
    /// Replaces a user's crontab and all its jobs.
    SetCrontab {
        /// Timestamp assigned by the leader.
        at: Time,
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
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// The action to apply.
        act: Box<crate::BurstAct>,
    },
    /// Re-evaluates a reservation: purges it if idle for too long, or replaces nodes.
    JudgeReservation {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Reservation name.
        name: String,
    },
    /// Requests a reboot of a node once it is idle.
    Reboot {
        /// Timestamp assigned by the leader.
        at: Time,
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
        /// Timestamp assigned by the leader.
        at: Time,
        /// The transition.
        step: PowerStep,
        /// The affected nodes.
        nodes: Vec<NodeName>,
    },
    /// A power saving or reboot program was run.
    PowerTold {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The program.
        program: PowerProgram,
        /// When it became due.
        since: Time,
        /// The nodes.
        nodes: Vec<NodeName>,
    },
    /// Creates dynamic nodes.
    CreateNodes {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The affected nodes.
        nodes: Vec<crate::NodeConf>,
    },
    /// Deletes a dynamic node.
    DeleteNode {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Node name.
        node: NodeName,
    },
    /// Rotates gang time slices and resumes jobs suspended by preemption.
    TakeTurns {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Attempts to suspend.
        stop: Vec<(JobId, AttemptId)>,
        /// Attempts to resume.
        go: Vec<(JobId, AttemptId)>,
    },
    /// `PrologSlurmctld` or `EpilogSlurmctld` finished.
    ProgramRan {
        /// Timestamp assigned by the leader.
        at: Time,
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
        /// Timestamp assigned by the leader.
        at: Time,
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
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
    },
    /// Sets a runtime override, such as the log level.
    Tune {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The override.
        tune: crate::Tune,
    },
    /// Nodes reported their energy use.
    EnergyUsed {
        /// Timestamp assigned by the leader.
        at: Time,
        /// One reading per node.
        readings: Vec<(NodeName, crate::PowerUse)>,
    },
    /// Holds a pending job on which the scheduler panicked.
    Quarantine {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Job ID.
        job: JobId,
        /// The pending attempt.
        attempt: AttemptId,
    },
    /// Lookups of users with associations succeeded after the configuration was applied.
    UsersFound {
        /// Timestamp assigned by the leader.
        at: Time,
        /// UIDs by user name.
        uids: std::collections::BTreeMap<String, u32>,
    },
    /// A DOWN node has not responded for `SlurmdTimeout`. Releases the jobs that need not wait for it.
    NodeLost {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Node name.
        node: NodeName,
    },
    /// A lost node was fenced.
    NodeFenced {
        /// Timestamp assigned by the leader.
        at: Time,
        /// Node name.
        node: NodeName,
        /// The start of the outage, as it was before fencing began.
        since: Time,
        /// The evidence.
        fence: crate::FenceKind,
    },
    /// Continues the evaluation of dependencies that earlier commands deferred.
    EvaluateDependencies {
        /// Timestamp assigned by the leader.
        at: Time,
    },
    /// Applies a change that comes from the accounting storage.
    OfAssociations {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The change.
        act: Box<crate::AssociationAct>,
    },
    /// Trims or extends an outbox.
    OfOutbox {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The change.
        act: Box<crate::OutboxAct>,
    },
    /// A completion report together with the usage that it carries.
    WithUsage {
        /// A [`Command::BatchComplete`] or [`Command::StepPartEnded`].
        report: Box<Command>,
        /// The usage of the step on the reporting nodes.
        usage: Box<crate::StepUsage>,
    },
    /// Raises the cluster version, begins an epoch, or marks a checkpoint.
    OfCluster {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The change.
        act: crate::ClusterAct,
    },
    /// Replaces the site factor script, or applies its results.
    OfSiteFactor {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The change.
        act: crate::SiteFactorAct,
    },
    /// Changes the state of the federation.
    OfFederation {
        /// When.
        at: Time,
        /// The change.
        act: Box<crate::FederationAct>,
    },
    /// Creates a step by the rules of [`crate::shape::step`].
    PlaceStep {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The job.
        job: JobId,
        /// Idempotency key that deduplicates retries.
        key: Option<RequestKey>,
        /// The request, resolved by [`crate::Cluster::resolve_step`].
        spec: Box<StepSpec>,
        /// Its other options.
        options: Box<crate::shape::step::StepOptions>,
    },
    /// Like [`Command::Schedule`], with the cores and devices that the scheduler selected.
    ScheduleSelected {
        /// When.
        at: Time,
        /// Jobs to start, in order.
        starts: Vec<Start>,
        /// For each start, an entry for each placement. `apply` chooses by itself where an entry is
        /// missing or no longer free.
        selected: Vec<Vec<crate::Chosen>>,
        /// Changed pending reasons.
        reasons: Vec<(JobId, Reason)>,
    },
    /// Applies a command of a client's request, unless its [`crate::Receipt`] has a reply to it.
    Once {
        /// Timestamp assigned by the leader.
        at: Time,
        /// The request.
        request: crate::RequestId,
        /// The place of this entry in the request.
        part: crate::RequestPart,
        /// `None` only opens the receipt.
        command: Option<Box<Command>>,
    },
    /// Applies a command with [packed](crate::Cluster::pack) batches, or with an [`crate::Addition`].
    Packed {
        /// The texts to which the batches refer, and the addition.
        texts: crate::CommandTexts,
        /// Any command but this one.
        command: Box<Command>,
    },
}
