//! Finds the nodes that are involved in more failures than chance explains.
//!
//! Each node gets two Poisson tests, and the smaller p-value counts double:
//!
//! - **Node failures**, which name their node, against its share of all allocated time.
//! - **Other failures** of its jobs, against the failure rates of the same users' jobs of similar size.
//!   The user with the largest excess is left out, so that no user alone can accuse a node.
//!
//! Nodes are accused in the order of their p-values, at the thresholds of Benjamini and Hochberg. The
//! attempts on an accused node no longer count against the others, which are often its neighbours.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::history::{Attempt, History, Outcome};

/// The share of accusations that may be due to chance.
const FALSE_DISCOVERY_RATE: f64 = 0.05;
/// A user's failures count once in this time: they have one cause if a whole array fails.
const BURST_S: i64 = 600;
/// No node is accused for fewer failures.
const FAILURES_MIN: u32 = 3;

/// A node with too many failures.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Suspect {
    /// Its name.
    pub node: String,
    /// Whether the evidence is failures of the node itself, or else of its jobs.
    pub has_failed_itself: bool,
    /// The number of those failures.
    pub failures: u32,
    /// The number that a healthy node would have had with the same jobs.
    pub expected: f64,
    /// The probability of such evidence against a healthy node.
    pub p_value: f64,
}

/// The attempts, with what a healthy cluster would lead one to expect of them.
struct Evidence<'a> {
    attempts: &'a [Attempt],
    /// For each node, the positions of its attempts.
    by_node: Vec<Vec<usize>>,
    /// Node failures per allocated second of a node.
    rate: f64,
    /// For each attempt that counts in the second test: whether it failed, and how likely that was.
    trials: Vec<Option<(bool, f64)>>,
}

impl<'a> Evidence<'a> {
    fn of(history: &'a History) -> Self {
        let attempts = &history.attempts[..];
        let mut by_node = vec![Vec::new(); history.nodes.0.len()];
        for (nth, attempt) in attempts.iter().enumerate() {
            attempt.nodes.iter().for_each(|node| by_node[*node as usize].push(nth));
        }
        let named =
            attempts.iter().filter(|it| matches!(it.outcome, Outcome::NodeFailure(Some(_))));
        let seconds: f64 = attempts.iter().map(|it| it.seconds * it.nodes.len() as f64).sum();
        Self {
            attempts,
            by_node,
            rate: named.count() as f64 / seconds.max(1.0),
            trials: trials(attempts),
        }
    }

    /// Tests a node on those of its attempts that are not `explained`.
    fn test(&self, node: usize, explained: &[bool]) -> Suspect {
        let (mut own, mut users) = ((0, 0.0), BTreeMap::<u32, (u32, f64)>::new());
        for nth in &self.by_node[node] {
            let attempt = &self.attempts[*nth];
            own.0 += u32::from(attempt.outcome == Outcome::NodeFailure(u32::try_from(node).ok()));
            own.1 += attempt.seconds * self.rate;
            if let Some((has_failed, chance)) = self.trials[*nth].filter(|_| !explained[*nth]) {
                let user = users.entry(attempt.uid).or_default();
                *user = (user.0 + u32::from(has_failed), user.1 + chance);
            }
        }
        let excess = |(failures, expected): &(u32, f64)| f64::from(*failures) - expected;
        let mut users: Vec<(u32, f64)> = users.into_values().collect();
        users.sort_by(|one, other| excess(other).total_cmp(&excess(one)));
        let of_jobs = users.iter().skip(1).fold((0, 0.0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
        let [own, of_jobs] =
            [(true, own), (false, of_jobs)].map(|(has_failed_itself, (failures, expected))| {
                let p_value = if failures < FAILURES_MIN {
                    1.0
                } else {
                    2.0 * poisson_tail(failures, expected)
                };
                Suspect { node: String::new(), has_failed_itself, failures, expected, p_value }
            });
        if own.p_value <= of_jobs.p_value { own } else { of_jobs }
    }
}

/// `attempts` must be in the order of their ends.
fn trials(attempts: &[Attempt]) -> Vec<Option<(bool, f64)>> {
    let mut last_failures = BTreeMap::<u32, i64>::new();
    let mut result = |attempt: &Attempt| match attempt.outcome {
        Outcome::Work | Outcome::Preempted | Outcome::Requeued => Some(false),
        Outcome::NodeFailure(Some(_)) | Outcome::OutOfMemory => None,
        Outcome::NodeFailure(None) | Outcome::Failure => {
            let last = last_failures.entry(attempt.uid).or_insert(i64::MIN);
            (last.saturating_add(BURST_S) <= attempt.end)
                .then(|| *last = attempt.end)
                .map(|()| true)
        }
    };
    let results: Vec<Option<bool>> = attempts.iter().map(&mut result).collect();
    let class = |attempt: &Attempt| (attempt.uid, attempt.nodes.len().max(1).ilog2());
    let mut counts = BTreeMap::<(u32, u32), (f64, f64)>::new();
    for (attempt, has_failed) in attempts.iter().zip(&results) {
        if let Some(has_failed) = has_failed {
            let count = counts.entry(class(attempt)).or_default();
            *count = (count.0 + f64::from(*has_failed), count.1 + 1.0);
        }
    }
    let trial = |(attempt, has_failed): (&Attempt, Option<bool>)| {
        let (failures, all) = counts.get(&class(attempt))?;
        Some((has_failed?, failures / all))
    };
    attempts.iter().zip(results).map(trial).collect()
}

/// The probability of at least `count` events if `mean` are expected; 1 unless `count` exceeds `mean`.
pub(super) fn poisson_tail(count: u32, mean: f64) -> f64 {
    if f64::from(count) <= mean {
        return 1.0;
    }
    let log_factorial: f64 = (1..=count).map(|factor| f64::from(factor).ln()).sum();
    let mut term = (f64::from(count) * mean.ln() - mean - log_factorial).exp();
    let (mut sum, mut events) = (0.0, f64::from(count));
    while term > sum * f64::EPSILON {
        sum += term;
        events += 1.0;
        term *= mean / events;
    }
    sum
}

pub(super) fn find(history: &History) -> Vec<Suspect> {
    let evidence = Evidence::of(history);
    let mut explained = vec![false; history.attempts.len()];
    let first = |(name, node): (&String, &u32)| {
        (evidence.test(*node as usize, &explained).p_value, *node as usize, name.clone())
    };
    let mut candidates: Vec<_> = history.nodes.0.iter().map(first).collect();
    candidates.sort_by(|one, other| one.0.total_cmp(&other.0));
    let step = FALSE_DISCOVERY_RATE / candidates.len() as f64;
    let mut suspects = Vec::new();
    for (_, node, name) in candidates.into_iter().take_while(|it| it.0 <= FALSE_DISCOVERY_RATE) {
        let suspect = evidence.test(node, &explained);
        if suspect.p_value <= step * (suspects.len() + 1) as f64 {
            evidence.by_node[node].iter().for_each(|nth| explained[*nth] = true);
            suspects.push(Suspect { node: name, ..suspect });
        }
    }
    suspects
}
