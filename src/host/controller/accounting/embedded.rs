//! Serves the slurmdbd protocol from this controller's store.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use flurm_base::Span;
use flurm_dbd::journal::{self, Batch, Outcomes};
use flurm_dbd::replication::Cursor;
use flurm_dbd::write::{Operation, Outcome, Write};
use flurm_dbd::{Caller, Refusal};
use flurm_rt::{Addr, AsyncRuntime, Clock, Env, Net, WatchReceiver};
use flurm_wire::{DbdMessage, Errno};
use futures_util::future::join_all;

use super::error::AccountingError;
use super::peer::{self, Answer, Question};
use super::{Outage, applier, cluster_name, window};
use crate::auth::Auth;
use crate::controller::state::Controller;
use crate::dbd::server::Server;
use crate::dbd::{Backend, ServerConf, Store, daemon};
use crate::metrics::RpcMetrics;

/// How long queries wait for a leader before they are answered from the local store.
const LEADERLESS_MAX: Span = Span::secs(3);
/// Timeout of one request to the leader.
const LEADER_WAIT: Span = Span::secs(2);
/// Pause before the leader is asked again.
const LEADER_RETRY: Duration = Duration::from_millis(20);
/// How long a request waits for the local store to catch up.
const CATCH_UP_MAX: Duration = Duration::from_secs(30);
/// How long a commit waits to be in force. A leader whose store hangs steps aside well within it.
const ENFORCE_MAX: Span = Span::secs(30);
/// Interval between checks whether the port should be open, and which.
const LISTEN_CHECK: Duration = Duration::from_secs(1);
/// The same while the controller stands aside.
const REOPEN_CHECK: Duration = Duration::from_millis(100);

fn unavailable(text: &str) -> Refusal {
    Refusal::new(Errno::ESLURM_DB_CONNECTION, text)
}

fn unsupported(text: &str) -> Refusal {
    Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text)
}

/// The settings of slurmdbd.conf, if there is one. `PrivateData` and `TrackWCKey` of slurm.conf
/// apply too.
pub(super) fn server_conf<E: Env>(controller: &Controller<E>) -> ServerConf {
    let (setup, zone) = (controller.setup(), controller.locked().cluster().settings().zone.clone());
    let (file, conf) = (setup.files().dbd.clone(), setup.conf());
    let mut settings = daemon::settings(&file, zone);
    settings.private_data |= conf.private_data;
    settings.track_wckey |= conf.number("TrackWCKey") == Some(1);
    ServerConf { file, settings, started: setup.started() }
}

/// Passes the outcomes of writes to the sessions that wait for them.
pub(super) fn hand_over<E: Env>(controller: &Controller<E>, outcomes: Outcomes) {
    let mut shared = controller.accounting().lock();
    for (key, outcome) in outcomes {
        shared.outcomes.entry(key).and_modify(|slot| *slot = Some(outcome));
    }
}

/// Listens while the store is usable. Otherwise the port is closed, so that clients go on to
/// `AccountingStorageBackupHost`. Never returns.
pub(super) async fn serve<E: Env>(controller: &Controller<E>) {
    const SUBJECT: &str = "the accounting port";
    let (server, backend, mut outage) = (
        Server::new(controller.local().sessions.clone(), None),
        Embedded(controller.clone()),
        Outage::default(),
    );
    let port = || flurm_ctld::accounting::storage_port(&controller.setup().conf());
    let mut progress = controller.accounting().progress.clone();
    loop {
        controller.local().sessions.opened().await;
        let bound = port();
        let listeners = match listen(controller, bound).await {
            Ok(listeners) => listeners,
            Err(error) => {
                outage.fail(SUBJECT, error.to_string());
                E::Rt::sleep(LISTEN_CHECK).await;
                continue;
            }
        };
        outage.end(SUBJECT);
        let count = listeners.len();
        let accepting =
            listeners.into_iter().map(|listener| server.accept(&backend, listener, count));
        let accepting = join_all(accepting.collect::<Vec<_>>());
        let obsolete = async {
            // Opening the store or a short recovery does not interrupt the service: requests wait for it.
            while port() == bound && !controller.accounting().stands_aside() {
                let was_usable = progress.borrow_watched().cursor.is_some();
                E::Rt::sleep(LISTEN_CHECK).await;
                if !was_usable && progress.borrow_watched().cursor.is_none() {
                    return;
                }
            }
        };
        E::Rt::select2(Box::pin(obsolete), Box::pin(accepting)).await;
        while controller.accounting().stands_aside() {
            E::Rt::sleep(REOPEN_CHECK).await;
        }
        let _ = progress.wait_until(|progress| progress.cursor.is_some()).await;
    }
}

