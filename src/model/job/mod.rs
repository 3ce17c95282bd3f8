//! The job record: state, current attempt and allocation.

pub(crate) mod array;
pub(crate) mod control;
pub(crate) mod dependency;
pub(crate) mod details;
mod eligibility;
mod end_time;
pub(crate) mod evaluation;
pub(crate) mod expedite;
pub(crate) mod het;
pub(crate) mod history;
pub(crate) mod idle_gpus;
mod last_attempt;
mod last_tried;
pub(crate) mod launch_failure;
pub(crate) mod lifecycle;
mod limit_reasons;
mod preference;
pub(crate) mod prolog;
mod quarantine;
pub(crate) mod rejected;
pub(crate) mod requeue_delay;
pub(crate) mod resize;
pub(crate) mod spec;
pub(crate) mod start;
pub(crate) mod submit;
pub(crate) mod suspend;
#[cfg(test)]
mod tests;
pub(crate) mod trial;
pub(crate) mod update;
pub(crate) mod update_admission;
mod update_effects;
mod update_rules;

use std::sync::Arc;

use flurm_base::{AttemptId, BitSet, JobId, Span, Time};
use serde::{Deserialize, Serialize};

use crate::{
    Dependencies, JobArray, JobSpec, Limit, NodeName, PartitionName, PreemptGrace, Reason,
    Suspension,
};

/// A job's base state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum JobBase {
    /// Queued.
    Pending,
    /// Running on its allocation.
    Running,
    /// Allocated but suspended.
    Suspended,
    /// Ended with status zero.
    Completed,
    /// Ended by its user or an administrator.
    Cancelled,
    /// Ended with a non-zero status.
    Failed,
    /// Ended at its time limit.
    Timeout,
    /// Ended because a node failed.
    NodeFail,
    /// Ended by preemption.
    Preempted,
    /// Ended because a node did not boot.
    BootFail,
    /// Ended because its deadline passed.
    Deadline,
    /// Ended by an OOM kill.
    OutOfMemory,
}

impl JobBase {
    /// The numeric value in Slurm's protocol.
    pub const fn number(self) -> u32 {
        self as u32
    }

    /// Whether the state is final, barring an explicit requeue.
    pub const fn is_terminal(self) -> bool {
        match self {
            Self::Pending | Self::Running | Self::Suspended => false,
            Self::Completed | Self::Cancelled | Self::Failed | Self::Timeout => true,
            Self::NodeFail | Self::Preempted | Self::BootFail => true,
            Self::Deadline | Self::OutOfMemory => true,
        }
    }
}

/// Job state flags, with Slurm's bit values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobFlags(pub u32);

impl JobFlags {
    /// The launch failed.
    pub const LAUNCH_FAILED: u32 = flurm_base::slurm::job_state::LAUNCH_FAILED;
    /// To be requeued once its nodes are free.
    pub const REQUEUE: u32 = flurm_base::slurm::job_state::REQUEUE;
    /// The state of a record that ends because its job has shrunk.
    pub const RESIZING: u32 = flurm_base::slurm::job_state::RESIZING;
    /// Requeued and held.
    pub const REQUEUE_HOLD: u32 = flurm_base::slurm::job_state::REQUEUE_HOLD;
    /// Requeued in special exit state.
    pub const SPECIAL_EXIT: u32 = flurm_base::slurm::job_state::SPECIAL_EXIT;
    /// Waiting for nodes to boot or for `PrologSlurmctld`.
    pub const CONFIGURING: u32 = flurm_base::slurm::job_state::CONFIGURING;
    /// Nodes are still cleaning up.
    pub const COMPLETING: u32 = flurm_base::slurm::job_state::COMPLETING;
    /// Stopped by a signal.
    pub const STOPPED: u32 = flurm_base::slurm::job_state::STOPPED;
    /// Another cluster of the federation runs it, or this one may not.
    pub const REVOKED: u32 = flurm_base::slurm::job_state::REVOKED;
    /// Burst buffer stage-out is in progress.
    pub const STAGE_OUT: u32 = flurm_base::slurm::job_state::STAGE_OUT;
    /// A signal is being delivered.
    pub const SIGNALING: u32 = flurm_base::slurm::job_state::SIGNALING;
    /// Between an expedited requeue and the next start. Only [`Job::state_number`] has it.
    pub const EXPEDITING: u32 = flurm_base::slurm::job_state::EXPEDITING;

    /// Whether all bits of `flag` are set.
    pub const fn has(self, flag: u32) -> bool {
        self.0 & flag == flag
    }

