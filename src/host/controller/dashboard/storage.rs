//! Reads the accounting storage for a viewer.
//!
//! The controller connects as SlurmUser, because the storage need not accept JWTs. It therefore
//! applies the storage's `PrivateData` itself.

use std::time::Duration;

use flurm_base::slurm::private_data;
use flurm_ctld::accounting::storage_port;
use flurm_model::Storage;
use flurm_query::dashboard::{self, FinishedJobs, Period, UsagePoint, WaitPoint};
use flurm_query::inspect::{ErrorKind, QueryError};
use flurm_query::{goodput, own_job};
use flurm_rt::{AsyncRuntime, Clock, Env, Mutex};
use flurm_wire::dbd::{Cluster, GetConfig, JobCond, JobRecord, Tres, Usage};
use flurm_wire::{DbdMessage, Errno, Release, UnixTime};
use serde::Serialize;

use super::error::StorageError;
use crate::auth::Verified;
use crate::controller::state::Controller;
use crate::dbd::client::{Client, OpenError};
use crate::dbd::error::ExchangeError;

/// Size limit of a reply: about 10,000 jobs with their steps, or 40,000 without.
const REPLY_BYTES_MAX: u32 = 16 << 20;
/// Time for a query and its wait for earlier ones; below the browser's timeout.
const QUERY_MAX: Duration = Duration::from_secs(25);
/// Later releases do not list `PrivateData` among the storage's settings.
const RELEASE_MAX: Release = Release::V25_11;

/// A query of the storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Report {
    /// The jobs that ended, of this user or of all.
    Finished(Period, Option<String>),
    Usage(Period),
    Waits(Period),
    Goodput(Period, goodput::Query),
}

/// The reply to the [`Report`] of the same name.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Reply {
    Finished(FinishedJobs),
    Usage { period: Period, points: Vec<UsagePoint> },
    Waits { period: Period, points: Vec<WaitPoint>, only_own: bool },
    Goodput(Box<goodput::Report>),
}

pub(super) async fn answer<E: Env>(
    controller: &Controller<E>,
    caller: &Verified,
    report: Report,
) -> Result<Reply, QueryError> {
    with_client(controller, |mut client| async move {
        read(controller, &mut client, caller, report).await
    })
    .await
}

/// The records of the job `id`, whoever owns it, and the storage's TRES.
pub(in crate::controller) async fn job_records<E: Env>(
    controller: &Controller<E>,
    id: &str,
) -> Result<(Vec<JobRecord>, Vec<Tres>), QueryError> {
    let has_storage = controller.locked().cluster().settings().recording.storage != Storage::None;
    let query = own_job::recorded_query(&cluster_name(controller), id).filter(|_| has_storage);
    let query = query.ok_or_else(|| own_job::not_found(id))?;
    let read =
        |mut client| async move { Ok((jobs(&mut client, query).await?, tres(&mut client).await?)) };
    with_client(controller, read).await
}

/// The records of this cluster that `query` selects, whoever owns them.
pub(in crate::controller) async fn selected_jobs<E: Env>(
    controller: &Controller<E>,
    query: JobCond,
) -> Result<Vec<JobRecord>, QueryError> {
    let query = JobCond { cluster_list: Some(vec![cluster_name(controller)]), ..query };
    with_client(controller, |mut client| async move { jobs(&mut client, query).await }).await
}

/// Runs one query at a time.
async fn with_client<E: Env, T: Send, F: Future<Output = Result<T, StorageError>> + Send>(
    controller: &Controller<E>,
    query: impl FnOnce(Client<E>) -> F + Send,
) -> Result<T, QueryError> {
    let answer = async {
        let mut release = controller.queries().storage_release.lock().await;
        let client = connect(controller, *release).await?;
        *release = Some(client.release);
        query(client).await
    };
    let answer = E::Rt::timeout(QUERY_MAX, answer).await.unwrap_or(Err(StorageError::Slow));
    answer.map_err(|error| {
        let kind = match error {
            StorageError::None | StorageError::UnknownUser => ErrorKind::NotFound,
            StorageError::Private(_) => ErrorKind::Denied,
            StorageError::TooMany => ErrorKind::Invalid,
            _ => ErrorKind::Unavailable,
        };
        QueryError::new(kind, error.to_string())
    })
}

/// Tries the release of the last connection first.
pub(super) async fn connect<E: Env>(
    controller: &Controller<E>,
    last: Option<Release>,
) -> Result<Client<E>, StorageError> {
    let (setup, cluster) = (controller.setup(), cluster_name(controller));
    let (conf, storage) =
        (setup.conf(), controller.locked().cluster().settings().recording.storage);
    let own = conf.controllers.get(controller.position()).map(|host| host.addr.as_str());
    let named = ["AccountingStorageHost", "AccountingStorageBackupHost"].map(|key| conf.text(key));
    let mut hosts: Vec<&str> = match storage {
        Storage::None => Vec::new(),
        Storage::Embedded => own.into_iter().chain(named).collect(),
        Storage::External => named.to_vec(),
    };
    hosts.retain(|host| !host.is_empty());
    let older = Release::ALL.into_iter().rev().filter(|release| *release <= RELEASE_MAX);
    let releases: Vec<Release> = last.into_iter().chain(older).collect();
    let mut failure = StorageError::None;
    for host in hosts {
        let Ok(addr) = setup.resolve(host, storage_port(&conf)).await else {
            failure = StorageError::Unreachable;
            continue;
        };
        for release in &releases {
            // With a port, the storage would take this for the controller's own connection.
            let auth = setup.storage_auth();
            match Client::open(setup.env(), &auth, addr, *release, (&cluster, 0)).await {
                Ok(client) => return Ok(client.with_reply_max(REPLY_BYTES_MAX)),
                Err(OpenError::Refused(_)) => failure = StorageError::Unreachable,
                Err(OpenError::Unreachable(_)) => {
                    failure = StorageError::Unreachable;
                    break;
                }
            }
        }
    }
    Err(failure)
}