async fn listen<E: Env>(
    controller: &Controller<E>,
    port: u16,
) -> Result<Vec<<E::Net as Net>::Listener>, AccountingError> {
    let (addrs, mut listeners) = (controller.accounting().lock().addrs.clone(), Vec::new());
    for addr in addrs.into_iter().map(|ip| SocketAddr::new(ip, port)) {
        let listener = controller.env().net().listen(&Addr::Ip(addr)).await;
        listeners.push(listener.map_err(|source| AccountingError::Listen { addr, source })?);
        tracing::info!("listening for accounting clients on {addr}");
    }
    Ok(listeners)
}

/// Waits until the local store has applied the entry at `end`, and returns the store.
pub(super) async fn caught_up<E: Env>(
    controller: &Controller<E>,
    end: Cursor,
) -> Result<Store, Refusal> {
    let accounting = controller.accounting();
    let mut progress = accounting.progress.clone();
    let has = move |cursor: Option<Cursor>| {
        cursor.is_some_and(|cursor| cursor >= end || end.sequence == 0)
    };
    if !has(progress.borrow_watched().cursor) {
        let wait = async {
            let mut watch = controller.raft().watch();
            watch.until(|_| window(controller.locked().cluster()).end() >= end).await;
            accounting.urgent.notify();
            let settled =
                progress.wait_until(|progress| has(progress.cursor) || progress.is_failing);
            settled.await.is_ok_and(|progress| has(progress.cursor))
        };
        if !matches!(E::Rt::timeout(CATCH_UP_MAX, wait).await, Ok(true)) {
            return Err(unavailable(
                "this controller's accounting store is behind; its log has the cause",
            ));
        }
    }
    accounting.lock().store.clone().ok_or_else(|| unavailable("accounting is no longer embedded"))
}

/// The [`Backend`] of a controller.
#[derive(Clone)]
pub(super) struct Embedded<E: Env>(pub(super) Controller<E>);

/// A session's entry in the awaited outcomes, until it is dropped.
struct Awaited<'a, E: Env>(&'a Controller<E>, [u8; 16]);

impl<E: Env> Drop for Awaited<'_, E> {
    fn drop(&mut self) {
        self.0.accounting().lock().outcomes.remove(&self.1);
    }
}

impl<E: Env> Embedded<E> {
    /// Returns the end of the leader's outbox; without a leader for some time, that of this replica.
    async fn end(&self) -> Cursor {
        let controller = &self.0;
        loop {
            let requested = controller.env().clock().monotonic();
            if let Some(Answer::Cursor(end)) =
                peer::ask_leader(controller, Question::End, LEADER_WAIT).await
            {
                controller.accounting().lock().leaderless_since = None;
                return end;
            }
            let since = *controller.accounting().lock().leaderless_since.get_or_insert(requested);
            if controller.env().clock().monotonic() > since + LEADERLESS_MAX {
                return window(controller.locked().cluster()).end();
            }
            E::Rt::sleep(LEADER_RETRY).await;
        }
    }

    /// Waits until a leader has put the catalog in force.
    async fn enforce(&self) -> Result<(), Refusal> {
        let (controller, clock) = (&self.0, self.0.env().clock());
        let deadline = clock.monotonic() + ENFORCE_MAX.max(controller.hold_max());
        while clock.monotonic() < deadline {
            if peer::ask_leader(controller, Question::Enforce, controller.hold_max())
                .await
                .is_some()
                || flurm_base::planted::is("host_acknowledges_unenforced_changes")
            {
                return Ok(());
            }
            E::Rt::sleep(LEADER_RETRY).await;
        }
        Err(unavailable("the change is stored, but not in force yet; see `flurm status`"))
    }

