//! Converts between a [`Command`] and the nested commands of formats up to 27:
//!
//! ```text
//! Packed { texts, addition, Once { request, WithUsage or WithClusters { command } } }
//! ```

use std::sync::Arc;

use flurm_base::{AttemptId, JobId, RequestKey, Time, codec};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::FORMAT_PLAIN;
use super::commands::Stored;
use crate::legacy::versions::*;
use crate::packing::TextKey;
use crate::signals::SIGKILL;
use crate::{Operation as Op, *};

#[derive(Serialize, Deserialize)]
pub(super) struct StoredTexts {
    new: Vec<(u32, String)>,
    required: Vec<TextKey>,
    #[serde(deserialize_with = "codec::since::<27, _, _>")]
    #[serde(skip_serializing_if = "codec::before::<27, _>")]
    addition: Option<Addition>,
}

/// A field or an operation of format 27, attached to an older command.
#[derive(Serialize, Deserialize)]
enum Addition {
    Settings(Box<SettingDetails>),
    StepKiller(u32),
    Submission(RequestKey),
    SubmitKey(SubmitKey),
    IdleGpus(IdleGpuChange),
    NodeSettings(NodeSettings),
    Features(ReportedFeatures),
    Component,
    AsyncSteps(StoredAsyncChange),
}

#[derive(Serialize, Deserialize)]
enum StoredAsyncChange {
    Submit(Arc<StepLaunch>),
    Launched(JobId, AttemptId, Vec<u32>),
    Subscribe(JobId, Subscriber),
    Notified(JobId, Vec<Subscriber>),
}

#[derive(Serialize, Deserialize)]
pub(super) enum StoredFederationAct {
    Membership(Option<Federation>),
    WithClusters(String, Box<Stored>),
    Receive(u8, JobBatch),
    Link(u8, Option<Vec<(String, u16)>>),
    ReturnGrants(Vec<(JobId, u32)>),
    Answers(u8, Vec<(Question, Question)>),
    RemoveSibling(JobId, String),
}

impl Serialize for Command {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !codec::writes_before(FORMAT_PLAIN) {
            return Self::serialize(self, serializer);
        }
        let error = || ser::Error::custom("the command needs a later format");
        write(self.clone()).ok_or_else(error)?.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !codec::reads_before(FORMAT_PLAIN) {
            return Self::deserialize(deserializer);
        }
        let error = || de::Error::custom("a command has an addition of another kind of command");
        read(Stored::deserialize(deserializer)?).ok_or_else(error)
    }
}

fn read(stored: Stored) -> Option<Command> {
    Some(match stored {
        Stored::Packed { texts: StoredTexts { new, required, addition }, command } => {
            let mut command = Command { texts: CommandTexts { new, required }, ..read(*command)? };
            if let Some(addition) = addition {
                command.operation = attach(command.operation, addition)?;
            }
            command
        }
        Stored::Once { at, request, part, command } => {
            let command = command.map_or(Some(Op::OpenReceipt.at(at)), |it| read(*it))?;
            Command { receipt: Some(ReceiptPart { at, request, part }), ..command }
        }
        Stored::WithUsage { report, usage } => {
            let mut command = read(*report)?;
            command.operation.set_usage(usage);
            command
        }
        Stored::OfFederation { at, act } => read_federation(*act)?.at(at),
        Stored::ScheduleSelected { at, starts, selected, reasons } => {
            Op::Schedule { starts, reasons, selected, submission: None }.at(at)
        }
        Stored::CreateStep { at, job, key, spec } => {
            Op::PlaceStep { job, key, spec, options: None, launch: None }.at(at)
        }
        Stored::PlaceStep { at, job, key, spec, options } => {
            Op::PlaceStep { job, key, spec, options: Some(options), launch: None }.at(at)
        }
        Stored::SignalDelivered { job, attempt, sequence } => {
            Op::SignalDelivered { job, attempt, sequence }.at(Time::EPOCH)
        }
        Stored::StepSignalDelivered { job, attempt, step, sequence } => {
            Op::StepSignalDelivered { job, attempt, step, sequence }.at(Time::EPOCH)
        }
        row => row.into_row()?,
    })
}

fn read_federation(stored: StoredFederationAct) -> Option<Operation> {
    use StoredFederationAct::*;
    let act = match stored {
        WithClusters(clusters, command) => {
            let mut operation = read(*command)?.operation;
            operation.set_clusters(clusters);
            return Some(operation);
        }
        Membership(federation) => FederationAct::Membership(federation),
        Receive(peer, batch) => FederationAct::Receive { peer, batch },
        Link(peer, controllers) => FederationAct::Link { peer, controllers },
        ReturnGrants(grants) => FederationAct::ReturnGrants(grants),
        Answers(peer, answers) => FederationAct::Answers { peer, answers },
        RemoveSibling(job, cluster) => FederationAct::RemoveSibling { job, cluster },
    };
    Some(Op::OfFederation { act: Box::new(act) })
}