fn cluster_name<E: Env>(controller: &Controller<E>) -> String {
    controller.setup().cluster_name().to_lowercase()
}

async fn read<E: Env>(
    controller: &Controller<E>,
    client: &mut Client<E>,
    caller: &Verified,
    report: Report,
) -> Result<Reply, StorageError> {
    let is_operator = caller.identity.is_operator(controller.locked().cluster().settings());
    let hidden = match is_operator {
        true => 0,
        false => controller.setup().conf().private_data | private_data_of(client).await?,
    };
    let own = (hidden & private_data::JOBS != 0).then_some(caller.identity.uid);
    let cluster = cluster_name(controller);
    match report {
        Report::Finished(period, user) => {
            let uid = match user {
                Some(name) => Some(uid_of(controller, &name).await?),
                None => own,
            };
            if own.is_some() && uid != own {
                return Err(StorageError::Private("jobs of other users"));
            }
            let tres = tres(client).await?;
            let jobs = jobs(client, dashboard::finished_query(&cluster, period, uid)).await?;
            Ok(Reply::Finished(dashboard::finished_jobs(&jobs, &tres)))
        }
        Report::Waits(period) => {
            let jobs = jobs(client, dashboard::started_query(&cluster, period, own)).await?;
            let points = dashboard::wait_points(&jobs, period);
            Ok(Reply::Waits { period, points, only_own: own.is_some() })
        }
        Report::Goodput(period, query) => {
            let now = controller.env().clock().wall().secs();
            let history =
                super::goodput::read(controller, client, &cluster, (period.start, now), own)
                    .await?;
            let report = E::Rt::spawn_blocking(move || history.report(&query, own.is_some())).await;
            Ok(Reply::Goodput(Box::new(report.map_err(|_| StorageError::Unexpected)?)))
        }
        Report::Usage(_) if hidden & private_data::USAGE != 0 => {
            Err(StorageError::Private("usage"))
        }
        Report::Usage(period) => {
            let rec = Cluster { name: Some(cluster), ..Cluster::default() };
            // A window that ends in the future is answered in hours.
            let request = Usage { rec, start: UnixTime(period.start), end: UnixTime(period.end) };
            let request = DbdMessage::DbdGetClusterUsage(Box::new(request));
            let DbdMessage::DbdGotClusterUsage(usage) = call(client, request).await? else {
                return Err(StorageError::Unexpected);
            };
            let hours = usage.rec.accounting_list.unwrap_or_default();
            Ok(Reply::Usage { period, points: dashboard::usage_points(&hours, period) })
        }
    }
}

async fn uid_of<E: Env>(controller: &Controller<E>, name: &str) -> Result<u32, StorageError> {
    if let Ok(uid) = name.parse() {
        return Ok(uid);
    }
    let found = controller.setup().users().user_ids(name).await.map_err(StorageError::Lookup)?;
    found.map(|(uid, _)| uid).ok_or(StorageError::UnknownUser)
}

/// The storage's `PrivateData` for jobs and usage. A storage that does not tell hides both.
async fn private_data_of<E: Env>(client: &mut Client<E>) -> Result<u16, StorageError> {
    let request = GetConfig { config_name: Some("slurmdbd.conf".to_owned()) };
    let pairs = match call(client, DbdMessage::DbdGetConfig(request)).await? {
        DbdMessage::DbdGotConfigKeypairs(listing) => listing.records.unwrap_or_default(),
        _ => Vec::new(),
    };
    let pair = pairs.into_iter().find(|pair| pair.name.as_deref() == Some("PrivateData"));
    let words = pair.and_then(|pair| pair.value).unwrap_or_else(|| "jobs,usage".to_owned());
    let bit = |word, bit| if words.split(',').any(|it| it == word) { bit } else { 0 };
    Ok(bit("jobs", private_data::JOBS) | bit("usage", private_data::USAGE))
}

pub(super) async fn tres<E: Env>(client: &mut Client<E>) -> Result<Vec<Tres>, StorageError> {
    match call(client, DbdMessage::DbdGetTres(Box::default())).await? {
        DbdMessage::DbdGotTres(tres) => Ok(tres.records.unwrap_or_default()),
        _ => Err(StorageError::Unexpected),
    }
}

pub(super) async fn jobs<E: Env>(
    client: &mut Client<E>,
    cond: JobCond,
) -> Result<Vec<JobRecord>, StorageError> {
    match call(client, DbdMessage::DbdGetJobsCond(Box::new(cond))).await? {
        DbdMessage::DbdGotJobs(listing) if listing.return_code == 0 => {
            Ok(listing.records.unwrap_or_default())
        }
        _ => Err(StorageError::Unexpected),
    }
}

async fn call<E: Env>(
    client: &mut Client<E>,
    request: DbdMessage,
) -> Result<DbdMessage, StorageError> {
    match client.call(&request).await {
        Ok(DbdMessage::PersistRc(reply)) if reply.rc != 0 => Err(match Errno(reply.rc) {
            Errno::ESLURM_RESULT_TOO_LARGE => StorageError::TooMany,
            errno => StorageError::Exchange(ExchangeError::Refused(errno)),
        }),
        Err(ExchangeError::TooLarge) => Err(StorageError::TooMany),
        reply => reply.map_err(StorageError::Exchange),
    }
}
