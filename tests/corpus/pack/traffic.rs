//! Decodes captured connections.

use base64::prelude::{BASE64_STANDARD, Engine};
use flurm_wire::frame::{self, LENGTH_BYTES};
use flurm_wire::{AuthBlock, Message};
use serde::Deserialize;

use crate::Fallible;

const SHOW_DETAIL: u16 = 2;

/// Both streams of a TCP connection, in Base64.
#[derive(Deserialize)]
pub(super) struct Connection {
    sent: String,
    received: String,
}

/// A request and its reply.
pub(super) struct Call {
    pub(super) uid: u32,
    pub(super) request: Message,
    pub(super) reply: Message,
}

impl Call {
    pub(super) const fn is_submission(&self) -> bool {
        matches!(
            self.request,
            Message::RequestSubmitBatchJob(_)
                | Message::RequestSubmitBatchHetJob(_)
                | Message::RequestResourceAllocation(_)
                | Message::RequestHetJobAllocation(_)
        )
    }

    /// Whether it is the scancel that ends a case.
    pub(super) const fn is_cancellation(&self) -> bool {
        matches!(self.request, Message::RequestKillJob(_) | Message::RequestKillJobs(_))
    }

    /// Returns the ID of the job that this call created.
    pub(super) fn submitted(&self) -> Option<u32> {
        match &self.reply {
            _ if !self.is_submission() => None,
            Message::ResponseSubmitBatchJob(reply) => Some(reply.step_id.job_id),
            Message::ResponseResourceAllocation(reply) => Some(reply.step_id.job_id),
            Message::ResponseHetJobAllocation(all) => Some(all.components.first()?.step_id.job_id),
            _ => None,
        }
    }

    /// Whether it is `scontrol --details show job`.
    pub(super) const fn wants_details(&self) -> bool {
        match &self.request {
            Message::RequestJobInfo(query) => query.show_flags & SHOW_DETAIL != 0,
            Message::RequestJobInfoSingle(query) => query.show_flags & SHOW_DETAIL != 0,
            _ => false,
        }
    }
}

/// Returns the sender and the first message of a stream, or `None` if it is incomplete.
fn first_message(stream: &str) -> Fallible<Option<(u32, Message)>> {
    let bytes = BASE64_STANDARD.decode(stream).map_err(|error| error.to_string())?;
    let Some((prefix, rest)) = bytes.split_first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
    let Some(bytes) = rest.get(..frame::length(*prefix, u32::MAX)?) else { return Ok(None) };
    let frame = frame::split(bytes)?;
    let uid = if let Some(AuthBlock::None { uid, .. }) = frame.auth { uid } else { 0 };
    Ok(Some((uid, frame.message()?)))
}

/// Returns the requests that were answered.
pub(super) fn calls(connections: &[Connection]) -> Fallible<Vec<Call>> {
    let mut calls = Vec::new();
    for Connection { sent, received } in connections {
        let both = first_message(sent)?.zip(first_message(received)?);
        calls.extend(both.map(|((uid, request), (_, reply))| Call { uid, request, reply }));
    }
    Ok(calls)
}
