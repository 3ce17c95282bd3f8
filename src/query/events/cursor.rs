//! Positions in the event stream, and the reasons why one cannot be read.

use std::fmt;
use std::str::FromStr;

use flurm_model::Cluster;
use serde::{Deserialize, Serialize};

/// A place between two events of one log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    /// The first log entry that has not been read to its end.
    pub(super) index: u64,
    /// How many of its events have been read.
    pub(super) offset: u32,
}

impl Position {
    /// The place after all events of the entry `index`.
    pub(super) fn after(index: u64) -> Self {
        Self { index: index.saturating_add(1), offset: 0 }
    }
}

/// A place between two events. Cursors of one cluster and epoch are ordered like their events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Cursor {
    cluster: u16,
    epoch: u32,
    pub(super) position: Position,
}

impl Cursor {
    pub(super) fn new(cluster: &Cluster, position: Position) -> Self {
        Self { cluster: cluster.cluster_id(), epoch: cluster.epoch(), position }
    }

    pub(super) fn at(self, position: Position) -> Self {
        Self { position, ..self }
    }

    /// The log index of the entry that yielded the event with this cursor.
    pub fn log_index(self) -> u64 {
        self.position.index.saturating_sub(u64::from(self.position.offset == 0))
    }

    /// Fails unless the cursor belongs to the same log as `own`.
    pub(super) fn check_origin(self, own: Self) -> Result<(), EventsError> {
        let cause = if self.cluster != own.cluster {
            "is from another cluster"
        } else if self.epoch != own.epoch {
            "is from another epoch: the cluster has been recovered, restored or reinitialized"
        } else {
            return Ok(());
        };
        Err(EventsError::Foreign(format!("cursor {self} {cause}")))
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position { index, offset } = self.position;
        write!(f, "{}-{}-{index}-{offset}", self.cluster, self.epoch)
    }
}

impl FromStr for Cursor {
    type Err = EventsError;

    fn from_str(text: &str) -> Result<Self, EventsError> {
        let parse = || {
            let mut parts = text.split('-');
            let (cluster, epoch) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
            let (index, offset) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
            let position = Position { index, offset };
            parts.next().is_none().then_some(Self { cluster, epoch, position })
        };
        parse().ok_or_else(|| {
            let text = &text[..text.floor_char_boundary(80)];
            EventsError::Invalid(format!(
                "invalid cursor {text:?}: expected the cursor of an event, `oldest` or `now`"
            ))
        })
    }
}

impl From<Cursor> for String {
    fn from(cursor: Cursor) -> Self {
        cursor.to_string()
    }
}

impl TryFrom<String> for Cursor {
    type Error = EventsError;

    fn try_from(text: String) -> Result<Self, EventsError> {
        text.parse()
    }
}

/// Where reading begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Since {
    /// With the oldest event that is retained.
    #[default]
    Oldest,
    /// With the next event that occurs.
    Now,
    /// With the event after this cursor.
    Cursor(Cursor),
}

impl FromStr for Since {
    type Err = EventsError;

    fn from_str(text: &str) -> Result<Self, EventsError> {
        match text {
            "oldest" => Ok(Self::Oldest),
            "now" => Ok(Self::Now),
            _ => text.parse().map(Self::Cursor),
        }
    }
}

/// Why events cannot be read. Each variant holds a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "error", content = "message", rename_all = "snake_case")]
pub enum EventsError {
    /// The cursor or the filter is malformed.
    Invalid(String),
    /// Events after the cursor may be missing on this controller.
    #[serde(rename = "cursor_expired")]
    Expired(String),
    /// The cursor is from another cluster or epoch, or was never issued.
    #[serde(rename = "cursor_foreign")]
    Foreign(String),
    /// There are too many readers.
    Busy(String),
    /// This controller cannot serve at present; another may.
    Unavailable(String),
    /// The reader's credential is no longer valid.
    Unauthorized(String),
}

impl fmt::Display for EventsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Invalid(text)
        | Self::Expired(text)
        | Self::Foreign(text)
        | Self::Busy(text)
        | Self::Unavailable(text)
        | Self::Unauthorized(text)) = self;
        f.write_str(text)
    }
}

impl std::error::Error for EventsError {}
