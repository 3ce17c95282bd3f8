//! Delivers the outbox to external storage, one batch at a time.
//!
//! A batch is trimmed after the storage has committed it, so a failover may deliver it twice.
//! flurmdbd skips the entries below its cursor. For slurmdbd, each message overwrites the row that
//! it names, except a suspension, which is therefore sent alone and checked first.

use flurm_ctld::accounting::{Ids, Target, entry_messages};
use flurm_dbd::journal::Batch;
use flurm_dbd::replication::{self, Cursor, Window};
use flurm_dbd::write::{self, Messages, Operation, Write};
use flurm_model::{JobBase, JobKey, OutboxAct, Queue, Record};
use flurm_rt::{Clock, Env};
use flurm_wire::dbd::{JobCond, Listing, Packed, qualify_default_output};
use flurm_wire::messages::SelectedStep;
use flurm_wire::{DbdMessage, Errno, Registry, Release, StepId, persist};

use super::applier::{self, Entries};
use super::error::AccountingError;
use super::{agent, cluster_name, propose, target_flags, window};
use crate::controller::state::Controller;
use crate::dbd::SEQUENCED_BATCH;
use crate::dbd::client::Client;

/// Connections on which slurmdbd must refuse a message before it is skipped. Each began with a
/// successful write, so the database itself works.
const REFUSALS_MAX: u32 = 3;
/// Replies to a change of the cluster's resources: `ACCOUNTING_FIRST_REG`, `ACCOUNTING_TRES_CHANGE_DB`
/// and `ACCOUNTING_NODES_CHANGE_DB`.
const CLUSTER_CHANGED: [u32; 3] = [10_002, 10_004, 10_005];
/// slurmdb.h: `JOBCOND_FLAG_DUP`, `NO_STEP`, `NO_TRUNC` and `NO_DEFAULT_USAGE`.
const EVERY_RECORD: u32 = 1 | 1 << 1 | 1 << 2 | 1 << 7;

/// The state of the delivery to slurmdbd.
#[derive(Default)]
pub(super) struct Delivery {
    /// Whether an earlier connection or leader may have delivered the next batch.
    may_repeat: bool,
    /// The entry that slurmdbd last refused, and how often.
    refused: Option<(u64, u32)>,
}

impl Delivery {
    pub(super) fn reconnected(&mut self) {
        self.may_repeat = true;
    }

    /// Delivers and trims the next batch, and returns whether more is waiting.
    pub(super) async fn send_batch<E: Env>(
        &mut self,
        controller: &Controller<E>,
        client: &mut Client<E>,
        ids: &Ids,
    ) -> Result<bool, AccountingError> {
        let (cluster, is_flurmdbd) = (cluster_name(controller), client.is_flurmdbd);
        let (window, entries) = {
            let replica = controller.locked();
            let (state, window) = (replica.cluster(), window(replica.cluster()));
            let is_alone =
                |record: &Record| !is_flurmdbd && matches!(record, Record::Suspension { .. });
            (window, applier::next_entries(state, window.trimmed, is_alone))
        };
        let Some(&(through, ..)) = entries.last() else { return Ok(false) };
        let takes_indexes = is_flurmdbd || client.release >= Release::V24_11;
        let (flags, has_usage) = target_flags(controller);
        let target = Target { cluster: &cluster, ids, flags, has_usage, takes_indexes };
        let mut act = OutboxAct::Trim { queue: Queue::Accounting, epoch: window.epoch, through };
        if !is_flurmdbd {
            self.send_to_slurmdbd(client, &entries, &target).await?;
        } else if replication::is_ahead(
            send_sequenced(controller, client, window, &entries, &target).await?,
            window,
        ) {
            act = OutboxAct::Restart { epoch: window.epoch };
        }
        propose(controller, act).await?;
        self.may_repeat = false;
        Ok(through < window.last)
    }

    async fn send_to_slurmdbd<E: Env>(
        &mut self,
        client: &mut Client<E>,
        entries: &Entries,
        target: &Target<'_>,
    ) -> Result<(), AccountingError> {
        if let [(_, record, _)] = &entries[..]
            && let Record::Suspension { key, suspended, .. } = **record
            && self.may_repeat
            && is_suspended(client, target.cluster, key).await? == suspended
        {
            return Ok(());
        }
        let numbered = |(number, record, killer): &(u64, std::sync::Arc<Record>, Option<u32>)| {
            let number = *number;
            entry_messages(record, *killer, target)
                .into_iter()
                .map(move |message| (number, message))
        };
        let mut all: Vec<(u64, DbdMessage)> = entries.iter().flat_map(numbered).collect();
        for (_, message) in &mut all {
            if let DbdMessage::DbdJobStart(job) = message {
                qualify_default_output(&mut job.std_out, job.work_dir.as_deref(), client.release);
            }
        }
        let mut rest = &all[..];
        while !rest.is_empty() {
            let packed = rest.iter().map(|(_, message)| Packed::Message(Box::new(message.clone())));
            let request = DbdMessage::DbdSendMultMsg(Listing {
                records: Some(packed.collect()),
                return_code: 0,
            });
            let replies = match client.call(&request).await? {
                DbdMessage::DbdGotMultMsg(Listing { records: Some(replies), .. })
                    if !replies.is_empty() =>
                {
                    replies
                }
                DbdMessage::PersistRc(reply) => {
                    return Err(AccountingError::BatchRefused(
                        reply.comment.unwrap_or_else(|| Errno(reply.rc).to_string()),
                    ));
                }
                other => return Err(AccountingError::UnexpectedReply(other.name().to_owned())),
            };
            // slurmdbd stops at the first reply that is not a plain success.
            for ((number, message), reply) in rest.iter().zip(&replies) {
                self.check_reply(*number, message, reply)?;
            }
            rest = &rest[replies.len().min(rest.len())..];
        }
        agent::commit(client).await
    }

