//! The controller daemon. Every replica accepts requests (`rpc`); the Raft leader decides them and
//! runs the background work (`leader`).

pub(crate) mod accounting;
pub(crate) mod admin;
pub(crate) mod bulk;
mod dashboard;
pub(crate) mod digest;
mod disk_space;
pub(crate) mod error;
pub(crate) mod events;
pub(crate) mod fan_out;
mod federation;
pub(crate) mod handover;
pub(crate) mod http;
pub(crate) mod identity;
pub(crate) mod inspect;
pub(crate) mod job_counters;
mod job_log;
pub(crate) mod leader;
mod legacy;
mod liveness;
pub(crate) mod members;
mod metrics;
pub(crate) mod observers;
pub(crate) mod once;
pub(crate) mod orders;
mod own_job;
pub(crate) mod passwd;
pub(crate) mod peer_query;
pub(crate) mod peers;
pub(crate) mod quorum;
pub(crate) mod reconfigure;
pub mod recovery;
pub(crate) mod replica;
pub(crate) mod restart;
pub(crate) mod rpc;
pub(crate) mod scan;
pub(crate) mod shutdown;
pub(crate) mod sighup;
pub(crate) mod slurmd;
pub(crate) mod state;
pub(crate) mod trace;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use flurm_raft::{Consensus, Replicated, StateMachine};
use flurm_rt::{Addr, AsyncRuntime, Clock, Env, FolderLock, Fs, Listener, Net, Select2};
use futures_util::future::{Either, select};

use self::error::ControllerError;
use crate::admin::{Executable, Linked};
use crate::auth::sack;
use crate::auth::settings::{ProcessIdentity, Role};
use crate::controller::identity::RaftIdentity;
use crate::controller::peers::PeerProof;
use crate::controller::replica::Replica;
use crate::controller::replica::log::StampedLog;
use crate::controller::replica::supervisor::Supervisor;
use crate::controller::rpc::session;
use crate::log_control::LogControl;
use crate::notify::Notify;
use crate::setup::Setup;
use crate::task::detach;

pub use legacy::LEGACY_COPY;
pub use state::{Controller, ProposeFailure};

/// Startup options of a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Path of slurm.conf.
    pub conf: PathBuf,
    /// This controller's `SlurmctldHost` name; `None` uses the hostname.
    pub host: Option<String>,
    /// The identity that this daemon runs as.
    pub own: ProcessIdentity,
    /// Triggers a configuration reload (SIGHUP).
    pub bell: Notify,
    /// Controls the log levels.
    pub dial: LogControl,
    /// Path of `flurmlua`, which runs the site's Lua scripts.
    pub lua: PathBuf,
}

/// Runs a controller until `stop` completes.
pub async fn run<E: Env>(
    env: E,
    options: Options,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), ControllerError> {
    run_over(env, options, Replicated, stop).await
}

/// Like [`run`], with the given consensus implementation.
pub async fn run_over<E: Env>(
    env: E,
    options: Options,
    consensus: impl Consensus<E>,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), ControllerError> {
    run_as(env, options, consensus, Arc::new(Linked("flurmctld")), stop).await
}

