//! A state graph as TLC dumps it (`-dump dot,actionlabels`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tla_eval::State;

use crate::text;

/// States and labelled transitions. Stuttering steps are omitted: every specification allows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Graph {
    /// Initial states.
    pub initial: BTreeSet<Arc<State>>,
    /// All reachable states.
    pub states: BTreeSet<Arc<State>>,
    /// From, action, to.
    pub steps: BTreeSet<Step>,
}

/// Source, action and target. States are shared because transitions far outnumber them.
pub(crate) type Step = (Arc<State>, String, Arc<State>);

impl Graph {
    /// Interns a state.
    pub(crate) fn keep(&mut self, state: State) -> Arc<State> {
        if let Some(known) = self.states.get(&state) {
            return Arc::clone(known);
        }
        let state = Arc::new(state);
        self.states.insert(Arc::clone(&state));
        state
    }

    /// Reads a dump.
    ///
    /// # Errors
    /// The line that cannot be read.
    pub fn parse(dump: &str) -> Result<Self, String> {
        let mut graph = Self::default();
        let mut names: BTreeMap<i64, Arc<State>> = BTreeMap::new();
        let mut steps: Vec<(i64, String, i64)> = Vec::new();
        for line in dump.lines() {
            let context = |text: String| format!("a line of the state graph: {text}: {line}");
            let Some((head, label)) = line.split_once(" [") else { continue };
            if let Some((from, to)) = head.split_once(" -> ") {
                // Stuttering steps are dashed and have no label.
                let Some(label) = label.strip_prefix("label=\"") else { continue };
                let action = label.split('"').next().unwrap_or_default();
                let ends = (from.parse(), to.parse());
                let (Ok(from), Ok(to)) = ends else { return Err(context("no step".into())) };
                steps.push((from, String::from(action), to));
            } else if let Ok(name) = head.parse::<i64>() {
                let (state, initial) = parse_state(label).map_err(context)?;
                let state = graph.keep(state);
                if initial {
                    graph.initial.insert(Arc::clone(&state));
                }
                names.insert(name, state);
            }
        }
        for (from, action, to) in steps {
            let (Some(from), Some(to)) = (names.get(&from), names.get(&to)) else {
                return Err(format!("a step {action} joins states that were not dumped"));
            };
            if from != to {
                graph.steps.insert((Arc::clone(from), action, Arc::clone(to)));
            }
        }
        Ok(graph)
    }
}

/// The state of a node's label, and whether it is an initial one.
fn parse_state(label: &str) -> Result<(State, bool), String> {
    let label = label.strip_prefix("label=\"").ok_or("no label")?;
    let (end, initial) = match (label.find("\",style"), label.rfind("\"];")) {
        (Some(end), _) => (end, true),
        (None, Some(end)) => (end, false),
        (None, None) => return Err("the label does not end".into()),
    };
    let mut plain = String::with_capacity(end);
    let mut chars = label[..end].chars();
    while let Some(c) = chars.next() {
        match (c, c == '\\') {
            (_, false) => plain.push(c),
            (_, true) => match chars.next() {
                Some('n') => plain.push('\n'),
                Some(other) => plain.push(other),
                None => return Err("the label ends in a backslash".into()),
            },
        }
    }
    Ok((text::state(&plain)?, initial))
}

#[cfg(test)]
mod tests {
    use super::Graph;

    #[test]
    fn dumps_are_read() {
        let dump = concat!(
            "strict digraph DiskGraph {\n",
            "17 [label=\"/\\\\ a = 0\\n/\\\\ s = \\\"x\\\"\",style = filled]\n",
            "17 -> -5 [label=\"Go\",color=\"black\",fontcolor=\"black\"];\n",
            "-5 [label=\"/\\\\ a = 1\\n/\\\\ s = \\\"y\\\"\"];\n",
            "17 -> 17 [style=\"dashed\"];\n",
            "{rank = same; 17;}\n}\n",
        );
        let graph = Graph::parse(dump).unwrap();
        assert_eq!((graph.states.len(), graph.initial.len(), graph.steps.len()), (2, 1, 1));
        let (from, action, to) = graph.steps.first().unwrap();
        assert_eq!((from["a"].to_string(), action.as_str()), ("0".into(), "Go"));
        assert_eq!(to["s"].to_string(), "\"y\"");
        assert!(Graph::parse("3 -> 4 [label=\"Go\",color=\"black\"];\n").is_err());
        assert!(Graph::parse("3 [label=\"/\\\\ a = \"];\n").is_err());
    }
}
