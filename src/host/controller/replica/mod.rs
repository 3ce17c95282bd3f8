//! The replicated cluster as Raft's state machine.
//!
//! The submodules let replicas survive a panic in `apply`; docs/decisions/apply-panics.md has the
//! protocol.

pub(crate) mod backoff;
pub(crate) mod finality;
mod history;
pub(crate) mod isolate;
pub(crate) mod log;
pub(crate) mod peer;
mod position;
mod stall;
pub(crate) mod supervisor;
#[cfg(test)]
mod tests;

use crate::planted_panics::PlantedPanics;

use std::sync::{Arc, MutexGuard, OnceLock, PoisonError, RwLock};

use flurm_base::panics::contain;
use flurm_base::spill::SpillStore;
use flurm_base::sync::Mutex;
use flurm_base::{BoxError, Time, codec};
use flurm_ctld::Diagnostics;
use flurm_model::{
    Cluster, ClusterAct, CodecError, Command, Event, FORMAT_VERSION, Operation, Reply,
    SnapshotDecoder, SnapshotEncoder,
};
use flurm_raft::{Restorer, SnapshotChunks, StateMachine};

use self::stall::{Containment, Entry};
use crate::admin::Executable;
use crate::controller::observers::{AppliedEntry, Observers};
use crate::notify::Notify;

/// Why a replica must stop.
#[derive(Debug, thiserror::Error)]
enum ReplicaError {
    #[error("{}", too_old(*.0, *.1))]
    TooOld(u8, u8),
    #[error("{}", unreadable(.0))]
    Unreadable(CodecError),
    #[error("{}", cannot_apply(*.0, .1))]
    Entry(u64, String),
}

/// One replica's copy of the cluster.
#[derive(Default)]
pub struct Replica {
    cluster: Cluster,
    /// Number of changes that can affect scheduling.
    plan_version: u64,
    /// Number of those changes that affect more than the free resources.
    queue_version: u64,
    /// Number of configurations applied, including identical ones.
    configured: u64,
    /// Number of changes of the associations that came from the accounting storage.
    associations_changed: u64,
    diagnostics: SharedDiagnostics,
    /// The highest cluster version that the executable supports, if that is not this release's.
    version_max: Option<u8>,
    /// Why an entry could not be applied. Nothing is applied after it.
    failure: Option<String>,
    /// Notified of checkpoints. Those that are replayed before there is a subscriber are not frozen.
    subscriber: OnceLock<Notify>,
    /// The index and state of the last checkpoint, until it is taken.
    checkpoint: Mutex<Option<(u64, SnapshotEncoder)>>,
    observers: Observers,
    /// When this process had replayed its local log; `None` until then.
    started: Option<Time>,
    /// Whether an entry that was proposed after `started` has been applied.
    is_live: bool,
    containment: Containment,
}

/// Shared handle to the sdiag counters.
#[derive(Clone, Default)]
pub struct SharedDiagnostics(Arc<Mutex<Diagnostics>>);

impl SharedDiagnostics {
    /// Locks the counters.
    pub fn lock(&self) -> MutexGuard<'_, Diagnostics> {
        self.0.lock()
    }
}

impl Replica {
    /// An empty replica of `executable`.
    pub(crate) fn of(executable: &dyn Executable) -> Self {
        Self {
            version_max: Some(executable.running().cluster_version_max),
            containment: Containment::new(executable.build_id(), executable.planted_panics()),
            ..Self::default()
        }
    }

    /// Lets the state, and any that replaces it, move job data to `store`.
    pub(crate) fn spill_to(&mut self, store: Arc<dyn SpillStore>) {
        self.cluster.spill_to(store);
    }

    /// Notes that Raft has applied the committed part of the local log.
    pub(crate) fn end_replay(&mut self, now: Time) {
        self.started = Some(now);
    }

    pub(crate) fn observers(&self) -> &Observers {
        &self.observers
    }

    pub(crate) fn into_cluster(self) -> Cluster {
        self.cluster
    }

    /// Starts to freeze the state at checkpoints, and returns their notification.
    pub(crate) fn subscribe_to_checkpoints(&self) -> Notify {
        self.subscriber.get_or_init(Notify::default).clone()
    }

