//! Copies the effect of each committed command into the history, as plain data.

use flurm_base::Time;
use flurm_dbd::replication::Cursor;
use flurm_model::{
    Cluster, Command, Hold, Job, Limit, NodeAllocation, NodeAllocationState, Operation, OutboxAct,
    Queue,
};

use crate::preconditions::{ledger, outbox};
use crate::world;
use crate::world::evidence::node_state;
use crate::world::evidence::{Commit, CommitKind, JobStatus, Share};
use crate::world::history::History;

/// Most nodes of a world whose commits are recorded.
pub(crate) const NODES_MAX: usize = 12;
/// Most jobs, counting array tasks, of such a world.
const JOBS_MAX: u64 = 1_000;

/// Ends the recording, because a recovery or a discard takes decisions back.
pub(crate) fn abandon() {
    world::with(|w| w.history.evidence.has_commits = false);
}

/// Checks the disks for what a command that has just committed relies on.
pub(crate) fn check_preconditions(site: usize, command: &Command) {
    if let Operation::EpilogComplete { job, attempt, node, .. } = &command.operation {
        world::with(|w| ledger::check_confirmation(w, node.as_str(), *job, *attempt));
    } else if let Operation::OfOutbox { act, .. } = &command.operation
        && let OutboxAct::Trim { queue: Queue::Accounting, epoch, through } = **act
        && let Some(cluster) = crate::cluster::current().filter(|_| site == 0)
    {
        let needed = cluster.stores().len().min(cluster.members().len()).div_ceil(2);
        world::with(|w| outbox::check_trim(w, Cursor { epoch, sequence: through }, needed));
    }
}

/// Records a command that `cluster` is the first replica to have applied.
pub(crate) fn record(command: &Command, cluster: &Cluster) {
    world::with(|w| {
        w.history.evidence.has_commits &= cluster.jobs_with_tasks() <= JOBS_MAX;
        let (at, history) = (w.now(), &w.history);
        if !history.evidence.has_commits {
            return;
        }
        let mut ids = cluster.touched().to_vec();
        ids.sort_unstable();
        ids.dedup();
        let job = |id| cluster.job(id).map(|job| status(history, job));
        let state = |name: &str| match cluster.node(name) {
            Some(node) if node.orphans.is_empty() => cluster.node_state_number(node),
            Some(node) => cluster.node_state_number(node) | node_state::HAS_ORPHANS,
            None => node_state::DOWN,
        };
        let commit = Commit {
            at,
            decided: command.time().map_or(at, |time| history.virtual_time(time)),
            kind: kind(command),
            jobs: ids.into_iter().map(|id| (id.0, job(id))).collect(),
            nodes: history.evidence.site.nodes.iter().map(|node| state(&node.name)).collect(),
            has_epilog: cluster.setting_details().has_epilog,
        };
        w.history.evidence.commits.push(commit);
    });
}

fn kind(command: &Command) -> CommitKind {
    match &command.operation {
        Operation::Preempt { job, partition, victims, .. } => CommitKind::Preemption {
            job: job.0,
            partition: partition.to_string(),
            victims: victims.iter().map(|(victim, _)| victim.0).collect(),
        },
        Operation::Schedule { starts, .. } => {
            CommitKind::Pass { proposed: starts.iter().map(|start| start.job.0).collect() }
        }
        Operation::BatchComplete { .. } => CommitKind::ScriptEnd,
        Operation::NodeRegistered { .. } => CommitKind::Registration,
        _ => CommitKind::Other,
    }
}

fn status(history: &History, job: &Job) -> JobStatus {
    let time = |time: Time| history.virtual_time(time);
    let nodes = &history.evidence.site.nodes;
    let share = |share: &NodeAllocation| Share {
        node: nodes.iter().position(|node| node.name == share.node.as_str()).unwrap_or(nodes.len()),
        cpus: share.cpus.into(),
        memory_mib: share.memory_mb,
        gpus: share.gres.iter().filter(|held| held.name == "gpu").map(|held| held.count).sum(),
        is_freed: share.state == NodeAllocationState::Freed,
    };
    let array = job.array.iter();
    JobStatus {
        submission: job.array.as_ref().map_or(job.id, |array| array.job).0,
        tasks: array.flat_map(|it| it.task.into_iter().chain(it.undivided.iter())).collect(),
        state: job.state_number(),
        restarts: job.restarts,
        is_held: job.hold != Hold::None,
        partition: job.partition.to_string(),
        time_limit_min: match job.time_limit {
            Limit::Max(minutes) => Some(minutes),
            Limit::Unlimited => None,
        },
        submit: time(job.submit),
        start: job.start.map(time),
        end: job.end.map(time),
        grace_end: job.preempt_grace.map(|grace| time(grace.until)),
        exit_status: job.exit_status,
        shares: job.allocation.iter().flat_map(|it| &it.shares).map(share).collect(),
    }
}
