//! The jobs of the emulated nodes, their ends, and the invariants of the controllers' orders.

use std::collections::{BTreeMap, BTreeSet};

/// Most violations that are described; the rest are only counted.
const DESCRIBED_MAX: usize = 10;

/// An attempt on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Attempt {
    pub(crate) job: u32,
    pub(crate) id: u64,
    /// Index of the node.
    pub(crate) node: usize,
    pub(crate) is_task: bool,
}

/// A node's response to a launch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Launched {
    /// The script runs until it is released or terminated, or the order was a retransmission.
    Accepted,
    /// The script exits at once.
    Exits,
    /// The attempt was terminated before its launch arrived.
    Revoked,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) registered: u32,
    pub(crate) running: u32,
    /// Attempts whose script has exited and whose termination order has not arrived.
    pub(crate) completing: u32,
    /// Acknowledged completions of jobs other than array tasks.
    pub(crate) jobs_completed: u32,
    pub(crate) tasks_completed: u32,
}

#[derive(Clone, Default)]
struct Node {
    running: Option<Attempt>,
    completing: Vec<Attempt>,
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) counts: Counts,
    /// Whether running jobs may be terminated.
    pub(crate) is_cancelling: bool,
    nodes: Vec<Node>,
    launched: BTreeMap<u32, Attempt>,
    launched_tasks: BTreeSet<u32>,
    revoked: BTreeSet<(u32, u64)>,
    /// Number of further jobs that exit at their launch.
    exits: u32,
    /// Array tasks still to launch. Until then every job exits at once, and so keeps no node.
    tasks_awaited: u32,
    violations: Vec<String>,
    violation_count: usize,
}

impl Ledger {
    pub(crate) fn new(nodes: usize) -> Self {
        Self { nodes: vec![Node::default(); nodes], ..Self::default() }
    }

    pub(crate) fn violation(&mut self, text: String) {
        self.violation_count += 1;
        if self.violations.len() < DESCRIBED_MAX {
            self.violations.push(text);
        }
    }

    /// Returns the violations since the last call.
    pub(crate) fn take_violations(&mut self) -> Vec<String> {
        let mut found = std::mem::take(&mut self.violations);
        let more = std::mem::take(&mut self.violation_count) - found.len();
        found.extend((more > 0).then(|| format!("{more} more violations")));
        found
    }

    /// The attempts that a node lists in its registration.
    pub(crate) fn live(&self, node: usize) -> impl Iterator<Item = &Attempt> {
        self.nodes[node].running.iter().chain(&self.nodes[node].completing)
    }

    pub(crate) fn await_tasks(&mut self, tasks: u32) {
        self.tasks_awaited = tasks;
    }

    /// Lets `count` jobs exit: running ones, which are returned, and then the next to be launched.
    pub(crate) fn release(&mut self, count: u32) -> Vec<Attempt> {
        let running = self.nodes.iter().filter_map(|node| node.running);
        let exited: Vec<Attempt> = running.take(count as usize).collect();
        self.exits += count;
        for attempt in &exited {
            self.exits -= 1;
            self.exit(*attempt);
        }
        exited
    }

    fn exit(&mut self, attempt: Attempt) {
        let node = &mut self.nodes[attempt.node];
        node.running = None;
        node.completing.push(attempt);
        self.counts.running -= 1;
        self.counts.completing += 1;
    }

    pub(crate) fn launch(&mut self, attempt: Attempt, task: u32) -> Launched {
        let Attempt { job, id, node, is_task } = attempt;
        if self.revoked.contains(&(job, id)) {
            return Launched::Revoked;
        }
        match self.launched.insert(job, attempt) {
            Some(earlier) if earlier == attempt => return Launched::Accepted,
            Some(earlier) => self.violation(format!("launched twice: {earlier:?}, {attempt:?}")),
            None if is_task && !self.launched_tasks.insert(task) => {
                self.violation(format!("array task {task} was launched twice"));
            }
            None => {}
        }
        match self.nodes[node].running.replace(attempt) {
            Some(other) => self.violation(format!("{attempt:?} was launched beside {other:?}")),
            None => self.counts.running += 1,
        }
        if is_task {
            self.tasks_awaited = self.tasks_awaited.saturating_sub(1);
        } else if self.exits > 0 {
            self.exits -= 1;
        } else if self.tasks_awaited == 0 {
            return Launched::Accepted;
        }
        self.exit(attempt);
        Launched::Exits
    }

    /// Ends an attempt, and returns whether the node had it. `is_completed` is the controllers'
    /// view of the job.
    pub(crate) fn terminate(&mut self, node: usize, job: u32, id: u64, is_completed: bool) -> bool {
        let is_named = |attempt: &Attempt| (attempt.job, attempt.id) == (job, id);
        if let Some(at) = self.nodes[node].completing.iter().position(is_named) {
            self.nodes[node].completing.swap_remove(at);
            self.counts.completing -= 1;
            return true;
        }
        if self.launched.get(&job).is_some_and(is_named) {
            if self.nodes[node].running.take_if(|attempt| is_named(attempt)).is_none() {
                return false;
            }
            self.counts.running -= 1;
            if is_completed || !self.is_cancelling {
                self.violation(format!("job {job} was terminated while it was running"));
            }
            return true;
        }
        if is_completed || !self.is_cancelling {
            self.violation(format!("job {job} has ended without a launch"));
        }
        self.revoked.insert((job, id));
        false
    }
}
