//! The externally visible history of a run: client requests and replies, and job processes. With its
//! committed decisions, this is the only input of the oracles.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::{MachineId, Nanos};

/// A process that runs a job, as the machine sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobProcess {
    /// The machine it runs on.
    pub machine: MachineId,
    /// Process id; unique on a machine between two boots.
    pub pid: u32,
    /// `SLURM_JOB_ID` of its environment.
    pub job: Option<u32>,
    /// Identifies the attempt: `SLURM_JOB_SLUID`, or else the name of its directory in the spool.
    pub attempt: Option<String>,
    /// Submission key, from the script.
    pub key: Option<String>,
    /// Requested CPUs, from the script.
    pub cpus: u32,
    /// Requested memory in MiB, from the script.
    pub memory_mib: u64,
    /// The user it runs as.
    pub uid: u32,
    /// The step and the task within it, for tasks that srun started.
    pub task: Option<(u32, u32)>,
    /// A process that the job's script left behind, not the script itself.
    pub left_behind: bool,
    /// The devices that its environment names (`CUDA_VISIBLE_DEVICES`).
    pub devices: Option<String>,
    /// CPU affinity; empty if unbound.
    pub bound: flurm_base::BitSet,
}

/// The cause of a process's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gone {
    /// It ended with this wait status.
    Ended(u32),
    /// Its machine lost power.
    PowerLost,
}

/// Final result of a client request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The submission was accepted under this id.
    Accepted(u32),
    /// The request succeeded.
    Done,
    /// The request was refused with this Slurm error.
    Refused(u32),
    /// No reply arrived; the outcome is unknown.
    None,
}

/// A job in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeenJob {
    /// Job ID.
    pub job: u32,
    /// Its name: the submission's key.
    pub name: String,
    /// Slurm's job state, including flags.
    pub state: u32,
    /// Times it was requeued.
    pub restarts: u32,
    /// Slurm's state reason, as text.
    pub reason: String,
    /// Node list.
    pub nodes: String,
    /// Wait status of the script.
    pub exit: u32,
    /// Seconds from the listed start time to the listed (or expected) end time.
    pub lasts_s: u64,
    /// Seconds from the listed preemption time to the end time.
    pub notice_s: Option<u64>,
    /// Lost nodes on which the listing says that the job's end is not confirmed.
    pub unconfirmed: Vec<String>,
}

/// The accounting record of an attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SeenAttempt {
    /// Job ID.
    pub job: u32,
    /// Slurm's job state.
    pub state: u32,
    /// Wait status of the script.
    pub exit: u32,
    /// Node list.
    pub nodes: String,
    /// Allocated CPUs.
    pub cpus: u64,
    /// Start time in seconds since the epoch; 0 if it never started.
    pub start: i64,
    /// End time; 0 if it has not ended.
    pub end: i64,
    /// State and end time of its batch step, for each record of one.
    pub batch_steps: Vec<(u32, i64)>,
}

/// The content of an accounting store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Audit {
    /// Job records, by job ID and submission time.
    pub attempts: Vec<SeenAttempt>,
    /// The subject of each logged transaction that modified an account.
    pub modified_accounts: Vec<String>,
    /// Rolled-up CPU seconds of the cluster, by the start of their hour.
    pub cpu_seconds: BTreeMap<i64, u64>,
    /// Hash of each kind of listing.
    pub digests: Vec<(&'static str, u64)>,
}

/// A node in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeenNode {
    /// Its name.
    pub name: String,
    /// State and flags of Slurm's protocol.
    pub state: u32,
}

/// An order of an operator, or of a job's owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// `scontrol hold`.
    Hold(u32),
    /// `scontrol release`.
    Release(u32),
    /// `scontrol requeue`.
    Requeue(u32),
    /// `scontrol update job Priority=`.
    Priority(u32, u32),
    /// `scontrol update job TimeLimit=`, in minutes.
    TimeLimit(u32, u32),
    /// `scontrol suspend`.
    SuspendJob(u32),
    /// `scontrol resume`.
    ResumeJob(u32),
    /// `scontrol update node State=DRAIN`.
    Drain(String),
    /// `scontrol update node State=RESUME`.
    Resume(String),
    /// `scontrol update node State=DOWN`: the operator vouches that its jobs are dead.
    Down(String),
    /// `scontrol create reservation` for an unused account: node and core count, 0 for all.
    Reserve(String, u32),
    /// `scontrol create reservation`, for root, of any nodes.
    Book {
        /// Reservation name.
        name: String,
        /// Number of nodes.
        nodes: u32,
        /// Duration in minutes, starting immediately.
        lasts_min: u32,
        /// Idle seconds after which it is purged.
        idle_max_s: u32,
    },
    /// `scontrol create reservation`, for root, of all nodes for four minutes, with `Flags=MAGNETIC`.
    Attract,
    /// `scontrol update reservation Duration=1`, of the one that [`Order::Attract`] created.
    Shorten,
    /// `scontrol update job NumNodes=`.
    Shrink(u32, u32),
    /// `scontrol delete reservation`.
    Unreserve(String),
    /// `scontrol reconfigure`.
    Reconfigure,
    /// `scontrol create partition`, of all nodes.
    CreatePartition(String),
    /// `scontrol delete partition`.
    DeletePartition(String),
    /// `scontrol takeover`.
    Takeover,
    /// `scontrol reconfigure`, with a configuration of these controllers.
    Controllers(Vec<u64>),
}

