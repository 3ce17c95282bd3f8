//! Checks one transition of one job against `Step.tla`.
//!
//! A TLA+ evaluator runs the unmodified specification. Results are cached up to renaming of nodes
//! and attempts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{PoisonError, RwLock};

use flurm_model::NodeName;
use tla_eval::{Evaluator, Spec, State, Value};

use crate::job_view::{JobView, absent, record};

const ORACLE: &str = include_str!("../Step/StepOracle.tla");
const STEP: &str = include_str!("../Step/Step.tla");
const JOB: &str = include_str!("../Job/Job.tla");
/// Capacity of the cache of allowed steps.
const KNOWN_MAX: usize = 100_000;
/// Maximum failing conjuncts to report.
const BLOCKED_MAX: usize = 1;

/// A committed command as it relates to one job: the command record of `Step.tla`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommandView<N = NodeName> {
    /// Command kind.
    pub kind: &'static str,
    /// It names the job, or its array.
    pub named: bool,
    /// The attempt it names is current.
    pub current: bool,
    /// The node it names.
    pub node: Option<N>,
    /// Nodes of a start, in order; nodes that a configuration leaves out.
    pub places: Vec<N>,
    /// Nodes whose end needs no confirmation.
    pub answered: Vec<N>,
    /// Additional facts that the specification's guards test.
    pub marks: BTreeSet<&'static str>,
}

impl<N> CommandView<N> {
    pub(crate) fn renamed<M>(&self, mut name: impl FnMut(&N) -> M) -> CommandView<M> {
        CommandView {
            kind: self.kind,
            named: self.named,
            current: self.current,
            node: self.node.as_ref().map(&mut name),
            places: self.places.iter().map(&mut name).collect(),
            answered: self.answered.iter().map(&mut name).collect(),
            marks: self.marks.clone(),
        }
    }
}

impl<N: AsRef<str>> CommandView<N> {
    pub(crate) fn value(&self) -> Value {
        let node = |node: &N| Value::string(node.as_ref());
        record([
            ("kind", Value::string(self.kind)),
            ("named", Value::Bool(self.named)),
            ("current", Value::Bool(self.current)),
            ("node", self.node.as_ref().map_or_else(|| Value::string("none"), node)),
            ("where", Value::set(self.places.iter().map(node))),
            ("answered", Value::set(self.answered.iter().map(node))),
            ("marks", Value::set(self.marks.iter().map(|mark| Value::string(*mark)))),
        ])
    }
}

/// A transition of a job. `N` identifies nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Step<N = NodeName> {
    /// The job before; `None` when there was none.
    pub before: Option<JobView<N>>,
    /// The command.
    pub about: CommandView<N>,
    /// The job after.
    pub after: Option<JobView<N>>,
    /// The transition began a new attempt.
    pub again: bool,
}

impl Step {
    /// Returns a copy with nodes numbered in order of appearance.
    fn numbered(&self) -> Step<String> {
        let mut names: BTreeMap<NodeName, usize> = BTreeMap::new();
        let mut name = |node: &NodeName| {
            let next = names.len() + 1;
            format!("n{}", *names.entry(node.clone()).or_insert(next))
        };
        let before = self.before.as_ref().map(|job| job.renamed(&mut name));
        let after = self.after.as_ref().map(|job| job.renamed(&mut name));
        let about = self.about.renamed(&mut name);
        Step { before, about, after, again: self.again }
    }
}

impl<N: AsRef<str>> Step<N> {
    /// The specification's variables before and after.
    fn states(&self) -> (State, State) {
        let number = if self.again { 2 } else { 1 };
        let side = |job: &Option<JobView<N>>, number: i64| {
            let job = job.as_ref().map_or_else(absent, |job| job.value(number));
            let named = [("job", job), ("cmd", self.about.value())];
            State::from(named.map(|(name, value)| (String::from(name), value)))
        };
        (side(&self.before, 1), side(&self.after, number))
    }
}

/// The `Step.tla` action for each command kind.
pub(crate) const ACTIONS: [(&str, &str); 22] = [
    ("submit", "Submit"),
    ("divide", "Submit"),
    ("schedule", "Start"),
    ("kill", "Kill"),
    ("over", "GivenBack"),
    ("time-limit", "TimeLimit"),
    ("preempt", "Preempt"),
    ("program", "ProgramRan"),
    ("suspend", "Suspend"),
    ("requeue", "Requeue"),
    ("update", "Update"),
    ("configure", "Configure"),
    ("unreserve", "Unreserve"),
    ("purge", "Purge"),
    ("confirmed", "Confirmed"),
    ("refused", "Refused"),
    ("complete", "Completed"),
    ("epilog", "EpilogDone"),
    ("registered", "Registered"),
    ("silent", "Silent"),
    ("lost", "Released"),
    ("down", "Down"),
];

