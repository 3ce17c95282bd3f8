//! Orders: outstanding side effects, derived from the state alone.
//!
//! The leader retries each order until a command confirms it, so a new leader needs only the state.

use flurm_base::{AttemptId, JobId, Time};

use crate::{
    AllocationNotice, Cluster, EndCause, Job, JobBase, JobFlags, JobProgram, NodeAllocationState,
    NodeName, PowerProgram,
};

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
    /// Run a node's prolog for an attempt; confirmed with `Operation::NodePrepared`.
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
    /// Terminate an orphaned attempt; confirmed with `Operation::EpilogComplete`.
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
        /// To be confirmed with `Operation::SignalDelivered`.
        sequence: u32,
    },
    /// Notify the client of an allocation; confirmed with `Operation::NoticeDelivered`.
    Tell {
        /// Job ID.
        job: JobId,
        /// Attempt ID.
        attempt: AttemptId,
        /// The notice to send.
        news: AllocationNotice,
    },
    /// Run `MailProg`; confirmed with `Operation::MailSent`.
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
    /// Run a power saving or reboot program; confirmed with `Operation::PowerProgramRan`.
    Power {
        /// The program.
        program: PowerProgram,
        /// When it became due.
        since: Time,
        /// The affected nodes.
        nodes: Vec<NodeName>,
    },
    /// Run `PrologSlurmctld` or `EpilogSlurmctld`; confirmed with `Operation::ProgramRan`.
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
        /// To be confirmed with `Operation::StepSignalDelivered`.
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
        /// To be confirmed with `Operation::SuspendConfirmed`. Nodes apply only an attempt's highest
        /// sequence number.
        sequence: u32,
    },
}

impl Cluster {
    /// Number of jobs and nodes that [`Self::outstanding`] reads.
    pub fn order_sources(&self) -> usize {
        let index = &self.index;
        let jobs = [
            &index.launching,
            &index.ending,
            &index.signalling,
            &index.step_orders,
            &index.suspending,
            &index.mailing,
            &index.bursting,
            &index.programs,
            &index.unready,
        ];
        jobs.iter().map(|ids| ids.len()).sum::<usize>() + index.orphaned.len() + index.powered.len()
    }

    /// The jobs whose batch launch is not confirmed, by ID.
    pub fn launching(&self) -> impl Iterator<Item = &Job> {
        self.index.launching.iter().map(|id| &self.jobs[id])
    }

    /// Whether an order that [`Self::outstanding`] returned for an earlier state still applies.
    pub fn is_outstanding(&self, order: &Order) -> bool {
        let current = |id: &JobId, attempt: &AttemptId| {
            self.jobs.get(id).filter(|job| job.attempt == *attempt)
        };
        match order {
            Order::Launch { job, .. } => self.launch_order(*job).as_ref() == Some(order),
            Order::Terminate { job, .. } => self.terminate_orders(*job).contains(order),
            Order::Signal { job, .. } => self.signal_orders(*job).contains(order),
            Order::Tell { job, .. } | Order::SignalStep { job, .. } => {
                self.step_orders(*job).contains(order)
            }
            Order::Mail { job, .. } => self.mail_order(*job).as_ref() == Some(order),
            Order::Burst { .. } => self.burst_orders().any(|other| other == *order),
            Order::Trigger { .. } => self.trigger_orders().any(|other| other == *order),
            Order::Prepare { job, attempt, node } => current(job, attempt).is_some_and(|job| {
                !job.flags.has(JobFlags::CONFIGURING) && job.unready.contains(node)
            }),
            Order::Program { job, attempt, program } => {
                current(job, attempt).is_some_and(|job| job.programs.since(*program).is_some())
            }
            Order::EndOrphan { job, attempt, node } => self.nodes.get(node).is_some_and(|node| {
                node.is_responding() && node.orphans.contains(&(*job, *attempt))
            }),
            Order::Power { program, since, nodes } => nodes.iter().all(|name| {
                self.nodes
                    .get(name)
                    .is_some_and(|node| node.power.untold == Some((*program, *since)))
            }),
            Order::Suspend { job, attempt, node, resume, sequence } => current(job, attempt)
                .is_some_and(|job| awaits_suspension(job, node, *resume, *sequence)),
        }
    }
}

/// Whether a node that the job holds has yet to confirm this suspension or resumption.
fn awaits_suspension(job: &Job, node: &NodeName, resume: bool, sequence: u32) -> bool {
    let share = job.allocation.as_ref().and_then(|all| all.share(node));
    let last = job.suspension.as_ref().filter(|last| last.sequence == sequence);
    resume == (job.base == JobBase::Running)
        && share.is_some_and(|share| share.state == NodeAllocationState::Held)
        && last.is_some_and(|last| last.untold.contains(node))
}

#[cfg(test)]
mod tests {
    use crate::test_support::{ALICE, Fixture};

    #[test]
    fn an_order_applies_until_it_is_confirmed_or_superseded() {
        let mut fixture = Fixture::new(2);
        let job = fixture.submits();
        fixture.starts(job, &["n1", "n2"]);
        let mut orders: Vec<_> = fixture.cluster.outstanding().collect();
        fixture.cancels(job, ALICE);
        orders.extend(fixture.cluster.outstanding());
        let applies = |fixture: &Fixture| {
            Vec::from_iter(orders.iter().map(|it| fixture.cluster.is_outstanding(it)))
        };
        assert_eq!(applies(&fixture), [false, true, true]);
        fixture.epilog(job, "n2");
        assert_eq!(
            (applies(&fixture), fixture.cluster.order_sources()),
            (vec![false, true, false], 1)
        );
        fixture.epilog(job, "n1");
        assert_eq!((applies(&fixture), fixture.cluster.order_sources()), (vec![false; 3], 0));
    }
}
