//! Commands: everything that can change the cluster. They are what the replicated log holds.
//!
//! New kinds and new variants go at the end: a stored log names them by position.

pub(crate) mod changes;
pub(crate) mod reply;

use flurm_base::{AttemptId, JobId, RequestKey, Time};
use serde::{Deserialize, Serialize};

use crate::{
    AllocClient, AllocationNotice, Config, JobChanges, JobSpec, Limit, NodeChanges, NodeFacts,
    NodeName, PartitionConf, PartitionName, PowerProgram, PowerStep, Reason, StepSpec, TaskSet,
};

/// Who asks. Whether they may is decided before a command is proposed; who they are decides what
/// it does (a user's hold, an administrator's hold).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// Their uid.
    pub uid: u32,
    /// Operator, SlurmUser or root.
    pub privileged: bool,
}

/// A start that the planner decided.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// The job.
    pub job: JobId,
    /// The attempt that was pending when the decision was taken.
    pub attempt: AttemptId,
    /// Where.
    pub partition: PartitionName,
    /// What it gets, in the nodes' order; the first runs the batch script.
    pub placements: Vec<Placement>,
    /// Minutes that it may run instead of its time limit, but no less than it asks for at least.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub time_limit: Option<u32>,
}

/// A part of a node given to a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The node.
    pub node: NodeName,
    /// CPUs taken.
    pub cpus: u32,
    /// Memory taken, MB.
    pub memory_mb: u64,
    /// Tasks placed.
    pub tasks: u32,
    /// Keep other jobs off the node.
    pub whole_node: bool,
    /// Generic resources.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub gres: Vec<crate::GresGrant>,
    /// Other jobs may have the same CPUs.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub shared: bool,
}

/// Why the controller itself takes a node out of service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DownCause {
    /// It was silent for `SlurmdTimeout`.
    Silence,
    /// It restarted unexpectedly.
    Reboot,
}

/// How to requeue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequeueFlags {
    /// Hold it afterwards: `scontrol requeuehold`.
    pub hold: bool,
    /// And mark it: `State=SpecialExit`.
    pub special_exit: bool,
    /// Only when it has not succeeded (`Incomplete`).
    pub incomplete_only: bool,
}

/// A batch script's end, as its node reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchEnd {
    /// The job.
    pub job: JobId,
    /// The attempt.
    pub attempt: AttemptId,
    /// The node that ran it.
    pub node: NodeName,
    /// The script's status, as `wait` gives it.
    pub status: u32,
    /// Slurm's error when the script could not be run; 0 otherwise.
    pub errno: u32,
    /// The kernel ended something of it for lack of memory.
    pub out_of_memory: bool,
    /// The node restarted while it ran: its record had no process left.
    pub node_restarted: bool,
}

