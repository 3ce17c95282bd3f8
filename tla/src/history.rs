//! Job histories recorded in simulation, serialized for a model checker.
//!
//! A history covers one job in one run: each command that changed it, the resulting state, and the
//! starts and exits of its script. It is one line holding a TLA+ record, with nodes numbered in
//! order of appearance.

use std::collections::BTreeMap;

use flurm_model::NodeName;
use tla_eval::Value;

use crate::job_view::{absent, record};
use crate::step::Step;
use crate::text;

/// An observed event of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobEvent {
    /// A committed command changed it.
    Command(Step),
    /// The script of this attempt started on this node.
    Begins(i64, NodeName),
    /// Its script ended, or was lost with its machine.
    Ends(i64, NodeName),
}

/// The events of one job, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobHistory(pub Vec<JobEvent>);

impl JobHistory {
    /// Converts each event to a value of `History.tla`.
    fn values(&self) -> Vec<Value> {
        let mut names: BTreeMap<NodeName, usize> = BTreeMap::new();
        let mut name = |node: &NodeName| {
            let next = names.len() + 1;
            format!("n{}", *names.entry(node.clone()).or_insert(next))
        };
        let mut attempt = 0;
        let mut values = Vec::new();
        for seen in &self.0 {
            let place = |kind: &str, attempt: i64, node: String| {
                record([
                    ("kind", Value::string(kind)),
                    ("att", Value::Int(attempt)),
                    ("node", Value::string(node)),
                ])
            };
            values.push(match seen {
                JobEvent::Command(step) => {
                    attempt = match (&step.before, &step.after) {
                        (None, _) => 1,
                        (Some(_), _) => attempt + i64::from(step.again),
                    };
                    let job = step.after.as_ref().map(|job| job.renamed(&mut name));
                    let job = job.map_or_else(absent, |job| job.value(attempt));
                    let cmd = step.about.renamed(&mut name).value();
                    record([("kind", Value::string("command")), ("cmd", cmd), ("job", job)])
                }
                JobEvent::Begins(attempt, node) => place("begins", *attempt, name(node)),
                JobEvent::Ends(attempt, node) => place("ends", *attempt, name(node)),
            });
        }
        values
    }

    /// The events as text; equal for jobs that differ only in names.
    pub fn events(&self) -> Vec<String> {
        self.values().iter().map(Value::to_string).collect()
    }

    /// Serializes the history as one line, labelled with `run` and `job`.
    pub fn line(&self, run: &str, job: u32) -> String {
        Trace { spec: "Step".into(), run: run.into(), job: i64::from(job), told: self.values() }
            .line()
    }
}

/// A history in serializable form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Trace {
    /// The specification that validates it.
    pub(crate) spec: String,
    /// The run.
    pub(crate) run: String,
    /// Job ID; 0 for log histories.
    pub(crate) job: i64,
    /// The events.
    pub(crate) told: Vec<Value>,
}

impl Trace {
    pub(crate) fn line(&self) -> String {
        let fields = [
            ("spec", Value::string(&self.spec)),
            ("run", Value::string(&self.run)),
            ("job", Value::Int(self.job)),
            ("told", Value::Seq(self.told.clone())),
        ];
        record(fields).to_string()
    }

    /// Parses a line.
    ///
    /// # Errors
    /// The line is malformed or lacks a field.
    pub(crate) fn read(line: &str) -> Result<Self, String> {
        let value = text::value(line)?;
        let field = |name: &str| {
            value_of(&value, name).cloned().ok_or_else(|| format!("a history without `{name}`"))
        };
        let words = |name: &str| match field(name)? {
            Value::Str(text) => Ok(text.to_string()),
            other => Err(format!("`{name}` of a history is {other}")),
        };
        let (Value::Int(job), Value::Seq(reported)) = (field("job")?, field("told")?) else {
            return Err("a history needs a job ID and a sequence of events".into());
        };
        Ok(Self { spec: words("spec")?, run: words("run")?, job, told: reported })
    }
}

/// A field of a record.
pub(crate) fn value_of<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    match value {
        Value::Record(fields) => fields.get(name),
        _ => None,
    }
}
