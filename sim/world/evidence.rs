//! The part of a run's history that the [reference model](crate::reference) reads: the site's files,
//! the clients' messages, the committed decisions, and what each script was given.

use std::collections::BTreeMap;

use flurm_dbd::replication::Cursor;
use flurm_wire::dbd::JobRecord;
use flurm_wire::{Message, Release};

use super::act::Planned;
use super::history::{Content, Gone, JobProcess};
use super::process::ProcKey;
use super::{MachineId, Nanos, SECOND};
use crate::site::{Accounts, Site};

pub(crate) const MINUTE: Nanos = 60 * SECOND;
/// A time that no run reaches, with room for sums.
pub(crate) const NEVER: Nanos = Nanos::MAX / 16;
/// Time after a fault in which timeouts and retries may still delay the cluster.
pub(crate) const RECOVERY: Nanos = 30 * SECOND;

/// Node states and flags (slurm.h, `NODE_STATE_*`).
pub(crate) mod node_state {
    pub(crate) const DOWN: u32 = 1;
    pub(crate) const IDLE: u32 = 2;
    pub(crate) const COMPLETING: u32 = 1 << 10;
    /// Not one of Slurm's: the node has yet to terminate an orphaned attempt.
    pub(crate) const HAS_ORPHANS: u32 = 1 << 31;
    /// RESERVED, MAINT and PLANNED.
    const INFORMATIVE: u32 = 1 << 5 | 1 << 15 | 1 << 21;
    const DRAIN: u32 = 1 << 9;
    /// POWERED_DOWN and POWERING_UP.
    const AWAITS_BOOT: u32 = 1 << 12 | 1 << 14;

    /// Whether the node is drained and has yet to boot. The jobs that wait for it are requeued.
    pub(crate) fn is_drained_before_boot(state: u32) -> bool {
        state & DRAIN != 0 && state & AWAITS_BOOT != 0
    }

    /// Whether the node is DOWN or drained.
    pub(crate) fn is_closed(state: u32) -> bool {
        state & 0xf == DOWN || state & DRAIN != 0
    }