fn attach(mut operation: Operation, addition: Addition) -> Option<Operation> {
    use {Addition::*, StoredAsyncChange as Async};
    match (&mut operation, addition) {
        (Op::Unsupported { .. }, _) => {}
        (Op::Configure { details, .. }, Settings(new)) => *details = Some(new),
        (Op::SignalStep { killer, .. }, StepKiller(uid)) => *killer = Some(uid),
        (Op::Schedule { submission, .. }, Submission(key)) => *submission = Some(key),
        (Op::Submit { submit_key, .. } | Op::SubmitHet { submit_key, .. }, SubmitKey(key)) => {
            *submit_key = Some(key);
        }
        (Op::CreateNodes { settings, .. }, NodeSettings(new)) => *settings = Some(new),
        (Op::NodeRegistered { features, .. }, Features(new)) => *features = Some(new),
        (Op::PlaceStep { launch, .. }, AsyncSteps(Async::Submit(new))) => *launch = Some(new),
        (&mut Op::Kill { job, by, signal, flags }, Component) => {
            operation = Op::KillComponent { job, by, signal, flags };
        }
        (&mut (Op::Update { job, by, .. } | Op::Kill { job, by, .. }), IdleGpus(change)) => {
            operation = Op::OfIdleGpus { job, by, change, requeues: false };
        }
        (&mut Op::Requeue { job, by, .. }, IdleGpus(change)) => {
            operation = Op::OfIdleGpus { job, by, change, requeues: true };
        }
        (Op::OfCluster { .. }, Settings(details)) => {
            operation = Op::ReplaceSettingDetails { details };
        }
        (Op::OfCluster { .. }, AsyncSteps(stored)) => {
            let change = match stored {
                Async::Submit(_) => return None,
                Async::Launched(job, attempt, steps) => AsyncChange::Launched(job, attempt, steps),
                Async::Subscribe(job, client) => AsyncChange::Subscribe(job, client),
                Async::Notified(job, clients) => AsyncChange::Notified(job, clients),
            };
            operation = Op::OfAsyncSteps { change };
        }
        _ => return None,
    }
    Some(operation)
}

/// Returns `None` for an operation that is newer than format 27.
fn write(Command { at, receipt, texts, operation }: Command) -> Option<Stored> {
    let (operation, addition) = detach(operation);
    let inner = match operation {
        Op::OpenReceipt => None,
        operation => Some(write_operation(at, operation)?),
    };
    let command = match receipt {
        Some(ReceiptPart { at, request, part }) => {
            Stored::Once { at, request, part, command: inner.map(Box::new) }
        }
        None => inner?,
    };
    if texts.is_empty() && addition.is_none() {
        return Some(command);
    }
    let texts = StoredTexts { new: texts.new, required: texts.required, addition };
    Some(Stored::Packed { texts, command: Box::new(command) })
}

/// The inverse of [`attach`].
fn detach(mut operation: Operation) -> (Operation, Option<Addition>) {
    use {Addition::*, StoredAsyncChange as Async};
    let addition = match &mut operation {
        Op::Configure { details, .. } => details.take().map(Settings),
        Op::SignalStep { killer, .. } => killer.take().map(StepKiller),
        Op::Schedule { submission, .. } => submission.take().map(Submission),
        Op::Submit { submit_key, .. } | Op::SubmitHet { submit_key, .. } => {
            submit_key.take().map(SubmitKey)
        }
        Op::CreateNodes { settings, .. } => settings.take().map(NodeSettings),
        Op::NodeRegistered { features, .. } => features.take().map(Features),
        Op::PlaceStep { launch, .. } => launch.take().map(Async::Submit).map(AsyncSteps),
        _ => None,
    };
    let replaced = Op::OfCluster { act: ClusterAct::PurgeExpired };
    match operation {
        Op::KillComponent { job, by, signal, flags } => {
            (Op::Kill { job, by, signal, flags }, Some(Component))
        }
        Op::OfIdleGpus { job, by, change, requeues } => {
            let carrier = match change {
                IdleGpuChange::End(..) if requeues => {
                    Op::Requeue { job, by, flags: RequeueFlags::default() }
                }
                IdleGpuChange::End(..) => Op::Kill { job, by, signal: SIGKILL, flags: KILL_CRON },
                _ => Op::update(job, by, Box::default()),
            };
            (carrier, Some(IdleGpus(change)))
        }
        Op::ReplaceSettingDetails { details } => (replaced, Some(Settings(details))),
        Op::OfAsyncSteps { change } => {
            let stored = match change {
                AsyncChange::Launched(job, attempt, steps) => Async::Launched(job, attempt, steps),
                AsyncChange::Subscribe(job, client) => Async::Subscribe(job, client),
                AsyncChange::Notified(job, clients) => Async::Notified(job, clients),
            };
            (replaced, Some(AsyncSteps(stored)))
        }
        operation => (operation, addition),
    }
}

