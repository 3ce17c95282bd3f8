//! Explores the implementation's state space within a specification's bounds (a "walk") and
//! compares the two state graphs.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use tla_eval::State;

use crate::dump::{Graph, Step};

/// Part of the implementation together with a bounded environment.
pub(crate) trait World: Clone {
    /// The abstract state, in the specification's variables.
    fn view(&self) -> State;
    /// State outside the view that affects behaviour. States that differ here are explored
    /// separately.
    fn hidden(&self) -> Vec<u16>;
    /// All enabled transitions: the action's name and the successor.
    fn steps(&self) -> Vec<(&'static str, Self)>;
}

/// Maximum states to explore.
const STATES_MAX: usize = 2_000_000;

/// Builds the state graph breadth first, merging states with equal view and hidden state.
///
/// # Errors
/// There are more than [`STATES_MAX`] states.
pub(crate) fn graph_of<W: World>(start: W) -> Result<Graph, String> {
    let mut graph = Graph::default();
    let first = graph.keep(start.view());
    graph.initial.insert(Arc::clone(&first));
    let mut seen = BTreeSet::from([(Arc::clone(&first), start.hidden())]);
    let mut queue = VecDeque::from([(first, start)]);
    while let Some((from, world)) = queue.pop_front() {
        for (action, next) in world.steps() {
            let to = graph.keep(next.view());
            let hidden = next.hidden();
            if to == from && hidden == world.hidden() {
                continue;
            }
            if seen.insert((Arc::clone(&to), hidden)) {
                if seen.len() > STATES_MAX {
                    return Err(format!("more than {STATES_MAX} states"));
                }
                queue.push_back((Arc::clone(&to), next));
            }
            if to != from {
                graph.steps.insert((Arc::clone(&from), String::from(action), to));
            }
        }
    }
    Ok(graph)
}

/// Whether the implementation's graph differs from `spec`. A planted bug can make it infinite, so
/// this stops at the first extra transition. A panic counts as a difference.
#[cfg(flurm_planted)]
pub(crate) fn departs<W: World>(start: W, spec: &Graph) -> bool {
    let walked = std::panic::AssertUnwindSafe(|| walks_elsewhere(start, spec));
    std::panic::catch_unwind(walked).unwrap_or(true)
}

#[cfg(flurm_planted)]
fn walks_elsewhere<W: World>(start: W, spec: &Graph) -> bool {
    let first = Arc::new(start.view());
    let mut seen = BTreeSet::from([(Arc::clone(&first), start.hidden())]);
    let mut steps_seen = BTreeSet::new();
    let mut queue = VecDeque::from([(first, start)]);
    while let Some((from, world)) = queue.pop_front() {
        for (action, next) in world.steps() {
            let to = Arc::new(next.view());
            let hidden = next.hidden();
            if to == from && hidden == world.hidden() {
                continue;
            }
            if to != from {
                let step = (Arc::clone(&from), String::from(action), Arc::clone(&to));
                if !spec.steps.contains(&step) {
                    return true;
                }
                steps_seen.insert(step);
            }
            if seen.insert((Arc::clone(&to), hidden)) {
                queue.push_back((to, next));
            }
        }
    }
    steps_seen.len() != spec.steps.len()
}

/// How two graphs differ.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// Of the specification's states, those the code does not reach.
    pub states_missing: usize,
    /// States that only the code reaches.
    pub states_added: usize,
    /// Of the specification's steps, those the code does not take.
    pub steps_missing: usize,
    /// Steps that only the code takes.
    pub steps_added: usize,
    /// Descriptions of the first few differing transitions.
    pub examples: Vec<String>,
}

/// Examples shown of each kind.
const EXAMPLES_MAX: usize = 2;

impl Difference {
    /// Compares the graph of a specification with that of the code.
    pub fn between(spec: &Graph, code: &Graph) -> Self {
        let missing: Vec<_> = spec.steps.difference(&code.steps).collect();
        let added: Vec<_> = code.steps.difference(&spec.steps).collect();
        let initial = usize::from(spec.initial != code.initial);
        // Transitions from a common state show where the graphs diverge.
        let known = |step: &&&Step| spec.states.contains(&step.0) && code.states.contains(&step.0);
        let mut examples = Vec::new();
        for (what, steps) in [("only the specification", &missing), ("only the code", &added)] {
            for (from, action, to) in steps.iter().filter(known).take(EXAMPLES_MAX) {
                examples.push(format!("{what} takes {action}:{}", changes(from, to)));
            }
        }
        Self {
            states_missing: spec.states.difference(&code.states).count() + initial,
            states_added: code.states.difference(&spec.states).count() + initial,
            steps_missing: missing.len(),
            steps_added: added.len(),
            examples,
        }
    }

    /// Whether the graphs are equal.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }
}

/// Formats each variable's value and its change, if any.
fn changes(from: &State, to: &State) -> String {
    let mut text = String::new();
    for (name, before) in from {
        match to.get(name) {
            Some(after) if after != before => {
                text.push_str(&format!("\n    {name}: {before}\n      becomes {after}"));
            }
            Some(_) => text.push_str(&format!("\n    {name}: {before}")),
            None => text.push_str(&format!("\n    {name}: {before}\n      is gone")),
        }
    }
    text
}
