//! The state of flurmdbd, and its side of the protocol server.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};

use flurm_base::Time;
use flurm_conf::DbdConf;
use flurm_dbd::journal::{self, Batch};
use flurm_dbd::replication::Cursor;
use flurm_dbd::write::{Operation, Outcome, Write};
use flurm_dbd::{Catalog, Refusal};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_store::{StoreError, Tx};
use flurm_wire::{DbdMessage, Errno};

use super::error::DaemonError;
use super::http::DbdMetrics;
use super::trace::StoreSpans;
use super::updates::{self, Undelivered};
use super::{Options, Process, config, startup};
use crate::auth::Auth;
use crate::auth::current::AuthCell;
use crate::auth::settings::AuthSettings;
use crate::dbd::{Backend, ServerConf, Store};
use crate::http::{Request, Response};
use crate::metrics::RpcMetrics;
use crate::trace::Sampler;
use crate::{LogControl, LogLevels, Notify, ProcessIdentity, conf_files};

/// Keys that a reload does not apply.
const STARTUP_KEYS: [&str; 16] = [
    "CommunicationParameters",
    "DbdAddr",
    "DbdHost",
    "DbdPort",
    "LogFile",
    "PidFile",
    "SlurmUser",
    "StorageBackupHost",
    "StorageHost",
    "StorageLoc",
    "StorageParameters",
    "StoragePass",
    "StoragePassFile",
    "StoragePort",
    "StorageType",
    "StorageUser",
];

/// A shared handle to the daemon.
#[derive(Clone)]
pub(super) struct Daemon<E: Env>(Arc<State<E>>);

pub(super) struct State<E: Env> {
    env: E,
    path: PathBuf,
    own: ProcessIdentity,
    slurm_uid: u32,
    log: LogControl,
    sampler: Option<Sampler>,
    auth: AuthCell<E>,
    conf: RwLock<Arc<ServerConf>>,
    pub(super) store: Store,
    pub(super) undelivered: Undelivered,
    pub(super) shutdown: Notify,
    pub(super) metrics: DbdMetrics,
}

impl<E: Env> Deref for Daemon<E> {
    type Target = State<E>;

    fn deref(&self) -> &State<E> {
        &self.0
    }
}

async fn server_conf<E: Env>(env: &E, file: Arc<DbdConf>, started: Time) -> Arc<ServerConf> {
    let zone = crate::time_zone::load(env).await;
    Arc::new(ServerConf { settings: config::settings(&file, zone), file, started })
}

impl<E: Env> Daemon<E> {
    /// Loads the keys and opens the database.
    pub(super) async fn start(
        env: E,
        options: Options,
        sampler: Option<Sampler>,
    ) -> Result<Self, DaemonError> {
        let Options { path, conf, own, log, .. } = options;
        for warning in &conf.warnings {
            tracing::warn!("{warning}");
        }
        let slurm_uid = startup::check_files(&env, &conf).await?;
        let settings = AuthSettings::of_dbd(&env, &conf, &path, slurm_uid, &own).await?;
        let auth = AuthCell::new(Auth::load(env.clone(), settings).await?);
        let store = startup::open_store(&env, &conf).await?;
        Ok(Self(Arc::new(State {
            conf: RwLock::new(server_conf(&env, Arc::new(conf), env.clock().wall()).await),
            undelivered: Undelivered::default(),
            shutdown: Notify::default(),
            metrics: DbdMetrics::default(),
            env,
            path,
            own,
            slurm_uid,
            log,
            sampler,
            auth,
            store,
        })))
    }

    /// Reads slurmdbd.conf and the keys again. After an error the old settings stay in force.
    async fn reload(&self) -> Result<(), DaemonError> {
        let file = conf_files::read_dbd_file(&self.env, &self.path).await?;
        startup::check_files(&self.env, &file).await?;
        let settings =
            AuthSettings::of_dbd(&self.env, &file, &self.path, self.slurm_uid, &self.own);
        self.auth.reload(&self.env, settings.await?).await?;
        let before = self.conf();
        for key in STARTUP_KEYS.iter().filter(|key| file.text(key) != before.file.text(key)) {
            tracing::warn!("a changed {key} takes effect after a restart");
        }
        let level = u8::try_from(file.number("DebugLevel")).unwrap_or(u8::MAX);
        self.log.set_syslog_level(file.syslog_level());
        self.log.turn(LogLevels { level, by_hand: false, flags: 0, scheduler: false });
        let conf = server_conf(&self.env, file, before.started).await;
        *self.conf.write().unwrap_or_else(PoisonError::into_inner) = conf;
        Ok(())
    }