fn write_operation(at: Time, mut operation: Operation) -> Option<Stored> {
    use StoredFederationAct::*;
    let of_federation = |act| Stored::OfFederation { at, act: Box::new(act) };
    if let Op::BatchComplete { usage, .. } | Op::StepPartEnded { usage, .. } = &mut operation
        && let Some(usage) = usage.take()
    {
        return Some(Stored::WithUsage { report: write_operation(at, operation)?.into(), usage });
    }
    if let Some(clusters) = operation.clusters_mut().and_then(Option::take) {
        return Some(of_federation(WithClusters(clusters, write_operation(at, operation)?.into())));
    }
    Some(match operation {
        Op::Unsupported { clusters } => {
            of_federation(WithClusters(clusters, Stored::Purge { at }.into()))
        }
        Op::OfFederation { act } => of_federation(match *act {
            FederationAct::Membership(federation) => Membership(federation),
            FederationAct::Receive { peer, batch } => Receive(peer, batch),
            FederationAct::Link { peer, controllers } => Link(peer, controllers),
            FederationAct::ReturnGrants(grants) => ReturnGrants(grants),
            FederationAct::Answers { peer, answers } => Answers(peer, answers),
            FederationAct::RemoveSibling { job, cluster } => RemoveSibling(job, cluster),
        }),
        Op::Schedule { starts, reasons, selected, .. } if !selected.is_empty() => {
            Stored::ScheduleSelected { at, starts, selected, reasons }
        }
        Op::PlaceStep { job, key, spec, options, .. } => match options {
            Some(options) => Stored::PlaceStep { at, job, key, spec, options },
            None => Stored::CreateStep { at, job, key, spec },
        },
        Op::SignalDelivered { job, attempt, sequence } => {
            Stored::SignalDelivered { job, attempt, sequence }
        }
        Op::StepSignalDelivered { job, attempt, step, sequence } => {
            Stored::StepSignalDelivered { job, attempt, step, sequence }
        }
        row => Stored::of_row(at, row)?,
    })
}

/// The released cluster version that has introduced the newest part of a command.
pub(crate) fn first_version(command: &Command) -> u8 {
    let of_operation = match &command.operation {
        Op::Configure { details: Some(_), .. }
        | Op::SignalStep { killer: Some(_), .. }
        | Op::Schedule { submission: Some(_), .. }
        | Op::Submit { submit_key: Some(_), .. }
        | Op::SubmitHet { submit_key: Some(_), .. }
        | Op::CreateNodes { settings: Some(_), .. }
        | Op::NodeRegistered { features: Some(_), .. }
        | Op::PlaceStep { launch: Some(_), .. }
        | Op::KillComponent { .. }
        | Op::OfIdleGpus { .. }
        | Op::OfAsyncSteps { .. }
        | Op::ReplaceSettingDetails { .. } => CLUSTER_VERSION_DETAILS,
        Op::Schedule { selected, .. } if !selected.is_empty() => CLUSTER_VERSION_SHAPES,
        Op::PlaceStep { options: Some(_), .. } => CLUSTER_VERSION_SHAPES,
        Op::Submit { clusters: Some(_), .. }
        | Op::Allocate { clusters: Some(_), .. }
        | Op::Update { clusters: Some(_), .. }
        | Op::Unsupported { .. }
        | Op::OfFederation { .. } => CLUSTER_VERSION_FEDERATION,
        Op::OfSiteFactor { .. } => CLUSTER_VERSION_POLICY,
        Op::OfCluster { act } => act.version_needed(),
        _ => CLUSTER_VERSION_FIRST,
    };
    let of_receipt = command.receipt.as_ref().map_or(0, |_| CLUSTER_VERSION_FAULTS);
    let of_texts = if command.texts.is_empty() { 0 } else { CLUSTER_VERSION_PACKING };
    of_operation.max(of_receipt).max(of_texts)
}
