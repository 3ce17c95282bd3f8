//! Status conditions.

use k8s_openapi::jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The spec is accepted. While it is not, the operator changes nothing.
pub const VALID: &str = "Valid";
/// A cluster has a quorum; a node set has all its workers.
pub const READY: &str = "Ready";
/// The operator has not yet reached the spec.
pub const PROGRESSING: &str = "Progressing";

/// The limit of an event's note, in bytes.
const MESSAGE_BYTES_MAX: usize = 1024;

/// Whether a condition holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "documented variants would make the schema a oneOf")]
pub enum ConditionStatus {
    True,
    False,
}

/// One aspect of a resource's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// Valid, Ready or Progressing.
    #[serde(rename = "type")]
    pub kind: String,
    /// Whether it holds.
    pub status: ConditionStatus,
    /// The cause, for programs.
    pub reason: String,
    /// The cause, for people.
    pub message: String,
    /// The generation of the spec that it describes.
    pub observed_generation: i64,
    /// When the status last changed.
    #[schemars(extend("format" = "date-time"))]
    pub last_transition_time: String,
}

/// The conditions of one resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Conditions(pub Vec<Condition>);

impl Conditions {
    /// Returns the condition of a type.
    pub fn get(&self, kind: &str) -> Option<&Condition> {
        self.0.iter().find(|condition| condition.kind == kind)
    }

    /// Returns whether a condition holds for this generation of the spec.
    pub fn holds(&self, kind: &str, generation: i64) -> bool {
        self.get(kind).is_some_and(|condition| {
            condition.status == ConditionStatus::True && condition.observed_generation == generation
        })
    }

    /// Sets a condition. Its transition time changes only with its status.
    pub fn set(
        &mut self,
        kind: &str,
        holds: bool,
        (reason, message): (&str, &str),
        (generation, now): (i64, Timestamp),
    ) {
        let status = if holds { ConditionStatus::True } else { ConditionStatus::False };
        let unchanged = self.get(kind).filter(|old| old.status == status);
        let condition = Condition {
            kind: kind.to_owned(),
            status,
            reason: reason.to_owned(),
            message: message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned(),
            observed_generation: generation,
            last_transition_time: unchanged
                .map_or_else(|| format!("{now:.0}"), |old| old.last_transition_time.clone()),
        };
        match self.0.iter_mut().find(|old| old.kind == kind) {
            Some(old) => *old = condition,
            None => self.0.push(condition),
        }
    }
}