    /// Runs a write transaction, and sends its changes of the catalog to the controllers.
    async fn transact<T: Send + 'static>(
        &self,
        waits_for_controllers: bool,
        work: impl FnOnce(&mut Catalog, &mut dyn Tx) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let begun = self.env.clock().monotonic();
        let written = self.store.write(work).await;
        self.metrics.transactions.observe(self.env.clock().monotonic() - begun);
        self.metrics.failed_transactions.inc_by(written.is_err().into());
        let written = written.inspect_err(|error| tracing::error!("could not write: {error}"))?;
        let (before, after) = written.catalogs;
        if before.version() != after.version() {
            let sent = updates::announce(self, &before);
            if waits_for_controllers {
                // An update that takes longer goes on in the background.
                let _ = E::Rt::timeout(self.conf().file.message_timeout().duration(), sent).await;
            }
        }
        Ok(written.result)
    }
}

/// Whether sacctmgr made the write. A controller that awaits a reply may be unable to take updates.
fn is_administrative(operation: &Operation) -> bool {
    let Some(requests) = operation.requests() else { return false };
    !requests.iter().all(|request| matches!(request, DbdMessage::DbdAddTres(_)))
}

impl<E: Env> Backend<E> for Daemon<E> {
    fn env(&self) -> &E {
        &self.env
    }

    fn auth(&self) -> Arc<Auth<E>> {
        self.auth.now()
    }

    fn conf(&self) -> Arc<ServerConf> {
        self.conf.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn rpc_metrics(&self) -> &RpcMetrics {
        &self.metrics.rpc
    }

    async fn route(&self, process: &Process, request: Request) -> Response {
        super::http::route(self, process, request).await
    }

    async fn store(&self) -> Result<Store, Refusal> {
        Ok(self.store.clone())
    }

    async fn write(&self, write: Write) -> Outcome {
        let (conf, waits) = (self.conf(), is_administrative(&write.operation));
        self.transact(waits, move |catalog, tx| write.apply(&conf.settings, catalog, tx)).await?
    }

    async fn write_for_controller(&self, write: Write) -> Outcome {
        let conf = self.conf();
        self.transact(false, move |catalog, tx| write.apply(&conf.settings, catalog, tx)).await?
    }

    async fn deliver(&self, cluster: &str, batch: Batch) -> Result<Cursor, Refusal> {
        let now = || self.env.clock().wall();
        let spans = self.sampler.map(|sampler| StoreSpans::begin(sampler, cluster, &batch, now()));
        let (conf, cluster, is_traced) = (self.conf(), cluster.to_owned(), spans.is_some());
        let apply = move |catalog: &mut Catalog, tx: &mut dyn Tx| {
            let before = is_traced.then(|| journal::cursor(tx, &cluster)).transpose()?;
            journal::apply(batch, &cluster, &conf.settings, catalog, tx)?;
            Ok((before, journal::cursor(tx, &cluster)?))
        };
        let (before, after) = self.transact(false, apply).await?;
        if let Some((spans, before)) = spans.zip(before) {
            spans.end(before, now());
        }
        Ok(after)
    }

    async fn reconfigure(&self) -> Result<(), Refusal> {
        if let Err(error) = self.reload().await {
            tracing::error!("could not reconfigure: {error}");
            return Err(Refusal::new(Errno::SLURM_ERROR, error.to_string()));
        }
        tracing::info!("reloaded {}", self.path.display());
        Ok(())
    }

    fn shut_down(&self) -> Result<(), Refusal> {
        self.shutdown.notify();
        Ok(())
    }
}