    /// Whether the node is IDLE, ALLOCATED or MIXED, with no flag that keeps jobs away.
    pub(crate) fn is_in_service(state: u32) -> bool {
        matches!(state & !(COMPLETING | INFORMATIVE), 2 | 3 | 5)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Evidence {
    pub(crate) site: Site,
    pub(crate) accounts: Accounts,
    /// Whether `commits` is complete. It is not in federations and large worlds, or once a recovery
    /// or a discard has taken back a decision.
    pub(crate) has_commits: bool,
    pub(crate) commits: Vec<Commit>,
    pub(crate) exchanges: Vec<Exchange>,
    pub(crate) scripts: BTreeMap<ProcKey, Script>,
    /// The prologs and epilogs that have run to their end.
    pub(crate) programs: Vec<ProgramRun>,
    /// The faults that were injected, each with its actual time.
    pub(crate) faults: Vec<Planned>,
    /// When a daemon exited or was killed, or a machine lost power.
    pub(crate) outages: Vec<(Nanos, MachineId)>,
    /// The job records of each store, as last read.
    pub(crate) job_records: BTreeMap<MachineId, Vec<JobRecord>>,
    /// Upper bound of one message, one sync and one scheduling pass together, without faults.
    pub(crate) step_max: Nanos,
    pub(crate) clocks_drift: bool,
    /// Whether job data can lack disk space.
    pub(crate) has_finite_disks: bool,
    pub(crate) fences_by_power_down: bool,
    /// When a workload first edited slurm.conf or injected a panic.
    pub(crate) altered_at: Option<Nanos>,
    pub(crate) has_drawn_knobs: bool,
    /// Hash of all commands and replies, if it is wanted.
    pub(crate) fingerprint: Option<Content>,
    /// The acts whose preconditions did not hold.
    pub(crate) breaches: Vec<Breach>,
    /// The furthest cursor that the store of each machine has had.
    pub(crate) store_cursors: BTreeMap<MachineId, Cursor>,
    /// The newest acknowledged log index, by each cluster's first member.
    pub(crate) acknowledged: BTreeMap<u64, u64>,
    /// Whether a recovery or an import has begun another log.
    pub(crate) has_lost_entries: bool,
}

/// A kind of act with a precondition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    Vote,
    Commit,
    Read,
    Deletion,
    Trim,
    Ledger,
}

#[derive(Clone, Debug)]
pub(crate) struct Breach {
    pub(crate) rule: Rule,
    pub(crate) at: Nanos,
    pub(crate) text: String,
}

impl Evidence {
    /// The committed states of a job with their times, oldest first.
    pub(crate) fn states_of(&self, job: u32) -> impl Iterator<Item = (Nanos, &JobStatus)> {
        self.commits.iter().filter_map(move |commit| {
            Some((commit.at, commit.jobs.iter().find(|(id, _)| *id == job)?.1.as_ref()?))
        })
    }
}

/// A request to a controller.
#[derive(Clone, Debug)]
pub(crate) struct Exchange {
    pub(crate) uid: u32,
    pub(crate) release: Release,
    pub(crate) sent: Nanos,
    pub(crate) request: Message,
    pub(crate) reply: Option<(Nanos, Message)>,
}

/// The state changes of a committed command.
#[derive(Clone, Debug, Default)]
pub(crate) struct Commit {
    /// When the first replica applied it.
    pub(crate) at: Nanos,
    /// When the leader made it, by the leader's clock.
    pub(crate) decided: Nanos,
    pub(crate) kind: CommitKind,
    /// `None` for a purged job.
    pub(crate) jobs: Vec<(u32, Option<JobStatus>)>,
    /// The state of each node, as Slurm numbers it.
    pub(crate) nodes: Vec<u32>,
    /// Whether the configuration in force has an `Epilog`.
    pub(crate) has_epilog: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum CommitKind {
    Preemption {
        job: u32,
        partition: String,
        victims: Vec<u32>,
    },
    /// A scheduling pass, with the job of each start, including those that `apply` refused.
    Pass {
        proposed: Vec<u32>,
    },
    ScriptEnd,
    Registration,
    #[default]
    Other,
}

/// A job's committed state and allocation, without its request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct JobStatus {
    /// The job ID that the submission returned: that of the array for a task.
    pub(crate) submission: u32,
    /// The array task IDs that this record stands for.
    pub(crate) tasks: Vec<u32>,
    /// Slurm's job state, including flags.
    pub(crate) state: u32,
    pub(crate) restarts: u16,
    pub(crate) is_held: bool,
    pub(crate) partition: String,
    pub(crate) time_limit_min: Option<u32>,
    pub(crate) submit: Nanos,
    pub(crate) start: Option<Nanos>,
    pub(crate) end: Option<Nanos>,
    /// The end of its grace time, once it is preempted.
    pub(crate) grace_end: Option<Nanos>,
    pub(crate) exit_status: u32,
    pub(crate) shares: Vec<Share>,
}

/// A job's allocation on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Share {
    /// The node's position in slurm.conf; beyond the last for a dynamic node.
    pub(crate) node: usize,
    pub(crate) cpus: u64,
    pub(crate) memory_mib: u64,
    pub(crate) gpus: u64,
    pub(crate) is_freed: bool,
}

/// One run of a prolog or an epilog.
#[derive(Clone, Debug)]
pub(crate) struct ProgramRun {
    /// `SLURM_SCRIPT_CONTEXT`.
    pub(crate) context: String,
    pub(crate) job: u32,
    pub(crate) machine: MachineId,
    pub(crate) started: Nanos,
    pub(crate) ended: Nanos,
    pub(crate) has_failed: bool,
}

/// One run of a batch script.
#[derive(Clone, Debug)]
pub(crate) struct Script {
    pub(crate) process: JobProcess,
    pub(crate) started: Nanos,
    /// `NAME=VALUE` entries.
    pub(crate) environment: Vec<String>,
    /// Without the program's name.
    pub(crate) arguments: Vec<String>,
    pub(crate) work_dir: String,
    pub(crate) signals: Vec<(Nanos, i32)>,
    pub(crate) end: Option<(Nanos, Gone)>,
}

impl Script {
    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.environment.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
    }
}

/// Adds bytes to the run's fingerprint.
pub(crate) fn fingerprint(bytes: &[u8]) {
    super::with(|w| w.history.evidence.fingerprint.as_mut().map(|hash| hash.add(bytes)));
}

/// Sets [`Evidence::altered_at`].
pub(crate) fn note_alteration() {
    super::with(|w| {
        w.history.evidence.altered_at.get_or_insert(w.now);
    });
}