    /// Appends a packed write to the outbox, retrying across a failover. Its key makes that safe.
    ///
    /// Returns the end of the outbox, and the refusal of a retry, which holds only if no earlier
    /// attempt has appended the write.
    async fn append(&self, bytes: Vec<u8>) -> Result<(Cursor, Option<String>), Refusal> {
        let mut is_retry = false;
        let clock = self.0.env().clock();
        let deadline = clock.monotonic() + self.0.hold_max();
        while clock.monotonic() < deadline {
            match peer::ask_leader(&self.0, Question::Write(bytes.clone()), LEADER_WAIT).await {
                Some(Answer::Cursor(end)) => return Ok((end, None)),
                Some(Answer::Refused(text)) if is_retry => {
                    return Ok((self.end().await, Some(text)));
                }
                Some(Answer::Refused(text)) => return Err(unavailable(&text)),
                _ => E::Rt::sleep(LEADER_RETRY).await,
            }
            is_retry = true;
        }
        Err(unavailable("the controllers have no leader; the change may or may not take effect"))
    }
}

impl<E: Env> Backend<E> for Embedded<E> {
    fn env(&self) -> &E {
        self.0.env()
    }

    fn auth(&self) -> Arc<Auth<E>> {
        self.0.setup().storage_auth()
    }

    fn conf(&self) -> Arc<ServerConf> {
        Arc::new(server_conf(&self.0))
    }

    fn rpc_metrics(&self) -> &RpcMetrics {
        &self.0.metrics().rpc
    }

    async fn store(&self) -> Result<Store, Refusal> {
        caught_up(&self.0, self.end().await).await
    }

    async fn write(&self, write: Write) -> Outcome {
        let (controller, key) = (&self.0, write.key.expect("a session's write has a key"));
        if matches!(write.operation, Operation::Register { .. }) {
            let text = "embedded accounting serves only its own controllers; use flurmdbd for several clusters";
            return Err(unsupported(text));
        }
        controller.accounting().lock().outcomes.insert(key, None);
        let _awaited = Awaited(controller, key);
        let (end, refusal) = self.append(applier::pack(&write)).await?;
        let store = caught_up(controller, end).await?;
        let mut outcome = controller.accounting().lock().outcomes.remove(&key).flatten();
        if outcome.is_none() && write.operation.is_metered() {
            let view = store.view().await?;
            let took_effect = view.read(move |_, tx| journal::took_effect(tx, key)).await?;
            let refused = || Refusal::new(Errno::SLURM_ERROR, "the transaction was refused");
            outcome = took_effect.map(|took| took.then(Vec::new).ok_or_else(refused));
        }
        let text = refusal.as_deref().unwrap_or("the change is stored, but its outcome is unknown");
        let replies = outcome.ok_or_else(|| unavailable(text))??;
        if write.operation.requests().is_some() {
            self.enforce().await?;
        }
        Ok(replies)
    }

    fn rules(&self) -> flurm_dbd::Rules {
        match self.0.locked().cluster().version() {
            flurm_model::CLUSTER_VERSION_ACCESS.. => flurm_dbd::Rules::Corrected,
            _ => flurm_dbd::Rules::Revised,
        }
    }

    fn admit(&self, request: &DbdMessage) -> Result<(), Refusal> {
        if flurm_dbd::catalog::changes_federations(request) {
            let text = "embedded accounting serves one cluster; federations need flurmdbd";
            return Err(unsupported(text));
        }
        Ok(())
    }

    async fn deliver(&self, _: &str, _: Batch) -> Result<Cursor, Refusal> {
        Err(unsupported("embedded accounting serves only its own controllers"))
    }

    async fn reconfigure(&self) -> Result<(), Refusal> {
        Err(unsupported("accounting is embedded in the controllers; use `scontrol reconfigure`"))
    }

    fn shut_down(&self) -> Result<(), Refusal> {
        Err(unsupported("accounting is embedded in the controllers; use `scontrol shutdown`"))
    }

    /// Names this controller as that of its cluster, for `--clusters`. Any replica takes any
    /// request, in the client's own protocol version.
    fn amend(&self, caller: &Caller, reply: &mut DbdMessage) {
        let DbdMessage::DbdGotClusters(listing) = reply else { return };
        let (conf, name) = (self.0.setup().conf(), cluster_name(&self.0));
        let host = conf.controllers.get(self.0.position()).or(conf.controllers.first());
        for cluster in
            listing.records.iter_mut().flatten().filter(|it| it.name.as_ref() == Some(&name))
        {
            cluster.control_host = host.map(|host| host.addr.clone());
            cluster.control_port = conf.slurmctld_ports.first.into();
            cluster.rpc_version = caller.version;
            cluster.plugin_id_select = super::SELECT_PLUGIN;
        }
    }
}
