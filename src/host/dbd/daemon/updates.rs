//! Sends changes of the catalog to registered controllers.
//!
//! An update always leads to the newest stored catalog, so a repeated or late one does no harm, and
//! a failed one is retried until it arrives.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use flurm_base::sync::Mutex;
use flurm_dbd::Catalog;
use flurm_rt::{AsyncRuntime, Env};
use flurm_wire::dbd::AccountingUpdate;
use flurm_wire::header::flags;
use flurm_wire::messages::ReturnCode;
use flurm_wire::{Errno, Header, Message, Release, frame};
use futures_util::future::join_all;

use super::backend::Daemon;
use crate::auth::munge::UID_ANY;
use crate::dbd::Backend;
use crate::dbd::error::ExchangeError;
use crate::lookup::Resolver;
use crate::net::rpc::exchange;

/// Time between attempts to reach a controller that has missed an update.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The clusters whose controllers may be behind the catalog.
#[derive(Default)]
pub(super) struct Undelivered(Mutex<BTreeMap<String, Backlog>>);

#[derive(Default)]
struct Backlog {
    /// The catalog before the oldest change that has not been sent.
    since: Option<Catalog>,
    /// Held while sending, which keeps updates in order. True if the last attempt failed.
    sending: Arc<futures_util::lock::Mutex<bool>>,
}

impl Undelivered {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Backlog>> {
        self.0.lock()
    }

    fn add(&self, cluster: &str, before: &Catalog) {
        let mut all = self.lock();
        let since = &mut all.entry(cluster.to_owned()).or_default().since;
        if since.as_ref().is_none_or(|since| before.version() < since.version()) {
            *since = Some(before.clone());
        }
    }
}

/// Starts to send the changes since `before`. The future completes once every controller was tried.
pub(super) fn announce<E: Env>(
    daemon: &Daemon<E>,
    before: &Catalog,
) -> impl Future<Output = ()> + use<E> {
    let start = |(cluster, ..): (String, String, u16, u16)| {
        daemon.undelivered.add(&cluster, before);
        E::Rt::spawn(flush(daemon.clone(), cluster))
    };
    let tasks: Vec<_> = before.controllers().into_iter().map(start).collect();
    async { drop(join_all(tasks).await) }
}

/// Repeats the updates that failed. Never returns.
pub(super) async fn retry<E: Env>(daemon: &Daemon<E>) {
    loop {
        E::Rt::sleep(RETRY_INTERVAL).await;
        let clusters: Vec<String> = daemon.undelivered.lock().keys().cloned().collect();
        join_all(clusters.into_iter().map(|cluster| flush(daemon.clone(), cluster))).await;
    }
}

async fn flush<E: Env>(daemon: Daemon<E>, cluster: String) {
    let sending = daemon.undelivered.lock().entry(cluster.clone()).or_default().sending.clone();
    let mut has_failed = sending.lock().await;
    let since = daemon.undelivered.lock().get_mut(&cluster).and_then(|it| it.since.take());
    let Some(since) = since else { return };
    let sent = send(&daemon, &cluster, since.clone()).await;
    if let Err(text) = &sent {
        if !*has_failed {
            tracing::warn!(
                "could not update the controller of cluster {cluster}: {text}; retrying"
            );
        }
        daemon.undelivered.add(&cluster, &since);
    }
    *has_failed = sent.is_err();
}

async fn send<E: Env>(
    daemon: &Daemon<E>,
    cluster: &str,
    since: Catalog,
) -> Result<(), ExchangeError> {
    let cluster = cluster.to_owned();
    let view = daemon.store.view().await?;
    let read = view.read(move |catalog, _| {
        // A removed cluster is reached at its former address.
        let mut controllers = catalog.controllers().into_iter().chain(since.controllers());
        Ok(controllers.find(|(name, ..)| *name == cluster).map(|(_, host, port, version)| {
            let release = Release::from_version(version).unwrap_or(Release::NEWEST);
            (host, port, release, catalog.updates_since(&since, &cluster, release))
        }))
    });
    let update = read.await?;
    drop(view);
    let Some((host, port, release, updates)) = update.filter(|(.., all)| !all.is_empty()) else {
        return Ok(());
    };
    let addr = Resolver::new(daemon.env().clone()).resolve(&host, port).await?;
    let message = Message::AccountingUpdateMsg(AccountingUpdate { updates });
    let wait = daemon.conf().file.message_timeout().duration();
    let (msg_type, body) = (message.msg_type(), message.to_bytes(release));
    let block = daemon.auth().sign(release, msg_type, &body, UID_ANY).await?;
    // The flag makes the controller verify it with `AccountingStoragePass`.
    let header = Header::new(release, msg_type).with_flags(flags::GLOBAL_AUTH_KEY);
    match exchange(daemon.env(), addr, &frame::build(header, Some(&block), &body), wait).await {
        Ok(Message::ResponseSlurmRc(ReturnCode { return_code: 0 })) => Ok(()),
        Ok(Message::ResponseSlurmRc(reply)) => {
            Err(ExchangeError::Refused(Errno(reply.return_code)))
        }
        Ok(other) => Err(ExchangeError::UnexpectedReply(other.name().to_owned())),
        Err(error) => Err(error.into()),
    }
}