impl Order {
    /// The job that the order targets.
    pub fn job(&self) -> Option<u32> {
        match self {
            Self::Hold(job)
            | Self::Release(job)
            | Self::Shrink(job, _)
            | Self::Requeue(job)
            | Self::Priority(job, _)
            | Self::SuspendJob(job)
            | Self::ResumeJob(job)
            | Self::TimeLimit(job, _) => Some(*job),
            Self::Drain(_)
            | Self::Resume(_)
            | Self::Reserve(..)
            | Self::Book { .. }
            | Self::Attract
            | Self::Shorten
            | Self::Unreserve(_)
            | Self::Down(_)
            | Self::Reconfigure
            | Self::CreatePartition(_)
            | Self::DeletePartition(_)
            | Self::Takeover
            | Self::Controllers(_) => None,
        }
    }
}

/// An externally visible event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A job's process started.
    Started(JobProcess),
    /// A job's process ended.
    Gone(JobProcess, Gone),
    /// A job's process was stopped by a signal.
    Paused(JobProcess),
    /// A stopped process was continued.
    Continued(JobProcess),
    /// A client is about to submit a job.
    Wanted {
        /// Submission key.
        key: String,
        /// Requested CPUs.
        cpus: u32,
        /// Requested memory in MiB; 0 means the default.
        memory_mib: u64,
        /// The partition, unless the default one.
        partition: Option<String>,
        /// Time limit in minutes, unless the default one.
        time_limit_min: Option<u32>,
        /// Submitted on hold.
        held: bool,
    },
    /// A client sent a submission (again).
    Submitting {
        /// Submission key.
        key: String,
        /// Number of earlier attempts.
        tries: u32,
    },
    /// A submission was answered, or given up.
    Submitted {
        /// Submission key.
        key: String,
        /// The result.
        answer: Answer,
    },
    /// A client asks to cancel a job.
    Cancelling {
        /// Job ID.
        job: u32,
    },
    /// A client asked to cancel a job and was answered.
    Cancelled {
        /// Job ID.
        job: u32,
        /// The result.
        answer: Answer,
    },
    /// A client read the queue.
    Listed {
        /// Client ID.
        client: u32,
        /// When the request was sent.
        asked: Nanos,
        /// The listed jobs.
        jobs: Vec<SeenJob>,
    },
    /// A client read the queue of one cluster of several. A [`Effect::Listed`] with the records of
    /// all clusters follows if each has answered.
    SiteListed {
        /// The cluster, counted from 0.
        site: usize,
        /// When the request was sent.
        asked: Nanos,
        /// The listed jobs.
        jobs: Vec<SeenJob>,
    },
    /// A client sends an order.
    Ordering(Order),
    /// An order was answered, or given up.
    Ordered(Order, Answer),
    /// A client read the table of nodes.
    NodesListed {
        /// Client ID.
        client: u32,
        /// The listed nodes.
        nodes: Vec<SeenNode>,
    },
    /// A job's output file was read at the end of the run.
    OutputRead {
        /// The machine that holds the file.
        machine: MachineId,
        /// Path of the file.
        path: PathBuf,
        /// The content that processes wrote.
        written: Content,
        /// The content found.
        found: Content,
    },
    /// Any other named observation of a workload, for its own oracle.
    Observed {
        /// The subject: a submission key, step or node.
        who: String,
        /// Name of the observation.
        what: String,
        /// Observed value.
        value: u64,
    },
    /// The daemon of some node was killed.
    NodeDaemonKilled,
    /// A machine lost its power.
    PowerLost(MachineId),
    /// A machine lost all that it had stored.
    DiskLost(MachineId),
    /// The fault phase ended and the cluster was healed.
    Healed,
    /// A client read each accounting store, by host name; `None` if it did not answer.
    Audited(Vec<(String, Option<Audit>)>),
}

