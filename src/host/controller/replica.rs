//! The replicated cluster as Raft's state machine.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use flurm_base::codec;
use flurm_ctld::Diagnostics;
use flurm_model::{Cluster, Command, Event, Reply};
use flurm_raft::StateMachine;

/// One replica's copy of the cluster.
#[derive(Default)]
pub struct Replica {
    cluster: Cluster,
    /// Counts the changes that can make a difference to the planner.
    plan_version: u64,
    /// Counts the changes of who waits and for what.
    queue_version: u64,
    /// Counts configurations that were taken over, also where they changed nothing here.
    configured: u64,
    diagnostics: Tallies,
}

/// What sdiag shows, counted by whoever does the work.
#[derive(Clone, Default)]
pub struct Tallies(Arc<Mutex<Diagnostics>>);

impl Tallies {
    /// The counts, to change or to read.
    pub fn lock(&self) -> MutexGuard<'_, Diagnostics> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Replica {
    /// The cluster's state.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Grows whenever the planner should look again.
    pub fn plan_version(&self) -> u64 {
        self.plan_version
    }

    /// What is counted for sdiag.
    pub fn diagnostics(&self) -> &Tallies {
        &self.diagnostics
    }

    /// Stays while nothing has changed for the planner but what is free.
    pub fn queue_version(&self) -> u64 {
        self.queue_version
    }

    /// Grows whenever nothing has changed for the planner but what is free.
    pub fn free_version(&self) -> u64 {
        self.plan_version - self.queue_version
    }

    /// Grows whenever a leader has read its configuration and keys.
    pub fn configured(&self) -> u64 {
        self.configured
    }

    /// Reads what [`StateMachine::apply`] answered.
    pub fn reply(bytes: &[u8]) -> Result<Reply, String> {
        codec::decode(bytes)
    }
}

impl StateMachine for Replica {
    fn apply(&mut self, index: u64, _term: u64, command: &[u8]) -> Vec<u8> {
        // A committed entry that cannot be read must stop this replica: to skip it would make the
        // replicas differ. It was written by a newer release, or the log is damaged.
        let command = match Command::decode(command) {
            Ok(command) => command,
            Err(error) => panic!("log entry {index} cannot be applied: {error}"),
        };
        let applied = self.cluster.apply(&command);
        if matches!(command, Command::Configure { .. }) {
            self.configured += 1;
        }
        if applied.events.iter().any(matters_to_planner) {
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
        self.cluster = Cluster::restore(bytes).map_err(|error| error.to_string())?;
        self.plan_version += 1;
        self.queue_version += 1;
        self.configured += 1;
        Ok(())
    }
}

/// Whether more may have changed than what is free.
fn changes_queue(event: &Event) -> bool {
    let frees = matches!(
        event,
        Event::JobEnding(..)
            | Event::JobEnded(..)
            | Event::NodeChanged(_)
            | Event::JobSuspended(..)
    );
    matters_to_planner(event) && !frees
}

fn matters_to_planner(event: &Event) -> bool {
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
