//! Receipts: the results of recent requests, with which a retry takes effect once.
//!
//! The first [`Command::Once`] of a request opens its receipt, and each records the reply to its
//! command there. See docs/decisions/idempotency.md.

mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use flurm_base::{RequestKey, Time, codec};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

pub(crate) use self::table::Receipts;
use crate::{Addition, Applied, CLUSTER_VERSION_FAULTS, Cluster, Command, Reply};

/// Approximate memory of a stored reply, or of one of its task outcomes, besides texts and sets.
const REPLY_BYTES: usize = 96;

/// Identifies a request in all its retries. Each user has separate keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RequestId {
    uid: u32,
    key: RequestKey,
}

/// The place of a [`Command::Once`] in its request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RequestPart {
    /// Opens the receipt with this [`Receipt::plan`]. Its command, if any, has index 0.
    Opening(#[serde(with = "codec::bytes")] Vec<u8>),
    /// The command with this index.
    Index(u32),
}

impl RequestId {
    /// The request that `uid` has sent with `key`.
    pub fn new(uid: u32, key: RequestKey) -> Self {
        Self { uid, key }
    }

    /// The first entry of this request. It gets [`Reply::Repeated`] if there is a receipt already.
    pub fn opening(self, at: Time, plan: Vec<u8>, command: Option<Command>) -> Command {
        self.wrap(at, RequestPart::Opening(plan), command)
    }

    /// A later entry of this request. A repetition gets the first reply.
    pub fn part(self, at: Time, index: u32, command: Command) -> Command {
        self.wrap(at, RequestPart::Index(index), Some(command))
    }

    /// Keeps a [`Command::Packed`] outermost, where `apply` expects it.
    fn wrap(self, at: Time, part: RequestPart, command: Option<Command>) -> Command {
        let once = |command| Command::Once { at, request: self, part, command };
        match command {
            Some(Command::Packed { texts, command }) if texts.addition.is_some() => {
                Command::Packed { texts, command: Box::new(once(Some(command))) }
            }
            other => once(other.map(Box::new)),
        }
    }
}

/// The record of one request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Receipt {
    plan: Arc<[u8]>,
    /// The reply to command 0. Most requests have no other, and so need no tree.
    first: Option<Reply>,
    /// Runs of equal replies by their first index, with their last.
    runs: OrdMap<u32, (u32, Reply)>,
    /// The size that its user is charged for.
    bytes: usize,
}

impl Receipt {
    /// The first leader's decision, from which any leader completes and answers the request.
    pub fn plan(&self) -> &[u8] {
        &self.plan
    }

    /// The reply to a command; `None` if it has not been applied.
    pub fn reply(&self, index: u32) -> Option<&Reply> {
        if index == 0 {
            return self.first.as_ref();
        }
        let (_, (last, reply)) = self.runs.range(..=index).next_back()?;
        (index <= *last).then_some(reply)
    }

    /// Stores the reply to a command that has none, and returns the bytes that this adds.
    fn record(&mut self, index: u32, reply: &Reply) -> usize {
        match self.runs.range(..index).next_back() {
            _ if index == 0 => self.first = Some(reply.clone()),
            Some((&start, (last, same))) if *last == index - 1 && same == reply => {
                self.runs.insert(start, (index, reply.clone()));
                return 0;
            }
            _ => drop(self.runs.insert(index, (index, reply.clone()))),
        }
        let outcomes = if let Reply::Tasks { outcomes, .. } = reply { outcomes.len() } else { 0 };
        let added = REPLY_BYTES * (1 + outcomes) + codec::encoded_len(reply);
        self.bytes = self.bytes.saturating_add(added);
        added
    }
}

impl Cluster {
    /// The receipt of a recent request.
    pub fn receipt(&self, request: RequestId) -> Option<&Arc<Receipt>> {
        self.receipts.get(request)
    }

    pub(super) fn apply_once(
        &mut self,
        at: Time,
        request: RequestId,
        part: &RequestPart,
        command: Option<&Command>,
        addition: Option<&Addition>,
    ) -> Applied {
        self.touched.0.clear();
        let unchanged = |reply| Applied { reply, events: Vec::new() };
        if let Err(refusal) = self.require_version(CLUSTER_VERSION_FAULTS, "a request key") {
            return unchanged(Reply::Refused(refusal));
        }
        let receipt = self.receipts.get(request);
        let index = match part {
            RequestPart::Opening(_) if receipt.is_some() => return unchanged(Reply::Repeated),
            RequestPart::Opening(plan) => {
                self.receipts.open(at, request, plan);
                0
            }
            RequestPart::Index(index) => match receipt.and_then(|it| it.reply(*index)) {
                Some(first) => return unchanged(first.clone()),
                None => *index,
            },
        };
        let Some(command) = command else { return unchanged(Reply::Done) };
        let applied = self.apply_command(command, addition);
        self.receipts.record(request, index, &applied.reply);
        applied
    }
}

impl Command {
    /// The command within a [`Command::Packed`] and a [`Command::Once`], or else this one.
    pub fn unwrapped(&self) -> &Self {
        match self {
            Self::Packed { command, .. } => command.unwrapped(),
            Self::Once { command: Some(command), .. } => command,
            other => other,
        }
    }
}
