//! Storage of the reports of controllers.
//!
//! A controller resends its queue after a lost reply, so every report is written such that
//! repeating any suffix of the reports ends in the same rows.

mod batch;
mod events;
mod jobs;
mod reservations;
mod steps;
mod texts;

use flurm_store::{StoreError, Tx};
use flurm_wire::dbd::{DbdMessage, Listing, Packed};
use flurm_wire::{Errno, Registry as _};

pub(super) use batch::Batch;

use super::terms::items;
use super::{Scope, change, reply};
use crate::{Catalog, Context, Refusal};

/// Returns whether [`record`] takes the message.
pub fn is_record(message: &DbdMessage) -> bool {
    use DbdMessage as M;
    matches!(
        message,
        M::DbdJobStart(_)
            | M::DbdJobComplete(_)
            | M::DbdJobSuspend(_)
            | M::DbdJobHeavy(_)
            | M::DbdStepStart(_)
            | M::DbdStepComplete(_)
            | M::DbdNodeState(_)
            | M::DbdClusterTres(_)
            | M::DbdFlushJobs(_)
            | M::DbdAddResv(_)
            | M::DbdModifyResv(_)
            | M::DbdRemoveResv(_)
            | M::DbdSendMultJobStart(_)
            | M::DbdSendMultMsg(_)
    )
}

/// Stores reports of the caller's cluster in order, and returns slurmdbd's reply to each.
///
/// Jobs, steps and texts are read with one query each and written once. `catalog` gains the wckeys
/// that jobs name for the first time.
pub fn record(
    cx: &Context,
    catalog: &mut Catalog,
    tx: &mut dyn Tx,
    messages: &[DbdMessage],
) -> Result<Vec<DbdMessage>, StoreError> {
    if !cx.caller.is_daemon {
        let refuse = |message: &DbdMessage| {
            let comment = format!("{} message from invalid uid", message.name());
            reply(message, Errno::ESLURM_ACCESS_DENIED, Some(comment))
        };
        return Ok(messages.iter().map(refuse).collect());
    }
    let mut batch = Batch::new(cx, tx, &cx.caller.cluster.to_lowercase());
    batch.prefetch(messages)?;
    let replies = messages.iter().map(|message| store(&mut batch, catalog, message));
    let replies = replies.collect::<Result<_, _>>()?;
    batch.save()?;
    Ok(replies)
}

fn store(
    batch: &mut Batch<'_>,
    catalog: &mut Catalog,
    message: &DbdMessage,
) -> Result<DbdMessage, StoreError> {
    use DbdMessage as M;
    let done = match message {
        M::DbdJobStart(start) => return batch.start_job(catalog, start).map(M::DbdIdRc),
        M::DbdSendMultJobStart(list) => {
            let replies = items(&list.records).iter().map(|start| batch.start_job(catalog, start));
            let records = Some(replies.collect::<Result<_, _>>()?);
            return Ok(M::DbdGotMultJobStart(Listing { records, return_code: 0 }));
        }
        M::DbdSendMultMsg(list) => {
            let replies = items(&list.records).iter().map(|one| store_packed(batch, catalog, one));
            let records = Some(replies.collect::<Result<_, _>>()?);
            return Ok(M::DbdGotMultMsg(Listing { records, return_code: 0 }));
        }
        M::DbdClusterTres(report) => {
            return Ok(reply(message, batch.set_resources(report)?, None));
        }
        M::DbdJobComplete(report) => batch.complete_job(report),
        M::DbdJobSuspend(report) => batch.suspend_job(report),
        M::DbdJobHeavy(report) => batch.store_texts(report).map_err(Refusal::from),
        M::DbdStepStart(report) => batch.start_step(report),
        M::DbdStepComplete(report) => batch.complete_step(report).map_err(Refusal::from),
        M::DbdNodeState(report) => batch.set_node_state(report),
        M::DbdFlushJobs(report) => batch.flush_jobs(report).map_err(Refusal::from),
        M::DbdAddResv(report) => batch.add_reservation(catalog, report),
        M::DbdModifyResv(report) => batch.modify_reservation(catalog, report),
        M::DbdRemoveResv(report) => batch.remove_reservation(report),
        // slurmctld queues these two among its reports.
        M::DbdFini(_) => Ok(()),
        M::DbdModifyJob(request) => {
            batch.save()?;
            let meter = &mut crate::cost::Meter::unlimited();
            let scope = Scope { cx: &batch.cx, catalog, tx: batch.tx };
            change::modify_jobs(scope, request, true, meter).map(|_| ())
        }
        _ => Err(invalid(&format!("{} is not a report", message.name()))),
    };
    match done {
        Ok(()) => Ok(reply(message, Errno::SLURM_SUCCESS, None)),
        Err(Refusal::Request { errno, comment }) => Ok(reply(message, errno, Some(comment))),
        Err(Refusal::Store(error)) => Err(error),
    }
}

fn store_packed(
    batch: &mut Batch<'_>,
    catalog: &mut Catalog,
    packed: &Packed,
) -> Result<Packed, StoreError> {
    let answer = match packed {
        Packed::Message(message) => store(batch, catalog, message)?,
        Packed::Opaque(_) => {
            let request = DbdMessage::DbdSendMultMsg(Listing::default());
            reply(&request, Errno::SLURM_ERROR, Some("a message is malformed".into()))
        }
    };
    Ok(Packed::Message(Box::new(answer)))
}

fn invalid(comment: &str) -> Refusal {
    Refusal::new(Errno::SLURM_ERROR, comment)
}

/// Sets a column if the report has a value for it.
fn update<T: From<String>>(column: &mut T, value: Option<&String>) {
    if let Some(value) = value {
        *column = value.clone().into();
    }
}
