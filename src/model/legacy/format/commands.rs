//! The commands of formats up to 27, in their stored order.

use std::collections::BTreeMap;

use flurm_base::{AttemptId, JobId, RequestKey, Time};
use serde::{Deserialize, Serialize};

use super::nesting::{StoredFederationAct, StoredTexts};
use crate::shape::step::StepOptions;
use crate::*;

/// A row is an [`Operation`] that was stored after its time, and without the fields that follow `;`.
/// The variants in brackets are converted in [`super::nesting`].
macro_rules! stored {
    ($(
        [$($other:tt)*]
        $($variant:ident { $($field:ident: $type:ty),* $(; $($added:ident),*)? })*
    )*) => {
        #[derive(Serialize, Deserialize)]
        pub(super) enum Stored {
            $($($other)* $($variant { at: Time, $($field: $type),* },)*)*
        }

        impl Stored {
            /// Converts the operation of a row; `None` for the others.
            pub(super) fn of_row(at: Time, operation: Operation) -> Option<Self> {
                match operation {
                    $($(Operation::$variant { $($field,)* .. } => {
                        Some(Self::$variant { at, $($field),* })
                    })*)*
                    _ => None,
                }
            }

            /// Converts a row; `None` for the other variants.
            pub(super) fn into_row(self) -> Option<Command> {
                match self {
                    $($(Self::$variant { at, $($field),* } => {
                        let operation = Operation::$variant {
                            $($field,)* $($($added: Default::default(),)*)?
                        };
                        Some(operation.at(at))
                    })*)*
                    _ => None,
                }
            }
        }
    };
}

stored! {
    []
    Configure { config: Box<Config>; details }
    Submit { key: Option<RequestKey>, by: Actor, spec: Box<JobSpec>; clusters, submit_key }
    Update { job: JobId, by: Actor, changes: Box<JobChanges>; clusters }
    Requeue { job: JobId, by: Actor, flags: RequeueFlags }
    Kill { job: JobId, by: Actor, signal: u16, flags: u16 }
    Schedule { starts: Vec<Start>, reasons: Vec<(JobId, Reason)>; selected, submission }
    LaunchConfirmed { job: JobId, attempt: AttemptId, node: NodeName }
    LaunchFailed { job: JobId, attempt: AttemptId, node: NodeName, errno: u32 }
    BatchComplete { end: BatchEnd; usage }
    EpilogComplete { job: JobId, attempt: AttemptId, node: NodeName, rc: u32 }
    [SignalDelivered { job: JobId, attempt: AttemptId, sequence: u32 },]
    TimeLimitReached { job: JobId, attempt: AttemptId }
    NodeRegistered {
        node: NodeName, facts: Box<NodeFacts>, running: Vec<(JobId, AttemptId)>; features
    }
    NodeNotResponding { node: NodeName }
    NodeResponding { node: NodeName, cpu_load: Option<u32>, free_memory_mb: Option<u64> }
    NodeDown { node: NodeName, cause: DownCause }
    UpdateNode { node: NodeName, by: Actor, changes: Box<NodeChanges> }
    UpdatePartition { by: Actor, create: bool, partition: Box<PartitionConf> }
    DeletePartition { by: Actor, partition: PartitionName }
    Purge {}
    Warn { job: JobId, attempt: AttemptId }
    OfTasks { by: Actor, array: JobId, tasks: Option<TaskSet>, act: TaskAct }
    Allocate {
        key: Option<RequestKey>, by: Actor, spec: Box<JobSpec>, client: Box<AllocClient>; clusters
    }
    AllocationOver { job: JobId, by: Actor, status: u32 }
    NoticeDelivered { job: JobId, attempt: AttemptId, news: AllocationNotice }
    [CreateStep { at: Time, job: JobId, key: Option<RequestKey>, spec: Box<StepSpec> },]
    StepPartEnded {
        job: JobId, attempt: AttemptId, step: u32, range: (u32, u32), status: u32; usage
    }
    SignalStep { job: JobId, step: u32, signal: u16, flags: u16; killer }
    [StepSignalDelivered { job: JobId, attempt: AttemptId, step: u32, sequence: u32 },]
    StepTimeLimitReached { job: JobId, attempt: AttemptId, step: u32 }
    Suspend { job: JobId, by: Actor, resume: bool }
    SuspendConfirmed { job: JobId, attempt: AttemptId, node: NodeName, sequence: u32 }
    Top { by: Actor, jobs: Vec<JobId> }
    PutReservation { by: Actor, create: bool, reservation: Box<Reservation> }
    DeleteReservation { by: Actor, name: String }
    ReservationOver { name: String }
    Preempt {
        job: JobId, attempt: AttemptId, partition: PartitionName, victims: Vec<(JobId, AttemptId)>
    }
    SubmitHet {
        key: Option<RequestKey>, by: Actor, specs: Vec<JobSpec>, client: Option<Box<AllocClient>>; submit_key
    }
    OfHet { by: Actor, leader: JobId, act: TaskAct }
    UpdateStep { job: JobId, step: Option<u32>, time_limit: Limit }
    MarkPassed { job: JobId, attempt: AttemptId }
    MailSent { job: JobId, kind: u16, written: Time }
    OfTriggers { act: Box<TriggerAct> }
    SetCrontab { by: Actor, uid: u32, text: Option<String>, specs: Vec<JobSpec> }
    OfBurst { job: JobId, act: Box<BurstAct> }
    EvaluateReservation { name: String }
    Reboot {
        node: NodeName, by: Actor, asap: bool, next_state: Option<u32>, reason: Option<String>
    }
    Power { step: PowerStep, nodes: Vec<NodeName> }
    PowerProgramRan { program: PowerProgram, since: Time, nodes: Vec<NodeName> }
    CreateNodes { nodes: Vec<NodeConf>; settings }
    DeleteNode { node: NodeName }
    RotateTimeSlices { stop: Vec<(JobId, AttemptId)>, go: Vec<(JobId, AttemptId)> }
    ProgramRan { job: JobId, attempt: AttemptId, program: JobProgram, failed: bool }
    NodePrepared { job: JobId, attempt: AttemptId, node: NodeName, errno: u32 }
    ClientSilent { job: JobId, attempt: AttemptId }
    Tune { tune: Tune }
    EnergyUsed { readings: Vec<(NodeName, PowerUse)> }
    Quarantine { job: JobId, attempt: AttemptId }
    UsersFound { uids: BTreeMap<String, u32> }
    NodeLost { node: NodeName }
    NodeFenced { node: NodeName, since: Time, fence: FenceKind }
    EvaluateDependencies {}
    OfAssociations { act: Box<AssociationAct> }
    OfOutbox { act: Box<OutboxAct> }
    [WithUsage { report: Box<Stored>, usage: Box<StepUsage> },]
    OfCluster { act: ClusterAct }
    OfSiteFactor { act: SiteFactorAct }
    [OfFederation { at: Time, act: Box<StoredFederationAct> },]
    [PlaceStep {
        at: Time, job: JobId, key: Option<RequestKey>, spec: Box<StepSpec>, options: Box<StepOptions>
    },]
    [ScheduleSelected {
        at: Time, starts: Vec<Start>, selected: Vec<Vec<Chosen>>, reasons: Vec<(JobId, Reason)>
    },]
    [Once { at: Time, request: RequestId, part: RequestPart, command: Option<Box<Stored>> },]
    [Packed { texts: StoredTexts, command: Box<Stored> },]
}
