//! `flurmdbd`: the accounting server on a database of its own.
//!
//! It keeps no state outside the database, so several instances can serve one PostgreSQL at once.

mod backend;
mod config;
pub(crate) mod error;
mod http;
mod process;
mod startup;
mod trace;
mod updates;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use flurm_conf::DbdConf;
use flurm_dbd::Refusal;
use flurm_rt::{AsyncRuntime, Clock, Env};
use futures_util::future::{Either, join4, select};

use self::backend::Daemon;
pub use self::config::{config_reply, retention, settings};
pub(super) use self::config::{connection_flags, effective_config};
use self::error::DaemonError;
pub(crate) use self::process::Process;
pub(super) use self::startup::login;
use super::server::Server;
use super::{Backend, archive};
use crate::admin::{Executable, Linked};
use crate::drain::Drain;
use crate::{LogControl, Notify, ProcessIdentity};

/// Time between two checks for rollups that are due.
const ROLLUP_INTERVAL: Duration = Duration::from_secs(60);
/// Pause between the pieces of a rollup. Without it, a rollup follows a controller's backlog batch
/// by batch, and takes the writer away from it.
const ROLLUP_PAUSE: Duration = Duration::from_secs(1);
/// Rollup intervals between two runs of archive and purge.
const PURGE_EVERY: u64 = 60;
/// Time for the reply to `sacctmgr shutdown` to be sent.
const SHUTDOWN_DELAY: Duration = Duration::from_millis(200);
/// How long a stopping daemon waits for the open connections of users.
const DRAIN_MAX: Duration = Duration::from_secs(2);

/// The arguments of [`run`].
pub struct Options {
    /// Path of slurmdbd.conf.
    pub path: PathBuf,
    /// Its content, read before privileges were dropped.
    pub conf: DbdConf,
    /// The process's identity and key files.
    pub own: ProcessIdentity,
    /// Notified to reload slurmdbd.conf.
    pub reload: Notify,
    /// Receives the log level after a reload.
    pub log: LogControl,
}

/// Serves until `stop` completes or an administrator shuts the daemon down.
pub async fn run<E: Env>(
    env: E,
    options: Options,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), DaemonError> {
    run_as(env, options, Arc::new(Linked("flurmdbd")), stop).await
}

/// Like [`run`], in an executable that a reload can replace. It then returns too.
pub async fn run_as<E: Env>(
    env: E,
    options: Options,
    executable: Arc<dyn Executable>,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), DaemonError> {
    let sampler = executable.trace_sampler();
    let process = Process { executable, started: env.clock().wall(), ending: Notify::default() };
    let (sessions, ending) = (Drain::default(), process.ending.clone());
    let server = Server::new(sessions.clone(), Some(process));
    let stop = async {
        select(pin!(stop), pin!(ending.notified())).await;
        sessions.set_closed(true);
        sessions.idle_within::<E>(DRAIN_MAX).await;
    };
    match select(pin!(serve(env, options, server, sampler)), pin!(stop)).await {
        Either::Left((ended, _)) => ended,
        Either::Right(_) => Ok(()),
    }
}

async fn serve<E: Env>(
    env: E,
    options: Options,
    server: Server,
    sampler: Option<crate::trace::Sampler>,
) -> Result<(), DaemonError> {
    let reload = options.reload.clone();
    let daemon = Daemon::start(env, options, sampler).await?;
    // Listening only now lets clients fail over while the database is unreachable.
    let listener = startup::listen(daemon.env(), &daemon.conf().file).await?;
    let accepting = server.accept(&daemon, listener, 1);
    let reloading = async {
        loop {
            reload.notified().await;
            // The failure has been logged.
            let _ = daemon.reconfigure().await;
        }
    };
    let work = join4(accepting, reloading, maintain(&daemon), updates::retry(&daemon));
    let shutdown = async {
        daemon.shutdown.notified().await;
        tracing::info!("shutting down at an administrator's request");
        E::Rt::sleep(SHUTDOWN_DELAY).await;
    };
    select(pin!(work), pin!(shutdown)).await;
    Ok(())
}

/// Rolls up usage, and archives and purges old records. Never returns.
async fn maintain<E: Env>(daemon: &Daemon<E>) {
    for round in (0..PURGE_EVERY).cycle() {
        if let Err(refusal) = roll_up(daemon).await {
            daemon.metrics.failed_maintenance.inc();
            tracing::error!("could not roll up usage: {refusal}");
        }
        if round == 0
            && let Err(refusal) = archive::enforce_retention(daemon).await
        {
            daemon.metrics.failed_maintenance.inc();
            tracing::error!("could not archive and purge: {refusal}");
        }
        E::Rt::sleep(ROLLUP_INTERVAL).await;
    }
}

async fn roll_up<E: Env>(daemon: &Daemon<E>) -> Result<(), Refusal> {
    let conf = daemon.conf();
    if !conf.file.flag("DisableRollups") {
        while daemon.store.roll_up(daemon.env(), &conf.settings).await? {
            E::Rt::sleep(ROLLUP_PAUSE).await;
        }
    }
    Ok(())
}
