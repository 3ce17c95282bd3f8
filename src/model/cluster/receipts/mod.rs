//! Receipts: the results of recent requests, with which a retry takes effect once.
//!
//! The first command of a request opens its receipt, and each records its reply
//! there. See docs/decisions/idempotency.md.

mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use flurm_base::{RequestKey, Time, codec};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

pub(crate) use self::table::Receipts;
use crate::{Applied, CLUSTER_VERSION_FAULTS, Cluster, Command, Operation, Reply};

/// Approximate memory of a stored reply, or of one of its task outcomes, besides texts and sets.
const REPLY_BYTES: usize = 96;

/// Identifies a request in all its retries. Each user has separate keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RequestId {
    uid: u32,
    key: RequestKey,
}

/// A command's reference to the receipt of its request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiptPart {
    /// When it was proposed. A receipt expires from this time of its opening.
    pub(crate) at: Time,
    pub(crate) request: RequestId,
    pub(crate) part: RequestPart,
}

/// The place of a command in its request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RequestPart {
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
        let receipt = Some(ReceiptPart { at, request: self, part: RequestPart::Opening(plan) });
        Command { receipt, ..command.unwrap_or_else(|| Operation::OpenReceipt.at(at)) }
    }

    /// A later entry of this request. A repetition gets the first reply.
    pub fn part(self, at: Time, index: u32, command: Command) -> Command {
        let receipt = Some(ReceiptPart { at, request: self, part: RequestPart::Index(index) });
        Command { receipt, ..command }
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

    pub(super) fn apply_once(&mut self, receipt: &ReceiptPart, command: &Command) -> Applied {
        let &ReceiptPart { at, request, ref part } = receipt;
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
        if command.operation == Operation::OpenReceipt {
            return unchanged(Reply::Done);
        }
        let applied = self.apply_command(command);
        self.receipts.record(request, index, &applied.reply);
        applied
    }
}
