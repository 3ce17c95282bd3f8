//! Orders: outstanding side effects, derived from the state alone.
//!
//! The leader retries each order until a command confirms it, so a new leader needs only the state.

use flurm_base::{AttemptId, JobId, Time};

use crate::{AllocationNotice, EndCause, JobProgram, NodeName, PowerProgram};

/// A side effect that the leader retries until it is confirmed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Order {
    /// Start the batch step.
    Launch {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// The batch host.
        node: NodeName,
    },
    /// Run a node's prolog for an attempt; confirmed with `Command::NodePrepared`.
    Prepare {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// One of its nodes.
        node: NodeName,
    },
    /// Terminate an attempt on a node.
    Terminate {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// One of its nodes.
        node: NodeName,
        /// Selects the RPC sent to the node.
        cause: EndCause,
        /// When termination began.
        since: Time,
    },
    /// Terminate an orphaned attempt; confirmed with `Command::EpilogComplete`.
    EndOrphan {
        /// Job ID, which may be unknown to the controller.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// The node where it may be running.
        node: NodeName,
    },
    /// Send a signal.
    Signal {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Its nodes.
        nodes: Vec<NodeName>,
        /// Signal number.
        signal: u16,
        /// Slurm's `KILL_*` flags.
        flags: u16,
        /// To be confirmed with `Command::SignalDelivered`.
        sequence: u32,
    },
    /// Notify the client of an allocation; confirmed with `Command::NewsTold`.
    Tell {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// The notice to send.
        news: AllocationNotice,
    },
    /// Run `MailProg`; confirmed with `Command::MailSent`.
    Mail {
        /// Job ID.
        job: JobId,
        /// One of [`crate::mail_types`].
        kind: u16,
        /// When the mail was queued.
        written: Time,
    },
    /// Run the functions of a stage of a job's burst buffer; confirmed with `BurstAct::Done`.
    Burst {
        /// Job ID.
        job: JobId,
        /// Sequence number of the stage.
        turn: u32,
    },
    /// Run the program of a trigger; confirmed with `TriggerAct::Ran`.
    Trigger {
        /// ID of the [`crate::TriggerRun`].
        run: u32,
    },
    /// Run a power saving or reboot program; confirmed with `Command::PowerTold`.
    Power {
        /// The program.
        program: PowerProgram,
        /// When it became due.
        since: Time,
        /// The affected nodes.
        nodes: Vec<NodeName>,
    },
    /// Run `PrologSlurmctld` or `EpilogSlurmctld`; confirmed with `Command::ProgramRan`.
    Program {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// The program.
        program: JobProgram,
    },
    /// Send a signal to a step.
    SignalStep {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// Step ID.
        step: u32,
        /// Nodes where the step may still be running.
        nodes: Vec<NodeName>,
        /// Signal number.
        signal: u16,
        /// Slurm's `KILL_*` flags.
        flags: u16,
        /// To be confirmed with `Command::StepSignalDelivered`.
        sequence: u32,
    },
    /// Suspend or resume an attempt on a node.
    Suspend {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// One of its nodes.
        node: NodeName,
        /// Resume instead of suspend.
        resume: bool,
        /// To be confirmed with `Command::SuspensionTold`. Nodes apply only an attempt's highest
        /// sequence number.
        sequence: u32,
    },
}
