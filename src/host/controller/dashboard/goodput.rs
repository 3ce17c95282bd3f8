//! Reads the attempts of a goodput report from the accounting storage, for the dashboard and `flurm`.

use flurm_query::dashboard::Period;
use flurm_query::goodput::{self, History, Query};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::dbd::{JobCond, JobRecord};

use super::error::StorageError;
use super::storage::{self, Report};
use crate::admin::{Json, json};
use crate::auth::Verified;
use crate::controller::state::Controller;
use crate::dbd::client::Client;

/// After a reply with fewer records, the next window is twice as long.
const RECORDS_FEW: usize = 1_000;

/// Answers [`crate::admin::Request::Goodput`].
pub(crate) async fn answer<E: Env>(
    controller: &Controller<E>,
    caller: &Verified,
    query: Query,
) -> Json {
    let period = Period::parse(&query.period, controller.env().clock().wall());
    let period = period.ok_or("the period must be day, week or month")?;
    let admitted = controller.queries().admission.admit(caller.identity.uid);
    let _admitted = admitted.map_err(|error| error.message)?;
    let reply = storage::answer(controller, caller, Report::Goodput(period, query)).await;
    json(reply.map_err(|error| error.message)?)
}

/// Reads the attempts that run at `now` or have ended since `start`, of one user or of all. The
/// windows of the queries shrink until their replies fit.
pub(super) async fn read<E: Env>(
    controller: &Controller<E>,
    client: &mut Client<E>,
    cluster: &str,
    (start, now): (i64, i64),
    uid: Option<u32>,
) -> Result<History, StorageError> {
    let of_user = |cond| JobCond { userid_list: uid.map(|uid| vec![uid.to_string()]), ..cond };
    let mut history = History::new(start, now, &storage::tres(client).await?);
    let (mut from, mut width) = (start, now - start + 1);
    while from <= now {
        let to = from.saturating_add(width).min(now + 1);
        match storage::jobs(client, of_user(goodput::ended_query(cluster, from, to))).await {
            Ok(records) => {
                width = if records.len() < RECORDS_FEW { width.saturating_mul(2) } else { width };
                (history, from) = (add::<E>(history, records).await?, to);
            }
            Err(StorageError::TooMany) if width > 1 => {
                // The rest of the reply is unread.
                *client = storage::connect(controller, Some(client.release)).await?;
                width = (width / 4).max(1);
            }
            Err(error) => return Err(error),
        }
    }
    let running = storage::jobs(client, of_user(goodput::running_query(cluster, now))).await?;
    add::<E>(history, running).await
}

async fn add<E: Env>(
    mut history: History,
    records: Vec<JobRecord>,
) -> Result<History, StorageError> {
    let added = E::Rt::spawn_blocking(move || history.add(&records).map(|()| history)).await;
    added.map_err(|_| StorageError::Unexpected)?.map_err(|_| StorageError::TooMany)
}