    pub(crate) fn set(&mut self, flag: u32, on: bool) {
        self.0 = if on { self.0 | flag } else { self.0 & !flag };
    }
}

/// The state of a job's allocation on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeAllocationState {
    /// The job may run there.
    Held,
    /// Termination is ordered but not yet confirmed.
    Ending {
        /// When termination began.
        since: Time,
    },
    /// The node confirmed termination, or an operator set it DOWN while it was not responding.
    Freed,
}

/// A job's allocation on one node, also called its share of the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAllocation {
    /// The node.
    pub node: NodeName,
    /// Allocated CPUs, after rounding to whole cores or nodes.
    pub cpus: u32,
    /// Allocated memory in MB.
    pub memory_mb: u64,
    /// Number of tasks.
    pub tasks: u32,
    /// Whether the node is allocated exclusively.
    pub whole_node: bool,
    /// Whether the resources are in use, being released or free.
    pub state: NodeAllocationState,
    /// Whether the node is exclusive to the job's user or MCS label.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub user_only: bool,
    /// Generic resources.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub gres: Vec<crate::GresHeld>,
    /// Allocated cores, numbered socket by socket; empty in older formats.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cores: BitSet,
    /// Oversubscription factor: jobs allowed per core. Below 2 if the cores are not shared.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub rows: u16,
    /// Freed on a lost node without confirmation or fence, so the attempt may be alive there.
    #[serde(deserialize_with = "crate::codec::since::<13, _, _>")]
    pub unfenced: bool,
}

impl NodeAllocation {
    /// Whether the resources are still allocated.
    pub fn is_open(&self) -> bool {
        self.state != NodeAllocationState::Freed
    }

    /// Whether the CPUs may be oversubscribed.
    pub fn is_shared(&self) -> bool {
        self.rows > 1
    }
}

/// The resources allocated to an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Allocation {
    /// One entry per node, in node order; the first is the default batch host. Never empty.
    pub shares: Vec<NodeAllocation>,
    /// Nodes removed by a resize or node failure: terminating or freed.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub left: Vec<NodeAllocation>,
    /// The node that runs the batch script, where it is not the first (`--batch`).
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub batch_on: Option<NodeName>,
}

impl Allocation {
    /// The node that runs the batch script.
    pub fn batch_host(&self) -> &NodeName {
        let first = || &self.shares.first().expect("an allocation is never empty").node;
        self.batch_on.as_ref().unwrap_or_else(first)
    }

    /// All node allocations, those of removed nodes last.
    pub fn all(&self) -> impl Iterator<Item = &NodeAllocation> + Clone {
        self.shares.iter().chain(&self.left)
    }

    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut NodeAllocation> {
        self.shares.iter_mut().chain(&mut self.left)
    }

    /// Removes the nodes selected by `is_removed` from the running attempt.
    pub(crate) fn leave(&mut self, is_removed: impl Fn(&NodeName) -> bool) {
        let (left, shares) = self.shares.drain(..).partition(|share| is_removed(&share.node));
        self.shares = shares;
        self.left.extend::<Vec<NodeAllocation>>(left);
    }

    /// The allocation on `node`.
    pub fn share(&self, node: &str) -> Option<&NodeAllocation> {
        self.all().find(|share| share.node.as_str() == node)
    }

    /// CPUs over all nodes.
    pub fn cpus(&self) -> u32 {
        self.shares.iter().fold(0, |sum, share| sum.saturating_add(share.cpus))
    }

    /// Whether any node's resources are still allocated.
    pub fn is_open(&self) -> bool {
        self.all().any(NodeAllocation::is_open)
    }
}

/// Whether the batch step has been started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Launch {
    /// Nothing to launch: not running, or an allocation without script.
    #[default]
    None,
    /// The launch is retried until the batch host confirms it.
    Needed {
        /// When the attempt started.
        since: Time,
    },
    /// The batch host accepted the launch.
    Confirmed {
        /// When it was confirmed.
        at: Time,
    },
}

/// The kind of hold on a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hold {
    /// Not held.
    None,
    /// User hold: the owner may release it.
    User,
    /// Administrator hold: only an operator may release it.
    Admin,
}

/// A signal not yet delivered to the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignalRequest {
    /// Sequence number within the job.
    pub sequence: u32,
    /// The signal.
    pub signal: u16,
    /// Slurm's `KILL_*` flags.
    pub flags: u16,
    /// When it was requested.
    pub at: Time,
}

/// Why an attempt is being terminated; selects the RPC sent to its nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EndCause {
    /// Its batch script ended by itself.
    Finished,
    /// It was cancelled or requeued, or its launch or a node failed.
    Killed,
    /// It reached its time limit.
    TimeLimit,
    /// It was preempted.
    Preempted,
}

