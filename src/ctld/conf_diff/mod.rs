//! Describes configuration changes for `flurm conf diff`, `history` and `rollback`.
//!
//! These types are sent as JSON to tools of other releases: add only fields that have a default.

mod compare;
mod fields;
mod keys;
mod preview;
mod rollback;
#[cfg(test)]
mod tests;
mod value;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use keys::file_changes;
pub use preview::{AffectedJob, JobEffect, Preview};
pub use rollback::{HistoryEntry, Rollback, RollbackError, check_files, history, rollback_config};

/// The kind of configuration entity in a [`Change`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subject {
    /// Cluster-wide settings.
    Setting,
    /// A voter.
    Controller,
    /// The nodes of a host list.
    Node,
    /// A partition.
    Partition,
    /// An association of associations.conf.
    Association,
    /// A QOS of associations.conf.
    Qos,
}

/// The kind of change to a [`Subject`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verb {
    /// It is new.
    Added,
    /// It no longer exists.
    Removed,
    /// Some of its fields differ.
    Changed,
}

/// A value that differs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Field {
    /// The configuration key, or the internal name of a value that has none.
    pub key: String,
    /// Empty if it was not set.
    pub old: String,
    /// Empty if it is no longer set.
    pub new: String,
}

/// One difference between two configurations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The kind of object.
    pub subject: Subject,
    /// Its name; a host list for nodes, and empty for settings.
    pub name: String,
    /// The kind of change.
    pub verb: Verb,
    /// The values that differ, for [`Verb::Changed`].
    pub fields: Vec<Field>,
}

impl Change {
    fn new(subject: Subject, name: impl Into<String>, verb: Verb, fields: Vec<Field>) -> Self {
        Self { subject, name: name.into(), verb, fields }
    }

    fn setting(field: Field) -> Self {
        Self::new(Subject::Setting, "", Verb::Changed, vec![field])
    }

    /// A description without values, such as `KillWait` or `node n[1-4] added`.
    pub fn summary(&self) -> String {
        let subject = match self.subject {
            Subject::Setting => {
                let keys: Vec<&str> = self.fields.iter().map(|it| it.key.as_str()).collect();
                return keys.join(", ");
            }
            Subject::Controller => "controller",
            Subject::Node => "node",
            Subject::Partition => "partition",
            Subject::Association => "association",
            Subject::Qos => "QOS",
        };
        let verb = match self.verb {
            Verb::Added => "added",
            Verb::Removed => "removed",
            Verb::Changed => "changed",
        };
        format!("{subject} {} {verb}", self.name)
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [old, new] = [&self.old, &self.new].map(|it| if it.is_empty() { "(none)" } else { it });
        write!(f, "{}: {old} -> {new}", self.key)
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = self.fields.iter().map(Field::to_string).collect::<Vec<_>>().join("; ");
        match self.subject {
            Subject::Setting => f.write_str(&fields),
            _ if fields.is_empty() => f.write_str(&self.summary()),
            _ => write!(f, "{}: {fields}", self.summary()),
        }
    }
}
