//! The replicated cluster as Raft's state machine.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use flurm_base::codec;
use flurm_ctld::Diagnostics;
use flurm_model::{Cluster, Command, Event, Reply, SnapshotDecoder, SnapshotEncoder};
use flurm_raft::{Restorer, SnapshotChunks, StateMachine};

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
}

/// Shared handle to the sdiag counters.
#[derive(Clone, Default)]
pub struct SharedDiagnostics(Arc<Mutex<Diagnostics>>);

impl SharedDiagnostics {
    /// Locks the counters.
    pub fn lock(&self) -> MutexGuard<'_, Diagnostics> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Replica {
    /// The cluster's state.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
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
    fn replace(&mut self, cluster: Cluster) -> Cluster {
        self.plan_version += 1;
        self.queue_version += 1;
        self.configured += 1;
        std::mem::replace(&mut self.cluster, cluster)
    }

    /// Decodes the result of [`StateMachine::apply`].
    pub fn reply(bytes: &[u8]) -> Result<Reply, String> {
        codec::decode(bytes)
    }
}

impl StateMachine for Replica {
    fn apply(&mut self, index: u64, _term: u64, command: &[u8]) -> Vec<u8> {
        // An undecodable entry comes from a newer release or a corrupt log. Skipping it would make
        // the replicas diverge, so this replica must stop.
        let command = match Command::decode(command) {
            Ok(command) => command,
            Err(error) => panic!("log entry {index} cannot be applied: {error}"),
        };
        let applied = self.cluster.apply(&command);
        if matches!(command, Command::Configure { .. }) {
            self.configured += 1;
        }
        self.associations_changed += u64::from(matches!(command, Command::OfAssociations { .. }));
        if applied.events.iter().any(affects_scheduling) {
            self.plan_version += 1;
        }
        if applied.events.iter().any(changes_queue) {
            self.queue_version += 1;
        }
        for event in &applied.events {
            self.diagnostics.lock().event(&self.cluster, event);
            if let Some(text) = flurm_ctld::job_log_line(event, &self.cluster) {
                tracing::info!("{text}");
            }
        }
        codec::encode(&applied.reply)
    }

    fn snapshot(&self) -> Vec<u8> {
        self.cluster.snapshot()
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.replace(Cluster::restore(bytes).map_err(|error| error.to_string())?);
        Ok(())
    }

    fn snapshot_chunks(&self) -> SnapshotChunks {
        Box::new(SnapshotEncoder::new(&self.cluster))
    }

    fn restorer() -> Box<dyn Restorer<Self>> {
        Box::new(Decoding::default())
    }
}

/// A snapshot that is being restored.
#[derive(Default)]
struct Decoding(SnapshotDecoder);

impl Restorer<Replica> for Decoding {
    fn push(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.0.push(bytes).map_err(|error| error.to_string())
    }

    fn finish(self: Box<Self>, replica: &RwLock<Replica>) -> Result<(), String> {
        let cluster = self.0.finish().map_err(|error| error.to_string())?;
        let old = replica.write().unwrap_or_else(PoisonError::into_inner).replace(cluster);
        // Freeing a large state takes long, so it follows the release of the lock.
        drop(old);
        Ok(())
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