    /// Fails unless the message was stored, or has been refused so often that it must not hold up
    /// the others any longer.
    fn check_reply(
        &mut self,
        number: u64,
        message: &DbdMessage,
        reply: &Packed,
    ) -> Result<(), AccountingError> {
        let Packed::Message(reply) = reply else { return Err(AccountingError::UnreadableReply) };
        let rc = match &**reply {
            DbdMessage::PersistRc(reply) => reply.rc,
            DbdMessage::DbdIdRc(reply) => reply.return_code,
            _ => 0,
        };
        if rc == 0 || rc == Errno::SLURM_NO_CHANGE_IN_DATA.0 || CLUSTER_CHANGED.contains(&rc) {
            return Ok(());
        }
        let text =
            AccountingError::RecordRefused { name: message.name().to_owned(), errno: Errno(rc) };
        let refusals = match self.refused {
            _ if rc == Errno::ESLURM_DB_CONNECTION.0 => return Err(text),
            // An earlier entry of this batch, which has been given up already.
            Some((later, _)) if number < later => return Ok(()),
            Some((same, refusals)) if same == number => refusals + 1,
            _ => 1,
        };
        self.refused = Some((number, refusals));
        if refusals < REFUSALS_MAX {
            return Err(text);
        }
        tracing::error!("{text}; skipping record {number}");
        Ok(())
    }
}

/// Whether slurmdbd has the job record as suspended.
async fn is_suspended<E: Env>(
    client: &mut Client<E>,
    cluster: &str,
    key: JobKey,
) -> Result<bool, AccountingError> {
    let job = SelectedStep { step_id: StepId::job(key.job.0), ..SelectedStep::default() };
    let (cluster_list, step_list) = (Some(vec![cluster.to_owned()]), Some(vec![job]));
    let cond = JobCond { cluster_list, step_list, flags: EVERY_RECORD, ..JobCond::default() };
    let DbdMessage::DbdGotJobs(jobs) =
        client.call(&DbdMessage::DbdGetJobsCond(Box::new(cond))).await?
    else {
        return Err(AccountingError::SuspendedJobMissing);
    };
    let own = jobs
        .records
        .iter()
        .flatten()
        .find(|job| (job.jobid, job.submit.0) == (key.job.0, key.submit_s));
    Ok(own.is_some_and(|job| job.state == JobBase::Suspended.number()))
}

/// Sends entries to flurmdbd and returns its cursor.
async fn send_sequenced<E: Env>(
    controller: &Controller<E>,
    client: &mut Client<E>,
    window: Window,
    entries: &Entries,
    target: &Target<'_>,
) -> Result<Cursor, AccountingError> {
    let (now, release) = (controller.env().clock().wall(), client.release);
    let write = |record: &Record, killer| {
        Write::of_daemon(
            target.cluster,
            now,
            Operation::Records(Messages { release, list: entry_messages(record, killer, target) }),
        )
    };
    let writes: Vec<(u64, Write)> =
        entries.iter().map(|(number, record, killer)| (*number, write(record, *killer))).collect();
    let at = |sequence| Cursor { epoch: window.epoch, sequence };
    let through = at(entries.last().map_or(window.trimmed, |(number, ..)| *number));
    let batch = write::encode(&Batch { after: at(window.trimmed), through, writes });
    let DbdMessage::PersistRc(reply) =
        client.call_framed(&persist::build(SEQUENCED_BATCH, &batch)).await?
    else {
        return Err(AccountingError::UnexpectedBatchReply);
    };
    let comment = reply.comment.unwrap_or_default();
    let cursor = comment.split_once(' ').filter(|_| reply.rc == 0).and_then(|(epoch, sequence)| {
        Some(Cursor { epoch: epoch.parse().ok()?, sequence: sequence.parse().ok()? })
    });
    cursor.ok_or(AccountingError::BatchRefused(comment))
}