crate::codec::split_record! {
    /// The state of a job.
    pub struct Job;
    /// The fields of a [`Job`] that stay empty until it starts, or that few jobs use.
    pub run: JobRun;

    own {
        /// Job ID.
        pub id: JobId,
        /// The current attempt; a requeue starts a new one.
        pub attempt: AttemptId,
        /// The request, including later updates.
        pub spec: Arc<JobSpec>,
        /// Base state.
        pub base: JobBase,
        /// State flags.
        pub flags: JobFlags,
        /// Why it is pending, or how it ended.
        pub reason: Reason,
        /// Description of the reason; may be empty.
        pub reason_text: Box<str>,
        /// Scheduling priority; 0 while held.
        pub priority: u32,
        /// An operator set the priority explicitly, so it is not recalculated.
        pub priority_fixed: bool,
        /// The hold on the job, if any.
        pub hold: Hold,
        /// The partition it runs or ran in; while pending, the first one requested.
        pub partition: PartitionName,
        /// All partitions it may start in. Never empty.
        pub partitions: Box<[PartitionName]>,
        /// Effective time limit in minutes.
        pub time_limit: Limit,
    }
    shared {
        /// An operator set the time limit, so partition limits do not apply.
        pub time_limit_fixed: bool,
    }
    own {
        /// When it was submitted.
        pub submit: Time,
        /// `EligibleTime`; `None` while a hold or a dependency blocks the job.
        pub eligible: Option<Time>,
        /// When it began to accrue age priority.
        pub accrue: Option<Time>,
    }
    shared {
        /// When the current attempt started.
        pub start: Option<Time>,
        /// When the current attempt ended.
        pub end: Option<Time>,
        /// When it was last suspended or resumed.
        pub suspend: Option<Time>,
        /// When it was selected for preemption.
        pub preempt: Option<Time>,
    }
    own {
        /// When the scheduler last started it or changed its reason.
        pub last_sched: Option<Time>,
    }
    shared {
        /// The current attempt's allocation; kept for display after the job ends.
        pub allocation: Option<Box<Allocation>>,
        /// Whether the batch step has been started.
        pub launch: Launch,
        /// Why the attempt is being terminated; `None` until then.
        pub end_cause: Option<EndCause>,
        /// Wait status of the batch script.
        pub exit_status: u32,
        /// Highest wait status of its steps.
        pub derived_exit_status: u32,
        /// Times it was requeued.
        pub restarts: u16,
        /// Launch failures in a row; too many of them hold the job.
        pub launch_failures: u16,
        /// UID of the user who cancelled it.
        pub ended_by: Option<u32>,
        /// The `--signal` warning was sent to the current attempt.
        pub warned: bool,
        /// Node whose failure ended or requeued it.
        pub failed_node: Option<NodeName>,
        /// Signals not yet delivered.
        pub signals: Vec<SignalRequest>,
        /// Sequence number of the next signal.
        pub signal_next: u32,
    }
    own {
        /// The array it belongs to.
        #[serde(deserialize_with = "crate::codec::since::<2, _, _>")]
        pub array: Option<Box<JobArray>>,
        /// Its dependencies; `None` once satisfied.
        #[serde(deserialize_with = "crate::codec::since::<3, _, _>")]
        pub depends: Option<Box<Dependencies>>,
    }
    shared {
        /// Set if the current attempt has ever been suspended.
        #[serde(deserialize_with = "crate::codec::since::<6, _, _>")]
        pub suspension: Option<Box<Suspension>>,
        /// Licenses allocated to the current attempt; kept for display after the job ends.
        #[serde(deserialize_with = "crate::codec::since::<8, _, _>")]
        pub licenses: Vec<(String, u32)>,
        /// Set during the preemption grace time.
        #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
        pub preempt_grace: Option<PreemptGrace>,
        /// The hetjob it belongs to.
        #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
        pub het: Option<Box<crate::Het>>,
        /// Mail not yet sent.
        #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
        pub pending_mail: Vec<crate::MailEvent>,
        /// Time limit thresholds already reported for the current attempt, as [`crate::mail_types`]
        /// bits.
        #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
        pub time_limit_mail_sent: u16,
        /// Its burst buffer.
        #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
        pub burst: Option<Box<crate::Burst>>,
        /// Outstanding `PrologSlurmctld` and `EpilogSlurmctld` runs.
        #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
        pub programs: crate::ProgramsDue,
        /// Nodes whose prolog has not finished for the current attempt.
        #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
        pub unready: Vec<NodeName>,
        /// When the current attempt must end because its reservation has ended.
        #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
        pub leaves_by: Option<Time>,
        /// When it last shrank.
        #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
        pub resized: Option<Time>,
    }
}