    /// Takes the index and the frozen state of the last checkpoint.
    pub(crate) fn take_checkpoint(&self) -> Option<(u64, SnapshotEncoder)> {
        self.checkpoint.lock().take()
    }

    /// Fails if this executable is too old for data of format `version`.
    fn check_version(&self, version: u8) -> Result<(), ReplicaError> {
        let max = self.version_max.unwrap_or(FORMAT_VERSION);
        if max < version { Err(ReplicaError::TooOld(max, version)) } else { Ok(()) }
    }

    fn apply_entry(&mut self, index: u64, term: u64, bytes: &[u8]) -> Vec<u8> {
        let result = self.failure.take().map_or_else(
            || self.try_apply(index, term, bytes).map_err(|error| error.to_string()),
            Err,
        );
        // Skipping an entry would make the replicas diverge, so this replica must stop.
        result.unwrap_or_else(|text| {
            self.failure = Some(text);
            codec::encode(&Reply::Stale)
        })
    }

    fn try_apply(&mut self, index: u64, term: u64, bytes: &[u8]) -> Result<Vec<u8>, ReplicaError> {
        let command = Command::decode(bytes).map_err(|error| match error {
            CodecError::Version { found } if FORMAT_VERSION < found => {
                ReplicaError::Unreadable(error)
            }
            _ => ReplicaError::Entry(index, error.to_string()),
        })?;
        self.check_version(bytes[1])?;
        self.process(Entry { index, term, bytes, command: &command })
            .map_err(|panic| ReplicaError::Entry(index, panic.to_string()))
    }

    /// Updates the counters and observers after an entry was applied.
    fn observe(&mut self, Entry { index, term, command, .. }: Entry<'_>, events: &[Event]) {
        self.plan_version += u64::from(events.iter().any(affects_scheduling));
        self.queue_version += u64::from(events.iter().any(changes_queue));
        self.configured += u64::from(matches!(&command.operation, Operation::Configure { .. }));
        self.associations_changed +=
            u64::from(matches!(&command.operation, Operation::OfAssociations { .. }));
        if let Operation::OfCluster { act: ClusterAct::Checkpoint, .. } = &command.operation
            && let Some(subscriber) = self.subscriber.get()
        {
            self.checkpoint = Mutex::new(Some((index, SnapshotEncoder::new(&self.cluster))));
            subscriber.notify();
        }
        // With a snapshot, the next start need not replay entries under the earlier rules.
        if matches!(&command.operation, Operation::OfCluster { act: ClusterAct::Finalize(_), .. })
            && self.cluster.is_configured()
        {
            self.containment.repairs += 1;
            self.containment.supervisor.notify();
        }
        self.is_live |= self.started.is_some_and(|started| started <= command.at);
        let (cluster, is_replay) = (&self.cluster, !self.is_live);
        let entry = AppliedEntry { index, term, command, events, cluster, is_replay };
        let observed = contain(|| {
            self.observers.applied(&entry);
            events.iter().for_each(|event| self.diagnostics.lock().event(cluster, event));
        });
        if let Err(panic) = observed {
            tracing::error!("internal error while observing log entry {index}: {panic}");
        }
    }

    /// The cluster's state.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// An immutable version of the state, made in constant time.
    pub fn frozen(&self) -> Arc<Cluster> {
        Arc::new(self.cluster.clone())
    }

    /// Increases whenever the scheduler should run again.
    pub fn plan_version(&self) -> u64 {
        self.plan_version
    }

    /// The sdiag counters.
    pub fn diagnostics(&self) -> &SharedDiagnostics {
        &self.diagnostics
    }

    /// Increases with scheduling changes that affect more than the free resources.
    pub fn queue_version(&self) -> u64 {
        self.queue_version
    }

    /// Increases with scheduling changes that affect only the free resources.
    pub fn free_version(&self) -> u64 {
        self.plan_version - self.queue_version
    }

    /// Increases whenever a leader has reloaded its configuration and keys.
    pub fn configured(&self) -> u64 {
        self.configured
    }

    /// Increases whenever the accounting storage has changed the associations.
    pub(crate) fn associations_changed(&self) -> u64 {
        self.associations_changed
    }

    /// Installs a restored state and returns the old one.
    fn install(&mut self, cluster: Cluster) -> Result<Cluster, ReplicaError> {
        self.check_version(cluster.version())?;
        self.containment.forget();
        Ok(self.replace(cluster))
    }