/// Length and hash of a byte string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Content {
    /// Length in bytes.
    pub len: u64,
    digest: u64,
}

impl Default for Content {
    fn default() -> Self {
        Self { len: 0, digest: 0xcbf2_9ce4_8422_2325 }
    }
}

impl Content {
    /// Hashes `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        let mut content = Self::default();
        content.add(bytes);
        content
    }

    /// Adds bytes at the end (FNV-1a).
    pub fn add(&mut self, bytes: &[u8]) {
        self.len += bytes.len() as u64;
        for byte in bytes {
            self.digest = (self.digest ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}

/// All effects in the order they happened.
#[derive(Clone, Debug, Default)]
pub struct History {
    effects: Vec<(Nanos, Effect)>,
    /// Host name, CPUs and memory in MiB of each node.
    pub machines: BTreeMap<MachineId, (String, u32, u64)>,
    /// Content written to each output file since its machine booted.
    pub outputs: BTreeMap<(MachineId, PathBuf), Content>,
    /// Machines that were left broken when the others were healed.
    pub left_broken: BTreeSet<String>,
    /// Upper bound on the disagreement between wall clocks, including jumps.
    pub clocks_wrong: Nanos,
    /// Seconds from midnight to the beginning of the run.
    pub(crate) starts_at_s: i64,
    /// Whether the scenario sets `MinJobAge`, so that finished jobs leave the queue.
    pub(crate) purges: bool,
    /// That setting, in seconds.
    pub(crate) min_job_age_s: Option<u64>,
    /// The cluster of each node; empty unless there are several.
    pub(crate) sites: BTreeMap<MachineId, usize>,
    /// Host names of the nodes that slurm.conf does not list.
    pub(crate) dynamic_nodes: BTreeMap<MachineId, String>,
    pub(crate) evidence: super::evidence::Evidence,
}

impl History {
    /// Adds an effect.
    pub fn push(&mut self, at: Nanos, effect: Effect) {
        if let Some((last, _)) = self.effects.last() {
            assert!(*last <= at, "effects happen in order");
        }
        self.effects.push((at, effect));
    }

    /// All effects.
    pub fn effects(&self) -> &[(Nanos, Effect)] {
        &self.effects
    }

    /// The subjects of the observations with this name.
    pub(crate) fn subjects_of(&self, name: &str) -> BTreeSet<&str> {
        let subjects = self.effects.iter().filter_map(|(_, effect)| match effect {
            Effect::Observed { who, what, .. } if what == name => Some(who.as_str()),
            _ => None,
        });
        subjects.collect()
    }

    /// The values of the observations with this name.
    pub(crate) fn values_of(&self, name: &str) -> impl Iterator<Item = u64> {
        self.effects.iter().filter_map(move |(_, effect)| match effect {
            Effect::Observed { what, value, .. } if what == name => Some(*value),
            _ => None,
        })
    }

    /// A machine's name.
    pub fn machine_name(&self, id: MachineId) -> &str {
        let dynamic = || self.dynamic_nodes.get(&id);
        self.machines.get(&id).map(|(name, _, _)| name).or_else(dynamic).map_or("?", String::as_str)
    }

    /// The cluster of a node, counted from 0.
    pub(crate) fn site_of(&self, node: MachineId) -> usize {
        self.sites.get(&node).copied().unwrap_or(0)
    }

    /// True wall time at `at`, in seconds since the epoch.
    pub(crate) fn wall_s(&self, at: Nanos) -> i64 {
        super::EPOCH.secs() + self.starts_at_s + (at / super::SECOND) as i64
    }

    /// The virtual time at which a true clock shows `time`; 0 for a time before the run.
    pub(crate) fn virtual_time(&self, time: flurm_base::Time) -> Nanos {
        let micros = time.micros().saturating_sub(self.wall_s(0) * 1_000_000).max(0).unsigned_abs();
        micros.saturating_mul(super::MICRO).min(crate::world::evidence::NEVER)
    }

    /// Virtual time of healing, if it has happened.
    pub fn healed_at(&self) -> Option<Nanos> {
        let healed = |(at, effect): &(Nanos, Effect)| (*effect == Effect::Healed).then_some(*at);
        self.effects.iter().find_map(healed)
    }
}

/// A violation found by an oracle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Name of the oracle.
    pub oracle: &'static str,
    /// Virtual time of the violation.
    pub at: Nanos,
    /// Description.
    pub text: String,
}