/// A change of the cluster, as the replicated log holds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The configuration was read. Idempotent.
    Configure {
        /// When.
        at: Time,
        /// The whole of it.
        config: Box<Config>,
    },
    /// A job is submitted.
    Submit {
        /// When.
        at: Time,
        /// Ties retries together.
        key: Option<RequestKey>,
        /// Who submits.
        by: Actor,
        /// What.
        spec: Box<JobSpec>,
    },
    /// A job is changed, held or released.
    Update {
        /// When.
        at: Time,
        /// Which.
        job: JobId,
        /// By whom.
        by: Actor,
        /// What.
        changes: Box<JobChanges>,
    },
    /// A job is to run again.
    Requeue {
        /// When.
        at: Time,
        /// Which.
        job: JobId,
        /// By whom.
        by: Actor,
        /// How.
        flags: RequeueFlags,
    },
    /// A job is signalled; SIGKILL without flags ends it.
    Kill {
        /// When.
        at: Time,
        /// Which.
        job: JobId,
        /// By whom.
        by: Actor,
        /// The signal.
        signal: u16,
        /// Slurm's `KILL_*` flags.
        flags: u16,
    },
    /// The planner's decisions.
    Schedule {
        /// When.
        at: Time,
        /// Jobs to start, in order.
        starts: Vec<Start>,
        /// Why others wait.
        reasons: Vec<(JobId, Reason)>,
    },
    /// A node has taken an attempt's batch step.
    LaunchConfirmed {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// The node.
        node: NodeName,
    },
    /// A node refused an attempt's batch step.
    LaunchFailed {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// The node.
        node: NodeName,
        /// Slurm's error.
        errno: u32,
    },
    /// A batch script ended.
    BatchComplete {
        /// When it was reported.
        at: Time,
        /// How.
        end: BatchEnd,
    },
    /// A node holds nothing of an attempt any more: its epilog ran, or it answered a termination
    /// with "already complete" and remembers to refuse a late launch.
    EpilogComplete {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// The node.
        node: NodeName,
        /// The epilog's own result; other than 0 drains the node.
        rc: u32,
    },
    /// A signal was handed to a job's nodes.
    SignalDelivered {
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// Which of its signals.
        sequence: u32,
    },
    /// The leader saw a job pass its time limit or its deadline.
    TimeLimitReached {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
    },
    /// A node registered.
    NodeRegistered {
        /// When.
        at: Time,
        /// The node.
        node: NodeName,
        /// What it said of itself.
        facts: Box<NodeFacts>,
        /// Attempts that it still has something of.
        running: Vec<(JobId, AttemptId)>,
    },
    /// A node has not answered of late.
    NodeNotResponding {
        /// When.
        at: Time,
        /// The node.
        node: NodeName,
    },
    /// A node answers again (a ping) without having to register.
    NodeResponding {
        /// When.
        at: Time,
        /// The node.
        node: NodeName,
        /// Load times 100, where told.
        cpu_load: Option<u32>,
        /// Free memory in MB, where told.
        free_memory_mb: Option<u64>,
    },
    /// The leader takes a node out of service.
    NodeDown {
        /// When.
        at: Time,
        /// The node.
        node: NodeName,
        /// Why.
        cause: DownCause,
    },
    /// An operator changes a node.
    UpdateNode {
        /// When.
        at: Time,
        /// The node.
        node: NodeName,
        /// Who.
        by: Actor,
        /// What.
        changes: Box<NodeChanges>,
    },
    /// An operator changes or creates a partition.
    UpdatePartition {
        /// When.
        at: Time,
        /// Who.
        by: Actor,
        /// Create it rather than change it.
        create: bool,
        /// The partition as it shall be.
        partition: Box<PartitionConf>,
    },
    /// An operator deletes a partition.
    DeletePartition {
        /// When.
        at: Time,
        /// Who.
        by: Actor,
        /// Which.
        partition: PartitionName,
    },
    /// Jobs that ended long ago, and old request keys, may be forgotten.
    Purge {
        /// When.
        at: Time,
    },
    /// The leader saw that a running attempt is due the signal that announces its end.
    Warn {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
    },
    /// Tasks of a job array are changed, requeued or signalled.
    OfTasks {
        /// When.
        at: Time,
        /// By whom.
        by: Actor,
        /// The array.
        array: JobId,
        /// Which of its tasks; `None` is the whole array.
        tasks: Option<TaskSet>,
        /// What.
        act: TaskAct,
    },
    /// An allocation is asked for: a job without a script, for a client that waits.
    Allocate {
        /// When.
        at: Time,
        /// Ties retries together.
        key: Option<RequestKey>,
        /// Who asks.
        by: Actor,
        /// What.
        spec: Box<JobSpec>,
        /// Where the client listens.
        client: Box<AllocClient>,
    },
    /// The client of an allocation gives it back.
    AllocationOver {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// By whom.
        by: Actor,
        /// The status the client ends with, as `wait` gives it.
        status: u32,
    },
    /// The client of an allocation was told, or cannot be.
    NewsTold {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// What.
        news: AllocationNotice,
    },
    /// A step is asked for.
    CreateStep {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// Ties retries together.
        key: Option<RequestKey>,
        /// What.
        spec: Box<StepSpec>,
    },
    /// Nothing is left of a step on some of its nodes.
    StepPartEnded {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// The step.
        step: u32,
        /// The first and the last of the nodes, counted within the step.
        range: (u32, u32),
        /// The highest status of its tasks there, as `wait` gives it.
        status: u32,
    },
    /// A step is signalled.
    SignalStep {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The step.
        step: u32,
        /// The signal.
        signal: u16,
        /// Slurm's `KILL_*` flags.
        flags: u16,
    },
    /// A signal was handed to a step's nodes.
    StepSignalDelivered {
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// The step.
        step: u32,
        /// Which of its signals.
        sequence: u32,
    },
    /// The leader saw a step pass its time limit.
    StepTimeLimitReached {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// The step.
        step: u32,
    },
    /// A job is suspended, or goes on.
    Suspend {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// By whom.
        by: Actor,
        /// Let it go on.
        resume: bool,
    },
    /// A node has stopped what it has of an attempt, or lets it go on.
    SuspensionTold {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// The node.
        node: NodeName,
        /// Which of the attempt's orders to suspend or go on.
        sequence: u32,
    },
    /// Jobs go before the others of their user.
    Top {
        /// When.
        at: Time,
        /// By whom.
        by: Actor,
        /// Which, the first one first.
        jobs: Vec<JobId>,
    },
    /// A reservation is made or changed.
    PutReservation {
        /// When.
        at: Time,
        /// By whom.
        by: Actor,
        /// Make it rather than change it.
        create: bool,
        /// The reservation as it shall be.
        reservation: Box<crate::Reservation>,
    },
    /// A reservation is deleted.
    DeleteReservation {
        /// When.
        at: Time,
        /// By whom.
        by: Actor,
        /// Which.
        name: String,
    },
    /// The leader saw the time of a reservation pass.
    ReservationOver {
        /// When.
        at: Time,
        /// Which.
        name: String,
    },
    /// Jobs that run make room for one that waits: all of them or, where one no longer has to, none.
    Preempt {
        /// When.
        at: Time,
        /// The job that waits.
        job: JobId,
        /// Its attempt.
        attempt: AttemptId,
        /// Where it is to start.
        partition: PartitionName,
        /// Who makes room.
        victims: Vec<(JobId, AttemptId)>,
    },
    /// A heterogeneous job is submitted, or asked for by a client that waits.
    SubmitHet {
        /// When.
        at: Time,
        /// Ties retries together.
        key: Option<RequestKey>,
        /// Who submits.
        by: Actor,
        /// What, component by component; only the first may have a batch script.
        specs: Vec<JobSpec>,
        /// Where a client that waits listens.
        client: Option<Box<AllocClient>>,
    },
    /// All components of a heterogeneous job are changed, requeued, signalled or suspended.
    OfHet {
        /// When.
        at: Time,
        /// By whom.
        by: Actor,
        /// The first component.
        leader: JobId,
        /// What.
        act: TaskAct,
    },
    /// Steps of a job get another time limit.
    UpdateStep {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// Which; `None` for all that run.
        step: Option<u32>,
        /// The limit, counted from each step's start.
        time_limit: Limit,
    },
    /// The leader saw an attempt pass a mark of its time limit that its user wants to hear of.
    MarkPassed {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
    },
    /// A letter was handed to `MailProg`.
    MailSent {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// What it told of.
        kind: u16,
        /// When it was written.
        written: Time,
    },
    /// Event triggers are set, cleared, judged or done.
    OfTriggers {
        /// When.
        at: Time,
        /// What.
        act: Box<crate::TriggerAct>,
    },
    /// A user's crontab is replaced, with all its jobs.
    SetCrontab {
        /// When.
        at: Time,
        /// By whom.
        by: Actor,
        /// Whose it is.
        uid: u32,
        /// Its text; `None` takes it away.
        text: Option<String>,
        /// Its jobs, in the order of their lines.
        specs: Vec<JobSpec>,
    },
    /// A stage of a job's burst buffer begins or has ended.
    OfBurst {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// What.
        act: Box<crate::BurstAct>,
    },
    /// A reservation has been idle for too long, or gets other nodes.
    JudgeReservation {
        /// When.
        at: Time,
        /// Which.
        name: String,
    },
    /// A node is to restart once its jobs have ended.
    Reboot {
        /// When.
        at: Time,
        /// Which.
        node: NodeName,
        /// By whom.
        by: Actor,
        /// It takes no new jobs until then.
        asap: bool,
        /// Its state afterwards, one of [`crate::next_states`]; `None` for what it was.
        next_state: Option<u32>,
        /// Why.
        reason: Option<String>,
    },
    /// The leader saw that something is due of nodes' power.
    Power {
        /// When.
        at: Time,
        /// What.
        step: PowerStep,
        /// Which.
        nodes: Vec<NodeName>,
    },
    /// A program of the site about nodes was run.
    PowerTold {
        /// When.
        at: Time,
        /// Which.
        program: PowerProgram,
        /// Since when it was due.
        since: Time,
        /// The nodes.
        nodes: Vec<NodeName>,
    },
    /// Nodes are made that no configuration names.
    CreateNodes {
        /// When.
        at: Time,
        /// Which.
        nodes: Vec<crate::NodeConf>,
    },
    /// Such a node is taken away.
    DeleteNode {
        /// When.
        at: Time,
        /// Which.
        node: NodeName,
    },
    /// Jobs that share CPUs change turns, and those that made room go on.
    TakeTurns {
        /// When.
        at: Time,
        /// Who stops.
        stop: Vec<(JobId, AttemptId)>,
        /// Who goes on.
        go: Vec<(JobId, AttemptId)>,
    },
    /// A controller has run a program of the site about a job.
    ProgramRan {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// Which.
        program: crate::JobProgram,
        /// It ended with an error, or took too long.
        failed: bool,
    },
    /// A node is ready for an attempt, or could not be made so.
    NodePrepared {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// The node.
        node: NodeName,
        /// Slurm's error; 0 where it is ready.
        errno: u32,
    },
    /// The leader has heard nothing of the client of an allocation for too long.
    ClientSilent {
        /// When.
        at: Time,
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
    },
    /// An administrator sets something of the running cluster by hand.
    Tune {
        /// When.
        at: Time,
        /// What.
        tune: crate::Tune,
    },
    /// Nodes have told what energy they use.
    EnergyUsed {
        /// When.
        at: Time,
        /// Of each.
        readings: Vec<(NodeName, crate::PowerUse)>,
    },
}

/// What is done to tasks of an array.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskAct {
    /// Changed, held or released.
    Update(Box<JobChanges>),
    /// Queued to run again.
    Requeue(RequeueFlags),
    /// Signalled; SIGKILL without flags ends them.
    Kill {
        /// The signal.
        signal: u16,
        /// Slurm's `KILL_*` flags.
        flags: u16,
    },
    /// Suspended, or allowed to go on.
    Suspend {
        /// Let them go on.
        resume: bool,
    },
}
