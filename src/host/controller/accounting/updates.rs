//! Updates that slurmdbd, flurmdbd or sacctmgr push to the controller.
//!
//! Their records are not applied one by one. An update makes the leader read the tables again, so a
//! lost or reordered one does no harm. Only resets of usage, which no table shows, are taken from it.

use std::time::Duration;

use flurm_ctld::accounting::policy::usage_resets;
use flurm_model::{Operation, Refusal, Reply, Storage};
use flurm_rt::{AsyncRuntime, Clock, Env, Net, WatchReceiver};
use flurm_wire::dbd::Update;
use flurm_wire::messages::ReturnCode;
use flurm_wire::persist::{self, PersistInit, PersistRc, persist_types};
use flurm_wire::{Errno, Message, Release, names};

use super::storage;
use crate::controller::once::{self, Attempt, Plan};
use crate::controller::peers::Forwarded;
use crate::controller::rpc::route::through_leader;
use crate::controller::state::Controller;
use crate::net::frame_io::{read_frame, write_frame};

/// How long the reply waits for the changes to be in force. slurmdbd waits for the reply.
const REFRESH_MAX: Duration = Duration::from_secs(2);
/// How long slurmdbd's connection may be idle, and the timeout of a reply on it.
const IDLE_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);
const REPLY_MAX: Duration = Duration::from_secs(30);

/// Handles an authorized update on the leader.
pub(crate) async fn apply<E: Env>(attempt: &Attempt<'_, E>, updates: &[Update]) -> Message {
    let controller = attempt.controller();
    let accounting = controller.accounting();
    let tables = accounting.lock().tables.clone();
    let resets = usage_resets(controller.locked().cluster(), &tables, updates);
    if let Some(resets) = resets {
        let (at, act) = (controller.env().clock().wall(), Box::new(resets));
        let failed = |text| Refusal::new(Errno::SLURM_ERROR, text).into();
        match attempt
            .open(&Plan::AccountingUpdate, Some(&Operation::OfAssociations { act }.at(at)))
            .await
        {
            Ok(Reply::Refused(refusal)) => return failed(refusal.text),
            Err(failure) => return failed(failure.to_string()),
            Ok(_) => {}
        }
    }
    if storage(controller) == Storage::External {
        let (wanted, is_ready) = {
            let mut shared = accounting.lock();
            shared.refreshes_wanted += 1;
            (shared.refreshes_wanted, shared.agent_is_ready)
        };
        accounting.urgent.notify();
        let mut progress = accounting.progress.clone();
        if is_ready {
            let refreshed = progress.wait_until(|progress| progress.refreshed >= wanted);
            // After a timeout the agent still reads the tables.
            let _ = E::Rt::timeout(REFRESH_MAX, refreshed).await;
        }
    }
    Message::ResponseSlurmRc(ReturnCode { return_code: 0 })
}

/// Serves the connection on which slurmdbd 23.02 and later sends its updates. `sender` has the
/// verified identity, which the leader authorizes for each update.
pub(crate) async fn serve_connection<E: Env>(
    controller: &Controller<E>,
    stream: &mut <E::Net as Net>::Stream,
    init: &PersistInit,
    mut sender: Forwarded,
) {
    let release = Release::from_version(init.version).or(Release::from_version(sender.release));
    let Some(release) = release else { return };
    let errno = match init.persist_type {
        _ if !controller.setup().auth().is_slurm_user(sender.uid) => Errno::ESLURM_USER_ID_MISSING,
        persist_types::ACCT_UPDATE => Errno::SLURM_SUCCESS,
        _ => Errno::ESLURM_NOT_SUPPORTED,
    };
    let reply = PersistRc { comment: None, flags: 0, rc: errno.0, ret_info: release.version() };
    let mut reply = persist::build_message(&Message::PersistRc(reply), release);
    sender.release = release.version();
    while write_frame::<E, _>(stream, &reply, REPLY_MAX).await.is_ok()
        && errno == Errno::SLURM_SUCCESS
    {
        let Ok(bytes) = read_frame::<E, _>(stream, IDLE_MAX).await else { return };
        let Ok(parts) = persist::split(&bytes) else { return };
        if ![names::ACCOUNTING_UPDATE_MSG, names::ACCOUNTING_REGISTER_CTLD]
            .contains(&parts.msg_type)
        {
            return;
        }
        (sender.msg_type, sender.body) = (parts.msg_type, parts.body.to_vec());
        sender.key = Some(once::fresh_key(controller).0);
        let Some((msg_type, body)) = through_leader(controller, stream, &sender).await else {
            return;
        };
        reply = persist::build(msg_type, &body);
    }
}