/// Like [`run_over`], in an executable that a reload can replace. It then returns too.
pub async fn run_as<E: Env>(
    env: E,
    options: Options,
    consensus: impl Consensus<E>,
    executable: Arc<dyn Executable>,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), ControllerError> {
    let setup = Setup::load(env.clone(), &options.conf, &options.own, Role::Controller).await?;
    let mut stop = Box::pin(stop);
    let has_address = Box::pin(identity::await_own_address(&setup, options.host.as_deref()));
    if matches!(select(has_address, &mut stop).await, Either::Right(_)) {
        return Ok(());
    }
    let start_files = restart::StartFiles::read(&setup).await;
    let own_identity = RaftIdentity::find(&setup, options.host.as_deref()).await?;
    let config = own_identity.raft_config(&setup);
    let dir = config.folder.clone();
    let _lock = lock_data_dir(&env, &dir).await?;
    legacy::copy_store(env.fs(), &dir).await?;
    let config = accounting::reserve::fit_log(&env, config).await;
    own_identity.save(&env, &dir).await?;
    let mut replica = Replica::of(&*executable);
    enable_spilling(&env, &dir, &mut replica).await;
    replica.observers().spans.enable(executable.trace_sampler());
    let replica = Arc::new(RwLock::new(replica));
    let sighup = options.bell.clone();
    let proof = PeerProof::new(setup.clone());
    let log = consensus.start(env, config, replica.clone(), proof).await?;
    let raft = Arc::new(StampedLog::new(log.clone(), &replica));
    let started = setup.env().clock().wall();
    replica.write().unwrap_or_else(PoisonError::into_inner).end_replay(started);
    let controller =
        Controller::new(setup, raft, replica.clone(), dir, options, executable, start_files);
    controller.locked().diagnostics().lock().begin(started);
    detach::<E>(Supervisor { controller: controller.clone(), log, replica }.run());
    metrics::observe_log(&controller);
    rpc::forward::serve_forwarded(&controller);
    let listeners = session::listen(&controller, &own_identity).await?;
    let own_ip = |listener: &<E::Net as Net>::Listener| match listener.local_addr() {
        Ok(Addr::Ip(addr)) => Some(addr.ip()),
        Ok(Addr::Local(_)) | Err(_) => None,
    };
    let directory = accounting::directory(controller.setup(), &own_identity.member.name);
    controller.accounting().locate(directory, listeners.iter().filter_map(own_ip).collect());
    for listener in listeners {
        detach::<E>(session::accept(controller.clone(), listener));
    }
    if controller.setup().auth().serves_tokens() {
        let path = controller.setup().sack_socket();
        let path = path.unwrap_or_else(|| sack::CONTROLLER_SOCKET.into());
        let auth = controller.setup().auth_cell().clone();
        detach::<E>(sack::run(controller.env().clone(), auth, path, Role::Controller));
    }
    if own_identity.position.is_none() {
        controller.raft().doubt_membership();
    }
    detach::<E>(identity::watch(controller.clone()));
    detach::<E>(members::follow_addresses(controller.clone()));
    detach::<E>(restart::note_start(controller.clone()));
    detach::<E>(leader::run(controller.clone()));
    detach::<E>(digest::run(controller.clone()));
    detach::<E>(quorum::monitor(controller.clone()));
    detach::<E>(disk_space::monitor(controller.clone()));
    detach::<E>(sighup::run(controller.clone(), sighup));
    controller.executable().serving(Some(Arc::new(controller.clone())));
    let outcome = run_until(&controller, stop).await;
    controller.raft().shutdown().await;
    outcome
}

/// Creates the data directory and locks it. A second process would mistake a write in progress for
/// a torn one, and cut the log there.
async fn lock_data_dir<E: Env>(env: &E, dir: &Path) -> Result<Option<FolderLock>, ControllerError> {
    let name = dir.display();
    let created = env.fs().create_folder(dir, 0o700).await;
    created.map_err(|source| ControllerError::CreateDataDir { dir: dir.to_path_buf(), source })?;
    match env.fs().lock_folder(dir).await {
        Ok(lock) => Ok(Some(lock)),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err(ControllerError::DataDirLocked(dir.to_path_buf()))
        }
        Err(error) if error.kind() == ErrorKind::Unsupported => {
            tracing::warn!("{name} cannot be locked; never start a second flurmctld on it");
            Ok(None)
        }
        Err(error) => Err(ControllerError::LockDataDir { dir: dir.to_path_buf(), source: error }),
    }
}

/// Lets the replica keep scripts and environments in a temporary file in the data directory.
async fn enable_spilling<E: Env>(env: &E, dir: &Path, replica: &mut Replica) {
    match env.fs().create_spill_store(dir).await {
        Ok(store) => store.into_iter().for_each(|store| replica.spill_to(store)),
        Err(error) => tracing::warn!(
            "all job data stays in memory: could not create a temporary file in {}: {error}",
            dir.display()
        ),
    }
}

/// Waits for a shutdown request, removal from the cluster, or a replication failure.
async fn run_until<E: Env>(
    controller: &Controller<E>,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), ControllerError> {
    let retire = async {
        let reload = Box::pin(controller.local().retirement.notified());
        let drain_max = match E::Rt::select2(Box::pin(stop), reload).await {
            Select2::First(()) => handover::STOP_DRAIN_MAX,
            Select2::Second(()) => handover::RELOAD_DRAIN_MAX,
        };
        handover::retire(controller, drain_max).await;
    };
    // `scontrol shutdown` stops all controllers, so there is nobody to hand over to.
    let stop = async {
        E::Rt::select2(Box::pin(retire), Box::pin(controller.local().ending.notified())).await;
    };
    let stopped = controller.stopped();
    match E::Rt::select2(Box::pin(stop), Box::pin(stopped)).await {
        Select2::First(()) => Ok(()),
        Select2::Second(Some(status)) if status.dismissed => {
            tracing::warn!("removed from the Raft membership; shutting down");
            identity::remove_file(controller.env(), controller.data_dir()).await;
            Ok(())
        }
        Select2::Second(status) => {
            let halted =
                flurm_raft::halt_reason(controller.env().fs(), controller.data_dir()).await;
            let reason = halted.ok().flatten().or_else(|| controller.locked().failure());
            let reason = reason.or(status.and_then(|status| status.stopped));
            Err(ControllerError::ReplicationStopped(
                reason.unwrap_or("the Raft task exited".into()),
            ))
        }
    }
}