    fn replace(&mut self, cluster: Cluster) -> Cluster {
        self.plan_version += 1;
        self.queue_version += 1;
        self.configured += 1;
        self.observers.restored(&cluster);
        std::mem::replace(&mut self.cluster, cluster)
    }

    /// Decodes the result of [`StateMachine::apply`].
    pub fn reply(bytes: &[u8]) -> Result<Reply, codec::Error> {
        codec::decode(bytes)
    }
}

impl StateMachine for Replica {
    fn apply(&mut self, index: u64, term: u64, command: &[u8]) -> Vec<u8> {
        let result = self.apply_entry(index, term, command);
        self.publish();
        result
    }

    fn can_snapshot(&self) -> bool {
        self.stall().is_none() && !self.cluster.is_legacy()
    }

    fn failure(&self) -> Option<String> {
        self.failure.clone()
    }

    fn snapshot(&self) -> Vec<u8> {
        self.cluster.snapshot()
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<(), BoxError> {
        let mut decoder = SnapshotDecoder::replacing(&self.cluster);
        let cluster = decoder.push(bytes).and_then(|()| decoder.finish());
        Ok(self.install(cluster.map_err(ReplicaError::Unreadable)?).map(drop)?)
    }

    fn restored_at(&mut self, index: u64) {
        self.continue_after(index);
        self.publish();
    }

    fn snapshot_chunks(&self) -> SnapshotChunks {
        Box::new(SnapshotEncoder::new(&self.cluster))
    }

    fn restorer() -> Box<dyn Restorer<Self>> {
        Box::new(Decoding::default())
    }

    fn begin_restore(&self) -> Box<dyn Restorer<Self>> {
        Box::new(Decoding(SnapshotDecoder::replacing(&self.cluster)))
    }
}

pub(super) fn cannot_apply(index: u64, cause: &dyn std::fmt::Display) -> String {
    format!(
        "log entry {index} cannot be applied: {cause}; if no controller can apply it, set it aside \
         with `flurm recover --skip-entry {index}`"
    )
}

fn too_old(max: u8, version: u8) -> String {
    format!(
        "this flurmctld is too old: it supports cluster versions up to {max}, and the cluster has \
         been finalized at version {version}; install a newer release"
    )
}

fn unreadable(error: &CodecError) -> String {
    match error {
        CodecError::Version { found } if FORMAT_VERSION < *found => too_old(FORMAT_VERSION, *found),
        _ => error.to_string(),
    }
}

/// A snapshot that is being restored.
#[derive(Default)]
struct Decoding(SnapshotDecoder);

impl Restorer<Replica> for Decoding {
    fn push(&mut self, bytes: &[u8]) -> Result<(), BoxError> {
        Ok(self.0.push(bytes).map_err(ReplicaError::Unreadable)?)
    }

    fn finish(self: Box<Self>, replica: &RwLock<Replica>) -> Result<(), BoxError> {
        let cluster = self.0.finish()?;
        let old = replica.write().unwrap_or_else(PoisonError::into_inner).install(cluster);
        // Freeing a large state takes long, so it follows the release of the lock.
        Ok(old.map(drop)?)
    }
}

/// Returns whether an event affects scheduling beyond the free resources.
fn changes_queue(event: &Event) -> bool {
    let frees = matches!(
        event,
        Event::JobEnding(..)
            | Event::JobEnded(..)
            | Event::NodeChanged(_)
            | Event::JobSuspended(..)
    );
    affects_scheduling(event) && !frees
}

fn affects_scheduling(event: &Event) -> bool {
    match event {
        Event::Configured
        | Event::JobSubmitted(_)
        | Event::JobChanged(_)
        | Event::JobEnding(..)
        | Event::JobEnded(..)
        | Event::JobRequeued(..)
        | Event::JobSuspended(..)
        | Event::JobResumed(..)
        | Event::BurstOver(_)
        | Event::NodeChanged(_)
        | Event::NodeRemoved(_)
        | Event::PartitionChanged(_)
        | Event::PartitionRemoved(_) => true,
        Event::JobStarted(..) | Event::JobPurged(_) => false,
        Event::StepEnded(..) | Event::StepChanged(..) => false,
    }
}
