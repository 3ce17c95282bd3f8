//! Orders: what the world should be told, derived from the state alone.
//!
//! The launcher compares these with what nodes confirm and repeats until they agree, so a new
//! leader needs nothing but the state.

use flurm_base::{AttemptId, JobId, Time};

use crate::{AllocationNotice, EndCause, JobProgram, NodeName, PowerProgram};

/// Something a node must be told until it confirms.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Order {
    /// Start the batch step.
    Launch {
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// The batch host.
        node: NodeName,
    },
    /// Make a node ready for an attempt; confirmed with `Command::NodePrepared`.
    Prepare {
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// One of its nodes.
        node: NodeName,
    },
    /// End whatever is left of an attempt.
    Terminate {
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// One of its nodes.
        node: NodeName,
        /// Why: decides which message the node is sent.
        cause: EndCause,
        /// Since when.
        since: Time,
    },
    /// End an attempt that nobody wants; `Command::EpilogComplete` confirms it.
    EndOrphan {
        /// The job, if there ever was one.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// Where it may be.
        node: NodeName,
    },
    /// Send a signal.
    Signal {
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// Its nodes.
        nodes: Vec<NodeName>,
        /// The signal.
        signal: u16,
        /// Slurm's `KILL_*` flags.
        flags: u16,
        /// To be confirmed with `Command::SignalDelivered`.
        sequence: u32,
    },
    /// Tell the client of an allocation; confirmed with `Command::NewsTold`.
    Tell {
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// What.
        news: AllocationNotice,
    },
    /// Hand a letter to `MailProg`; confirmed with `Command::MailSent`.
    Mail {
        /// The job.
        job: JobId,
        /// What it tells of.
        kind: u16,
        /// When it was written.
        written: Time,
    },
    /// Run the functions of a stage of a job's burst buffer; confirmed with `BurstAct::Done`.
    Burst {
        /// The job.
        job: JobId,
        /// Which of its stages.
        turn: u32,
    },
    /// Run the program of a trigger; confirmed with `TriggerAct::Ran`.
    Trigger {
        /// Which of those that are due.
        run: u32,
    },
    /// Run a program of the site about nodes; confirmed with `Command::PowerTold`.
    Power {
        /// Which.
        program: PowerProgram,
        /// Since when it is due.
        since: Time,
        /// For these.
        nodes: Vec<NodeName>,
    },
    /// Run a program of the site about a job; confirmed with `Command::ProgramRan`.
    Program {
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// Which.
        program: JobProgram,
    },
    /// Send a signal to a step.
    SignalStep {
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// The step.
        step: u32,
        /// Nodes that may still have something of it.
        nodes: Vec<NodeName>,
        /// The signal.
        signal: u16,
        /// Slurm's `KILL_*` flags.
        flags: u16,
        /// To be confirmed with `Command::StepSignalDelivered`.
        sequence: u32,
    },
    /// Stop everything of an attempt on a node, or let it go on.
    Suspend {
        /// The job.
        job: JobId,
        /// The attempt.
        attempt: AttemptId,
        /// One of its nodes.
        node: NodeName,
        /// Let it go on.
        resume: bool,
        /// To be confirmed with `Command::SuspensionTold`; nodes obey the highest of an attempt.
        sequence: u32,
    },
}