pub(crate) fn action_of(kind: &str) -> Option<&'static str> {
    ACTIONS.iter().find(|(known, _)| *known == kind).map(|(_, action)| *action)
}

/// Inlines extended modules into one. The evaluator resolves an argument in the operator's module,
/// where the caller's variables would be undeclared.
fn as_one(modules: &[&str]) -> String {
    let is_frame = |line: &&str| {
        line.starts_with("EXTENDS ") || line.contains(" MODULE ") || line.starts_with("=====")
    };
    let mut text = String::from("---- MODULE StepOracle ----\nEXTENDS Integers, FiniteSets\n");
    for module in modules {
        for line in module.lines().filter(|line| !is_frame(line)) {
            text.push_str(line);
            text.push('\n');
        }
    }
    text.push_str("====\n");
    text
}

/// The parsed step specification.
#[derive(Debug)]
pub struct StepSpec {
    spec: Spec,
    /// Allowed steps, shared by all checkers: the seeds of a sweep repeat the same few.
    allowed: RwLock<BTreeSet<Step<String>>>,
}

impl StepSpec {
    /// Parses the embedded `Step.tla`.
    ///
    /// # Errors
    /// The evaluator cannot parse it.
    pub fn read() -> Result<Self, String> {
        Self::of(STEP)
    }

    fn of(step: &str) -> Result<Self, String> {
        let text = as_one(&[JOB, step, ORACLE]);
        let spec = Spec::parse(&text).map_err(|error| error.to_string())?;
        Ok(Self { spec, allowed: RwLock::default() })
    }

    /// Creates a checker.
    ///
    /// # Errors
    /// The evaluator rejects the specification.
    pub fn judge(&self) -> Result<StepChecker<'_>, String> {
        // Only the model checkers use these constants.
        let none = || Value::set([]);
        let constants = [("Bugs", none()), ("Machines", none()), ("MaxAttempts", Value::Int(0))];
        let constants = constants.map(|(name, value)| (String::from(name), value));
        let evaluator = Evaluator::new(&self.spec, BTreeMap::from(constants));
        let evaluator = evaluator.map_err(|error| error.to_string())?;
        Ok(StepChecker { evaluator, allowed: &self.allowed })
    }
}

/// Checks steps and caches the allowed ones.
pub struct StepChecker<'a> {
    evaluator: Evaluator<'a>,
    allowed: &'a RwLock<BTreeSet<Step<String>>>,
}

impl std::fmt::Debug for StepChecker<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "StepChecker({} cached steps)",
            self.allowed.read().unwrap_or_else(PoisonError::into_inner).len()
        )
    }
}

impl StepChecker<'_> {
    /// Checks that the specification allows `step`.
    ///
    /// # Errors
    /// Names the action and its failing conjunct.
    pub fn judge(&mut self, step: &Step) -> Result<(), String> {
        let step = step.numbered();
        if self.allowed.read().unwrap_or_else(PoisonError::into_inner).contains(&step) {
            return Ok(());
        }
        let (before, after) = step.states();
        match self.evaluator.step_allowed("Allowed", &before, &after) {
            Ok(true) => {
                let mut allowed = self.allowed.write().unwrap_or_else(PoisonError::into_inner);
                if allowed.len() < KNOWN_MAX {
                    allowed.insert(step);
                }
                Ok(())
            }
            Ok(false) => Err(self.refusal(&step, &before, &after)),
            Err(error) => Err(format!("Step.tla cannot be evaluated: {error}")),
        }
    }

    fn refusal(&self, step: &Step<String>, before: &State, after: &State) -> String {
        let step_text = format!("a {} makes {} of {}", before["cmd"], after["job"], before["job"]);
        let Some(action) = action_of(step.about.kind) else {
            return format!("no action: this command leaves jobs alone; {step_text}");
        };
        let blocked = match self.evaluator.why_not("Allowed", before, after) {
            Ok(blocked) => blocked,
            Err(error) => return format!("{action}: {error}; {step_text}"),
        };
        let mine = |blocked: &&tla_eval::Blocked| blocked.action.split('(').next() == Some(action);
        let reported: Vec<String> = blocked
            .iter()
            .filter(mine)
            .take(BLOCKED_MAX)
            .map(|one| {
                let (satisfied, total) = (one.satisfied, one.total);
                format!("\"{}\" does not hold ({satisfied} of {total} do)", one.conjunct)
            })
            .collect();
        assert!(!reported.is_empty(), "the evaluator looks at every action of Step.tla");
        format!("{action}: {}; {step_text}", reported.join("; "))
    }
}

#[cfg(test)]
mod tests;
