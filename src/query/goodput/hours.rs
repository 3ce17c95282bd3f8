//! Divides the allocated hours of attempts, and adds them up.

use serde::{Deserialize, Serialize};

use super::history::{Attempt, History, Names, Outcome};
use super::{Query, ROWS_MAX};

const HOUR_S: f64 = 3_600.0;

/// Allocated hours, and the five parts that add up to them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Hours {
    /// Total allocated hours.
    pub allocated: f64,
    /// Allocated hours minus idle GPU time and all losses.
    pub work: f64,
    /// The share of the time that was not lost, for which the GPUs were idle.
    pub idle_gpus: f64,
    /// Lost by attempts that failed, or whose node did.
    pub failures: f64,
    /// Lost by attempts that were requeued on request, and spent in a restart before its first step.
    pub restarts: f64,
    /// Lost by attempts that were preempted.
    pub preemption: f64,
}

impl Hours {
    /// The hours of one node or GPU of an attempt.
    fn of(attempt: &Attempt, checkpoint_s: Option<u32>) -> Self {
        let (allocated, restarts) = (attempt.seconds / HOUR_S, attempt.startup_s / HOUR_S);
        let mut hours = Self { allocated, restarts, ..Self::default() };
        let most = checkpoint_s.map_or(f64::INFINITY, |seconds| f64::from(seconds) / HOUR_S);
        let lost =
            if attempt.outcome == Outcome::Work { 0.0 } else { (allocated - restarts).min(most) };
        match attempt.outcome {
            Outcome::Work => {}
            Outcome::NodeFailure(_) | Outcome::Failure | Outcome::OutOfMemory => {
                hours.failures = lost
            }
            Outcome::Preempted => hours.preemption = lost,
            Outcome::Requeued => hours.restarts += lost,
        }
        let kept = allocated - restarts - lost;
        hours.work = kept * attempt.gpu_load.unwrap_or(1.0);
        hours.idle_gpus = kept - hours.work;
        hours
    }

    fn add(&mut self, other: Self, count: f64) {
        self.allocated += other.allocated * count;
        self.work += other.work * count;
        self.idle_gpus += other.idle_gpus * count;
        self.failures += other.failures * count;
        self.restarts += other.restarts * count;
        self.preemption += other.preemption * count;
    }
}

/// The hours of a job, an account, a node or the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// The job ID or the name.
    pub name: String,
    /// The number of attempts.
    pub attempts: u32,
    /// A node that jobs share counts for each of them.
    pub node_hours: Hours,
    /// An attempt's GPUs count as evenly spread over its nodes.
    pub gpu_hours: Hours,
}

impl Row {
    fn add(&mut self, hours: Hours, nodes: f64, gpus: f64) {
        self.attempts += 1;
        self.node_hours.add(hours, nodes);
        self.gpu_hours.add(hours, gpus);
    }

    fn order(&self) -> [f64; 3] {
        let lost = |hours: Hours| hours.allocated - hours.work;
        [lost(self.gpu_hours), lost(self.node_hours), self.node_hours.allocated]
    }
}

/// Returns the total, and the tables by job, account and node.
pub(super) fn tables(history: &History, query: &Query) -> [Vec<Row>; 4] {
    let table = |names: &Names| {
        let mut rows = vec![Row::default(); names.0.len()];
        names.0.iter().for_each(|(name, at)| rows[*at as usize].name.clone_from(name));
        rows
    };
    let [mut jobs, mut accounts, mut nodes] =
        [&history.jobs, &history.accounts, &history.nodes].map(table);
    let mut total = Row::default();
    for attempt in &history.attempts {
        let (hours, count) = (Hours::of(attempt, query.checkpoint_s), attempt.nodes.len() as f64);
        for row in
            [&mut total, &mut jobs[attempt.job as usize], &mut accounts[attempt.account as usize]]
        {
            row.add(hours, count, attempt.gpus);
        }
        attempt
            .nodes
            .iter()
            .for_each(|at| nodes[*at as usize].add(hours, 1.0, attempt.gpus / count));
    }
    let worst = |mut rows: Vec<Row>| {
        rows.sort_by(|one, other| {
            let pairs = other.order().into_iter().zip(one.order());
            pairs
                .map(|(a, b)| a.total_cmp(&b))
                .find(|it| it.is_ne())
                .unwrap_or(std::cmp::Ordering::Equal)
        });
        rows.truncate(query.limit.min(ROWS_MAX));
        rows
    };
    [vec![total], worst(jobs), worst(accounts), worst(nodes)]
}