const _: () = assert!(size_of::<Job>() <= 144);

impl Job {
    /// The request, copied first if other jobs or versions of the state share it.
    pub(crate) fn spec_mut(&mut self) -> &mut JobSpec {
        Arc::make_mut(&mut self.spec)
    }

    /// Slurm's state: base and flags in one number.
    pub fn state_number(&self) -> u32 {
        self.base.number()
            | self.flags.0
            | if self.is_expediting() { JobFlags::EXPEDITING } else { 0 }
    }

    /// Whether it is pending on this cluster, with no earlier attempt still completing.
    pub fn is_startable(&self) -> bool {
        let cleaned = !self.flags.has(JobFlags::COMPLETING)
            || flurm_base::planted::is("model_starts_before_clean_up");
        self.base == JobBase::Pending && cleaned && !self.flags.has(JobFlags::REVOKED)
    }

    /// Whether it is pending and has no nodes here. Another cluster may be running it.
    pub(crate) fn is_pending_without_nodes(&self) -> bool {
        self.base == JobBase::Pending && !self.flags.has(JobFlags::COMPLETING)
    }

    /// Whether this is the origin's record of a job that has started on another cluster.
    pub fn has_started_elsewhere(&self) -> bool {
        self.flags.has(JobFlags::REVOKED) && self.start.is_some()
    }

    /// Whether it is in a terminal state and cleanup is complete.
    pub fn is_finished(&self) -> bool {
        self.base.is_terminal() && !self.flags.has(JobFlags::COMPLETING)
    }

    /// When the time limit ends the current attempt; `None` when unlimited or not running.
    pub fn time_limit_end(&self) -> Option<Time> {
        let limit = |minutes: u32| Span::secs(u64::from(minutes) * 60);
        let counts_all = flurm_base::planted::is("model_counts_the_time_of_suspended_jobs");
        match (self.base, self.start, self.time_limit) {
            (JobBase::Running | JobBase::Suspended, Some(start), Limit::Max(minutes))
                if counts_all =>
            {
                Some(start + limit(minutes))
            }
            (JobBase::Running, Some(start), Limit::Max(minutes)) => {
                Some(self.end_after(start, minutes))
            }
            (_, _, Limit::Max(_) | Limit::Unlimited) => None,
        }
    }

    /// When the `--signal` warning is due; `None` if there is none or it was sent.
    pub fn warning_due(&self) -> Option<Time> {
        let warning = self.spec.warning.filter(|warning| warning.signal > 0 && !self.warned)?;
        let end = self.time_limit_end()?;
        let (start, due) = (self.start?, end - Span::secs(u64::from(warning.before_s)));
        // At the very start there is no step to signal and no handler yet. slurmctld sends such a
        // warning at its next check of time limits, within 30 s.
        Some(if due > start { due } else { start + Span::secs(30) })
    }

    /// The time limit for a start at `at`, shortened to meet the deadline unless an operator set it
    /// (`deadline_time_limit` in job_scheduler.c).
    pub fn time_limit_from(&self, at: Time) -> Limit {
        let left = self.spec.deadline.map(|deadline| deadline.since(at).as_secs() / 60);
        let left = left.and_then(|minutes| u32::try_from(minutes).ok()).filter(|left| *left > 0);
        match left {
            Some(minutes) if !self.time_limit_fixed => self.time_limit.min(Limit::Max(minutes)),
            Some(_) | None => self.time_limit,
        }
    }

    /// When the deadline ends the job. A pending job ends as soon as it cannot finish in time.
    pub fn deadline_due(&self) -> Option<Time> {
        let deadline = self.spec.deadline.filter(|_| !self.flags.has(JobFlags::REVOKED))?;
        if self.allocation.is_some() && self.spec.requests.details.has_pending_deadline {
            return None;
        }
        match self.base {
            JobBase::Pending => {
                let shortest = self.spec.time_min.map_or(self.time_limit, Limit::Max);
                let minutes = match shortest {
                    Limit::Max(minutes) => u64::from(minutes),
                    Limit::Unlimited => 0,
                };
                Some(deadline - Span::secs(minutes * 60) + Span(1))
            }
            JobBase::Running | JobBase::Suspended => Some(deadline),
            _ => None,
        }
    }

    /// Whether it runs a batch script.
    pub fn is_batch(&self) -> bool {
        self.spec.batch.is_some()
    }
}
